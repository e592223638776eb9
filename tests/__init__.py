"""Notify's tests; ``README.md`` has the map.

PYTEST_DONT_REWRITE: this file is imported before ``conftest.py`` turns on assertion rewriting.
"""
