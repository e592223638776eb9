"""Finds out whether a restart or a failover of Redis may have lost claims.

A claim is a worker's exclusive right to send a notification. A new Redis process may lack its
predecessor's last writes, and if a claim is among them, a redelivered message could be sent twice.
Only the worker that made the claim can know of the loss.

So each worker registers with a *note* in the hash ``PARTITION:workers`` of each partition of the
ledger (the state of every notification in Redis). The note is made durable before the worker's
first claim, is renewed regularly, and is removed when the worker stops cleanly. After a restart,
redelivered messages wait until the worker of each note has reported back:

- If every worker reports, and none has seen a write that Redis now lacks, no claim was lost.
- Otherwise the restart *counts* as a loss. The script ``CLAIM`` then records an unknown outcome
  for each redelivered message from before the restart.

A worker is not waited for if its claims were always on disk, or on the promoted replica, before it
sent.
"""

import secrets
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final

from notify.config.settings import RedisSettings
from notify.errors import LedgerUnavailable
from notify.runtime.loop import in_thread
from notify.stores.ledger import scripts
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.redis.connection import Command
from notify.stores.redis.durability import fsync_policy

RENEW_EVERY: Final = 5.0
"""Seconds between renewals. After a restart, Redis waits three times as long for a worker."""
# Seconds for which a worker relies on its note. Other workers delete a note after twice as long.
_VALID_FOR: Final = 30.0


class WorkerNotes:
    """Maintains one worker's note in each partition, from ``begin`` until ``end``. Thread-safe."""

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions
        self._settings: RedisSettings | None = None
        self._id = secrets.token_hex(8)
        # The partitions in which this worker's note is known to survive a restart or a failover.
        self._durable: set[Partition] = set()
        self._valid_until: dict[Partition, float] = {}

    def begin(self, settings: RedisSettings) -> None:
        """Makes every later claim require a note. Call ``renew`` from now on."""
        self._settings = settings

    def renew(self) -> None:
        """Writes the notes. If a server is unavailable, the next claim there writes its note."""
        self._on_each_server(self._renew)

    def end(self) -> None:
        """Removes the notes. Call it after the last claim. It ignores unavailable servers."""
        if self._settings:
            self._on_each_server(self._remove)

    def require(self, partition: Partition) -> None:
        """Returns once the partition has a durable note. Raises ``LedgerUnavailable``."""
        if self._settings and time.monotonic() > self._valid_until.get(partition, 0.0):
            in_thread(self._renew, [partition])

    def expire(self, partition: Partition) -> None:
        """Forces a renewal after an error, because the next claim may reach another server."""
        self._valid_until.pop(partition, None)

    def _on_each_server(self, work: Callable[[Sequence[Partition]], None]) -> None:
        def attempt(own: Sequence[Partition]) -> None:
            with suppress(LedgerUnavailable):
                work(own)

        with suppress(LedgerUnavailable):
            first, *others = self._partitions.by_shard().values()
            if not others:
                attempt(first)
                return
            # A shard that does not respond must not make this worker late for the others.
            with ThreadPoolExecutor(1 + len(others), "notes") as threads:
                for each in [threads.submit(attempt, own) for own in (first, *others)]:
                    each.result()

    def _renew(self, own: Sequence[Partition]) -> None:
        """Renews the notes in the partitions of one server."""
        assert self._settings
        partitions, began = self._partitions, time.monotonic()
        try:
            policy = partitions.on_server(own[0], lambda server: fsync_policy(server.client))
            # Only an explicit redis.replicas guarantees that a replica has each claim. By default,
            # claims stop waiting for a replica that has dropped out.
            is_confirmed = bool(self._settings.replicas)
            # A note that had to be created anew is not durable yet.
            self._durable.difference_update(self._write(own, policy, is_confirmed))
            # With ``durability = "disk"``, a server that never calls fsync (policy "no") cannot
            # confirm that the notes are durable. Workers must still be able to use it, so skip the
            # wait.
            can_confirm = policy != "no" or self._settings.durability != "disk"
            if can_confirm and not self._durable.issuperset(own):
                partitions.wait_until_durable(own[0], self._settings)
                # Write again to check that the notes are there: a server that was replaced during
                # the wait reports durability although it may lack them.
                if self._write(own, policy, is_confirmed):
                    raise LedgerUnavailable("it was restarted or replaced", server="Redis")
                self._durable.update(own)
        except LedgerUnavailable:
            for each in own:
                self.expire(each)
            raise
        self._valid_until |= dict.fromkeys(own, began + _VALID_FOR)

    def _remove(self, own: Sequence[Partition]) -> None:
        self._write(own, "", is_confirmed=False)

    def _write(self, own: Sequence[Partition], policy: str, is_confirmed: bool) -> list[Partition]:
        """Writes the notes, and returns the partitions that had no note of this worker.

        ``policy`` is the server's ``appendfsync``; if it is empty, the notes are removed instead.
        ``is_confirmed`` says that replicas acknowledge every claim.
        """
        commands: dict[Partition, Command[int]] = {}
        for each in own:
            # Each partition counts its claims and outcomes. ``sightings`` are the counts that this
            # process has seen, with their ages. If a restarted Redis has a lower count, it has lost
            # writes.
            seen = [part for pair in each.sightings() for part in pair]
            arguments = self._id, policy, int(is_confirmed), *seen
            commands[each] = each.own(
                scripts.WRITE_WORKER_NOTE.command([each.workers, each.marker], arguments)
            )
        self._partitions.execute(*commands.values())
        return [each for each, command in commands.items() if not command.reply]
