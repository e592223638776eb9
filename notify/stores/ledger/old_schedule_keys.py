"""The keys of the schedules of release 0.1, which ``upgrade`` converts and workers consult."""

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

# These keys follow the prefix of the schedules, ``PREFIX:beat:``.
BOOKKEEPING: Final = (":form", ":names", ":quarantine", ":reasons", ":stamp", ":truth", ":versions")
"""Only 0.1 writes these. While one exists, its schedules have not been taken over."""
PUBLISHED: Final = ":published-by-4202b41"
"""A hash of what its beat published, and may still wait in a queue. An occurrence's id has the
``signature`` of its content, and a batch's name has the number of its last published row."""

_CONTENT: Final = ("subject", "body", "html", "data")
_GSM_ASCII: Final = re.compile(r"[\n\r -_a-~]*")


def signature(schedule: Mapping[str, Any]) -> str:
    """Returns the names of the fields that each occurrence shares with its schedule, and a hash of
    their values. Templates and transliteration make other content, so that is left out."""
    names = ["channel", "recipient"]
    if "template" not in schedule:
        names += [name for name in _CONTENT if schedule.get(name)]
    if schedule.get("channel") == "sms" and not _GSM_ASCII.fullmatch(schedule.get("body", "")):
        names = names[:2]
    return f"{','.join(names)}:{_hash(schedule, names)}"


def has_signature(notification: Mapping[str, Any], expected: str) -> bool:
    """Whether a notification's JSON form fits a ``signature``. Any fits the empty one."""
    names, _, hashed = expected.partition(":")
    return not expected or _hash(notification, names.split(",")) == hashed


def _hash(values: Mapping[str, Any], names: Iterable[str]) -> str:
    text = json.dumps([values.get(name) for name in names], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:32]
