"""Writes a provider's template and its variables as the default cells of a recipient file."""

from collections.abc import Mapping
from typing import Any


def provider_template_cells(values: Mapping[str, Any]) -> dict[str, str]:
    """Returns a cell for each value that is set. The rows may add the rest, and are checked."""
    variables = values["provider_variables"].items()
    cells = {f"provider_variable.{name}": text for name, text in variables}
    names = ("provider_template", "provider_language")
    return cells | {name: values[name] for name in names if values[name] is not None}
