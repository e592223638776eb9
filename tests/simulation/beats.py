"""A world with beats. Its faults hit only them, so that every result is exact."""

from collections import defaultdict
from types import SimpleNamespace

from notify.runtime.loop import Flag
from notify.runtime.telemetry.metrics import BeatMetrics
from notify.schedules.beat.scheduler import Scheduler, beat_app
from tests.simulation.aims import Aim
from tests.simulation.scheduler import Process
from tests.simulation.site import Site
from tests.simulation.world import World

_ONE_SETUP = Aim("schedules", purposes=0, whatsapp=0, limited_retries=0, keys=0, second_tries=0)


def _ignore(*_, **__):
    pass


class Beat(Process):
    """Ticks only while the history lets it, and something is due. So its lock often expires."""

    def __init__(self, name, world):
        super().__init__(name)
        self.world, self.stopping, self.is_ticking = world, Flag(), False
        reporter = SimpleNamespace(alive=_ignore, status=_ignore)
        self.beat = Scheduler(world.site.beat_app, settings=world.beats_settings, reporter=reporter)

    def run(self):
        world = self.world
        while True:
            world.scheduler.wait(until=lambda: world.beats_have_work)
            self.beat.settings, self.is_ticking = world.beats_settings, True
            self.beat.tick()
            self.is_ticking = False
            world.look_for_work()
            world.scheduler.wait(4)

    def disconnect(self):
        self.is_ticking = False

    def close(self):
        self.beat.close()


class Arrivals:
    """Takes the place of the ``Model``, and only notes when each occurrence has arrived."""

    asked_to_withdraw = second_tries = frozenset()
    tick = mark_counted = _ignore

    def __init__(self, world):
        self._world, self.targets = world, {}
        self.times, self.texts, self.problems = defaultdict(list), {}, []

    def objections(self, *_):
        return []

    def expect(self, holds, what, id):
        if not holds:
            self.problems.append(f"{id}: {what}")

    def note_arrival(self, notification, recipient, *_):
        self.texts[notification.labels["planned"], recipient] = notification.body
        self.times[notification.labels["planned"], recipient].append(self._world.broker.now())


class BeatWorld(World):
    arrivals_class = Arrivals

    def __init__(self, site, seed):
        super().__init__(site, seed, self.arrivals_class(self), _ONE_SETUP)
        self.beats_settings, self.beats_have_work, self._round_began = site.settings, False, 0.0
        self._weights = dict.fromkeys(("death", "loss", "freeze"), 1)
        self._faults_left = 0

    def start(self):
        super().start()
        for name in ("beat 1", "beat 2"):
            self._start(Beat, name)

    def run_beats(self):
        """Lets the beats try everything that is due now, with a few faults."""
        self._round_began, self._faults_left = self.now, 3
        self.look_for_work()
        beats = self.processes
        self.scheduler.run(
            until=lambda: (
                not self.beats_have_work
                and not any(isinstance(each, Beat) and each.is_ticking for each in beats)
            )
        )

    def look_for_work(self):
        """A schedule that was tried in this round, and waits for its retry, does not count."""
        redis, prefix = self.site.redis, f"{self.settings.redis.prefix}:beat::"
        firings = redis.zcount(f"{prefix}schedule", 0, self._round_began)
        self.beats_have_work = bool(firings or redis.zcount(f"{prefix}failures", 0, self.now + 10))

    def _exposure(self, task, place):
        return (3 if "RabbitMQ" in place else 0.3) * isinstance(task.process, Beat)


class BeatSite(Site):
    world_class = BeatWorld
    # Runs wait for whole hours, less the moment that publishing took.
    retry_delays = (*Site.retry_delays, 3599, 14399)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.beat_app = beat_app(self.settings)

    def _calls(self):
        return super()._calls() | {"notify.client.Publisher": lambda *_: self.world.broker}

    def _threads(self):
        """These threads matter only after a restore."""
        return super()._threads() | {
            "notify.schedules.beat.scheduler.ArchiveProbe": _ignore,
            "notify.schedules.storage.entry_store.EntryStore.notice_loss": _ignore,
        }

    def _shortcuts(self):
        metrics = BeatMetrics()
        metrics.serve = _ignore
        return super()._shortcuts() | {
            "notify.schedules.beat.scheduler.BeatMetrics": lambda: metrics
        }
