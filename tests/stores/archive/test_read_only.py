"""An archive that is read-only for a while: the doctor says so, and writing resumes by itself."""

from contextlib import ExitStack, contextmanager

import pytest
from sqlalchemy import Engine, event

from notify import load_settings
from notify.errors import StoreUnavailable
from notify.maintenance.doctor import archive as doctor
from tests.support.archive.dead_letters import dead
from tests.support.cli.running import NOWHERE


@contextmanager
def read_only(store, request):
    """Connections that are opened meanwhile stay read-only."""
    store.close()
    if store.dialect == "postgresql":
        postgres = request.getfixturevalue("postgres")
        change = f"ALTER DATABASE {store.url.database} SET default_transaction_read_only"
        postgres.execute("postgres", f"{change} = on")
        yield
        postgres.execute("postgres", f"{change} TO DEFAULT")
        return

    # SQLite does this with a file that it may not write, but root may write every file.
    def open_for_reading(dialect, _, arguments, options):
        return dialect.connect(f"file:{arguments[0]}?mode=ro", **options, uri=True)

    event.listen(Engine, "do_connect", open_for_reading)
    try:
        yield
    finally:
        event.remove(Engine, "do_connect", open_for_reading)


@pytest.mark.promise
def test_every_connection_writes_again(store, request):
    with read_only(store, request):
        with ExitStack() as pooled:
            for _ in range(3):
                pooled.enter_context(store.reading())
        with pytest.raises(StoreUnavailable, match=r"read-?only"):
            store.add([dead()])
    assert [store.add([dead(f"n-{n}")]) for n in range(4)] == [1] * 4


def test_the_doctor_tests_writing(store, archive_url, request):
    settings = load_settings("config", NOWHERE | {"NOTIFY_ARCHIVE_URL": archive_url})

    def finding():
        return next(
            e for e in doctor.check(doctor.gather(settings)) if e.check.name == "archive-writes"
        )

    with read_only(store, request):
        assert "readonly" in finding().message.replace("-", "")
    assert finding().message == "it accepts writes"
