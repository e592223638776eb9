"""The path under which a reverse proxy serves the API."""

import re
from typing import Final

from fastapi import Request

PREFIX_HEADER: Final = "X-Forwarded-Prefix"
# No empty segment: a URL that begins with "//" would name another host.
_PREFIX: Final = re.compile(r"(?:/[A-Za-z0-9_~-][A-Za-z0-9._~-]{0,63}){1,8}")


def path_prefix(request: Request) -> str:
    """Returns the prefix that the proxy has removed, such as "/notify", or "".

    Any caller may send the header, because it changes only that caller's response.
    """
    prefix = request.headers.get(PREFIX_HEADER, "").removesuffix("/")
    return prefix if prefix and _PREFIX.fullmatch(prefix) else ""
