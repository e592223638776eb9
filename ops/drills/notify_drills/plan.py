"""What a drill does, as values: which faults, how often, and when. Pure."""

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import count, cycle
from typing import Final


class FaultKind(StrEnum):
    """What is broken on purpose."""

    WORKER_KILL = "worker-kill"
    ARCHIVER_KILL = "archiver-kill"
    API_KILL = "api-kill"
    BEAT_KILL = "beat-kill"
    BROKER_RESTART = "broker-restart"
    BROKER_KILL = "broker-kill"
    REDIS_KILL = "redis-kill"
    REDIS_POWER_LOSS = "redis-power-loss"
    REDIS_FAILOVER = "redis-failover"
    SHARD_KILL = "shard-kill"
    SHARD_CUT = "shard-cut"
    SLOT_MOVE = "slot-move"
    GATEWAY_BUSY = "gateway-busy"
    GATEWAY_RESET = "gateway-reset"
    GATEWAY_CLOSED = "gateway-closed"
    PROVIDER_OUTAGE = "provider-outage"
    NOISY_RECEIVERS = "noisy-receivers"
    DISK_FULL = "disk-full"
    HOST_KILL = "host-kill"
    HOST_CUT = "host-cut"


class Loss(StrEnum):
    """What the drill ``disaster`` destroys. Redis comes back from a snapshot, or empty."""

    RABBITMQ = "rabbitmq"
    REDIS = "redis"
    REDIS_EMPTY = "redis-empty"
    ARCHIVE = "archive"
    HOST = "host"

    @property
    def of_rabbitmq(self) -> bool:
        return self in (Loss.RABBITMQ, Loss.HOST)

    @property
    def of_redis(self) -> bool:
        return self in (Loss.REDIS, Loss.REDIS_EMPTY, Loss.HOST)

    @property
    def of_archive(self) -> bool:
        return self in (Loss.ARCHIVE, Loss.HOST)


CHANNELS: Final = ("sms", "email", "webhook")
"""The channels of a drill that does not need others."""
_JITTER: Final = 0.2
# The share of the time between two recurring faults for which one lasts.
_LASTING_SHARE: Final = 0.4
# The share of the publishing time that a provider's outage takes, in the middle of it.
_OUTAGE_SHARE: Final = 0.6

# The default rates leave two cores some idle time. On a saturated machine, sends exceed their
# deadline, and their unknown outcomes fail the drill.
RATE: Final = 30.0
HEAVY_RATE: Final = 20.0
"""For the drills with further servers, or with several requests for each notification."""
NOISY_RATE: Final = 100.0
REPLAY_RATE: Final = 200.0
PEOPLE_RATE: Final = 25.0
AT_ONCE: Final = 10_000.0
OUTAGE: Final = 30.0
LONGEST_OUTAGE: Final = 1200.0
HOST_LOSS_RATE: Final = 45.0
HOST_LOSS_SECONDS: Final = 1200
"""host-loss publishes until its last fault is over; it has traffic for this long."""
RECOVERY_LIMITS: Final = {FaultKind.HOST_KILL: 30.0, FaultKind.HOST_CUT: 90.0}
"""Seconds after the loss of a host within which urgent notifications must arrive again."""
# A host stays away so much longer than its limit, so that its return cannot be what helps.
_BEYOND_LIMIT: Final = 5.0
NEEDS_PRIVATE_SERVERS: Final = {
    FaultKind.BROKER_RESTART,
    FaultKind.BROKER_KILL,
    FaultKind.REDIS_KILL,
    FaultKind.REDIS_FAILOVER,
    FaultKind.SHARD_KILL,
    FaultKind.SHARD_CUT,
    FaultKind.SLOT_MOVE,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Fault:
    """A fault that was injected; times are epoch seconds.

    ``at`` is just before the fault, ``struck`` when the damage was done, and ``until`` when it
    was repaired. For a killed process ``until`` equals ``struck``: the supervisor restarts it.
    ``queue`` is the queue that is concerned (``sms-urgent``); empty for all. A lost ``host`` was
    booted or reconnected at ``returned``.
    """

    kind: FaultKind
    queue: str = ""
    host: str = ""
    at: float
    struck: float
    returned: float = 0.0
    until: float


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedFault:
    """A fault to come: seconds after the first publish, how long it lasts, and a draw that
    picks its victim (from 0 up to 1)."""

    kind: FaultKind
    after: float
    lasts: float = 0.0
    draw: float = 0.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Drill:
    """One kind of drill: its faults, its traffic and its limits."""

    recurring: tuple[FaultKind, ...] = ()
    """Faults that are injected in turn, one in ``every`` seconds."""
    every: float = 1.0
    once: Mapping[float, FaultKind] = field(default_factory=dict)
    """Faults that are injected once, by the share of the publishing time that has passed."""
    refused: float = 0.05
    """The share of recipients that the gateways refuse permanently."""
    failing: float = 0.0
    """The share of recipients whose first attempt fails."""
    spare: bool = False
    """Texts and mails have a second provider, which no fault touches."""
    scheduled: bool = False
    """Each notification is a schedule, and two beats fire them."""
    replayed: bool = False
    """Texts die while their provider is down, and are then replayed while urgent ones flow."""
    power_loss: bool = False
    """At the end Redis loses its last writes, and further SMS are accepted while it is down."""
    receipts: bool = False
    """All are texts that come through the HTTP API, and get receipts and callbacks."""
    people: bool = False
    """All are runs: fallbacks from SMS to email, and digest items."""
    broadcast: bool = False
    """The runs come from broadcasts, one for each fault. ``count`` is the number of people."""
    disaster: bool = False
    """A store loses its data, and is restored by the runbook."""
    noisy_sender: bool = False
    """A second application makes trouble. ``count`` is the audience of its large broadcast."""
    max_p99: float = 1.0
    """Seconds within which 99 of 100 must arrive, of those that nothing should hold up."""
    count: int = 1800

    @property
    def noisy(self) -> bool:
        """Whether all notifications are webhooks, and a tenth of their receivers misbehave."""
        return FaultKind.NOISY_RECEIVERS in self.kinds

    @property
    def uses_api(self) -> bool:
        """Whether the API runs, to take notifications or receipts."""
        return self.people or self.disaster or self.noisy_sender or FaultKind.API_KILL in self.kinds

    @property
    def managed_redis(self) -> bool:
        """Whether Redis has a replica instead of an append-only file."""
        return FaultKind.REDIS_FAILOVER in self.kinds

    @property
    def loses_shards(self) -> bool:
        """Whether a cluster and PostgreSQL run in a private network, with several archivers.

        Notifications are also cancelled and opted out of, and the archive's changes are checked.
        """
        return FaultKind.SHARD_CUT in self.kinds

    @property
    def three_hosts(self) -> bool:
        """Whether the drill runs on three hosts, with the settings that Notify ships."""
        return not self.kinds.isdisjoint(RECOVERY_LIMITS)

    @property
    def channels(self) -> tuple[str, ...]:
        if self.disaster:
            return (*CHANNELS, "person", "inbox")
        if self.people:
            return ("sms", "email", "push", "person", *(["webhook"] if self.broadcast else []))
        if self.noisy_sender:
            return ("sms", "email", "person")
        if self.receipts:
            return ("sms", "webhook")
        return ("webhook",) if self.noisy else ("sms",) if self.replayed else CHANNELS

    @property
    def kinds(self) -> set[FaultKind]:
        return {*self.recurring, *self.once.values()}

    def rate(self, count: int, outage: float) -> float:
        """Notifications a second when nothing else is asked for.

        An outage of a stated length stands in the middle of publishing.
        """
        if self.replayed:
            return REPLAY_RATE
        if self.three_hosts:
            return HOST_LOSS_RATE
        if self.people:
            return PEOPLE_RATE
        if self.noisy:
            return NOISY_RATE
        if self.loses_shards or self.receipts:
            return HEAVY_RATE
        if FaultKind.PROVIDER_OUTAGE not in self.kinds:
            return RATE
        return min(RATE, count * _OUTAGE_SHARE / outage)


def _people(redis_fault: FaultKind) -> Drill:
    return Drill(
        recurring=(FaultKind.WORKER_KILL, FaultKind.WORKER_KILL, FaultKind.ARCHIVER_KILL),
        every=8.0,
        once={
            0.15: redis_fault,
            0.3: FaultKind.BROKER_RESTART,
            0.5: redis_fault,
            0.7: FaultKind.BROKER_KILL,
        },
        people=True,
        count=5000,
    )


# The orderly restart comes before the SIGKILL: RabbitMQ 3.10 may forget a queue that was
# declared a second or two before a SIGKILL, and after an orderly restart the disk has it.
DRILLS: Final[Mapping[str, Drill]] = {
    "worker-kill": Drill(recurring=(FaultKind.WORKER_KILL,), every=2.0),
    "broker-restart": Drill(
        recurring=(FaultKind.BROKER_RESTART, FaultKind.BROKER_KILL), every=25.0
    ),
    "redis-restart": Drill(recurring=(FaultKind.REDIS_KILL,), every=8.0, power_loss=True),
    "archiver-kill": Drill(recurring=(FaultKind.ARCHIVER_KILL,), every=1.0),
    # The interval is longer than a killed beat's lock lives.
    "beat-kill": Drill(recurring=(FaultKind.BEAT_KILL,), every=15.0, scheduled=True),
    "gateway-outage": Drill(
        recurring=(FaultKind.GATEWAY_BUSY, FaultKind.GATEWAY_RESET, FaultKind.GATEWAY_CLOSED),
        every=10.0,
        spare=True,
    ),
    "provider-outage": Drill(once={(1 - _OUTAGE_SHARE) / 2: FaultKind.PROVIDER_OUTAGE}, spare=True),
    # The receivers work at first, so the workers trust them when they begin to fail.
    "noisy-receiver": Drill(once={0.15: FaultKind.NOISY_RECEIVERS}, refused=0.0),
    "noisy-sender": Drill(noisy_sender=True, count=5000),
    "full-disk": Drill(recurring=(FaultKind.DISK_FULL,), every=15.0),
    "outage-replay": Drill(replayed=True, max_p99=2.0, count=50_000),
    "receipts": Drill(
        recurring=(FaultKind.ARCHIVER_KILL, FaultKind.API_KILL), every=5.0, receipts=True
    ),
    # Both are due at the start: the cut comes as soon as the killed host is back.
    "host-loss": Drill(
        once={0.0: FaultKind.HOST_KILL, 0.001: FaultKind.HOST_CUT},
        failing=0.03,
        max_p99=max(RECOVERY_LIMITS.values()),
    ),
    "shard-loss": Drill(
        recurring=(FaultKind.ARCHIVER_KILL,),
        every=5.0,
        once={0.05: FaultKind.SHARD_KILL, 0.35: FaultKind.SHARD_CUT, 0.7: FaultKind.SLOT_MOVE},
        failing=0.05,
    ),
    "people": _people(FaultKind.REDIS_KILL),
    "people-failover": _people(FaultKind.REDIS_FAILOVER),
    "broadcast": Drill(
        once={
            0.1: FaultKind.WORKER_KILL,
            0.3: FaultKind.BROKER_RESTART,
            0.5: FaultKind.REDIS_KILL,
            0.7: FaultKind.BROKER_KILL,
        },
        people=True,
        broadcast=True,
        count=2000,
    ),
    "disaster": Drill(disaster=True),
    "mixed": Drill(
        recurring=(
            FaultKind.WORKER_KILL,
            FaultKind.WORKER_KILL,
            FaultKind.WORKER_KILL,
            FaultKind.ARCHIVER_KILL,
        ),
        every=3.0,
        once={
            0.15: FaultKind.BROKER_RESTART,
            0.3: FaultKind.API_KILL,
            0.45: FaultKind.REDIS_KILL,
            0.65: FaultKind.BROKER_KILL,
        },
        failing=0.03,
    ),
}


@dataclass(frozen=True, kw_only=True, slots=True)
class DrillPlan:
    """One drill as it was asked for; the seed fixes its faults and who is refused.

    ``outage`` is how long the first provider is away, where the drill has such an outage.
    ``rate`` is that of the replay, where the drill has one. ``archive`` is the URL of an empty
    database, instead of one below the drill's own directory. With ``cluster``, the ledger is on a
    private Redis Cluster. ``losses`` are the rounds of ``disaster``, whose operator may be
    ``careless``.
    """

    name: str
    count: int
    every: float
    rate: float
    seed: int
    run: str
    outage: float = OUTAGE
    archive: str = ""
    cluster: bool = False
    losses: tuple[Loss, ...] = tuple(Loss)
    careless: bool = False

    @property
    def drill(self) -> Drill:
        return DRILLS[self.name]

    @property
    def application(self) -> str:
        """The name of the drill's API key, with which all its ids begin."""
        return f"drill-{self.run}"

    @property
    def restarts_servers(self) -> bool:
        return self.drill.disaster or bool(self.drill.kinds & NEEDS_PRIVATE_SERVERS)

    @property
    def publish_rate(self) -> float:
        return AT_ONCE if self.drill.replayed else self.rate

    @property
    def span(self) -> float:
        """How long publishing takes when nothing holds it up."""
        return self.count / self.publish_rate

    def recurring(self) -> Iterator[PlannedFault]:
        """The faults that go on until the drill has had enough of them."""
        rng = random.Random(f"faults {self.seed}")
        if not self.drill.recurring:
            return
        lasts = self.every * _LASTING_SHARE
        for number, kind in zip(count(1), cycle(self.drill.recurring), strict=False):
            # Not in step with publishing, which has a rhythm of its own.
            after = (number + rng.uniform(-_JITTER, _JITTER)) * self.every
            yield PlannedFault(kind=kind, after=after, lasts=lasts, draw=rng.random())

    def once(self) -> Iterator[PlannedFault]:
        """The faults that all have to happen, in this order."""
        for share, kind in sorted(self.drill.once.items()):
            rest = (1 - share) * self.span
            lasting = {FaultKind.PROVIDER_OUTAGE: self.outage, FaultKind.NOISY_RECEIVERS: rest}
            lasting |= {each: limit + _BEYOND_LIMIT for each, limit in RECOVERY_LIMITS.items()}
            lasts = lasting.get(kind, 0.0)
            yield PlannedFault(kind=kind, after=share * self.span, lasts=lasts)
