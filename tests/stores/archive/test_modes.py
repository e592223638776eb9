"""Who may read the embedded archive: it holds recipients and content."""

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.stores.archive import DeadLetterStore
from tests.support.archive.dead_letters import dead


@pytest.fixture(autouse=True)
def _careless() -> Iterator[None]:
    """A shell in which everybody may read, and write, what is made."""
    before = os.umask(0)
    yield
    os.umask(before)


def modes(folder: Path) -> dict[str, int]:
    return {path.name: path.stat().st_mode & 0o777 for path in folder.iterdir()}


def test_nobody_beyond_the_group_reads_a_new_archive(tmp_path: Path) -> None:
    with closing(DeadLetterStore(f"sqlite:///{tmp_path}/archive.sqlite3")) as store:
        store.create()
        store.add([dead("one")])
        found = modes(tmp_path)
    assert found == dict.fromkeys(
        ("archive.sqlite3", "archive.sqlite3-wal", "archive.sqlite3-shm"), 0o640
    )


def test_an_old_one_that_everybody_reads_is_closed_and_that_is_said(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    url = f"sqlite:///{tmp_path}/archive.sqlite3"
    with closing(DeadLetterStore(url)) as store:
        store.create()
        store.add([dead("one")])
        for name in modes(tmp_path):
            (tmp_path / name).chmod(0o644)
        with closing(DeadLetterStore(url)) as again:
            assert again.version() is not None
        assert set(modes(tmp_path).values()) == {0o640}
    assert {each.message for each in caplog.records} == {
        "everybody could read it, and no longer can"
    }
