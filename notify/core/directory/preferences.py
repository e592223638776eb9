"""The syntax of a category's name, and the texts that explain why a notification was skipped.

A category, such as "newsletter", groups the notifications that a person can switch on or off with
one preference. The texts tell an operator that such a preference, or the erasure of the person's
data, has stopped a notification.
"""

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

    ``at`` is when the person switched the category off, or None if it is off by default. ``tenant``
    is the customer organization to which that choice or default applies, if any.
    """
    what = f"{category} for {tenant}" if tenant else category
    if at is None:
        return f"has not opted in to {what}"
    day = at.astimezone(UTC)
    return f"opted out of {what} on {day.day} {day:%B %Y}"
