"""The steps of the seeds that have an aim. Each plot is random too, but within its subject."""

from tests.simulation import aims
from tests.simulation.carriers import DELIVERED, FAILURES, UNDELIVERED
from tests.simulation.routes import SHARED_SMS, WHATSAPP
from tests.simulation.traffic import SimulatedHistory


class Plot(SimulatedHistory):
    """Its requests are plain messages to phones, or runs."""

    plain_share, urgent_share, sleep_share, emails = 0.7, 0.5, 0, 0
    kinds = ("plain", "plain-steps")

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

    population, urgent_share, bank_shares = 1, 0.6, (0.5,)

    def _act(self):
        for _ in range(self.random.randint(2, 3)):
            for _ in range(self.random.randint(1, 3)):
                self._take("reply")
            self._request_one()
            self._go_on()


class LostSends(Plot):
    """Redis loses the claim of a message that a provider has accepted. See ``World.ambush``."""

    population, plain_share = 1, 0.85

    def _act(self):
        world, dice = self.world, self.random
        if dice.random() < 0.5:
            self._request_one()
            world.scheduler.run(seconds=2)
        world.ambushes = True
        self._request_one()
        world.scheduler.run(seconds=dice.choice([0.1, 2, 30]))
        if dice.random() < 0.3:
            self._take(dice.choice(["repeat", "receipt"]))


class Receipts(Plot):
    """Receipts come early, late, repeatedly and in contradiction, between a user's changes."""

    population, plain_share, urgent_share = 1, 0.5, 0.8

    def _act(self):
        dice = self.random
        for _ in range(dice.choice([1, 1, 2])):
            if dice.random() < 0.15:
                self._refuse_everybody([500])
            self._request_one()
            if sent := self._run_until_it_arrives():
                self._follow(sent)

    def _follow(self, first):
        dice, scheduler = self.random, self.world.scheduler
        for _ in range(dice.randint(1, 4)):
            scheduler.run(steps=dice.choice([0, 10, 40, 400]), seconds=dice.choice([0.3, 2, 30]))
            sent = dice.choice([first, self.carriers.last_send(first.id)])
            kind = dice.choices([UNDELIVERED, DELIVERED, "other", "step"], [5, 2, 1, 2])[0]
            if kind == "other":
                self.carriers.report_nothing_new(sent)
            elif kind == "step":
                self._take(dice.choice(["cancel", "cancel_label", "reply", "repeat", "wait"]))
            else:
                self.carriers.report(sent, kind, dice.choice([*FAILURES]))


class FailingProviders(Plot):
    """A provider fails for several people in a row. Then it, or its standby, gets more to do."""

    population, plain_share, callback_share = 6, 1, 0.05
    deadlines, deadline_share = (120, 120, 60, 30), 0.5

    def _act(self):
        world, dice = self.world, self.random
        self._phones = ["whatsapp" if world.setup.has_whatsapp else "sms"]
        first, second = WHATSAPP if world.setup.has_whatsapp else SHARED_SMS
        if dice.random() < 0.5:
            self._lose_messages()
        else:
            self._break(first, for_good=dice.random() < 0.7)
            for person in self.people[: dice.choice([0, 3, 4])]:
                self.send_plain(person)
                world.scheduler.run(seconds=dice.choice([0, 0.2, 2]))
            if dice.random() < 0.6:
                can_last = world.setup.retries != "endless"
                self._break(second, for_good=can_last and dice.random() < 0.5)
        for _ in range(dice.randint(2, 3)):
            self._request_one()
            world.scheduler.run(seconds=dice.choice([0.2, 2, 12, 30]))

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

    def _break(self, name, *, for_good):
        statuses = [None, 402, 403, 500, "silence"]
        seconds = None if for_good else self.random.choice([15, 60, 200])
        self._break_provider(name, self.random.choice(statuses), seconds)


HISTORIES = {
    aims.ANYTHING: SimulatedHistory,
    aims.CONSENT: Replies,
    aims.LOST_SENDS: LostSends,
    aims.RECEIPTS: Receipts,
    aims.FAILING: FailingProviders,
}
