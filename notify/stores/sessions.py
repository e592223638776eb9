"""The state in Redis of the console, which is the web interface for operators.

It consists of the open sessions, the counts of login attempts, a secret with which the console
encrypts personal data in its URLs, and the results of submitted forms. A form's result is kept so
that a repeated submission gets the first result, and does not make the change again.
"""

import json
import secrets
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from notify.stores.redis.connection import SharedRedis, translated


@dataclass(frozen=True, kw_only=True, slots=True)
class FormResult:
    """When a form made its change, in microseconds, and the page and message that followed."""

    at: int
    location: str
    message: str


class Sessions:
    """Reads and writes the console's state. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client = redis.client
        self._sessions = f"{prefix}:console:session:"
        self._guesses = f"{prefix}:console:guesses:"
        self._path_secret = f"{prefix}:console:path-secret"
        self._results = f"{prefix}:console:result:"
        self._turns = f"{prefix}:console:turn:"

    def begin(self, session: str, seconds: int) -> None:
        with translated(self._client):
            self._client.set(self._sessions + session, "", ex=seconds)

    def is_open(self, session: str) -> bool:
        with translated(self._client):
            return bool(self._client.exists(self._sessions + session))

    def end(self, session: str) -> None:
        with translated(self._client):
            self._client.delete(self._sessions + session)

    def count_guess(self, user: str, seconds: int) -> int:
        """Counts a login attempt, and returns the count. It resets ``seconds`` after the first."""
        key = self._guesses + user
        with translated(self._client), self._client.pipeline() as transaction:
            transaction.set(key, 0, ex=seconds, nx=True)
            transaction.incr(key)
            return int(transaction.execute()[1])

    def path_secret(self) -> bytes:
        """Returns the console's secret: 32 random bytes, which the first caller creates."""
        with translated(self._client):
            while not (found := self._client.get(self._path_secret)):
                self._client.set(self._path_secret, secrets.token_hex(32), nx=True)
        return bytes.fromhex(str(found))

    def forget_guesses(self, user: str) -> None:
        with translated(self._client):
            self._client.delete(self._guesses + user)

    def begin_form(self, change: str, seconds: int) -> bool:
        """Takes a lock for up to ``seconds``, so that a form is not carried out twice at once.

        ``change`` identifies what the form would change. Returns False if another request has the
        lock.
        """
        with translated(self._client):
            return bool(self._client.set(self._turns + change, "", ex=seconds, nx=True))

    def end_form(self, change: str, results: Mapping[str, FormResult], seconds: int) -> None:
        """Keeps ``results`` for ``seconds``, and releases the lock that ``begin_form`` took.

        The keys of ``results`` are the names by which ``form_results`` finds them.
        """
        with translated(self._client), self._client.pipeline(transaction=False) as pipeline:
            for name, result in results.items():
                pipeline.set(self._results + name, json.dumps(asdict(result)), ex=seconds)
            pipeline.delete(self._turns + change)
            pipeline.execute()

    def form_results(self, *names: str) -> list[FormResult | None]:
        with translated(self._client):
            found: Any = self._client.mget([self._results + name for name in names])
        return [FormResult(**json.loads(each)) if each else None for each in found]
