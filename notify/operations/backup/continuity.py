"""Recognizes an archive that was emptied or replaced since the last backup.

Its backup would become ``latest``, and a week of them would displace every good one.
"""

import json
from contextlib import closing, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Self

from sqlalchemy import inspect, literal, select

from notify.archive.database import Database
from notify.archive.schema import ACTIVITY, BATCHES, DEAD_LETTERS, META, NOTIFICATIONS
from notify.config.folders import private_file

_FILE: Final = ".archive.json"
# Not the people and suppressions: the archiver copies those from Redis into an empty archive.
_HISTORY: Final = (NOTIFICATIONS, DEAD_LETTERS, BATCHES, ACTIVITY)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiveSummary:
    """What the directory of backups remembers of the archive in its last backup."""

    identity: int = 0
    changes: int = 0
    """The counter of changes to records, which purging does not lower."""
    has_history: bool = False

    @classmethod
    def of(cls, url: str) -> Self:
        """Raises ``StoreUnavailable``."""
        with closing(Database(url)) as archive, archive.reading() as connection:
            names = inspect(connection).get_table_names()
            rows = (select(literal(1)).select_from(e).limit(1) for e in _HISTORY if e.name in names)
            numbers = {row.name: row.value for row in connection.execute(select(META))}
            return cls(
                identity=numbers.get("identity", 0),
                changes=numbers.get("changes", 0),
                has_history=any(map(connection.scalar, rows)),
            )

    @classmethod
    def load(cls, directory: Path) -> Self | None:
        with suppress(FileNotFoundError, ValueError, TypeError):
            return cls(**json.loads((directory / _FILE).read_bytes()))
        return None

    def save(self, directory: Path) -> None:
        with private_file(directory / _FILE) as file:
            file.write(json.dumps(asdict(self)).encode())

    def loss_since(self, earlier: "ArchiveSummary") -> str:
        """What shows that the archive has lost its content, or "" if nothing does."""
        if earlier.has_history and not self.has_history:
            return "is empty"
        if earlier.has_history and earlier.identity not in (0, self.identity):
            return "was replaced by a new one"
        # A backup of the same archive that was restored lacks only its last changes.
        if self.changes < earlier.changes // 2:
            return "has lost most of its records"
        return ""
