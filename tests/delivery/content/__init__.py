"""Kept content: what is kept, its way to the archive, and erasing, revealing and resending it."""
