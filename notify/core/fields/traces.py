"""Reads the ``traceparent`` header of W3C Trace Context.

An application can pass the header with its request. Notify keeps it with the notification, so that
tracing systems and logs can connect the delivery with that request.
"""

import re
from typing import Any, Final

TRACEPARENT: Final = "traceparent"
# A later version may append fields. Version ff and ids of only zeros are invalid.
_HEADER: Final = re.compile(
    r"(?!ff)(?P<version>[0-9a-f]{2})-(?P<rest>(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}"
    r"-[0-9a-f]{2})(?P<more>-[!-~]{0,64})?"
)


def read_traceparent(value: Any) -> str | None:
    """Returns the header in the form of version 00. An invalid one is ignored, as W3C asks."""
    found = _HEADER.fullmatch(value.strip()) if isinstance(value, str) else None
    if found is None or (found["more"] and found["version"] == "00"):
        return None
    return f"00-{found['rest']}"


def trace_id(traceparent: str | None) -> str | None:
    """The id by which logs and tracing systems find a trace."""
    valid = read_traceparent(traceparent) if traceparent else None
    return valid and valid[3:35]
