"""Names and helpers for taking over the schedules that release 0.1 has stored in Redis.

``maintenance.upgrade`` converts those schedules. Messages that the scheduler of 0.1 has published
may still wait in a queue, so the upgrade also records what was published. A worker that gets such
an old message checks it against that record or its schedule (``worker.old_messages``). Both sides
use the key names and the signature of the content that are defined here.
"""

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

# These keys follow the prefix of the schedules, ``PREFIX:beat:``.
BOOKKEEPING: Final = (":form", ":names", ":quarantine", ":reasons", ":stamp", ":truth", ":versions")
"""Keys that only 0.1 writes. While any of them exists, its schedules have not been converted."""
PUBLISHED: Final = ":published-by-4202b41"
"""The key of a hash that lists what 0.1's scheduler has published, and may still be in a queue.

For an occurrence (one firing of a schedule), the field is its id and the value is the ``signature``
of its content. For a batch (a send to a list of recipients), the field is its name and the value is
the number of its last published row.
"""

_CONTENT: Final = ("subject", "body", "html", "data")
_GSM_ASCII: Final = re.compile(r"[\n\r -_a-~]*")


def signature(schedule: Mapping[str, Any]) -> str:
    """Returns "NAMES:HASH" for the fields that every notification of a schedule copies from it.

    NAMES lists these fields, and HASH is a hash of their values. The content is left out if the
    schedule has a template, or is an SMS that may be transliterated, because the notification's
    content then differs from the schedule's.
    """
    names = ["channel", "recipient"]
    if "template" not in schedule:
        names += [name for name in _CONTENT if schedule.get(name)]
    if schedule.get("channel") == "sms" and not _GSM_ASCII.fullmatch(schedule.get("body", "")):
        names = names[:2]
    return f"{','.join(names)}:{_hash(schedule, names)}"


def has_signature(notification: Mapping[str, Any], expected: str) -> bool:
    """Whether a notification's JSON form matches a ``signature``. An empty one always matches."""
    names, _, hashed = expected.partition(":")
    return not expected or _hash(notification, names.split(",")) == hashed


def _hash(values: Mapping[str, Any], names: Iterable[str]) -> str:
    text = json.dumps([values.get(name) for name in names], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:32]
