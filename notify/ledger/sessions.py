"""The console's sessions, and the counts of tries to log in. All of these keys expire."""

from notify.ledger.connection import SharedRedis, translated


class Sessions:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._client = redis.client
        self._sessions = f"{prefix}:console:session:"
        self._guesses = f"{prefix}:console:guesses:"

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

    def forget_guesses(self, user: str) -> None:
        with translated(self._client):
            self._client.delete(self._guesses + user)
