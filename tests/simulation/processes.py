"""Workers and the archiver. Tasks replace their threads and their RabbitMQ consumers."""

from contextlib import suppress
from functools import partial
from types import SimpleNamespace

from notify.archiver.callbacks import CallbackRelay
from notify.archiver.changes import change_jobs
from notify.archiver.inbox import InboxArchive
from notify.archiver.letters import CountedArchive
from notify.archiver.mover import judging, moving
from notify.archiver.poller import poll_stores
from notify.archiver.restores import restore_jobs
from notify.archiver.second_tries import SecondTryRelay
from notify.archiver.settling import ReceiptArchive
from notify.archiver.streaks import ReceiptResults
from notify.archiver.withdrawals import Withdrawals
from notify.delivery.health import Consuming
from notify.errors import PublishError, Unavailable
from notify.maintenance.recovery.steps import restore_redis
from notify.runtime.loop import Flag
from notify.stores.broker.topology import DEAD, INBOX, RECEIPTS
from notify.stores.ledger.worker_notes import RENEW_EVERY
from notify.worker.assembly import PipelineFactory
from notify.worker.queue import WorkQueue
from tests.simulation.scheduler import Process

_CONCURRENCY = 2
_TIMED_JOBS_EVERY = 31


def _ignore(*_):
    pass


class Worker(Process):
    """Consumes all queues. ``held`` has the deliveries that RabbitMQ counts as unacknowledged."""

    def __init__(self, name, world):
        super().__init__(name)
        self.world, self.stopping, self.held, self.busy = world, Flag(), [], []
        self.factory = PipelineFactory(world.settings, self.stopping.wait)
        self.queues, self.paused, self.has_news = {}, set(), False
        self._reported_at, self._has_ended = world.now, False

    def run(self):
        world = self.world
        notes = self.factory.ledger.worker_notes
        notes.begin(world.settings.redis)
        notes.renew()
        world.scheduler.spawn(self, self._report)
        world.scheduler.spawn(self, self._renew_notes)
        while True:
            world.scheduler.wait(until=lambda: self.stopping.is_set() or self._available())
            if self.stopping.is_set():
                world.scheduler.wait(until=lambda: not self.busy)
                self._sign_off()
                world.end(self)
                return
            if self._has_missed_news():
                self._exchange_news()
                continue
            delivery = self._take(self._available())
            self._open(delivery.queued.queue)
            world.scheduler.spawn(self, partial(self._handle, delivery))

    def disconnect(self):
        for delivery in self.held:
            delivery.is_cut_off = True
            self.world.broker.requeue(delivery.queued)
        self.held.clear()

    def close(self):
        self.factory._stores.close()

    def _renew_notes(self):
        world, pause = self.world, self.world.random.uniform(0, RENEW_EVERY)
        while True:
            world.scheduler.wait(until=lambda: world.now < world.notes_are_due_until)
            world.scheduler.wait(pause)
            if self._has_ended:
                return
            self.factory.ledger.worker_notes.renew()
            world.scheduler.wait(RENEW_EVERY - pause)

    def _sign_off(self):
        """If that fails, Redis cannot tell this stop from a death."""
        troubles, self._has_ended = len(self.troubles), True
        self.factory.ledger.sign_off()
        if len(self.troubles) > troubles:
            self.world.note_trouble("death")
            self.world.forget_worker()

    def _available(self):
        return [
            each
            for each in self.world.broker.ready
            if each.queue not in self.paused and self.busy.count(each.queue) < _CONCURRENCY
        ]

    def _take(self, choices):
        queued = self.world.random.choice(choices)
        self.world.broker.ready.remove(queued)
        self.held.append(delivery := self.world.observer.begin(queued, self))
        self.busy.append(queued.queue)
        return delivery

    def _open(self, name):
        if name not in self.queues:
            channel, priority = name
            pipelines = self.factory.pipelines(channel, _CONCURRENCY, is_bulk=priority == "bulk")
            self.queues[name] = WorkQueue(pipelines, priority, _CONCURRENCY, self.stopping)

    def _handle(self, delivery, on_trial=False):
        world, queued = self.world, delivery.queued
        message = SimpleNamespace(
            delivery_info={"exchange": queued.exchange, "redelivered": bool(delivery.returns)},
            properties=queued.message.properties,
            headers={**queued.message.headers, "x-delivery-count": delivery.returns},
            body=queued.message.body,
        )
        with world.observer.handling(delivery):
            settlement = self.queues[queued.queue].handle(message, on_trial)
            world.note(f"{settlement.text} {delivery}")
            world.model.expect(settlement.action != "reject", settlement.text, delivery.id)
            if world.is_lost("before the acknowledgement"):
                self.disconnect()
        self.busy.remove(queued.queue)
        is_held = self.factory.ledger.restore.waiting
        if is_held or settlement.text != "waiting" or delivery.notification.channel != "person":
            self.has_news = True
            world.wake_archiver(at_once=is_held)
        if delivery in self.held:
            self.held.remove(delivery)
            if settlement.action == "requeue":
                world.broker.requeue(queued)
        if settlement.pause and queued.queue not in self.paused:
            self.paused.add(queued.queue)
            world.scheduler.spawn(self, partial(self._pause, queued.queue))

    def _pause(self, name):
        """Like ``QueuePause``. A long pause checks less often, and not without messages."""
        world, began = self.world, self.world.now

        def waiting():
            return [each for each in world.broker.ready if each.queue == name]

        while not self.stopping.wait(min(20, max(1, (world.now - began) / 10))):
            if not world.redis.is_up:
                world.note_trouble("outage")
                world.scheduler.wait(until=lambda: world.redis.is_up)
                began = world.now
                continue
            with suppress(Unavailable):
                consuming, _ = self.queues[name]._consuming()
                if consuming is Consuming.EVERYTHING:
                    self.paused.remove(name)
                    return
                if not waiting():
                    world.scheduler.wait(until=waiting)
                    began = world.now
                elif consuming is Consuming.ONE_ON_TRIAL:
                    self._handle(self._take(waiting()), on_trial=True)

    def _must_report(self):
        return self.has_news or any(channel != "person" for channel, _ in self.busy)

    def _report(self):
        """The jobs that run once a second. They rest while the worker is idle."""
        world = self.world
        while True:
            with suppress(Unavailable):
                self.factory.ledger.restore.check()
            world.scheduler.wait(until=lambda: world.redis.is_up and self._must_report())
            world.scheduler.wait(1)
            self.has_news = False
            self._exchange_news()

    def _has_missed_news(self):
        """Whether a provider's state may have changed while those jobs rested."""
        world = self.world
        is_old = self._reported_at < world.now - 2
        return is_old and world.redis.is_up and world.observer.failing

    def _exchange_news(self):
        reports, self._reported_at = self.factory._reports, self.world.now
        if reports._channels:
            reports._report(reports._channels)


class Archiver(Process):
    """Runs the jobs that have work side by side. It is also their ``Poller``."""

    def __init__(self, name, world):
        super().__init__(name)
        self.world, self.stores = world, world.site.open_stores()
        self.stop, self.stopping, self._jobs, self._connection = Flag(), Flag(), [], 0
        stores, metrics, settings = self.stores, world.site.archiver_metrics, world.settings
        self._second_tries = SecondTryRelay(stores, metrics, stores.publisher)
        receipts = ReceiptArchive(
            stores.records,
            stores.ledger,
            stores.suppressions,
            metrics,
            second_tries=self._second_tries,
        )
        relay = CallbackRelay(stores.database, stores.publisher, metrics)
        change_jobs(stores.change_sync, stores.database, self, _ignore)
        del self._jobs[1]  # The copies only matter after an upgrade or a restore of the archive.
        jobs = restore_jobs(stores, lambda *_: restore_redis(stores, _ignore), self, _ignore)
        jobs["restores"](_ignore)  # It turns to the poller only when it starts.
        moving(stores.stream, stores.database, self, _ignore, sync=stores.change_sync)
        judging(stores.database, settings.archive.keep_sent, self)
        self.job(receipts.carry_out, lambda poll: poll.archive.has_due_receipts)
        self._results = ReceiptResults(stores.database, stores.limits)
        self.job(lambda: relay.publish(settings.callbacks), lambda poll: poll.archive.has_callbacks)
        self.job(Withdrawals(stores).step, lambda _: self._has_withdrawals())
        self._consume(DEAD, CountedArchive(stores.dead_letters, metrics))
        self._consume(INBOX, InboxArchive(stores, metrics))
        self._consume(RECEIPTS, receipts)

    def job(self, step, has_work, pause=0.0):
        self._jobs.append((step, has_work))
        return _ignore

    def poll_now(self):
        pass

    def run(self):
        world = self.world
        while True:
            world.scheduler.wait(until=lambda: world.archiver_is_due and world.redis.is_up)
            world.archiver_is_due, began = False, world.now
            try:
                if self._work():
                    world.wake_archiver(at_once=True)
                else:
                    world.observer.idle_rounds.append((began, world.now))
            except Unavailable:
                world.wake_archiver(at_once=True)
            if self.stopping.is_set():
                world.end(self)

    def disconnect(self):
        self._connection += 1

    def close(self):
        self.stores.close()

    def _work(self):
        """Makes a step of each job that has work. Returns whether there may be more.

        Two jobs mostly wait for a time to pass. They run less often, and count only if they fail.
        """
        poll, scheduler, finished = poll_stores(self.stores), self.world.scheduler, []

        def make(step):
            with suppress(PublishError, Unavailable):
                step()
                finished.append(step)

        steps = [step for step, has_work in self._jobs if has_work(poll)]
        waiting = {
            self._report_receipts: self._results,
            self._second_tries.tidy: self._second_tries,
        }
        if timed := [step for step, job in waiting.items() if job.has_work(poll)]:
            self.world.wake_archiver(after=_TIMED_JOBS_EVERY)
        tasks = [scheduler.spawn(self, partial(make, each)) for each in steps + timed]
        scheduler.wait(until=lambda: all(each.dead for each in tasks))
        return bool(steps) or len(finished) < len(timed) or poll.may_have_records

    def _report_receipts(self):
        try:
            self._results.step()
        finally:
            for each in self.world.processes:
                if isinstance(each, Worker):
                    each.has_news = True

    def _has_withdrawals(self):
        return self.world.model.asked_to_withdraw and self.stores.inbox_deletions.unfinished()

    def _consume(self, queue, archive):
        waiting = self.world.broker.for_archiver[queue]

        def step():
            batch, connection = [*waiting], self._connection
            archive.add(batch)
            if queue == DEAD:
                self.world.observer.letters.update((each.id, each.generation) for each in batch)
            is_lost = self.world.is_lost("before the acknowledgement")
            if not is_lost and connection == self._connection:
                del waiting[: len(batch)]

        self.job(step, lambda _: waiting)
