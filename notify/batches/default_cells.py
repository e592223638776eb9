"""Writes a command's options, or a schedule's fields, as the default cells of a recipient file."""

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


def provider_template_cells(values: Mapping[str, Any]) -> dict[str, str]:
    """Returns a cell for each value that is set. The rows may add the rest, and are checked."""
    variables = values["provider_variables"].items()
    cells = {f"provider_variable.{name}": text for name, text in variables}
    names = ("provider_template", "provider_language")
    return cells | {name: values[name] for name in names if values[name] is not None}


def to_cells(to: Mapping[str, Any]) -> dict[str, str]:
    """Writes a run's ``to`` as the cells ``to.NAME``. Semicolons separate the items of a list."""
    return {
        f"to.{name}": ";".join(value) if isinstance(value, list | tuple) else str(value)
        for name, value in to.items()
    }
