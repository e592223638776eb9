"""The ledger: Redis's record of which worker may send a notification, and of each outcome.

RabbitMQ may deliver a message more than once, and the ledger keeps it from being sent more than
once. Just before it sends, a worker calls ``claim`` to get the exclusive right to do so. Afterwards
it calls ``record_sent``, or ``record_next_step`` after a failure.

Each of the ledger's jobs has its own module with one base class of ``Ledger``, and none of these
classes calls another. This module combines them, and adds the checks of the Redis servers.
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

    A method that takes ``commands`` executes these Redis commands after its own script, in the same
    round trip. On a cluster, the commands for the main Redis follow in a second round trip.

    ``replicas`` is the number of replicas that must acknowledge a claim or an outcome; None means
    one, if the server has any. About ``max_backlog`` results at most wait in Redis to be copied to
    the SQL archive; with 0, no results are written for the archive.

    Two settings say what ``check`` demands of the servers. If ``durability`` is "disk", they must
    write their data to a file. ``assume_noeviction`` accepts a server whose eviction policy is
    unknown.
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
        # The progress of each run, which is one workflow sent to one person.
        self.runs = Runs(redis, prefix=prefix, replicas=replicas)
        # Shrinks the records of finished notifications, to save memory.
        self.compaction = Compaction(redis, prefix=prefix)
        # Lets lookups find the notifications that wait before their first attempt.
        self.throttled = WaitNotes(redis, prefix=prefix)
        # Copies of sent messages, to resend through another provider if they are undelivered.
        self.second_tries = SecondTries(self.partitions)
        # The time of each number's newest login code, so that no older code is resent.
        self.latest_codes = LatestCodes(prefix)
        # Counts a person's recent runs, for a workflow's frequency limit.
        self.places = Places(redis, prefix=prefix)
        # Counters that the SQL archive also has, so that a lower value in Redis proves a loss.
        self.counters = DurableCounters(self.partitions)
        self._replicas = replicas
        self._needs = ServerNeeds(file=durability == "disk", known_policy=not assume_noeviction)

    def mark(self) -> None:
        """Creates each partition's marker, the hash that reveals lost keys. Safe to repeat.

        The marker has the time since which the partition has lost nothing, and a message from
        before that time may have lost its record. This is called before RabbitMQ's queues are
        declared, so that at a new site the marker is older than every message.
        """
        # A single Redis is one partition, and a cluster has several. With a cluster, the main Redis
        # has a marker too, which ``_check_home`` creates.
        if self.partitions.cluster:
            self._redis.execute(self._check_home())
        errors = []
        for each in self.partitions.all:
            # The marker counts writes (*steps*), and ``steps_seen`` is the highest count that this
            # process has seen. If the marker's count is lower, Redis has lost data.
            keys = each.key(""), each.marker
            try:
                each.remember_steps(
                    self.partitions.run(each, scripts.MARK, keys, [each.steps_seen])
                )
            except ShardUnavailable as error:
                # A partition that is down now gets its marker with its first claim.
                errors.append(error)
        if len(errors) == len(self.partitions.all):
            raise errors[0]

    def health(self) -> LedgerHealth:
        """Returns whether keys were lost, how full the servers are, and which shards are down."""
        return read_health(self.partitions, self._replicas, self.restore.loss_report())

    def check(self) -> list[str]:
        """Returns the problems with the servers' settings: Redis must persist, and must not evict.

        A managed server lacks its replica for a while after each failover. That problem is
        temporary, so it raises ``LedgerUnavailable`` instead of being returned.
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
