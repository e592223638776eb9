"""Reads and edits ``tenants`` and their webhook ``endpoints``.

``endpoint_resending`` sends an endpoint what it has missed.
"""
