"""An SQLite archive is restored while a process has it open."""

import shutil
from contextlib import closing

import pytest

from notify.errors import StoreUnavailable
from notify.stores.archive.database import Database
from notify.stores.archive.meta import raise_meta, read_meta
from tests.support.deployment import new_archive


@pytest.mark.parametrize("is_used_meanwhile", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_running_process_writes_to_the_restored_file(tmp_path, is_deleted, is_used_meanwhile):
    url, file = new_archive(tmp_path), tmp_path / "archive.sqlite3"
    backup = shutil.copy(file, tmp_path / "backup")
    with closing(Database(url)) as running, closing(Database(url)) as other:
        raise_meta(running, {"before": 1})
        for each in [*tmp_path.glob("archive.*")]:
            each.unlink() if is_deleted else each.rename(tmp_path / f"replaced-{each.name}")
        for _ in range(2 * is_used_meanwhile):
            with pytest.raises(StoreUnavailable, match="deleted or moved"):
                raise_meta(running, {"meanwhile": 1})
        assert not [*tmp_path.glob("archive.*")]
        shutil.copy(backup, file)
        raise_meta(other, {"other": 1})
        raise_meta(running, {"after": 1})
        for each in (running, other):
            assert read_meta(each).keys() & {"before", "other", "after"} == {"other", "after"}
