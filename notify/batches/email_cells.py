"""Writes an email's fields as the default cells of a recipient file."""

from collections.abc import Mapping
from typing import Any

from notify.core.fields.email_fields import read_email_fields


def email_cells(values: Mapping[str, Any]) -> dict[str, str]:
    """Returns a cell for each email field that is set. Raises ``InvalidNotification``."""
    read = read_email_fields(values)
    cells = {f"header.{name}": text for name, text in read.pop("headers").items()}
    for name, value in read.items():
        if value:
            cells[name] = value if isinstance(value, str) else ", ".join(value)
    return cells
