"""Reads and edits ``tenants``, their ``accounts`` and their webhook ``endpoints``.

``endpoint_resending`` sends an endpoint what it has missed.
"""
