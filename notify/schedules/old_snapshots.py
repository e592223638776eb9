"""Continues the batch of a firing that release 0.1 began."""

import json
from collections.abc import Iterator, Mapping
from itertools import chain
from pathlib import Path
from typing import Any, Final

from notify.batches import Batch
from notify.config.folders import private_file
from notify.errors import InvalidInput

# That release wrapped each row of a function in an object with one of these keys.
_WRAPPERS: Final = (b'{"made": ', b'{"problem": ', b'{"values": ')
_GENERATED: Final = ("v", "template", "template_version")


def needs_no_fingerprint(batch: Batch, snapshot: Path) -> bool:
    """Prepares the snapshot of an old batch, and returns whether any rows in it are the right ones.

    That is so if the batch had not read its rows yet. It is also so for a function's rows, whose
    fingerprint covers the old format: only the snapshot that the batch began with may be used.
    Raises ``InvalidInput`` if that one is gone.
    """
    if batch.source.get("release") != "4202b41":
        return False
    function = json.loads(batch.source["definition"]).get("python")
    if function and snapshot.exists():
        _unwrap(snapshot)
    elif function and batch.fingerprint:
        raise InvalidInput(f"{function}: this host has no copy of the rows that 0.1 got from it")
    return bool(function) or not batch.fingerprint


def _unwrap(snapshot: Path) -> None:
    try:
        with snapshot.open("rb") as old:
            first = old.readline()
            if first.startswith(_WRAPPERS):
                with private_file(snapshot) as new:
                    new.writelines(_rows(map(json.loads, chain([first], old))))
    except OSError as error:
        raise InvalidInput(f"{snapshot}: cannot be converted: {error.strerror}") from error


def _rows(wrapped: Iterator[Mapping[str, Any]]) -> Iterator[bytes]:
    """A row that had a problem gets an unknown field, so that it is still rejected."""
    for each in wrapped:
        if "made" in each:
            row = {key: value for key, value in each["made"].items() if key not in _GENERATED}
        else:
            row = each.get("values", {"no_row": None})
        yield json.dumps(row, sort_keys=True).encode() + b"\n"
