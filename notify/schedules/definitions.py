"""Reads files of schedules' definitions that are not part of the configuration.

They are TOML, like those in ``config/schedules``, or JSON Lines. Release 0.1 exported both.
"""

import tomllib
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path

from notify.core.message import check_id
from notify.core.text.untrusted_json import read_json
from notify.core.time.times import EPOCH
from notify.errors import InvalidInput, NotifyError
from notify.schedules.files import Difference
from notify.schedules.schedule import Schedule, read_schedule
from notify.schedules.store import Schedules


def read_definitions(schedules: Schedules, path: Path, text: str) -> Iterator[Schedule]:
    """Yields the schedules in the text of this file. Raises ``InvalidInput``."""
    text = text.removeprefix("\ufeff")
    try:
        if path.suffix in (".jsonl", ".ndjson"):
            lines = [read_json(line) for line in text.split("\n") if line.strip()]
            if any("copy" in values for values in lines):
                raise InvalidInput(f"{path}: is from notify schedule export; give it to --copy")
            tables = {values["name"]: values for values in lines}
        else:
            tables = tomllib.loads(text)
    except (ValueError, KeyError, TypeError, RecursionError):
        raise InvalidInput(f"{path}: is neither TOML nor JSON Lines with schedules") from None
    for name, values in tables.items():
        try:
            found = read_schedule(schedules.settings, schedules.templates, name, values, now=EPOCH)
            if found.origin == "once":
                check_id(name)
        except NotifyError as error:
            raise InvalidInput(f"{path}: {name}: {error}") from None
        yield found


def additions_and_changes(
    schedules: Schedules, wanted: Mapping[str, Schedule]
) -> Iterator[Difference]:
    """Compares these schedules with the stored ones, which keep their origin and stay paused."""
    for entry in schedules.read(list(wanted)):
        new, old = wanted[entry.name], entry.schedule
        if old is not None:
            new = new.evolve(origin=old.origin, paused=old.paused or new.paused)
        if old != new and new.next_after(datetime.now(UTC)):
            yield Difference(name=entry.name, old=None if entry.score is None else entry, new=new)
