"""The names that preferences use, and the texts that explain a skipped notification."""

import re
from datetime import UTC, datetime
from typing import Final

CATEGORY_NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,39}")
CATEGORY_NAME_RULE: Final = (
    "1 to 40 lower-case letters, digits, '_' or '-', beginning with a letter"
)
ERASED_TEXT: Final = "the person was erased"


def opted_out_text(category: str, at: datetime | None, tenant: str | None = None) -> str:
    """Returns the explanation for a notification that a preference has stopped.

    ``at`` is the time of the choice, or None if the default is off. ``tenant`` is the one to which
    that choice or default belongs.
    """
    what = f"{category} for {tenant}" if tenant else category
    if at is None:
        return f"has not opted in to {what}"
    day = at.astimezone(UTC)
    return f"opted out of {what} on {day.day} {day:%B %Y}"
