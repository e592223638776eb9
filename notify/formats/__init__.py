"""Reads what people and other programs write: ``mail``, ``recipients`` and ``tables``.

Each of these packages imports only from those before it. None of them reads a setting.
"""
