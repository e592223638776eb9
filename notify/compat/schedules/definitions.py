"""How programs and files of release 0.1 define schedules, and what they get back."""

from collections.abc import Mapping
from typing import Any

from notify.compat import deprecated_once


def with_new_keys(values: Mapping[str, Any]) -> dict[str, Any]:
    """Splits ``file = {path, encoding}`` into two keys. Anything else is left for the checks."""
    file = values.get("file")
    if not isinstance(file, Mapping) or file.keys() - {"encoding"} != {"path"}:
        return dict(values)
    deprecated_once("file = {path, encoding} in a schedule", "the keys file and encoding")
    return {**values, "file": file["path"], "encoding": file.get("encoding", "")}
