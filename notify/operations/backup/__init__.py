"""What ``ops/backup`` does. ``taking`` orders the steps, and each store has a module."""
