"""A schedule's random history, and its comparison with the model.

The beats run on the hour, and users act at twenty past. A grace ends a quarter past an hour, so the
delay that a fault causes changes no result.
"""

import random
import re
import shutil
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from notify import People, Schedules, Topics
from notify.batches.replay_rules import ReplayRequest
from notify.errors import InvalidInput, NotFound
from notify.schedules.failed.replaying import replays_on
from notify.stores.archive import DeadLetterFilter
from tests.simulation.schedule_model import QUIET, Rules, ScheduleModel, TopicModel
from tests.support.workflows.people_site import write_workflow

NAME, HOUR, DAY = "daily", timedelta(hours=1), timedelta(days=1)
ZONES = (
    "Europe/Berlin",
    "Europe/London",
    "America/New_York",
    "Australia/Sydney",
    "Pacific/Honolulu",
)
# Each is a day or two before a clock change in some of those zones.
_BEGINNINGS = ("2030-03-30", "2030-04-05", "2030-10-04", "2030-10-26", "2030-11-02")
_HOURS = (2, 8, 11, 20, 23)
_STEPS = {
    "extend": 3,
    "shorten": 0.5,
    "exclude": 1.5,
    "change_hours": 2,
    "change_quiet_hours": 1,
    "change_content": 1,
    "move": 3,
    "pause_or_resume": 1,
    "pause_and_resume": 1,
    "stop_beats": 3,
    "remove_template": 1.5,
    "reload": 1,
    "replay": 2,
    "change_recipient": 0.5,
    "delete": 0.2,
}
_LONGEST_DELAY = timedelta(minutes=10)


class ScheduleHistory:
    def __init__(self, world, seed):
        self.world, self.random = world, random.Random(seed)
        begun = datetime.fromisoformat(self.random.choice(_BEGINNINGS)).replace(tzinfo=UTC)
        self.hour = self._down_until = self._missing_until = begun
        world.site.clock.set((begun + HOUR / 3).timestamp())
        self.stores, self.schedules = world.site.open_stores(), Schedules(world.settings)
        self.stores.ledger.mark()
        self.people = People.on(self.stores, by="test")
        self._write_template()
        self.kind = self.random.choice(["address", "address", "person", "person", "topic"])
        self._add_schedule()

    @property
    def now(self):
        return self.world.broker.now()

    def close(self):
        self.stores.close()
        self.schedules.close()

    def play(self):
        """Takes random steps for two days, and then waits until every record is written."""
        dice = self.random
        weights = [each * dice.choice([0.1, 1, 3]) for each in _STEPS.values()]
        self.world.start()
        for _ in range(48):
            self._next_hour()
            if dice.random() < 0.25 and not self.model.is_deleted:
                getattr(self, dice.choices([*_STEPS], weights)[0])()
        while self.hour.date() < self.model.rules.end + 4 * DAY:
            self._next_hour()
        self.replay()
        self.world.scheduler.run()

    def _next_hour(self):
        world, self.hour = self.world, self.hour + HOUR
        world.scheduler.run(seconds=self.hour.timestamp() - world.now)
        if self.hour == self._missing_until:
            self._write_template()
        if self.hour >= self._down_until:
            self.model.tick(self.hour, has_template=self.hour >= self._missing_until)
            world.run_beats()
        world.scheduler.run(seconds=(self.hour + HOUR / 3).timestamp() - world.now)

    def _add_schedule(self):
        dice, today, is_topic = self.random, self.hour.date(), self.kind == "topic"
        rules = Rules(
            hours=self._some_hours(),
            start=today - DAY,
            end=today + 2 * DAY,
            exclude=(),
            quiet=not is_topic and dice.random() < 0.5,
            policy=dice.choice(["run-latest", "run-latest", "run-all", "skip"]),
            grace=dice.choice([0, 1, 2] if is_topic else [0, 1, 7]) * HOUR + HOUR / 4,
        )
        zones = {f"+49170123100{n}": zone for n, zone in enumerate(dice.sample(ZONES, 2))}
        for number, zone in zones.items():
            self.people.update(number[1:], sms=number, zone=zone)
        values = {"channel": "person", "zone": "person", "callback": "shop"}
        values |= {"template": "news", "variables": {"code": "1"}, "start": rules.start}
        if is_topic:
            Topics.on(self.stores, by="test").change("news", add=[each[1:] for each in zones])
            self.model, own = TopicModel(rules, zones, self.now), {"topic": "news"}
        else:
            self.model, own = (
                ScheduleModel(rules, zone, number, self.now),
                {"recipient": number[1:]},
            )
        if self.kind == "address":
            own = {"channel": "sms", "recipient": number, "zone": zone}
        self.schedules.add(NAME, values | own | _timing(rules))
        self._note("stores a schedule for", self.kind, zones if is_topic else zone, _timing(rules))

    # Steps

    def extend(self):
        if self.model.rules.end < self.hour.date() + 3 * DAY:
            self._edit(end=self.model.rules.end + DAY)

    def shorten(self):
        if (end := self.hour.date() + self.random.choice([-1, 0]) * DAY) < self.model.rules.end:
            self._edit(end=end)

    def exclude(self):
        self._edit(exclude=(self.hour.date() + self.random.choice([-1, 0, 1]) * DAY,))

    def change_hours(self):
        self._edit(hours=self._some_hours())

    def change_quiet_hours(self):
        if self.kind != "topic":
            self._edit(quiet=not self.model.rules.quiet)

    def change_content(self):
        code = str(self.random.randrange(100))
        if self._try_to_edit({"variables": {"code": code}}):
            self.model.code = code

    def change_recipient(self):
        number = f"+4917012320{self.random.randrange(10, 100)}"
        may_change = self.kind == "address" and not self.model.is_paused and self._is_reported()
        if (
            may_change
            and number != self.model.recipient
            and self._try_to_edit({"recipient": number})
        ):
            self.model.readdress(self.now, number)

    def delete(self):
        if self._is_reported():
            self.schedules.remove(NAME)
            self.model.delete(self.now)
            self._note("deletes the schedule")

    def replay(self):
        """Follows the runbook. A topic's late runs are other letters, so its history has none."""
        if self.kind == "topic":
            return
        wanted = DeadLetterFilter(reason="expired")
        letters = [row.letter for row in self.stores.dead_letters.stream(wanted)]
        reported = [
            (datetime.fromisoformat(each.labels["planned"]), f"+{each.recipient.lstrip('+')}")
            for each in letters
        ]
        self.model.replay(self.now, reported, has_template=self.hour >= self._missing_until)
        with suppress(NotFound):
            done = replays_on(self.stores).run(ReplayRequest(wanted=wanted, actor="test"))
            self._note("replays", dict(done.results))

    def _is_reported(self):
        """Whether no record is still to be written, which these changes would drop."""
        position = self.schedules.get(NAME).position
        is_failing = position.record_at or position.tried or self.model.has_unseen_failure(self.now)
        return self.hour >= self._down_until and not is_failing

    def move(self):
        zone = self.random.choice([each for each in ZONES if each != self.model.zone])
        if self.kind == "address":
            self._edit(zone)
        elif self.kind == "person" and self.schedules.get(NAME).state != "ended":
            self.people.update(self.model.recipient[1:], zone=zone)
            self.model.zone = zone
            self._note("moves to", zone)

    def pause_or_resume(self):
        action = "resume" if self.model.is_paused else "pause"
        with suppress(InvalidInput):  # Nothing would fire any more.
            getattr(self.schedules, action)(NAME)
            getattr(self.model, action)(self.now)
            self._note(f"{action}s")

    def pause_and_resume(self):
        self.pause_or_resume()
        self.pause_or_resume()

    def stop_beats(self):
        self._down_until = self.hour + self.random.choice([2, 3, 4, 9, 15, 32]) * HOUR
        self.world.faults["beat outage"] += 1
        self._note(f"FAULT: no beat runs until {self._down_until:%d %H:%M}")

    def remove_template(self):
        shutil.rmtree(self.world.site.config / "templates", ignore_errors=True)
        self._missing_until = self.hour + self.random.choice([2, 4, 9, 32]) * HOUR
        self.world.faults["missing template"] += 1
        self._note(f"FAULT: the template is missing until {self._missing_until:%d %H:%M}")

    def reload(self):
        """The beats' configuration may lack the callback that the other processes know."""
        settings = self.world.settings
        callbacks = self.random.choice([{}, settings.callbacks])
        self.world.beats_settings = settings.model_copy(update={"callbacks": callbacks})
        self._note("the beats reload, with the callbacks", [*callbacks])

    def _edit(self, zone=None, **changes):
        old, new = self.model.rules, replace(self.model.rules, **changes)
        values = dict(e for e in _timing(new).items() if e not in _timing(old).items())
        if zone:
            values = {"zone": zone, "start": new.start, "end": new.end}
        if values and self._try_to_edit(values):
            self.model.edit(self.now, zone, **changes)

    def _try_to_edit(self, values):
        try:
            self.schedules.edit(NAME, values)
        except InvalidInput as error:
            assert re.search("ever (be )?fire|in the past", str(error)), error
            return False
        self._note("edits", values)
        return True

    def _some_hours(self):
        count = self.random.choice([1, 1, 2] if self.kind == "topic" else [1, 2, 3])
        return tuple(sorted(self.random.sample(_HOURS, count)))

    def _write_template(self):
        steps, files = 'steps = [{ send = ["sms"] }]', {"sms.txt": "Code {{ code }}"}
        write_workflow(self.world.site.config, "news", steps, files=files)

    def _note(self, *words):
        self.world.note(" ".join(map(str, (f"{self.now:%d %H:%M}", *words))))

    # Checks

    def problems(self):
        yield from self.world.model.problems
        yield from self._compare_arrivals()
        yield from self._compare_reports()
        state = "paused" if self.model.is_deleted else self.schedules.get(NAME).state
        if state != ("paused" if self.model.is_paused else "ended"):
            yield f"the schedule is still {state}"

    def ends(self):
        model = self.model
        counts = {"sent": model.sent, "failed": model.failed, "missed person": model.missed_people}
        counts["replayed"] = model.replayed
        return Counter({name: len(each) for name, each in counts.items()}) + Counter(model.skipped)

    def _compare_arrivals(self):
        arrivals = self.world.model.times
        codes = {planned.isoformat(): code for planned, code in self.model.codes.items()}
        expected = {(planned.isoformat(), to): at for (planned, to), at in self.model.sent.items()}
        for key in sorted(arrivals.keys() | expected.keys()):
            times, at = arrivals.get(key, []), expected.get(key)
            if not (at and len(times) == 1 and at <= times[0] <= at + _LONGEST_DELAY):
                yield f"{key} should arrive at {at}, and did at {[*map(str, times)]}"
            elif (text := self.world.model.texts[key]) != f"Code {codes[key[0]]}":
                yield f"{key} should have the code {codes[key[0]]}: {text}"

    def _compare_reports(self):
        """Each failure has a record with callbacks, or is counted in a later one."""
        model, counted, missed = self.model, 0, set()
        for row in self.stores.dead_letters.stream(DeadLetterFilter()):
            letter = row.letter
            if letter.reason == "cancelled":
                continue
            planned = datetime.fromisoformat(letter.labels["planned"])
            if letter.kind == "run" and self.kind == "topic":
                missed.add((planned, f"+{letter.recipient}"))
            elif planned in model.failed:
                others = re.match(r"the last of (\d+) ", letter.detail)
                counted += int(others[1]) if others else 1
            else:
                yield f"{letter.id} should not fail: {letter.detail}"
            record, *later = self.stores.records.get_many([letter.id])[letter.id]
            if bool(later) != (planned in model.replayed):
                yield f"{letter.id} has {len(later)} later generations"
            result = "missed" if letter.kind == "run" and not later else None
            if (record.state, record.result) != ("failed", result):
                yield f"{letter.id} is {record.state}, with the result {record.result}"
            if not self.world.observer.callbacks[letter.id]:
                yield f"{letter.id} has no callback"
        if counted != len(model.failed):
            yield f"{counted} are reported, but these failed: {sorted(map(str, model.failed))}"
        if missed != model.missed_people:
            yield f"reported as missed: {missed}, instead of {model.missed_people}"


def _timing(rules):
    return {
        "cron": f"0 {','.join(map(str, rules.hours))} * * *",
        "end": str(rules.end),
        "exclude": [*map(str, rules.exclude)],
        "quiet": [QUIET] if rules.quiet else [],
        "misfire": {"policy": rules.policy, "grace": rules.grace.total_seconds()},
    }
