"""Keeps an API key that was pasted in the wrong place out of logs and error messages."""

import re
from typing import Final

# Also a key that was cut off or changed in case. A pattern that begins with "_" is quick to find.
_KEY: Final = re.compile(r"(_(?i:(?<=otify_)(?:live|test))_[0-9A-Za-z]{8}_)[0-9A-Za-z]+")


def without_api_keys(text: str) -> str:
    """Masks the secret of whatever has the form of an API key. Its id, which is public, stays."""
    return _KEY.sub(r"\1***", text) if _KEY.search(text) else text
