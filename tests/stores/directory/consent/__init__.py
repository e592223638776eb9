"""Opt-outs, their history in the archive, and restoring Redis from it."""
