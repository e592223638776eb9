"""The stored names of applications' recurring schedules: ``APPLICATION.NAME``.

Neither an id nor the name of an operator's schedule can have a full stop, so these never collide.
"""

import re
from typing import Final

OWN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]{0,127}")
OWN_NAME_RULE: Final = (
    "must be 1 to 128 letters, digits, '_', '.', ':' or '-', beginning with a letter or a digit"
)


def stored_name(application: str, name: str) -> str:
    return f"{application}.{name}"


def own_name(stored: str) -> str:
    """The name that the application has chosen."""
    return stored.partition(".")[2]


def application_of(stored: str) -> str:
    """The application that owns a recurring schedule; empty for any other name."""
    application, dot, _ = stored.partition(".")
    return application if dot else ""


def sender_of(stored: str) -> str:
    """Like ``application_of``, but also gives the prefix of a ``send_at``'s id."""
    prefix, colon, _ = stored.partition(":")
    return application_of(stored) or (prefix if colon else "")
