"""Redis and an archive, where the test runs the archiver's steps."""

from uuid import uuid4

from notify.archiver.changes import ChangeKeeper, Copier
from notify.stores import Stores


class Site(Stores):
    """Stores with a Redis prefix of their own."""

    @property
    def prefix(self):
        return self.settings.redis.prefix

    @property
    def keeper(self):
        return ChangeKeeper(self.change_sync, self.database, archiver=True)

    def archive(self):
        self.keeper.catch_up()

    def copy(self):
        """Makes the pass with which an archiver starts."""
        self.archive()
        copier = Copier(self.change_sync, self.database)
        while copier.step():
            self.archive()

    def keys(self, pattern="*"):
        return [*self.redis.client.scan_iter(f"{self.prefix}:{pattern}", count=10_000)]

    def flush(self):
        for key in self.keys():
            self.redis.client.delete(key)

    def consent(self):
        """Returns everything that a restore must bring back."""
        client = self.redis.client
        return {
            key: client.hgetall(key)
            if client.type(key) == "hash"
            else client.zrange(key, 0, -1, withscores=True)
            for pattern in ("b:*", "person:*", "device:*")
            for key in self.keys(pattern)
        }

    def back_up(self):
        """Copies Redis's keys, and returns a function that puts them back."""
        client, backup = self.redis.client, f"backup-{uuid4().hex}:"
        keys = self.keys()
        for key in keys:
            client.copy(key, backup + key)

        def put_back():
            self.flush()
            for key in keys:
                client.rename(backup + key, key)

        return put_back
