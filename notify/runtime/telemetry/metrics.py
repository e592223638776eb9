"""Prometheus metrics: one class for each kind of process.

Names follow Prometheus's conventions: base units, and ``_total`` for counters. Label values come
from the configuration and from closed sets, never from a notification; any other value is counted
as ``other``. Known series start at zero, because Prometheus sees no increase in a series that first
appears as one.
"""

import hashlib
import json
import logging
from collections.abc import Container, Iterable, Sequence
from importlib.metadata import version
from typing import Any, Final, Self

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, make_wsgi_app

from notify.config import Settings
from notify.core.channels import CHANNELS
from notify.core.outcomes import Reason
from notify.core.workflows.runs import PERSON
from notify.runtime.telemetry.port import open_port
from notify.runtime.telemetry.prometheus_client_internals import (
    BisectingHistogram,
    SandboxedProcessCollector,
)

log = logging.getLogger(__name__)

PUBLISH_OUTCOMES: Final = (
    *("confirmed", "unroutable", "refused", "blocked", "unconfirmed", "unavailable", "failed"),
)
OTHER: Final = "other"
REASONS: Final = frozenset(map(str, Reason))
_QUEUE: Final = ("channel", "priority")
_ANY_QUEUE = ("queue", "role", "channel", "priority")

# Histogram buckets. Those for deliveries reach from an instant success to a day of retries.
_DELIVERY: Final = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 4 * 3600, 86400)
_UP_TO_A_MINUTE: Final = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_RESERVATION: Final = (0.001, 0.01, 0.1, 0.25, 0.5, 1, 5, 30, 120, 600)
_COMMIT: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_BATCH: Final = (1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000)
_ARCHIVE_LAG: Final = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600, 4 * 3600, 86400)
_SCHEDULE_LAG: Final = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 3600)


class ProcessMetrics:
    """The metrics of every process: version, configuration, resources and publishes."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        SandboxedProcessCollector(registry=self.registry)
        self.publishes = self._counter(
            "notify_publishes", "Messages published to RabbitMQ, by outcome", "outcome"
        )
        for outcome in PUBLISH_OUTCOMES:
            self.publishes.labels(outcome)
        self._build = self._gauge(
            "notify_build_info",
            "Always 1; config is a hash of the channels and retry delays",
            "version",
            "config",
        )

    def serve(self, settings: Settings, *process: str, copy: int = 1) -> None:
        """Starts answering ``GET /metrics``, if a port is configured.

        ``process`` and ``copy`` select the port, as in ``MetricsSettings.port``.
        """
        self._build.labels(version("notify-pipeline"), fingerprint(settings)).set(1)
        if port := open_port(settings, *process, copy=copy):
            port.metrics = make_wsgi_app(self.registry)

    def _loop_lag(self) -> Histogram:
        return self._histogram(
            "notify_loop_lag_seconds",
            "How late a timer fired on an event loop (worker, api or console), four times a second",
            "loop",
            buckets=_UP_TO_A_MINUTE,
        )

    def _content_dropped(self) -> Counter:
        return self._counter(
            "notify_content_dropped",
            "Copies of content that were not kept, or too_large to be kept whole. Workers count"
            " buffer_full, queue_full and unpublished; the archiver counts erased, no_record,"
            " over_budget and unreadable",
            "reason",
        )

    def _counter(self, name: str, description: str, *labels: str) -> Counter:
        return CachedCounter(name, description, labels, registry=self.registry)

    def _gauge(self, name: str, description: str, *labels: str) -> Gauge:
        return Gauge(name, description, labels, registry=self.registry)

    def _histogram(
        self, name: str, description: str, *labels: str, buckets: Sequence[float]
    ) -> Histogram:
        return CachedHistogram(name, description, labels, buckets=buckets, registry=self.registry)


class WorkerMetrics(ProcessMetrics):
    """The metrics of a worker."""

    def __init__(self) -> None:
        super().__init__()
        self.attempts = self._counter(
            "notify_attempts",
            "Send attempts, by provider and outcome",
            *_QUEUE,
            "provider",
            "outcome",
            "reason",
        )
        self.notifications = self._counter(
            "notify_notifications",
            "Messages handled, by result; delivered means accepted by a provider, not confirmed"
            " by a receipt, and for a run that it is routed; waiting counts a run's waits; closed"
            " means the status skipped",
            *_QUEUE,
            "done",
            "reason",
        )
        self.claims_refused = self._counter(
            "notify_claims_refused",
            "Messages not sent because the ledger refused the claim, such as duplicates",
            *_QUEUE,
            "why",
        )
        self.handed_back = self._counter(
            "notify_handed_back",
            "Messages given back to their queue, as at a pause or a stop",
            *_QUEUE,
        )
        self.unreadable_templates = self._counter(
            "notify_unreadable_templates",
            "Times that a workflow's files were invalid, so that runs used an earlier version",
            "template",
        )
        self.sms_capped = self._counter(
            "notify_sms_capped",
            "SMS and WhatsApp messages that a cap for their country or prefix has stopped",
            "country",
        )
        self.flood_capped = self._counter(
            "notify_flood_capped",
            "Notifications that were archived because they exceeded their recipient's throttle",
            "channel",
        )
        self.content_dropped = self._content_dropped()
        self.heartbeats = self._counter(
            "notify_heartbeats",
            "Heartbeats consumed, by result",
            *_QUEUE,
            "done",
        )

        self.attempt_seconds = self._histogram(
            "notify_attempt_seconds",
            "Duration of one attempt",
            "channel",
            "provider",
            buckets=_UP_TO_A_MINUTE,
        )
        self.delivery_seconds = self._histogram(
            "notify_delivery_seconds",
            "Time from publishing or replaying a notification until a provider accepted it",
            *_QUEUE,
            buckets=_DELIVERY,
        )
        self.queue_wait_seconds = self._histogram(
            "notify_queue_wait_seconds",
            "Time from publishing or replaying a notification until a worker first received it",
            *_QUEUE,
            buckets=_DELIVERY,
        )
        self.turn_seconds = self._histogram(
            "notify_turn_seconds",
            "Time spent waiting for a provider's rate limits",
            *_QUEUE,
            buckets=_RESERVATION,
        )

        self.loop_lag_seconds = self._loop_lag()

        self.sending = self._gauge("notify_sending", "Sends in flight", *_QUEUE)
        self.held = self._gauge(
            "notify_held",
            "Messages kept because their outcome cannot be written or published",
            *_QUEUE,
        )
        self.paused = self._gauge(
            "notify_paused", "1 while the worker has paused this queue", *_QUEUE
        )
        self.breaker_open = self._gauge(
            "notify_breaker_open",
            "1 while a provider's breaker is open or half-open",
            "channel",
            "provider",
        )
        self.purpose_down = self._gauge(
            "notify_purpose_down",
            "1 for each provider of a purpose, country or push service that has no working one",
            "channel",
            "provider",
        )
        self.channel_down = self._gauge(
            "notify_channel_down",
            "1 for each provider of a channel that has no working one",
            "channel",
            "provider",
        )
        self.provider_failing = self._gauge(
            "notify_provider_failing",
            "1 while a provider has a failing streak or an open breaker",
            "channel",
            "provider",
        )

    def begin(self, channel: str, priority: str, providers: Iterable[str]) -> None:
        """Starts the series of one queue at zero."""
        queue = (channel, priority)
        for seconds in (self.queue_wait_seconds, self.turn_seconds):
            seconds.labels(*queue)
        if channel == PERSON:  # a run waits on purpose, so only its messages have a delivery time
            self.notifications.labels(*queue, "waiting", "")
        else:
            self.delivery_seconds.labels(*queue)
        for result in ("delivered", "skipped"):
            self.notifications.labels(*queue, result, "")
        for refusal in ("duplicate", "stale", "conflict", "busy", "unpublished"):
            self.claims_refused.labels(*queue, refusal)
        for result in ("settled", "expired", "dropped", "skipped", "late"):
            self.heartbeats.labels(*queue, result)
        self.handed_back.labels(*queue)
        for name in providers:
            self.attempts.labels(*queue, name, "sent", "")
            for reason in (Reason.CONNECTION_LOST, Reason.DEADLINE_PASSED):
                self.attempts.labels(*queue, name, "unknown", reason)
            for reason in (Reason.PROVIDER_DENIED, Reason.PROVIDER_REFUSED):
                self.attempts.labels(*queue, name, "temporary", reason)


class WebMetrics(ProcessMetrics):
    """The metrics of ``notify api``. ``app`` is "api" or "console", and ``route`` a pattern."""

    def __init__(self) -> None:
        super().__init__()
        self.requests = self._counter(
            "notify_http_requests", "Requests, by status", "app", "method", "route", "status"
        )
        self.request_seconds = self._histogram(
            "notify_http_request_seconds",
            "Time from receiving a request's headers until the response",
            "app",
            "route",
            buckets=_COMMIT,
        )
        self.loop_lag_seconds = self._loop_lag()
        self.receipt_requests = self._counter(
            "notify_receipt_requests",
            "Requests to /receipts, by result: taken, or the reason for rejection",
            "provider",
            "result",
        )
        self.receipt_events = self._counter(
            "notify_receipt_events",
            "Events in accepted receipt requests, by state or the reason for ignoring them",
            "channel",
            "provider",
            "state",
        )
        self.unreadable_replies = self._counter(
            "notify_unreadable_replies",
            "Requests and events that look like an SMS reply, but cannot be read",
            "provider",
            "why",
        )
        self.inbox_streams = self._gauge(
            "notify_inbox_streams", "Event streams that browsers keep open for their inboxes"
        )
        self.smtp_replies = self._counter(
            "notify_smtp_replies",
            "Accepted messages (250) and refusals; the application is empty before a login",
            "application",
            "status",
        )
        self.smtp_certificate_expiry = self._gauge(
            "notify_certificate_expiry_timestamp_seconds",
            "The expiry time of the certificate that a listener presents",
            "app",
        )
        self.key_expiry = self._gauge(
            "notify_api_key_expiry_timestamp_seconds",
            "The earliest expiry time among an application's API keys",
            "application",
        )

    def show_keys(self, settings: Settings) -> None:
        """Shows when the API's keys expire, and forgets those that are gone."""
        ends = [(key.expires, key.name) for key in settings.api_keys.values() if key.expires]
        self.key_expiry.clear()
        for expires, application in sorted(ends, reverse=True):
            self.key_expiry.labels(application).set(expires.timestamp())


class ArchiverMetrics(ProcessMetrics):
    """The metrics of the archiver."""

    def __init__(self) -> None:
        super().__init__()
        self.letters = self._counter(
            "notify_dead_letters",
            "Dead letters committed to the archive, including duplicates",
            "channel",
            "reason",
        )
        for channel in ("", *CHANNELS):
            for reason in (*REASONS, OTHER):
                self.letters.labels(channel, reason)
        self.commit_seconds = self._histogram(
            "notify_archive_commit_seconds",
            "Duration of committing one batch of dead letters",
            buckets=_COMMIT,
        )
        self.batch_letters = self._histogram(
            "notify_archive_batch_letters", "Dead letters in one batch", buckets=_BATCH
        )
        self.lag_seconds = self._histogram(
            "notify_archive_lag_seconds",
            "Time from a notification's failure until its dead letter was archived",
            buckets=_ARCHIVE_LAG,
        )
        self.oldest_seconds = self._gauge(
            "notify_archive_oldest_waiting_seconds",
            "Age of the oldest dead letter that the archiver has taken but not stored, or 0",
        )
        self.failures = self._counter(
            "notify_archive_failures",
            "Failed commits; their dead letters stay in RabbitMQ",
        )
        self.up = self._gauge(
            "notify_archive_up",
            "0 from any failed access to the archive until a test write succeeds",
        )
        self.purged = self._counter(
            "notify_purged_letters", "Dead letters deleted by the retention limits"
        )
        self.records_moved = self._counter(
            "notify_records_moved", "Records moved from Redis to the archive"
        )
        self.receipts = self._counter(
            "notify_receipts",
            "Delivery receipts committed to the archive, including duplicates",
            "channel",
            "provider",
            "state",
        )
        self.blocked_receipts = self._counter(
            "notify_blocked_receipts",
            "Receipts of messages that were blocked, as for suspected fraud, including duplicates",
            "channel",
            "provider",
        )
        self.complaints = self._counter(
            "notify_complaints",
            "Receipts that report a spam complaint, including duplicates",
            "channel",
            "provider",
        )
        self.second_tries = self._counter(
            "notify_second_tries",
            "Second tries of the messages that this provider did not deliver: queued, or delivered"
            " by another provider",
            "channel",
            "priority",
            "provider",
            "outcome",
        )
        self.receipts_unused = self._counter(
            "notify_receipts_unused",
            "Receipts that were repeated, unreadable, or stray (no record after 5 minutes)",
            "reason",
        )
        for reason in ("repeated", "unreadable", "stray"):
            self.receipts_unused.labels(reason)
        self.misdirected_receipts = self._counter(
            "notify_misdirected_receipts",
            "Stray receipts at this provider's URL that name another provider's message",
            "channel",
            "provider",
        )
        self.inbox_items = self._counter(
            "notify_inbox_items",
            "Inbox items taken from RabbitMQ: stored, duplicate, deleted (by its sender), erased"
            " (its person) or unreadable",
            "outcome",
        )
        self.content_stored = self._counter(
            "notify_content_stored", "Copies of sent messages' content that were stored"
        )
        self.content_dropped = self._content_dropped()
        self.replies = self._counter(
            "notify_replies",
            "SMS replies taken from RabbitMQ: forwarded (including repeats), erased or unreadable",
            "outcome",
        )
        self.callback_seconds = self._gauge(
            "notify_callbacks_oldest_waiting_seconds",
            "Age of the oldest unpublished callback, or 0",
        )
        self.heartbeats_dropped = self._counter(
            "notify_heartbeats_dropped",
            "Heartbeats discarded from the dead-letter queue",
        )


class BeatMetrics(ProcessMetrics):
    """The metrics of beat, the process that fires schedules."""

    def __init__(self) -> None:
        super().__init__()
        self.leading = self._gauge("notify_beat_leading", "1 while this beat is the leader")
        self.lag_seconds = self._histogram(
            "notify_schedule_lag_seconds",
            "Time from an occurrence's planned time until RabbitMQ confirmed it",
            buckets=_SCHEDULE_LAG,
        )
        self.occurrences = self._counter(
            "notify_schedule_occurrences",
            "Past occurrences, by outcome",
            "outcome",
        )
        for outcome in ("fired", "skipped", "missed", "failed"):
            self.occurrences.labels(outcome)
        self.schedules = self._gauge(
            "notify_schedules",
            "Schedules by state; lost means in the backup copy but missing from Redis",
            "state",
        )
        self.quarantined = self._counter(
            "notify_schedules_quarantined", "Schedules put into quarantine"
        )
        self.tick_seconds = self._histogram(
            "notify_beat_tick_seconds",
            "Duration of one pass over the schedules, including publishing",
            buckets=_UP_TO_A_MINUTE,
        )
        self.clock_steps = self._counter(
            "notify_beat_clock_steps", "Times that this machine's clock jumped by over a second"
        )
        self.clock_skew_seconds = self._gauge(
            "notify_beat_clock_skew_seconds",
            "How far this machine's clock is ahead of Redis's",
        )


class ExporterMetrics(ProcessMetrics):
    """The metrics of the exporter: queues, RabbitMQ, Redis and heartbeats.

    ``role`` is ``work``, ``delay``, or an archiver's queue, such as ``dead``. A value that cannot
    be read is absent, not zero.
    """

    def __init__(self) -> None:
        super().__init__()
        self.messages = self._gauge(
            "notify_queue_messages",
            "Messages in a queue: ready, unacknowledged, or held_back (their dead lettering fails)",
            *_ANY_QUEUE,
            "state",
        )
        self.consumers = self._gauge("notify_queue_consumers", "Consumers of a queue", *_ANY_QUEUE)
        self.oldest = self._gauge(
            "notify_queue_oldest_age_seconds",
            "Upper bound on the age of the oldest ready message, or 0",
            *_ANY_QUEUE,
        )
        self.missing = self._gauge(
            "notify_queue_missing", "1 while the queue is missing", *_ANY_QUEUE
        )
        self.down = self._gauge(
            "notify_queue_down",
            "1 while the queue exists, but has no leader or no majority of its members",
            *_ANY_QUEUE,
        )
        self.recreated = self._gauge(
            "notify_queue_recreated",
            "1 if the queue was found missing and declared again, until notify recover has run",
            *_ANY_QUEUE,
        )

        self.broker_up = self._gauge(
            "notify_broker_up", "1 while RabbitMQ's management API responds"
        )
        self.alarms = self._gauge(
            "notify_broker_alarm", "1 while a node has a memory or disk alarm", "node", "kind"
        )

        self.redis_up = self._gauge("notify_redis_up", "1 while Redis responds")
        self.redis_refuses = self._gauge(
            "notify_redis_writes_refused",
            "1 while Redis refuses writes for another cause than maxmemory, such as a full disk",
        )
        self.redis_used = self._gauge("notify_redis_memory_used_bytes", "Memory that Redis uses")
        self.redis_limit = self._gauge(
            "notify_redis_memory_max_bytes", "Redis's maxmemory, or 0 if it has no limit"
        )
        self.redis_evicted = self._counter(
            "notify_redis_evicted_keys", "Keys that Redis has evicted since this process started"
        )
        self.redis_keys = self._gauge(
            "notify_redis_keys", "Keys in the Redis database; about one per notification"
        )
        self.redis_replicas = self._gauge("notify_redis_replicas", "Connected Redis replicas")
        self.intact_since = self._gauge(
            "notify_ledger_intact_since_timestamp_seconds",
            "Time since which the ledger is known to be complete, or 0 if that is unknown",
        )
        self.losses = self._counter("notify_ledger_losses", "Detected losses of ledger entries")
        self.at_risk = self._gauge(
            "notify_ledger_deliveries_at_risk",
            "Upper bound on the sends that may be duplicates since the ledger lost entries",
        )
        self.unreviewed_loss = self._gauge(
            "notify_redis_loss_unreviewed",
            "1 from a restore in which the ledger lost entries until notify recover --yes has run",
        )
        self.shard_up = self._gauge(
            "notify_ledger_shard_up",
            "1 while a shard of the ledger's cluster responds and has the required replicas",
            "shard",
        )
        self.shard_partitions = self._gauge(
            "notify_ledger_shard_partitions", "Partitions of the ledger on a shard", "shard"
        )
        self.shard_used = self._gauge(
            "notify_ledger_shard_memory_used_bytes", "Memory that a shard's primary uses", "shard"
        )
        self.shard_limit = self._gauge(
            "notify_ledger_shard_memory_max_bytes", "Its maxmemory, or 0 if it has none", "shard"
        )
        self.shard_replicas = self._gauge(
            "notify_ledger_shard_replicas", "Connected replicas of a shard", "shard"
        )
        self.shard_intact = self._gauge(
            "notify_ledger_shard_intact_since_timestamp_seconds",
            "Time since which a shard is known to be complete, or 0 if that is unknown",
            "shard",
        )
        self.shard_loss = self._gauge(
            "notify_ledger_shard_loss_timestamp_seconds",
            "When this exporter last detected lost entries on a shard, or on home (redis.url)",
            "shard",
        )
        self.of_shards = (
            *(self.shard_up, self.shard_partitions, self.shard_used),
            *(self.shard_limit, self.shard_replicas, self.shard_intact),
        )
        self.changes_lost = self._gauge(
            "notify_consent_lost",
            "1 while Redis is known to lack people or suppressions that the archive has",
        )
        self.restore_hold = self._gauge(
            "notify_restore_hold",
            "1 while a restored Redis lacks results and schedules; notify recover --yes ends that",
        )
        self.hold_seconds = self._gauge(
            "notify_consent_wait_seconds",
            "How long notifications that are not urgent have been on hold, or 0",
        )
        self.archive_restored = self._gauge(
            "notify_archive_restored",
            "1 while an archiver finds its archive restored or empty, until notify recover has run",
        )
        self.records_waiting = self._gauge(
            "notify_records_waiting", "Records waiting in Redis for the archiver"
        )
        self.backed_up = self._gauge(
            "notify_backup_timestamp_seconds",
            "When ops/backup last succeeded, or else when it first ran; 0 without backups",
        )
        self.records_dropped = self._counter(
            "notify_records_dropped", "Records dropped before they reached the archive"
        )

        self.heartbeat_success = self._gauge(
            "notify_heartbeat_last_success_timestamp_seconds",
            "Time at which a worker last settled a heartbeat, or 0 if none was seen",
            *_QUEUE,
        )
        self.heartbeat_seconds = self._histogram(
            "notify_heartbeat_seconds",
            "Time from publishing a heartbeat until a worker settled it",
            *_QUEUE,
            buckets=_UP_TO_A_MINUTE,
        )
        self.heartbeats_sent = self._counter(
            "notify_heartbeats_published",
            "Heartbeats published, by outcome",
            *_QUEUE,
            "outcome",
        )

        self.looked = self._gauge(
            "notify_exporter_last_look_timestamp_seconds",
            "Time of the last poll of RabbitMQ and Redis, successful or not",
        )


# Label values


def bounded_label(value: str | None, known: Container[str]) -> str:
    """Limits a label to the ``known`` values: any other becomes "other", and None becomes ""."""
    return "" if not value else value if value in known else OTHER


def reason_label(value: str | None) -> str:
    """The label for a reason, which may come from a foreign message or from another version."""
    return bounded_label(value, REASONS)


def channel_label(value: str | None) -> str:
    return bounded_label(value, CHANNELS)


def fingerprint(settings: Settings) -> str:
    """A short hash of the settings that all processes must agree on. It covers no secrets."""
    channels = settings.model_dump(mode="json", include={"channels"})
    shared = [channels, list(settings.broker.retry_delays), settings.redis.prefix]
    return hashlib.sha256(json.dumps(shared, sort_keys=True).encode()).hexdigest()[:8]


# Adjustments to prometheus_client


class _LabelCache:
    """Caches the result of ``labels``, which a worker calls several times for each message.

    The library converts the values to text and takes a lock on each call. A series cannot be
    removed, because the cache would go on counting into it unseen.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        self._series: dict[tuple[object, ...], Any] = {}
        super().__init__(*args, **options)

    def labels(self, *values: object, **named: object) -> Self:
        child = None if named else self._series.get(values)
        if child is None:
            child = super().labels(*values, **named)  # type: ignore[misc]
            if not named:
                self._series[values] = child
        return child  # type: ignore[no-any-return]

    def remove(self, *values: object) -> None:
        raise NotImplementedError("counted for ever")

    def remove_by_labels(self, labels: dict[str, str]) -> None:
        raise NotImplementedError("counted for ever")

    def clear(self) -> None:
        raise NotImplementedError("counted for ever")


class CachedCounter(_LabelCache, Counter):
    """A counter with fast ``labels``."""


class CachedHistogram(_LabelCache, BisectingHistogram):
    """A histogram with fast ``labels``."""
