"""The archive's records, as a fixture."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from notify.stores.archive import RecordStore


@pytest.fixture
def records(archive_url: str) -> Iterator[RecordStore]:
    with closing(RecordStore(archive_url)) as opened:
        opened.create()
        yield opened
