"""The steps of the seeds that have an aim. Each plot is random too, but within its subject."""

from notify.testing.sandbox import Answer
from tests.simulation import aims
from tests.simulation.carriers import BLOCK, DELIVERED, FAILURES, UNDELIVERED
from tests.simulation.history import STEPS
from tests.simulation.routes import SHARED_SMS, WHATSAPP
from tests.simulation.servers import SILENCE
from tests.simulation.traffic import SimulatedHistory

# The archiver passes about so many places, before and after calls, while it acts on a receipt.
_PLACES_OF_A_RECEIPT = 60
_ERRORS = (None, 402, 403, 403, 500)
_INTERFERENCES = {
    "failure": 1.5,
    "delivery": 3,
    "block": 1,
    "nothing new": 2,
    "cancel": 3,
    "cancel_label": 1,
    "reply": 0.7,
    "repeat": 1.5,
    "wait": 0.5,
}


class Plot(SimulatedHistory):
    """Its requests are plain messages to phones, or runs."""

    plain_share, urgent_share, sleep_share, emails = 0.7, 0.5, 0, 0
    kinds, channels_share = ("plain", "plain", "plain-steps"), 0
    steps = tuple(each for each in STEPS if each.startswith('[{ send = ["sms"]'))

    def _request_one(self):
        self._take("send_plain" if self.is_plain or self.random.random() < 0.2 else "send")

    def _run_until_it_arrives(self):
        """Returns the send as soon as a provider has accepted it, or None if none does."""
        count = len(self._phone_arrivals())
        self.world.scheduler.run(seconds=30, until=lambda: len(self._phone_arrivals()) > count)
        new = self._phone_arrivals()[count:]
        return self.carriers.last_send(new[0]) if new else None


class Replies(Plot):
    """One person replies to several providers, and gets messages of both applications."""

    population, urgent_share, bank_shares, callback_share = 1, 0.6, (0.5,), 0

    def _act(self):
        for _ in range(self.random.randint(4, 5)):
            for _ in range(self.random.randint(1, 3)):
                self._take("reply")
            self._request_one()
            self._go_on()
        if not self.is_plain and self.random.random() < 0.5:
            self._poison_a_run()

    def _poison_a_run(self):
        """Three workers die of a run. It has no message, so it has failed, and is not unknown."""
        self.world.scheduler.run(seconds=300)
        self.world.traps.deaths_in_runs = 3
        self._take("send")


class LostSends(Plot):
    """Redis restarts during a first attempt, a retry, a replay or a second try."""

    population, plain_share, callback_share = 1, 0.85, 0.1

    def _act(self):
        world, dice, traps = self.world, self.random, self.world.traps
        trap = traps.lose_claim if dice.random() < 0.8 else traps.restart_cleanly
        send = dice.choice(["first attempt", "first attempt", "retry", "replay", "second try"])
        if send == "first attempt":
            if dice.random() < 0.5:
                self._request_one()
                world.scheduler.run(seconds=2)
            traps.at_next_send = trap
            self._request_one()
        elif send == "second try":
            self.send_plain(is_urgent=True)
            if sent := self._run_until_it_arrives():
                world.scheduler.run(seconds=2)
                traps.at_next_send = trap
                self.carriers.report(sent, UNDELIVERED)
        else:
            self._refuse_everybody([500, 500] if send == "retry" else [400])
            self._request_one()
            world.scheduler.run(seconds=2)
            traps.at_next_send = trap
            self._take("replay")
        world.scheduler.run(seconds=dice.choice([0.1, 2, 30]))
        if dice.random() < 0.3:
            self._take(dice.choice(["repeat", "receipt"]))


class Receipts(Plot):
    """Receipts come early, late and in contradiction. Something interferes with a second try."""

    population, plain_share, urgent_share, callback_share = 1, 0.55, 0.9, 0.5
    deadlines = (120, 120, 120, 30)

    def _act(self):
        dice = self.random
        for _ in range(dice.choice([2, 3])):
            self._refuse_everybody(dice.choice([[], [], [500]]))
            self._request_one()
            if sent := self._run_until_it_arrives():
                self._trouble_the_second_try()
                self._follow(sent)
            self.world.scheduler.run(seconds=dice.choice([3, 30]))
        if self.world.setup.has_second_tries and dice.random() < 0.5:
            self._rescue_slowly()

    def _rescue_slowly(self):
        """A second try needs a retry. After it has arrived, the first try is reported delivered."""
        self.urgent_share = self.callback_share = 1
        self._refuse_everybody([])
        self._request_one()
        if sent := self._run_until_it_arrives():
            self.world.scheduler.run(seconds=10)  # Its run ends meanwhile.
            self._refuse_everybody([500])
            self.carriers.report(sent, UNDELIVERED)
            self.world.scheduler.run(seconds=30)
            self.carriers.report(sent, DELIVERED)

    def _trouble_the_second_try(self):
        dice = self.random
        if dice.random() < 0.1:
            for name in (SHARED_SMS[1], WHATSAPP[1]):
                self._break_provider(name, dice.choice([SILENCE, None]), 30)
        else:
            self._refuse_everybody(dice.choice([[], [], [400], [500], [403], [403] * 2]))

    def _follow(self, first):
        dice, world = self.random, self.world
        events = dice.choices([*_INTERFERENCES], _INTERFERENCES.values(), k=dice.randint(0, 2))
        events.insert(dice.choice([0, 0, 1]), "failure")
        for event in events:
            steps, seconds = dice.choice([0, 10, 80, 400, 400]), dice.choice([0.3, 2, 2, 2, 30])
            world.scheduler.run(steps=steps, seconds=seconds)
            self._interfere(event, first, self.carriers.last_send(first.id))
            if event == "failure" and dice.random() < 0.5:
                world.traps.archiver_dies_in = dice.randrange(_PLACES_OF_A_RECEIPT)

    def _interfere(self, event, first, last):
        dice, report = self.random, self.carriers.report
        if event == "failure":
            report(last, UNDELIVERED, dice.choice([e for e in FAILURES if e != BLOCK]))
        elif event == "block":
            report(first, UNDELIVERED, BLOCK)
        elif event == "delivery":
            report(dice.choice([first, first, last]), DELIVERED)
        elif event == "nothing new":
            self.carriers.report_nothing_new(last)
        elif event == "cancel":
            (target,) = self.model.targets_of(first.notification)
            self._take("cancel", dice.choice([first.id, target.request]))
        else:
            self._take(event)


class FailingProviders(Plot):
    """A provider fails for several people in a row. Then it, or its standby, gets more to do."""

    population, plain_share, callback_share = 6, 1, 0.05
    urgent_share, deadlines, deadline_share = 0.6, (120, 60, 30, 4), 0.6

    def _act(self):
        world, dice = self.world, self.random
        self._phones = ["whatsapp" if world.setup.has_whatsapp else "sms"]
        first, second = WHATSAPP if world.setup.has_whatsapp else SHARED_SMS
        trouble = dice.choice(["receipts", "receipts", "silence", "errors"])
        if world.setup.resends(self._phones[0]) and dice.random() < 0.7:
            self._pin_a_message()
            trouble = "errors"
        elif dice.random() < (0.4 if world.setup.retries == "timed" else 0.05):
            self._refuse_at_both(first, second)
            return
        if trouble == "receipts":
            self._lose_messages()
            if not world.setup.has_second_tries and dice.random() < 0.7:
                self._refuse_login_codes(second)
                return
        else:
            status = SILENCE if trouble == "silence" else dice.choice(_ERRORS)
            self._break_provider(first, status, dice.choice([None, None, 15, 60]))
            for person in self.people[: dice.choice([1, 3, 3, 4])]:
                self.send_plain(person)
                world.scheduler.run(seconds=dice.choice([0, 0.2, 2]))
            world.scheduler.run(seconds=dice.choice([0, 4, 25]))
            if trouble == "silence":
                world.scheduler.run(seconds=dice.choice([12, 40]))  # Its breaker is half open then.
                self.send_plain(is_urgent=True)
                world.scheduler.run(seconds=2)
        if dice.random() < (0.2 if trouble == "silence" else 0.6):
            can_last = world.setup.retries != "endless"
            seconds = dice.choice([15, 60, 200, None if can_last else 200])
            self._break_provider(second, dice.choice([*_ERRORS, SILENCE]), seconds)
        for _ in range(dice.randint(2, 3)):
            self._request_one()
            world.scheduler.run(seconds=dice.choice([0.2, 2, 12, 30]))

    def _refuse_at_both(self, *providers):
        """Both providers get streaks, so retries slow down as far as deadlines and policy allow."""
        for name in providers:
            self._break_provider(name, 403, 200)
        self.deadlines, self.deadline_share = (120, 60), 0.4
        for person in self.people[:4]:
            self.send_plain(person, is_urgent=self.random.random() < 0.2)

    def _refuse_login_codes(self, standby):
        """Only the provider that loses messages is left. One code has no time for a retry."""
        self._break_provider(standby, 403, 60)
        for seconds in self.random.sample([4, 120], 2):
            self.deadlines = (seconds,)
            self.send_plain(is_urgent=True)
            self.world.scheduler.run(seconds=30)

    def _pin_a_message(self):
        """The first provider accepts a message without a response, so that it must be resent."""
        person = self.people[-1]
        self.site.sandbox.script(person.sms, Answer(status=SILENCE))
        self.send_plain(person)
        self._run_until_it_arrives()

    def _lose_messages(self):
        """The first provider accepts five messages, and reports each as undelivered."""
        world, sends = self.world, []
        for person in self.people[:5]:
            self.send_plain(person, is_urgent=False)
            sends.append(self._run_until_it_arrives())
        for sent in filter(None, sends):
            self.carriers.report(sent, UNDELIVERED, "the account")
        world.faults["provider that loses messages"] += 1
        world.scheduler.run(seconds=self.random.choice([5, 5, 15]))


HISTORIES = {
    aims.ANYTHING: SimulatedHistory,
    aims.CONSENT: Replies,
    aims.LOST_SENDS: LostSends,
    aims.RECEIPTS: Receipts,
    aims.FAILING: FailingProviders,
}
