"""``notify beat``: a RedBeat scheduler that publishes, waits for the confirms, and then advances.

RedBeat itself marks a run as done before it publishes, reads all due entries one by one before it
fires the first, and stops altogether at an entry that it cannot read. This scheduler reads 500
entries in one round trip, publishes and advances them together, and then renews the lock. One beat
holds the lock; the others stand by, and one takes over when it expires. If two fire at once, they
publish the same ids.
"""

import logging
import signal
import socket
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

from celery import Celery
from celery.beat import Service
from redis.exceptions import LockError

from notify.config import Settings
from notify.config.platform import waits_for_servers
from notify.core.time.clock import SITE_CLOCK
from notify.errors import LedgerUnavailable, NotifyError
from notify.runtime.telemetry.logs import event, recurring, safe_traceback
from notify.runtime.telemetry.memory import tune_garbage_collector
from notify.runtime.telemetry.metrics import BeatMetrics
from notify.runtime.telemetry.port import open_port
from notify.runtime.telemetry.reloading import Reloader, adopt_log, adoptable, start_log
from notify.runtime.telemetry.systemd import Reporter, tell_stopping
from notify.schedules.beat.clock import TrustedClock
from notify.schedules.beat.dispatch import Dispatcher
from notify.schedules.beat.firing import AWAITING_RESTORE
from notify.schedules.beat.housekeeping import Housekeeping, sweep_briefly
from notify.schedules.beat.leadership import LOCK_SECONDS, Leadership
from notify.schedules.beat.redbeat_internals import SelfLockingScheduler, use_client
from notify.schedules.snapshots import delete_abandoned
from notify.schedules.storage.entry_store import CHUNK, DueEntries
from notify.schedules.storage.upcoming import Overtaking
from notify.schedules.store import Schedules
from notify.stores.broker.celery_app import make_app
from notify.stores.broker.queues import count_queues
from notify.stores.broker.topology import work_queue
from notify.stores.clock import set_clock
from notify.stores.losses.archive_probe import ArchiveProbe
from notify.stores.losses.sharing import announcing_archive
from notify.stores.redis.connection import open_redis
from notify.stores.redis.sweeps import Sweeper
from notify.stores.redis_check import check_redis
from notify.stores.waiting import when_available
from notify.templates.directory import FollowedTemplates

log = logging.getLogger("notify.schedules.beat")

# A new schedule is noticed within the interval. Another beat takes over within the interval plus
# the lock's time.
_INTERVAL: Final = 1.0
_TOLERATED_SKEW: Final = 1.0
# The last valid version of a template is at most so many seconds out of date.
_READ_TEMPLATES_EVERY: Final = 10.0
# The first sweep waits too, so that a beat that was down for long resumes its batches before it.
_SWEEP_SNAPSHOTS_EVERY: Final = 600.0
_SECTIONS: Final = (
    *("api.fairness", "archive", "broker", "callbacks", "channels", "log", "metrics", "redis"),
    "templates",
)


def _clock_offset() -> float:
    """How far the wall clock is ahead of a clock that nobody can set."""
    return time.time() - time.monotonic()


def run_beat(settings: Settings) -> int:
    """Fires schedules until SIGTERM or SIGINT.

    Raises ``ConfigError`` if Redis is set up so that it would lose schedules, and
    ``LedgerUnavailable`` if it is down at the start, unless the beat waits for its servers. A later
    outage is always waited out.
    """
    start_log(settings)
    open_port(settings, "beat")
    when_available(lambda: _check_servers(settings))
    reporter = Reporter()
    scheduler = partial(Scheduler, settings=settings, reporter=reporter)
    service = Service(beat_app(settings), max_interval=_INTERVAL, scheduler_cls=scheduler)
    # Built now: a signal may come while it is being built, and the handler must not build it.
    beat: Scheduler = service.scheduler

    def stop(*_: object) -> None:
        beat.stopping.set()
        service.stop()

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, stop)

    def adopt(old: Settings, new: Settings) -> Settings:
        adopt_log(old, new)
        beat.settings = adoptable(old, new)
        return beat.settings

    Reloader(settings, adopt=adopt, sections=_SECTIONS, then=reporter.resumed).watch()
    tune_garbage_collector()
    log.info("ready", extra=event(what="beat", host=socket.gethostname()))
    try:
        with announcing_archive(settings, "beat", in_child=True):
            service.start()
    finally:
        tell_stopping("stopped")
    log.info("stopped", extra=event(what="beat"))
    return 0


def _check_servers(settings: Settings) -> None:
    check_redis(settings)
    if waits_for_servers():
        count_queues(settings.broker, [work_queue(*each) for each in settings.queues()])


def beat_app(settings: Settings) -> Celery:
    """A Celery application with every option of RedBeat set, so that none is the broker's."""
    app, redis = make_app(settings), settings.redis
    app.conf.update(
        redbeat_redis_url=redis.url,
        redbeat_redis_use_ssl=None,
        redbeat_redis_options={},
        redbeat_key_prefix=f"{redis.prefix}:beat:",
        redbeat_lock_timeout=LOCK_SECONDS,
    )
    use_client(app, open_redis(redis.url, redis.timeout))
    return app


class Scheduler(SelfLockingScheduler):
    """Uses RedBeat's keys and lock, and runs in the loop of Celery's beat."""

    def __init__(
        self, app: Celery, *, settings: Settings, reporter: Reporter, **options: Any
    ) -> None:
        self.settings = settings
        self.stopping = threading.Event()
        self._reporter = reporter
        self._metrics = BeatMetrics()
        self._metrics.serve(settings, "beat")
        self._schedules = Schedules(settings)
        self._templates = self._schedules.templates = FollowedTemplates(settings.templates)
        self._template_reader = Sweeper(self._read_templates, _READ_TEMPLATES_EVERY)
        self._dispatcher = Dispatcher(self._schedules, self._metrics)
        self._housekeeping = Housekeeping(self._schedules, self._metrics)
        self._snapshots_swept = time.monotonic()
        self._leads = False
        self._problem = ""
        self._skewed = False
        self._clock = TrustedClock()
        self._ahead = 0.0
        self._loss_checked = False
        self._clock_offset = _clock_offset()
        super().__init__(app, **options)
        self._leadership = Leadership(self.lock, self._schedules.shared)

    def setup_schedule(self) -> None:
        """Nothing is installed: Celery would add a schedule of its own for result backends."""

    def tick(self, *_: Any, **__: Any) -> float:
        """Fires what is due, if this beat leads; returns the seconds until the next tick."""
        began = time.monotonic()
        try:
            sweep_briefly(self._template_reader.step)
            self._sweep_snapshots()
            # Otherwise the poll renews the lock, and sets the clock.
            if not self._leads:
                if not self._lead():
                    return _INTERVAL
                set_clock(self._schedules.ledger)
            delay = self._fire_due()
            self._metrics.tick_seconds.observe(time.monotonic() - began)
            return delay
        except NotifyError as error:
            if isinstance(error, LedgerUnavailable):
                self._loss_checked = self._leads = False
            self._set_problem(str(error))
        except Exception as error:
            # Exiting would not help: the restarted beat would meet the same bug.
            self._set_problem(safe_traceback(error))
        return _INTERVAL

    def close(self) -> None:
        """Releases the lock, so that another beat leads at once and resumes the batches."""
        try:
            super().close()
        except LockError:
            pass
        except Exception as error:
            log.warning("lock not released", extra=event(error=type(error).__name__))
        self._dispatcher.close()
        self._schedules.close()

    def _sweep_snapshots(self) -> None:
        """Each host has its own snapshots, so a beat that stands by does this too."""
        if time.monotonic() - self._snapshots_swept >= _SWEEP_SNAPSHOTS_EVERY:
            self._snapshots_swept = time.monotonic()
            delete_abandoned(self.settings)

    def _lead(self) -> bool:
        """Whether this beat has the lock: renews it, or takes it where it is free."""
        self._reporter.alive()
        self._leads = False
        try:
            self._leads = self._leadership.renew()
            if not self._leads and self._leadership.acquire():
                self._leads, self._loss_checked = True, False
        finally:
            self._metrics.leading.set(self._leads)
        if not self._leads:
            self._metrics.schedules.clear()
            self._reporter.status(f"standing by; beat on host {self._leadership.host()} leads")
        return self._leads

    def _poll(self, now: datetime) -> DueEntries | None:
        """Lists the due entries, or returns None if the lock has been lost.

        The same round trip renews the lock, reads Redis's clock, and looks for a loss of data.
        """
        self._reporter.alive()
        renewed = self._leadership.renew_command()
        due = self._schedules.due_command(now)

        def redis_time() -> float:
            self._schedules.ledger.restore.check(renewed, due)
            return due.reply.time

        SITE_CLOCK.measure(redis_time)
        return due.reply if renewed.reply else None

    def _check_for_loss(self) -> None:
        """Keeps the lock meanwhile, because taking it again would repeat the check."""
        url = self._schedules.settings.archive.url
        self._schedules.notice_loss(ArchiveProbe(url, in_child=True, meanwhile=self._lead))

    def _fire_due(self) -> float:
        """Fires chunk after chunk until nothing is due; returns the seconds until the next tick."""
        # Applications come first, or one with thousands of small tenants would delay the others.
        lanes = [Overtaking(self._schedules, by_tenant=each) for each in (False, True)]
        while not self.stopping.is_set():
            if not self._loss_checked:
                self._check_for_loss()
                self._loss_checked = True
                self._housekeeping.restart()
            if (settings := self.settings) is not self._schedules.settings:
                self._schedules.settings = settings
                self._dispatcher.adopt(settings)
            # Each round sees the templates' current files.
            self._templates = self._templates.reloaded(settings.templates)
            self._schedules.templates = self._templates
            releasing = self._housekeeping.release()
            now, steady = datetime.now(UTC), time.monotonic()
            if (due := self._poll(now)) is None:
                if self._lead():
                    continue
                break
            self._compare_clocks(due.time)
            self._ahead = self._clock.ahead(wall=now.timestamp(), redis=due.time, steady=steady)
            if self._ahead:
                log.error("clock is ahead, and is not followed", extra=recurring())
                now -= timedelta(seconds=self._ahead)
                due = self._schedules.due(now)
            if not due.names and not due.failed:
                if releasing:
                    continue
                waiting = self._schedules.ledger.restore.waiting
                self._set_problem(AWAITING_RESTORE if waiting else "")
                return self._idle(due.following)
            # A round of their own gets these out sooner.
            fired = set[str]()
            for lane in lanes if len(due.names) == CHUNK else ():
                if first := lane.names(now.timestamp()):
                    self._dispatcher.fire(first, now)
                    fired.update(first)
                    if not self._lead():
                        return _INTERVAL
            if others := [name for name in due.names if name not in fired]:
                self._dispatcher.fire(others, now)
            if due.failed:
                self._dispatcher.record(due.failed, now)
        return _INTERVAL

    def _read_templates(self) -> Iterator[None]:
        """Keeps a valid version of each template, which may break long before its next use."""
        for name in self._templates.names():
            self._templates.remember(name)
            yield

    def _idle(self, following: float | None) -> float:
        """Tidies up, and updates the gauges and systemd's status; returns the seconds to wait."""
        self._housekeeping.tidy(datetime.now(UTC) - timedelta(seconds=self._ahead))
        seconds = None if following is None else max(0.0, following - time.time() + self._ahead)
        ahead = "nothing planned" if seconds is None else f"next in {seconds:.0f} s"
        self._reporter.status(f"leading, {self._housekeeping.stored} schedules, {ahead}")
        return _INTERVAL if seconds is None else min(_INTERVAL, seconds)

    def _compare_clocks(self, redis_time: float) -> None:
        """Planned instants are read from this machine's clock, leases from that of Redis."""
        offset = _clock_offset()
        step, self._clock_offset = offset - self._clock_offset, offset
        if abs(step) > _TOLERATED_SKEW:
            self._metrics.clock_steps.inc()
            log.warning("clock was set", extra=event(by_s=round(step, 1)))
        skew = time.time() - redis_time
        self._metrics.clock_skew_seconds.set(skew)
        if (abs(skew) > _TOLERATED_SKEW) != self._skewed:
            self._skewed = not self._skewed
            if self._skewed:
                log.warning("clock differs from that of Redis", extra=event(by_s=round(skew, 1)))

    def _set_problem(self, problem: str) -> None:
        """Logs a problem once, and once more when it is gone (``problem`` is empty)."""
        if problem and problem != self._problem:
            log.error("schedules wait", extra=event(why=problem))
        elif self._problem and not problem:
            log.info("schedules go on")
        self._problem = problem
        if problem:
            self._reporter.status(f"waiting: {problem}", working=False)
