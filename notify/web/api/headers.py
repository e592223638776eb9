"""Reads the headers that every request is asked for."""

from fastapi import Request


def header(request: Request, name: bytes) -> str | None:
    """Like ``request.headers.get``, which raises and catches an error for each missing header.

    ``name`` is in lower case.
    """
    for key, value in request.scope["headers"]:
        if key == name:
            return str(value, "latin-1")
    return None
