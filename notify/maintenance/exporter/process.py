"""``notify exporter``: samples RabbitMQ and Redis for Prometheus, and publishes the heartbeats.

The exporter is a process of its own, apart from those it watches: if the archiver reported on its
own queue, the numbers would vanish just when they matter.
"""

import logging
import signal
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from typing import Final

from notify.config import Settings
from notify.core.notification import PRIORITIES
from notify.errors import LedgerUnavailable, ManagementUnavailable
from notify.lookup.queues import backlog, down_queues, queue_reports
from notify.maintenance.exporter.heartbeat import ChannelAndPriority, HeartbeatMonitor
from notify.runtime.telemetry.logs import event
from notify.runtime.telemetry.memory import tune_garbage_collector
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.runtime.telemetry.reloading import Reloader, start_log
from notify.runtime.telemetry.systemd import Reporter, since, tell_stopping
from notify.stores import Stores
from notify.stores.backups import BackupTime
from notify.stores.broker.management import Management
from notify.stores.broker.topology import archiver_queues, delay_queue, work_queue
from notify.stores.exporter_polls import ExporterPolls
from notify.stores.ledger import Ledger, LedgerHealth
from notify.stores.ledger.health import PartitionHealth, ShardHealth
from notify.stores.losses.queue_losses import QueueLosses

log = logging.getLogger(__name__)
_SECTIONS: Final = ("broker", "channels", "log", "metrics", "redis")


def run_exporter(settings: Settings) -> int:
    """Samples and publishes heartbeats until SIGTERM or SIGINT; returns the exit code.

    The exporter starts and runs while servers are down: reporting that is its job.
    """
    start_log(settings)
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    reporter = Reporter()
    Reloader(settings, sections=_SECTIONS, then=reporter.resumed).watch()
    metrics = ExporterMetrics()
    with closing(Management(settings.broker)) as api, Stores(settings, metrics) as stores:
        sampler = Sampler(settings, api, stores.ledger, metrics, stores.queue_losses.read)
        heartbeats = HeartbeatMonitor(settings, stores.publisher, stores.ledger, metrics)
        last_backup = BackupTime(stores.redis, prefix=settings.redis.prefix)
        polls = ExporterPolls(stores.redis, prefix=settings.redis.prefix)
        metrics.serve(settings, "exporter")
        tune_garbage_collector()
        log.info("ready", extra=event(what="exporter"))
        reporter.status(sampler.status)
        next_heartbeat = time.monotonic()
        while not stop.is_set():
            consumers = sampler.sample()
            reporter.status(sampler.status)
            try:
                metrics.backed_up.set(last_backup.read())
                metrics.archive_restored.set(stores.archivers.read().is_archive_restored)
                record_poll(polls, metrics)
                heartbeats.collect()
                if settings.metrics.heartbeats and time.monotonic() >= next_heartbeat:
                    next_heartbeat = time.monotonic() + settings.metrics.heartbeat_every
                    heartbeats.publish(consumers)
            except LedgerUnavailable:
                pass  # The sampler logs that.
            reporter.alive()
            stop.wait(settings.metrics.look_every)
    tell_stopping("stopping")
    log.info("stopped", extra=event(what="exporter"))
    return 0


def record_poll(polls: ExporterPolls, metrics: ExporterMetrics) -> None:
    """The note is also a test write. A Redis at ``maxmemory`` has metrics of its own."""
    try:
        polls.record()
    except LedgerUnavailable as error:
        metrics.redis_refuses.set(not error.out_of_memory)
    else:
        metrics.redis_refuses.set(0)


class Sampler:
    """Sets the metrics from what RabbitMQ and Redis report. For one thread; raises nothing.

    The metrics of a server that does not answer are cleared: an old number would pass for a new
    one.
    """

    def __init__(
        self,
        settings: Settings,
        api: Management,
        ledger: Ledger,
        metrics: ExporterMetrics,
        read_losses: Callable[[], QueueLosses] = QueueLosses,
    ) -> None:
        self._settings = settings
        self._api = api
        self._ledger = ledger
        self._read_losses = read_losses
        self._metrics = metrics
        work = [(work_queue(c, p), "work", c, p) for c, p in settings.queues()]
        delays = [
            (delay_queue(p, seconds), "delay", "", p)
            for p in PRIORITIES
            for seconds in settings.broker.retry_delays
        ]
        # Name, role, channel and priority of each queue.
        archiver = [
            (name, name.removeprefix("notify."), "", "")
            for name in archiver_queues(
                settings.queues(), replies=settings.forwards_replies, content=settings.keeps_content
            )
        ]
        self._labels = {each[0]: each for each in [*archiver, *work, *delays]}
        self._down_since: dict[str, datetime] = {}
        # What each server and each partition said at the last sample that it answered.
        self._evicted: dict[str, int] = {}
        self._must_report_loss = False
        self._markers: dict[str, PartitionHealth] = {}

    @property
    def status(self) -> str:
        """The line for ``systemctl status``: which servers did not answer the last sample."""
        down = [f"no answer from {name} {since(at)}" for name, at in self._down_since.items()]
        return "; ".join(down) or "looking at RabbitMQ and Redis"

    def sample(self) -> Mapping[ChannelAndPriority, int]:
        """Returns the number of consumers of each work queue, as far as it is known."""
        try:
            redis_up = self._sample_redis()
            return self._sample_broker(redis_up)
        finally:
            self._metrics.looked.set(time.time())

    def _sample_redis(self) -> bool:
        """Sets the metrics of Redis, and returns whether it answered."""
        try:
            health = self._ledger.health()
            # Like a worker, the exporter remembers what Redis had, and so notices a loss.
            self._ledger.restore.check()
            restore = self._ledger.restore.state()
            recreated = self._read_losses().times
        except LedgerUnavailable as error:
            self._redis_down(error)
            return False
        self._log_change("Redis", None)
        metrics, intact = self._metrics, health.intact_since
        metrics.redis_up.set(1)
        metrics.redis_used.set(health.used_bytes)
        metrics.redis_limit.set(health.limit_bytes)
        metrics.redis_keys.set(health.keys)
        metrics.redis_replicas.set(health.replicas)
        metrics.intact_since.set(intact.timestamp() if intact else 0)
        metrics.records_waiting.set(health.backlog)
        metrics.at_risk.set(health.at_risk)
        metrics.unreviewed_loss.set(health.has_unreviewed_loss)
        metrics.changes_lost.set(restore.lost_at is not None)
        metrics.restore_hold.set(restore.is_held)
        waited = time.time() - restore.lost_at.timestamp() if restore.lost_at else 0.0
        metrics.hold_seconds.set(max(0.0, waited) if restore.waiting else 0.0)
        for name, labels in self._labels.items():
            metrics.recreated.labels(*labels).set(name in recreated)
        self._count_losses(health)
        self._show_shards(health.shards)
        return True

    def _count_losses(self, health: LedgerHealth) -> None:
        metrics, lost = self._metrics, False
        whole = PartitionHealth(intact_since=health.intact_since, dropped=health.dropped)
        for name, now in (health.markers or {"": whole}).items():
            if before := self._markers.get(name):
                if before.intact_since not in (None, now.intact_since):
                    lost = True
                    if health.shards:
                        metrics.shard_loss.labels(now.shard or "home").set(time.time())
                metrics.records_dropped.inc(max(0, now.dropped - before.dropped))
            self._markers[name] = now
        metrics.losses.inc(lost)
        self._must_report_loss |= lost
        if self._must_report_loss:
            with suppress(LedgerUnavailable):  # The next sample tries again.
                self._ledger.restore.report_loss()
                self._must_report_loss = False
        servers = {"": health} | {each.name: each.health for each in health.shards if each.health}
        for name, server in servers.items():
            before_now = self._evicted.get(name, server.evicted)
            metrics.redis_evicted.inc(max(0, server.evicted - before_now))
            self._evicted[name] = server.evicted

    def _show_shards(self, shards: Sequence[ShardHealth]) -> None:
        """Replaces the metrics of all shards.

        After a failover a shard has another name, and its former one must vanish.
        """
        metrics = self._metrics
        for gauge in metrics.of_shards:
            gauge.clear()
        for shard in shards:
            metrics.shard_up.labels(shard.name).set(not shard.problem)
            metrics.shard_partitions.labels(shard.name).set(len(shard.partitions))
            if health := shard.health:
                intact = health.intact_since
                metrics.shard_used.labels(shard.name).set(health.used_bytes)
                metrics.shard_limit.labels(shard.name).set(health.limit_bytes)
                metrics.shard_replicas.labels(shard.name).set(health.replicas)
                metrics.shard_intact.labels(shard.name).set(intact.timestamp() if intact else 0)

    def _sample_broker(self, redis_up: bool) -> Mapping[ChannelAndPriority, int]:
        metrics = self._metrics
        try:
            ledger = self._ledger if redis_up else None
            statuses = self._api.queues()
            queues = queue_reports(self._settings, statuses, ledger)
            alarms = self._api.node_alarms()
            down = down_queues(self._api, self._settings, statuses)
        except ManagementUnavailable as error:
            self._log_change("RabbitMQ", error)
            metrics.broker_up.set(0)
            for gauge in (metrics.messages, metrics.consumers, metrics.missing, metrics.oldest):
                gauge.clear()
            metrics.down.clear()
            metrics.alarms.clear()
            metrics.recreated.clear()
            return {}
        except LedgerUnavailable as error:
            self._redis_down(error)
            return {}
        self._log_change("RabbitMQ", None)
        metrics.broker_up.set(1)
        metrics.alarms.clear()
        for (node, kind), in_force in alarms.items():
            metrics.alarms.labels(node, kind).set(in_force)
        for queue in queues:
            labels = self._labels[queue.name]
            metrics.messages.labels(*labels, "ready").set(queue.ready)
            metrics.messages.labels(*labels, "unacknowledged").set(queue.unacknowledged)
            metrics.messages.labels(*labels, "held_back").set(queue.held_back)
            metrics.consumers.labels(*labels).set(queue.consumers)
            metrics.missing.labels(*labels).set(not queue.exists)
            metrics.down.labels(*labels).set(queue.name in down)
            if redis_up and (queue.oldest_at_most is not None or not queue.ready):
                metrics.oldest.labels(*labels).set(queue.oldest_at_most or 0.0)
        if redis_up:
            # Only the console's chart has a gap if Redis is too full for this.
            with suppress(LedgerUnavailable):
                self._ledger.record_backlog(backlog(queues), datetime.now(UTC))
        work = {work_queue(*pair): pair for pair in self._settings.queues()}
        return {work[queue.name]: queue.consumers for queue in queues if queue.name in work}

    def _log_change(self, server: str, error: Exception | None) -> None:
        """Logs once when a server stops answering, and once when it answers again."""
        if error is None:
            if self._down_since.pop(server, None):
                log.info("answers again", extra=event(server=server))
        elif server not in self._down_since:
            self._down_since[server] = datetime.now(UTC)
            log.error("does not answer", extra=event(server=server, problem=str(error)))

    def _redis_down(self, error: LedgerUnavailable) -> None:
        self._log_change("Redis", error)
        self._metrics.redis_up.set(0)
        self._metrics.oldest.clear()
        self._metrics.recreated.clear()
        self._show_shards(())
