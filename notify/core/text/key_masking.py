"""Keeps an API key that was pasted in the wrong place out of logs and error messages."""

import re
from typing import Final

# Matches "notify_live_ID_SECRET" and "notify_test_ID_SECRET", even if the key was cut off or its
# case was changed. The pattern starts at the "_", because a literal first character is quick to
# find.
_KEY: Final = re.compile(r"(_(?i:(?<=otify_)(?:live|test))_[0-9A-Za-z]{8}_)[0-9A-Za-z]+")


def without_api_keys(text: str) -> str:
    """Replaces the secret part of each API key in a text with ***. The key's public id stays."""
    return _KEY.sub(r"\1***", text) if _KEY.search(text) else text
