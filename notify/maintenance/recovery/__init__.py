"""``notify recover``: compares the three stores after one of them was lost or restored.

``steps`` has the order, and ``backup`` takes the backups from which the stores are restored.
"""
