"""Sequences in a stepped Notify in which days pass. The commands and the beat run in the test."""

import json
from contextlib import closing, contextmanager
from unittest.mock import patch

from notify.runtime.telemetry.metrics import BeatMetrics
from notify.schedules.beat.dispatch import Dispatcher
from notify.stores.ledger import Ledger
from tests.support.workflows.weeks import weeks_of


class SteppedSequences:
    def __init__(self, weeks, dispatcher):
        self.weeks, self.site, self.stores = weeks, weeks.site, weeks.stores
        self.schedules, self.command = weeks.notify.schedules, weeks.command
        self._dispatcher, self._texts = dispatcher, []

    def start(self, id, sequence, who, *options, **kwargs):
        arguments = "sequence", "start", sequence, who.id, "--id", id, "--json", *options
        return json.loads(self.command(*arguments, **kwargs) or "null")

    def show(self, id):
        self.weeks.notify.archive()
        return json.loads(self.command("sequence", "show", id, "--json"))

    def steps(self, id):
        return {each["name"]: (each["state"], each["reason"]) for each in self.show(id)["steps"]}

    def fire(self):
        now = self.weeks.now()
        self._dispatcher.fire(self.schedules.due(now).names, now)
        self._dispatcher.record(self.schedules.due(now).failed, now)

    def work(self, backwards=False, **duration):
        """Lets time pass, and then fires and delivers all that is due."""
        self.weeks.wait(**duration)
        self.fire()
        queues = self.weeks.queues
        while due := [each for each in queues.waiting if each[0] <= queues.time]:
            queues.waiting.remove(next_one := due[-1 if backwards else 0])
            self._texts += self.weeks.notify.deliver(next_one[1])[1]
            queues.time = max(queues.time, self.weeks.now())
        self.weeks.notify.archive()

    def texts(self, who):
        return [text for recipient, text in self._texts if recipient == who.sms]

    def letters(self, id):
        """The reasons of the open dead letters of a sequence's steps and their messages."""
        steps = [each["id"] for each in self.show(id)["steps"]]
        ids = (each + end for each in steps for end in ("", ":sms"))
        return {each: found for each in ids if (found := self.weeks.open_letters(each))}


@contextmanager
def stepped_sequences(site):
    with (
        weeks_of(site) as weeks,
        patch("notify.client.Publisher", lambda *_: weeks.queues),
        patch.object(Ledger, "now", lambda _: weeks.now()),
        closing(Dispatcher(weeks.notify.schedules, BeatMetrics())) as dispatcher,
    ):
        yield SteppedSequences(weeks, dispatcher)
        for name in weeks.notify.schedules.names():
            weeks.notify.schedules.remove(name)
