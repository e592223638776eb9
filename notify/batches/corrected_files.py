"""Finds the rows of a corrected file that an earlier batch has sent.

A file is a correction if a batch of the last day was read from a file of the same name, with more
invalid rows. The earlier file is usually overwritten, and its rows may still be in a queue, so a
batch that can be corrected keeps a hash of each row in Redis.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from datetime import timedelta
from itertools import islice
from pathlib import PurePath
from tempfile import TemporaryFile
from typing import Final

from notify.batches.batch import CANCELLED, Batch, RepeatedRows, Row
from notify.batches.outcomes import rows_not_withheld
from notify.batches.preview import DuplicateDetector
from notify.batches.store import BatchStore
from notify.core.time.clock import site_now
from notify.errors import LedgerUnavailable, UsageError
from notify.stores import Stores
from notify.stores.batch_contents import CORRECTION_SECONDS

_PAGE: Final = 2000
_HASH_DIGITS: Final = 16
# The last page, without which the others are incomplete.
_END: Final = "end"
_SEND_ALL: Final = "use a new --name to send every row"


class RowHashes:
    """The number and the hash of each valid row of a file, in a temporary file."""

    def __init__(self) -> None:
        self._file = TemporaryFile("w+", encoding="ascii")  # noqa: SIM115

    def add(self, row: Row) -> None:
        assert row.notification is not None
        self._file.write(f"{row.number} {row.notification.content_hash[:_HASH_DIGITS]}\n")

    def __iter__(self) -> Iterator[tuple[int, str]]:
        self._file.seek(0)
        return map(_parse, self._file)

    def pages(self) -> Iterator[str]:
        """Yields the form in which Redis keeps them."""
        self._file.seek(0)
        while page := "".join(islice(self._file, _PAGE)):
            yield page
        yield _END

    def close(self) -> None:
        self._file.close()


def find_repeats(stores: Stores, path: str, invalid: int, hashes: RowHashes) -> RepeatedRows:
    """Returns the rows to leave out of a file with this many ``invalid`` rows.

    Raises ``UsageError`` if it is a correction, but what was sent cannot be known, and
    ``Unavailable``.
    """
    earlier = _corrected_batches(stores, path, invalid)
    if not earlier:
        return RepeatedRows()
    spans: list[tuple[int, int]] = []
    rows, follows_repeat = 0, False
    with closing(DuplicateDetector()) as sent:
        for batch in earlier:
            for hashed in _sent_hashes(stores, batch):
                sent.is_duplicate(hashed)
        for number, hashed in hashes:
            if is_repeat := hashed in sent:
                spans.append((spans.pop()[0] if follows_repeat else number, number))
                rows += 1
            follows_repeat = is_repeat
    return RepeatedRows(rows=rows, spans=spans, sent_by=[batch.name for batch in earlier])


def _corrected_batches(stores: Stores, path: str, invalid: int) -> Sequence[Batch]:
    """Returns the batches that the file corrects, with their earlier corrections."""
    since = site_now() - timedelta(seconds=CORRECTION_SECONDS)
    found = [
        (batch, _invalid_rows(stores, batch))
        for batch in BatchStore(stores.database).of_files(since=since)
        if PurePath(batch.source["path"]).name == PurePath(path).name
    ]
    if all(number <= invalid for _, number in found):
        return ()
    return [batch for batch, number in found if number or batch.left_out.rows]


def _invalid_rows(stores: Stores, batch: Batch) -> int:
    """A batch that has stopped early has not counted all its invalid rows."""
    if not batch.is_published:
        valid = 0
        with suppress(LedgerUnavailable):
            for page in stores.batch_contents.pages(batch.name):
                if page == _END:
                    return (batch.total or 0) + batch.left_out.rows - valid
                valid += page.count("\n")
    return batch.rejected


def _sent_hashes(stores: Stores, batch: Batch) -> Iterator[str]:
    """Yields the hashes of the rows that the batch has sent, or has left out as sent before."""
    corrects = f"this file corrects batch {batch.name}"
    if not batch.is_complete and batch.state != CANCELLED:
        raise UsageError(
            f"{corrects}, which has rows left; let it finish, or stop it with"
            f" notify cancel --batch {batch.name}, and repeat this command; or {_SEND_ALL}"
        )
    page, left_out = "", batch.left_out
    for page in stores.batch_contents.pages(batch.name):
        if page == _END:
            break
        hashes = dict(map(_parse, page.splitlines()))
        yield from (hashed for number, hashed in hashes.items() if number in left_out)
        own = [number for number in hashes if number not in left_out]
        yield from (hashes[number] for number in rows_not_withheld(batch, own, stores))
    if page != _END:
        raise UsageError(
            f"{corrects}, but Redis does not know which rows that batch has sent; remove those from"
            f" the file, and {_SEND_ALL}"
        )


def _parse(line: str) -> tuple[int, str]:
    number, hashed = line.split()
    return int(number), hashed
