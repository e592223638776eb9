"""Recognizes an archive that was emptied or replaced since the last backup.

Its backup would become ``latest``, and a week of them would displace every good one.
"""

import json
from contextlib import closing, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Self

from notify.config.folders import private_file
from notify.core.storage.archive_meta import IDENTITY, LAST_RECORD
from notify.stores.archive import migrations
from notify.stores.archive.database import Database
from notify.stores.archive.inventory import has_history
from notify.stores.archive.meta import meta_rows

_FILE: Final = ".archive.json"


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiveSummary:
    """What the directory of backups remembers of the archive in its last backup."""

    identity: int = 0
    changes: int = 0
    """The counter of changes to records, which purging does not lower."""
    has_history: bool = False

    @classmethod
    def of(cls, url: str) -> Self:
        """Summarizes the archive at this URL. Raises ``StoreUnavailable``."""
        with closing(Database(url)) as archive, archive.reading() as connection:
            if migrations.version(connection) is None:
                return cls()
            numbers = meta_rows(connection)
            return cls(
                identity=numbers.get(IDENTITY, 0),
                changes=numbers.get(LAST_RECORD, 0),
                has_history=has_history(connection),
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
