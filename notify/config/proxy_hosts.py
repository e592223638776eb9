"""``proxy_hosts``: the hosts of recipient URLs that a proxy gets by name. Pure."""

import re
from collections.abc import Iterable
from typing import Annotated, Final

from pydantic import AfterValidator

# The last label begins with a letter, so no notation of an IP address is a name.
HOST_NAME: Final = r"(?:[a-z0-9_-]+\.)*[a-z][a-z0-9-]*"


def _read_pattern(text: str) -> str:
    pattern = text.lower().removesuffix(".")
    if not re.fullmatch(rf"(?:\*\.)?{HOST_NAME}", pattern):
        raise ValueError(
            'must be a host name in ASCII, such as "hooks.example.com" or "*.example.com", without'
            " a scheme or path; a port belongs in ports, and an IP address in allow"
        )
    return pattern


HostPattern = Annotated[str, AfterValidator(_read_pattern)]


def is_listed(host: str, patterns: Iterable[str]) -> bool:
    """Whether a host in lower case equals a pattern, or is a subdomain of a ``*.domain``."""
    host = host.rstrip(".")
    return any(
        host.endswith(each[1:]) if each.startswith("*") else host == each for each in patterns
    )
