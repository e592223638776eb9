"""The columns ``to.NAME`` of a recipient file. Semicolons separate the items of a list."""

from collections.abc import Mapping
from typing import Any, Final

_LIST_COLUMNS: Final = ("to.push", "to.quiet")


def to_cells(to: Mapping[str, Any]) -> dict[str, str]:
    """Writes a run's ``to`` as default cells."""
    return {
        f"to.{name}": ";".join(value) if isinstance(value, list | tuple) else str(value)
        for name, value in to.items()
    }


def read_to_cell(column: str, cell: Any) -> Any:
    """Splits the cell of a list, and returns any other cell as it is."""
    if column in _LIST_COLUMNS and isinstance(cell, str):
        return [item for each in cell.split(";") if (item := each.strip())]
    return cell
