"""The console's sessions and counts of tries to log in, which expire, and its secret for paths."""

import secrets

from notify.redis_client.connection import SharedRedis, translated


class Sessions:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client = redis.client
        self._sessions = f"{prefix}:console:session:"
        self._guesses = f"{prefix}:console:guesses:"
        self._path_secret = f"{prefix}:console:path-secret"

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
        """Counts a try and returns its number. The count ends ``seconds`` after the first."""
        key = self._guesses + user
        with translated(self._client), self._client.pipeline() as transaction:
            transaction.set(key, 0, ex=seconds, nx=True)
            transaction.incr(key)
            return int(transaction.execute()[1])

    def path_secret(self) -> bytes:
        """Returns 32 random bytes, which the first caller creates."""
        with translated(self._client):
            while not (found := self._client.get(self._path_secret)):
                self._client.set(self._path_secret, secrets.token_hex(32), nx=True)
        return bytes.fromhex(str(found))

    def forget_guesses(self, user: str) -> None:
        with translated(self._client):
            self._client.delete(self._guesses + user)
