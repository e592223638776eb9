"""The archive goes back to the schema of the release before."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from notify.archive import DeadLetterFilter, DeadLetterStore, migrations
from notify.errors import StoreUnavailable
from tests.support.archive import next_schema
from tests.support.archive.dead_letters import dead


def test_a_downgrade_keeps_the_letters_and_can_be_repeated(
    archive_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    schema = migrations.NEWEST
    scripts = shutil.copytree(Path(migrations.__file__).parent, tmp_path / "migrations")
    shutil.copy(next_schema.__file__, scripts / "versions")
    monkeypatch.setattr(migrations, "files", lambda _: scripts)
    with closing(DeadLetterStore(archive_url)) as store:
        monkeypatch.setattr(migrations, "NEWEST", schema + 1)
        store.create()
        store.add([dead("kept")])
        with monkeypatch.context() as older:
            older.setattr(migrations, "NEWEST", schema)
            with pytest.raises(StoreUnavailable, match=f"has schema {schema + 1}"):
                store.create()
        store.downgrade(schema)
        store.downgrade(schema)
        monkeypatch.undo()
        store.check()
        assert [row.letter.id for row in store.find(DeadLetterFilter())] == ["kept"]
