"""The ledger: records which worker may send a notification now, and each attempt's outcome.

A worker calls ``claim`` just before it sends, and ``record_sent`` or ``record_next_step`` with the
outcome. Each of the ledger's jobs has a module with one base class of ``Ledger``, and none of these
classes calls another. This module joins them, and checks the servers.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from notify.errors import ShardUnavailable
from notify.stores.ledger import scripts
from notify.stores.ledger.cancellations import CancellationSteps
from notify.stores.ledger.claims import ClaimSteps
from notify.stores.ledger.compaction import Compaction
from notify.stores.ledger.corrections import CorrectionSteps
from notify.stores.ledger.counters import DurableCounters
from notify.stores.ledger.families import FamilyNotes
from notify.stores.ledger.health import LedgerHealth, ServerNeeds, check_servers, read_health
from notify.stores.ledger.latest_codes import LatestCodes
from notify.stores.ledger.outcomes import OutcomeSteps
from notify.stores.ledger.places import Places
from notify.stores.ledger.queue_notes import QueueNotes
from notify.stores.ledger.reading import RecordReads
from notify.stores.ledger.recovery import RecoverySteps
from notify.stores.ledger.runs import Runs
from notify.stores.ledger.second_tries import SecondTries
from notify.stores.ledger.throttled import WaitNotes
from notify.stores.redis.clock import server_time
from notify.stores.redis.connection import Command, SharedRedis


class Ledger(
    ClaimSteps,
    OutcomeSteps,
    RecordReads,
    CorrectionSteps,
    CancellationSteps,
    RecoverySteps,
    FamilyNotes,
    QueueNotes,
):
    """The records of all notifications. Thread-safe. Every method raises ``LedgerUnavailable``.

    A method that takes ``commands`` executes them after its own step, in the same round trip. On a
    cluster, those for home follow in a second one.
    ``replicas`` must have a claim or an outcome before it counts; None means one, if the server
    has any. ``durability`` and ``assume_noeviction`` are the settings of those names.

    At most about ``max_backlog`` records wait for the archiver; with 0 none is written.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str = "notify",
        replicas: int | None = None,
        durability: str = "disk",
        assume_noeviction: bool = False,
        max_backlog: int = 0,
    ) -> None:
        super().__init__(redis, prefix, replicas, max_backlog)
        self.runs = Runs(redis, prefix=prefix, replicas=replicas)
        self.compaction = Compaction(redis, prefix=prefix)
        self.throttled = WaitNotes(redis, prefix=prefix)
        self.second_tries = SecondTries(self.partitions)
        self.latest_codes = LatestCodes(prefix)
        self.places = Places(redis, prefix=prefix)
        self.counters = DurableCounters(self.partitions)
        self._replicas = replicas
        self._needs = ServerNeeds(file=durability == "disk", known_policy=not assume_noeviction)

    def mark(self) -> None:
        """Creates the marker that reveals lost keys; a later call changes nothing.

        It is called when the topology is declared, because no notification can be older than that.
        """
        if self.partitions.cluster:
            self._redis.execute(self._check_home())
        errors = []
        for each in self.partitions.all:
            keys = each.key(""), each.marker
            try:
                each.remember_steps(
                    self.partitions.run(each, scripts.MARK, keys, [each.steps_seen])
                )
            except ShardUnavailable as error:  # Its first claim creates its marker.
                errors.append(error)
        if len(errors) == len(self.partitions.all):
            raise errors[0]

    def health(self) -> LedgerHealth:
        """Whether keys were lost, and how full the servers are. It reports a shard that is down."""
        return read_health(self.partitions, self._replicas, self.restore.loss_report())

    def check(self) -> list[str]:
        """Returns the problems with the servers' settings: Redis must persist, and must not evict.

        A managed server lacks its replica after each failover. That passes, so it raises
        ``LedgerUnavailable`` instead.
        """
        return check_servers(self.partitions, self._needs)

    def now(self) -> datetime:
        """The Redis server's clock."""
        return datetime.fromtimestamp(server_time(self._redis.client)).astimezone()

    def query(self, name: str, keys: Sequence[str], *arguments: Any) -> Any:
        """Runs a Redis command that only reads. Its ``keys`` are given without the prefix."""
        prefixed = (f"{self._prefix}:{key}" for key in keys)
        command: Command[Any] = Command(name, *prefixed, *arguments, read_only=True)
        self._redis.execute(command)
        return command.reply

    def close(self) -> None:
        self._suspensions.close()
        self._redis.close()
