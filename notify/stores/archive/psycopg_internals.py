"""A PostgreSQL connection that gives up when its server stops responding.

Neither psycopg nor libpq has a deadline for a reply, and TCP's timeouts do not help behind a proxy
that acknowledges packets but no longer forwards them. A fixed timeout would also abort statements
that are merely slow. So after a silence, the connection asks over a second connection whether the
server is still working on its statement.

This overrides psycopg's internal method ``wait``. The module ``database`` uses this subclass for
all its PostgreSQL connections.
"""

import time
from collections.abc import Callable, Generator
from contextlib import closing
from typing import Any, Final

import psycopg
from psycopg.errors import ConnectionTimeout

PATIENCE = 10.0
"""The seconds of silence after which the server is asked whether it is still working."""
MAX_DOUBT = 120.0
"""The seconds of silence to tolerate while that question cannot be answered."""
# Extra seconds before giving up, for a reply that was sent just before the server was asked.
_GRACE: Final = 1.0
# Whether the server process with this id is busy, and not waiting for its client. The result is
# NULL for another role's process, whose state is hidden. The answering process is excluded: behind
# PgBouncer it may be the very one that has finished our transaction.
_IS_WORKING: Final = """
SELECT CASE WHEN state IS NOT NULL THEN wait_event_type IS DISTINCT FROM 'Client' END
FROM pg_stat_activity WHERE pid = %s AND pid <> pg_backend_pid()
"""


class _Silent(psycopg.OperationalError):
    """The server has stopped responding, so the connection is given up."""


class WatchedConnection(psycopg.Connection[Any]):
    """A connection that closes itself if the server stops responding, but allows slow statements.

    To tell the two cases apart, it opens a second connection by calling ``another``, and asks what
    its server process ``backend`` is doing.
    """

    another: Callable[[], "WatchedConnection"]
    backend: int | None = None
    """The server's process id in the current transaction. PgBouncer may change it for the next."""
    is_patient = False
    """Whether the current transaction waits without a limit."""

    def wait(self, gen: Any, *arguments: Any, **options: Any) -> Any:
        try:
            return super().wait(self._watched(gen), *arguments, **options)
        except _Silent:
            self.pgconn.finish()
            raise

    def _watched(self, steps: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
        """Runs psycopg's ``steps``, and raises ``_Silent`` if the server has stopped responding.

        psycopg resumes this generator ten times a second, and says whether the socket is ready.
        """
        # ``alive_at`` is the server's last sign of life, and ``ends`` the time of the next check.
        # Once a check has set ``is_lost``, a reply has only ``_GRACE`` left to arrive.
        alive_at = time.monotonic()
        ends, is_lost = alive_at + PATIENCE, False
        try:
            wanted = next(steps)
            while True:
                if ready := (yield wanted):
                    alive_at = time.monotonic()
                    ends, is_lost = alive_at + PATIENCE, False
                elif time.monotonic() > ends and not self.is_patient:
                    if is_lost:
                        raise _Silent(f"PostgreSQL did not answer within {PATIENCE:g} s")
                    if is_working := self._is_working():
                        alive_at = time.monotonic()
                    is_lost = is_working is False or time.monotonic() - alive_at > MAX_DOUBT
                    ends = time.monotonic() + (_GRACE if is_lost else PATIENCE)
                wanted = steps.send(ready)
        except StopIteration as end:
            return end.value

    def _is_working(self) -> bool | None:
        """Asks on a second connection whether our statement is still running; None if unknown."""
        if self.backend is None:
            return False
        try:
            with closing(self.another()) as other:
                other.autocommit = True
                row = other.execute(_IS_WORKING, [self.backend]).fetchone()
        except ConnectionTimeout:
            return False
        except psycopg.Error:  # such as "too many clients", or a wait for PgBouncer's full pool
            return None
        return False if row is None else row[0]


def may_be_refusal(error: Exception) -> bool:
    """Whether a connection error may be a refused login.

    A refused login has no SQLSTATE, and its text is in the server's language.
    """
    return isinstance(error, psycopg.OperationalError) and not isinstance(error, ConnectionTimeout)
