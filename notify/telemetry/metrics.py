"""What every process shows: which version and configuration it runs, its memory, its publishes."""

import hashlib
import json
import logging
import socket
import time
from collections import deque
from collections.abc import Container, Iterable
from contextlib import suppress
from importlib.metadata import version
from typing import Any, ClassVar, Final, Self
from wsgiref.simple_server import WSGIRequestHandler

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    start_http_server,
)

from notify.config import Settings
from notify.core.notification import CHANNELS, PRIORITIES
from notify.core.outcomes import Reason
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

PUBLISHED: Final = (
    *("confirmed", "unroutable", "refused", "blocked", "unconfirmed", "unavailable", "failed"),
)
# Connections at once, and the seconds that one may be silent.
MAX_SCRAPES: Final = 16
_PATIENCE: Final = 10.0

# From a hit on the first attempt to the longest horizon that is shipped.
_DELIVERY: Final = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 4 * 3600, 86400)
_ATTEMPT: Final = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_TURN: Final = (0.001, 0.01, 0.1, 0.25, 0.5, 1, 5, 30, 120, 600)
_QUEUE: Final = ("channel", "priority")

_COMMIT: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_BATCH: Final = (1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000)
_LAG: Final = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 4 * 3600, 86400)

_SCHEDULE_LAG: Final = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600)
_TICK: Final = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)

_BEAT = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_ANY_QUEUE = ("queue", "role", "channel", "priority")

OTHER: Final = "other"
REASONS: Final = frozenset(map(str, Reason))


class Scrape(WSGIRequestHandler):
    """A request for the metrics. Where ``metrics.address`` is on a network anybody can connect:
    whoever is silent is left, and the oldest makes room for one too many."""

    timeout = _PATIENCE
    _open: ClassVar[deque[socket.socket]] = deque()

    def setup(self) -> None:
        super().setup()
        self._open.append(self.connection)
        if len(self._open) > MAX_SCRAPES:
            with suppress(IndexError, OSError):
                self._open.popleft().shutdown(socket.SHUT_RDWR)

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def finish(self) -> None:
        with suppress(ValueError):
            self._open.remove(self.connection)
        super().finish()

    def log_message(self, format: str, *args: Any) -> None:
        """Nothing: scrapes come all the time."""


class OwnProcess(ProcessCollector):
    """Start, memory, CPU and open files of this process.

    The collector reads the time of boot from /proc/stat and says nothing at all where a unit
    hides that (``ProcSubset=pid``); the kernel tells it by a clock as well.
    """

    def _boot_time(self) -> float:
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)


class ProcessMetrics:
    """The numbers of one process; what one kind of process counts is in the classes below it."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        OwnProcess(registry=self.registry)
        self.publishes = Counter(
            "notify_publishes",
            "Messages given to RabbitMQ, by its answer",
            ["outcome"],
            registry=self.registry,
        )
        for outcome in PUBLISHED:
            self.publishes.labels(outcome)
        self._build = Gauge(
            "notify_build_info",
            "Always 1; config is the same where channels and retry delays are",
            ["version", "config"],
            registry=self.registry,
        )

    def serve(self, settings: Settings, *process: str, copy: int = 1) -> None:
        """Answers ``GET /metrics`` from now on; without a port, or where it is taken, not.

        ``process`` is a worker's channel and priority, or another process's name; ``copy`` counts
        those of one kind on this host. A port that is taken is no reason to deliver nothing.
        """
        self._build.labels(version("notify-pipeline"), fingerprint(settings)).set(1)
        port = settings.metrics.port(*process, copy=copy)
        if not port:
            return
        try:
            server, _ = start_http_server(
                port, addr=settings.metrics.address, registry=self.registry
            )
            server.RequestHandlerClass = Scrape
        except OSError as error:
            log.warning("no metrics", extra=event(port=port, why=error.strerror))


def fingerprint(settings: Settings) -> str:
    """Few letters that differ where what all processes must agree on differs; no secrets in it."""
    channels = settings.model_dump(mode="json", include={"channels"})
    shared = [channels, list(settings.broker.retry_delays), settings.redis.prefix]
    return hashlib.sha256(json.dumps(shared, sort_keys=True).encode()).hexdigest()[:8]


class WorkerMetrics(ProcessMetrics):
    """The numbers of one worker process."""

    def __init__(self) -> None:
        super().__init__()
        self._count()
        self._measure()
        self._show()

    def begin(self, channel: str, priority: str, providers: Iterable[str]) -> None:
        """Shows zeros from the start: what first shows as one did not grow, to Prometheus."""
        queue = (channel, priority)
        for seconds in (self.delivery_seconds, self.queue_wait_seconds, self.turn_seconds):
            seconds.labels(*queue)
        for done in ("delivered", "skipped"):
            self.notifications.labels(*queue, done, "")
        for why in ("duplicate", "stale", "conflict", "busy", "unpublished"):
            self.claims_refused.labels(*queue, why)
        for done in ("settled", "expired", "dropped", "skipped", "late"):
            self.heartbeats.labels(*queue, done)
        self.handed_back.labels(*queue)
        for name in providers:
            self.attempts.labels(*queue, name, "sent", "")
            for reason in (Reason.CONNECTION_LOST, Reason.DEADLINE_PASSED):
                self.attempts.labels(*queue, name, "unknown", reason)

    def _count(self) -> None:
        self.attempts = CachedCounter(
            "notify_attempts",
            "Notifications offered to a provider, by what came of it",
            [*_QUEUE, "provider", "outcome", "reason"],
            registry=self.registry,
        )
        self.notifications = CachedCounter(
            "notify_notifications",
            "Messages handled, by what was done with the notification",
            [*_QUEUE, "done", "reason"],
            registry=self.registry,
        )
        self.claims_refused = CachedCounter(
            "notify_claims_refused",
            "Messages that were not sent because the ledger knew better",
            [*_QUEUE, "why"],
            registry=self.registry,
        )
        self.handed_back = CachedCounter(
            "notify_handed_back",
            "Messages given back to their queue, which RabbitMQ counts against them",
            [*_QUEUE],
            registry=self.registry,
        )
        self.heartbeats = CachedCounter(
            "notify_heartbeats",
            "Heartbeats taken from the queue, by what was done with them",
            [*_QUEUE, "done"],
            registry=self.registry,
        )

    def _measure(self) -> None:
        self.attempt_seconds = CachedHistogram(
            "notify_attempt_seconds",
            "How long one attempt took",
            ["channel", "provider"],
            buckets=_ATTEMPT,
            registry=self.registry,
        )
        self.delivery_seconds = CachedHistogram(
            "notify_delivery_seconds",
            "From publishing (or replaying) a notification until a provider took it",
            _QUEUE,
            buckets=_DELIVERY,
            registry=self.registry,
        )
        self.queue_wait_seconds = CachedHistogram(
            "notify_queue_wait_seconds",
            "From publishing (or replaying) a notification until a worker first took it",
            _QUEUE,
            buckets=_DELIVERY,
            registry=self.registry,
        )
        self.turn_seconds = CachedHistogram(
            "notify_turn_seconds",
            "How long notifications waited for their turn with a provider",
            _QUEUE,
            buckets=_TURN,
            registry=self.registry,
        )

    def _show(self) -> None:
        self.sending = Gauge("notify_sending", "Sends under way", _QUEUE, registry=self.registry)
        self.held = Gauge(
            "notify_held",
            "Messages held because what was decided cannot be written or published",
            _QUEUE,
            registry=self.registry,
        )
        self.paused = Gauge(
            "notify_paused",
            "1 while nothing is consumed on purpose",
            _QUEUE,
            registry=self.registry,
        )
        self.breaker_open = Gauge(
            "notify_breaker_open",
            "1 while a provider counts as down",
            ["channel", "provider"],
            registry=self.registry,
        )


class ArchiverMetrics(ProcessMetrics):
    """The numbers of one archiver process."""

    def __init__(self) -> None:
        super().__init__()
        self.letters = Counter(
            "notify_dead_letters",
            "Dead letters committed to the archive, repeats included",
            ["channel", "reason"],
            registry=self.registry,
        )
        # From the beginning, so that the first of a kind is seen as one more than none.
        for channel in ("", *CHANNELS):
            for reason in (*REASONS, OTHER):
                self.letters.labels(channel, reason)
        self.commit_seconds = Histogram(
            "notify_archive_commit_seconds",
            "How long storing one batch of dead letters took",
            buckets=_COMMIT,
            registry=self.registry,
        )
        self.batch_letters = Histogram(
            "notify_archive_batch_letters",
            "Dead letters in one batch",
            buckets=_BATCH,
            registry=self.registry,
        )
        self.lag_seconds = Histogram(
            "notify_archive_lag_seconds",
            "From the death of a letter until it was archived",
            buckets=_LAG,
            registry=self.registry,
        )
        self._show()

    def _show(self) -> None:
        self.oldest_seconds = Gauge(
            "notify_archive_oldest_waiting_seconds",
            "Age of the oldest letter that the archiver holds and has not stored; 0 without one",
            registry=self.registry,
        )
        self.failures = Counter(
            "notify_archive_failures",
            "Batches that could not be stored; their letters are in RabbitMQ",
            registry=self.registry,
        )
        self.up = Gauge(
            "notify_archive_up",
            "1 while the archive can be used, as far as the last try tells",
            registry=self.registry,
        )
        self.purged = Counter(
            "notify_purged_letters",
            "Dead letters that were deleted because their time was over",
            registry=self.registry,
        )
        self.heartbeats_dropped = Counter(
            "notify_heartbeats_dropped",
            "Heartbeats that came to the queue of the dead, and were not archived",
            registry=self.registry,
        )


class BeatMetrics(ProcessMetrics):
    """The numbers of one beat."""

    def __init__(self) -> None:
        super().__init__()
        registry = self.registry
        self.leading = Gauge(
            "notify_beat_leading", "1 while this beat fires the schedules", registry=registry
        )
        self.lag_seconds = Histogram(
            "notify_schedule_lag_seconds",
            "From the planned instant of an occurrence until RabbitMQ had it",
            buckets=_SCHEDULE_LAG,
            registry=registry,
        )
        self.occurrences = Counter(
            "notify_schedule_occurrences",
            "Planned instants that are over, by what came of them",
            ["outcome"],
            registry=registry,
        )
        for outcome in ("fired", "skipped", "missed", "failed"):
            self.occurrences.labels(outcome)
        self.schedules = Gauge(
            "notify_schedules",
            "Schedules by state, as the leading beat last counted them; lost: since the last copy",
            ["state"],
            registry=registry,
        )
        self.quarantined = Counter(
            "notify_schedules_quarantined",
            "Schedules that could not be used and were set aside",
            registry=registry,
        )
        self.tick_seconds = Histogram(
            "notify_beat_tick_seconds",
            "How long one look at the schedules took, publishing included",
            buckets=_TICK,
            registry=registry,
        )
        self.clock_skew_seconds = Gauge(
            "notify_beat_clock_skew_seconds",
            "By how much this machine's clock is ahead of that of Redis",
            registry=registry,
        )


class ExporterMetrics(ProcessMetrics):
    """The numbers of one exporter process.

    ``role`` is ``work``, ``delay`` or ``dead``. What could not be asked is left out, not zero.
    """

    def __init__(self) -> None:
        super().__init__()
        self._show_queues()
        self._show_broker()
        self._show_redis()
        self._show_heartbeats()
        self.looked = self._gauge(
            "notify_exporter_last_look_timestamp_seconds",
            "When RabbitMQ and Redis were last asked, whatever they answered",
        )

    def _gauge(self, name: str, meaning: str, *labels: str) -> Gauge:
        return Gauge(name, meaning, labels, registry=self.registry)

    def _show_queues(self) -> None:
        self.messages = self._gauge(
            "notify_queue_messages",
            "Messages in a queue: ready, unacknowledged, or held_back (their dead lettering fails)",
            *_ANY_QUEUE,
            "state",
        )
        self.consumers = self._gauge("notify_queue_consumers", "Consumers of a queue", *_ANY_QUEUE)
        self.oldest = self._gauge(
            "notify_queue_oldest_age_seconds",
            "The oldest ready message is no older than this; 0 without one",
            *_ANY_QUEUE,
        )
        self.missing = self._gauge("notify_queue_missing", "1 while it does not exist", *_ANY_QUEUE)

    def _show_broker(self) -> None:
        self.broker_up = self._gauge(
            "notify_broker_up", "1 while RabbitMQ's management API answers"
        )
        self.alarms = self._gauge(
            "notify_broker_alarm", "1 while a node is short of memory or disk", "node", "kind"
        )

    def _show_redis(self) -> None:
        self.redis_up = self._gauge("notify_redis_up", "1 while Redis answers")
        self.redis_used = self._gauge("notify_redis_memory_used_bytes", "Memory that Redis uses")
        self.redis_limit = self._gauge(
            "notify_redis_memory_max_bytes", "The memory that Redis may use; 0 without a limit"
        )
        self.redis_evicted = Counter(
            "notify_redis_evicted_keys",
            "Keys that Redis threw away while this process looked on",
            registry=self.registry,
        )
        self.redis_keys = self._gauge(
            "notify_redis_keys", "Keys in the database of Redis: mostly one for each notification"
        )
        self.redis_replicas = self._gauge("notify_redis_replicas", "Replicas that are connected")
        self.intact_since = self._gauge(
            "notify_ledger_intact_since_timestamp_seconds",
            "Since when the ledger has lost no record, as far as it can tell; 0 if it cannot",
        )
        self.losses = Counter(
            "notify_ledger_losses",
            "How often the ledger was seen to have lost records",
            registry=self.registry,
        )
        self.at_risk = self._gauge(
            "notify_ledger_deliveries_at_risk",
            "The most deliveries since then that may repeat one whose record was lost",
        )

    def _show_heartbeats(self) -> None:
        queue = ("channel", "priority")
        self.heartbeat_success = self._gauge(
            "notify_heartbeat_last_success_timestamp_seconds",
            "When the last heartbeat was settled by a worker; 0 if none was seen",
            *queue,
        )
        self.heartbeat_seconds = Histogram(
            "notify_heartbeat_seconds",
            "From publishing a heartbeat until a worker settled it",
            queue,
            buckets=_BEAT,
            registry=self.registry,
        )
        self.heartbeats_sent = Counter(
            "notify_heartbeats_published",
            "Heartbeats by what became of publishing them",
            [*queue, "outcome"],
            registry=self.registry,
        )


def folded(value: str | None, known: Container[str]) -> str:
    """The value where it is known, "" where there is none, and else "other"."""
    return "" if not value else value if value in known else OTHER


def reason_label(value: str | None) -> str:
    """A reason may be a stranger's, or one of another version of ours."""
    return folded(value, REASONS)


def channel_label(value: str | None) -> str:
    return folded(value, CHANNELS)


def priority(value: str | None) -> str:
    return folded(value, PRIORITIES)


class _Remembering:
    """Finds a child by its values as they are given.

    The library makes texts of them, and takes a lock, each time. Nothing is ever removed from
    such a metric: its values are few, and known before anything is counted.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        self._known: dict[tuple[object, ...], Any] = {}
        super().__init__(*args, **options)

    def labels(self, *values: object, **named: object) -> Self:
        child = None if named else self._known.get(values)
        if child is None:
            child = super().labels(*values, **named)  # type: ignore[misc]
            if not named:
                self._known[values] = child
        return child  # type: ignore[no-any-return]

    def remove(self, *values: object) -> None:
        raise NotImplementedError("counted for ever")

    def remove_by_labels(self, labels: dict[str, str]) -> None:
        raise NotImplementedError("counted for ever")

    def clear(self) -> None:
        raise NotImplementedError("counted for ever")


class CachedCounter(_Remembering, Counter):
    """Only grows."""


class CachedHistogram(_Remembering, Histogram):
    """Counts observations by size."""
