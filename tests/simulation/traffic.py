"""A history whose steps fall between the calls of running processes."""

import math
from collections import Counter
from datetime import timedelta
from types import SimpleNamespace

from starlette.datastructures import QueryParams

from notify import Client, Notification, People, Schedules
from notify.core.channels import has_phone_numbers
from notify.core.message import encode
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.stores.broker.topology import DEAD, direct_to_queue
from notify.testing.sandbox import Answer
from notify.web.api.problems import ProblemError
from notify.web.api.tracking import cancel_labelled, cancel_notification
from tests.simulation.carriers import DELIVERED, FAILURES, UNDELIVERED, Carriers
from tests.simulation.history import ENDPOINTS, KINDS_OF_WORKFLOW, History
from tests.simulation.model import ModelPerson, Target, application_of
from tests.simulation.routes import DEDICATED_SMS, SHARED_SMS, WHATSAPP, numbers_on
from tests.simulation.steps import WAIT

_OUTAGES = [
    SHARED_SMS,
    ["texts", DEDICATED_SMS],
    ["mails"],
    ["hooks", "endpoints", "callback-shop"],
]
_WHATSAPP_FIRST = [
    '[{ send = ["whatsapp"], until = "delivered", wait = "20m" }, { send = ["sms"] }]'
]
# The numbers of requests, with their weights. Short histories find the most for their cost.
_SIZES = {1: 40, 2: 14, 3: 4, 8: 1}
REQUESTS = {"send": 7, "send_plain": 5, "broadcast": 1.2, "event": 1.8}
# These steps need neither Redis nor the archive.
EVENTS = {
    "repeat": 3,
    "heartbeat": 0.5,
    "receipt": 4,
    "edit": 1.5,
    "refuse": 4,
    "refuse_as_if_for_all": 1,
    "end_a_delivery": 0.5,
    "fail_provider": 1.5,
    "fail_redis": 0.7,
    "wait": 4,
}
CHANGES = {
    "move": 3,
    "choose": 1.5,
    "change_plan": 1.5,
    "sleep": 0.5,
    "reply": 1.5,
    "switch_tenant": 0.7,
    "follow_or_leave": 1,
    "replace_tenant": 0.3,
    "switch_endpoint": 1,
    "cancel": 3,
    "cancel_label": 1,
    "withdraw": 1,
    "replay": 1.5,
    "replay_deliberately": 1,
    "resend": 0.5,
}
# A seed without a directory takes only these steps. Its faults all hit sends.
_PLAIN_STEPS = {
    *("send_plain", "repeat", "receipt", "refuse", "refuse_as_if_for_all", "wait"),
    *("fail_provider", "fail_redis", "cancel", "cancel_label", "replay", "replay_deliberately"),
    "reply",
}
# In these shares of the seeds, a provider stays broken, and everybody's first attempts fail.
_BROKEN_SHARE, _REFUSING_SHARE = 0.15, 0.25
AFTERWARDS = {"receipt": 1, "cancel": 1, "withdraw": 1, "resend": 0.5, "repeat": 1, "replay": 5}


class SimulatedHistory(History):
    """No fault hits a step itself, and Redis never loses what a step has changed."""

    collision_share, population, kinds = 0, 2, KINDS_OF_WORKFLOW
    plain_share, urgent_share, callback_share, bank_shares = 0.45, 0.25, 0.3, (0, 0, 0.5)
    sleep_share = 0.3
    """The share of urgent runs before which somebody's quiet hours begin or end."""
    emails = 2
    """The weight of email among plain messages, against 3 for phones."""
    deadlines, deadline_share = (120,), 0.1
    """The seconds that a plain message may last, and the share of normal ones with a deadline."""

    def __init__(self, world, seed, operations):
        self.world, self.stores, self.operations = world, world.site.open_stores(), operations
        self._other_tenant, self._seen = None, 0
        self._bank_share = (
            0.5 if world.setup.has_purposes else world.random.choice(self.bank_shares)
        )
        self._client = Client(world.settings, publisher=world.broker)
        self._published, self._numbers = [], iter(range(1000, 10000))
        people = People.on(self.stores, by="test")
        notify = SimpleNamespace(
            site=SimpleNamespace(config=world.site.config, sandbox=world.gateways, people=people),
            queues=world.broker,
            stores=self.stores,
            schedules=Schedules(world.settings),
            client=lambda: self._client,
        )
        self.stores.ledger.mark()
        kinds = world.random.sample(self.kinds, world.random.choice([1, 1, 1, 2]))
        self.is_plain = world.random.random() < self.plain_share
        self._phones = ["sms"] * 3
        if world.setup.has_whatsapp:
            self._phones = ["sms", "whatsapp", "whatsapp"]
            self.every_step, kinds = _WHATSAPP_FIRST, dict.fromkeys(["plain-steps", *kinds[1:]])
        super().__init__(notify, seed, world.model, () if self.is_plain else kinds)
        self.carriers = Carriers(world, self.stores, self.random)

    def close(self):
        self.stores.close()
        self.notify.schedules.close()

    def play(self):
        """Takes random steps, and returns when nothing is left to do."""
        self.world.start()
        self._act()
        self.world.scheduler.run()

    def _act(self):
        dice = self.random
        others = {k: v * dice.choice([0.1, 1, 3]) for k, v in (EVENTS | CHANGES).items()}
        (size,) = dice.choices([*_SIZES], _SIZES.values())
        first, *steps = self._draw(REQUESTS, size) + self._draw(others, 3 * size)
        dice.shuffle(steps)
        steps.insert(dice.randrange(3), first)
        if dice.random() < _BROKEN_SHARE:
            steps.insert(dice.choice([0, 0, dice.randrange(len(steps))]), "break_provider")
        if dice.random() < _REFUSING_SHARE:
            steps.insert(steps.index(first) + 1, dice.choice(["cancel", "cancel", "replay"]))
            steps.insert(0, "refuse_everybody")
        for step in steps:
            self._take(step)
            self._go_on()
        self.world.scheduler.run(until=self._report_deliveries)
        for step in self._draw(AFTERWARDS, size):
            self._take(step)

    def _go_on(self):
        steps, seconds = self.random.choice([0, 5, 15, 40, 100]), self.random.choice([0.1, 2, 30])
        self.world.scheduler.run(steps=steps, seconds=seconds)
        self._report_deliveries()

    def arrived(self):
        """Counts the arrivals of the rarer kinds of traffic."""
        model, counts = self.model, Counter()
        for id, channel, targets in model.arrivals:
            provider = self.world.observer.deliveries[id][-1].provider
            tenants = {model.requests[each.request]["tenant"] for each in targets}
            kinds = {
                "replayed": id in model.replayed,
                "of urgent runs": any(each.person and model.is_urgent(each) for each in targets),
                "of the second application": application_of(id) == "bank",
                "of the second tenant": f"other{self.seed}" in tenants,
                "by WhatsApp": channel == "whatsapp",
                "by a second try": id in model.second_tries,
                "by purpose": provider == DEDICATED_SMS,
                "past a broken provider": channel == "sms"
                and "broken provider" in self.world.faults,
            }
            counts.update(name for name, holds in kinds.items() if holds)
        return counts

    def _report_deliveries(self):
        """Most of the messages for which a run waits get a receipt."""
        new, self._seen = self.model.arrivals[self._seen :], len(self.model.arrivals)
        for id, channel, targets in new:
            is_awaited = has_phone_numbers(channel) and targets[0].sends_every_step
            if is_awaited and self.random.random() < 0.6:
                self.receipt(id)

    def _can_change(self):
        return self.world.redis.is_up and not self.world.sql.is_locked

    def _draw(self, weights, count):
        steps = [each for each in weights if each in _PLAIN_STEPS or not self.is_plain]
        return self.random.choices(steps, [weights[each] for each in steps], k=count)

    def _take(self, step, *arguments):
        world = self.world
        if not arguments:
            self._wait_for_its_moment(step)
        if step == "replay" and not world.broker.has_had_letters:
            return
        if step in CHANGES:
            world.scheduler.run(until=self._can_change)
        waiting = len(world.broker.ready)
        getattr(self, step)(*arguments)
        if step in REQUESTS:
            self._published += world.broker.ready[waiting:]
        elif step in CHANGES:
            world.redis.sync()
            world.observer.note_change()
            world.wake_archiver()

    def _wait_for_its_moment(self, step):
        """Mostly lets the processes go on until an operation has something to act on."""
        world, deliveries = self.world, self.world.observer.deliveries
        if step not in ("cancel", "replay", "replay_deliberately") or self.random.random() < 0.3:
            return
        world.scheduler.run(seconds=1)
        self.troubled = [
            id
            for id in self.model.published
            if deliveries[id] and deliveries[id][-1].requests and deliveries[id][-1].status != 200
        ]
        if step != "cancel" and (letters := world.broker.for_archiver[DEAD]):
            world.wake_archiver(at_once=True)
            world.scheduler.run(seconds=5, until=lambda: not letters)

    def send_plain(self, person=None, is_urgent=None):
        id, values, fields = self._request()
        fields["tenant"], person, dice = None, person or self._person(), self.random
        channel = dice.choice(self._phones + ["email"] * self.emails)
        address = getattr(person, channel) or getattr(self._addresses(), channel)
        more = {"subject": "Hello"} if channel == "email" else {}
        if dice.random() < self.urgent_share if is_urgent is None else is_urgent:
            fields["priority"] = "urgent"
        if dice.random() < (0.85 if "priority" in fields else self.deadline_share):
            lasts = timedelta(seconds=dice.choice(self.deadlines))
            fields["expires_at"] = self.queues.now() + lasts
            self._note("that expires in", lasts)
        self.model.targets[id] = Target(id, id, path=address)
        self._note("that is a plain", channel, "to", address, fields.get("priority", ""))
        body = f"#{values['code']}"
        self._client.send(
            Notification(id=id, channel=channel, recipient=address, body=body, **fields, **more)
        )

    def repeat(self):
        """The application has missed a confirm, and publishes again."""
        if self._published:
            queued = self.random.choice(self._published)
            self._note("repeating", queued.envelope.notification.id)
            self.queues.publish(queued.exchange, queued.message)

    def heartbeat(self):
        channel, now = self.random.choice(["sms", "email"]), self.queues.now()
        envelope = heartbeat(channel, "normal", now=now, every=60)
        self.queues.publish(*direct_to_queue(encode(envelope, now=now)))

    def receipt(self, id=None):
        """A provider reports on a message that it has accepted, perhaps again."""
        if ids := self._phone_arrivals():
            sent = self.carriers.last_send(id or self.random.choice(ids[-3:]))
            (state,) = self.random.choices([DELIVERED, UNDELIVERED], [3, 2])
            self.carriers.report(sent, state, self.random.choice([*FAILURES]))

    def _phone_arrivals(self):
        return [each.id for each in self.model.arrivals if has_phone_numbers(each.channel)]

    def reply(self):
        """Somebody replies STOP, or mostly START after a STOP. Some replies arrive late."""
        dice, channel = self.random, self.random.choice(self._phones)
        if sender := getattr(self._person(), channel):
            numbers = numbers_on(channel, self.world.setup)
            to = dice.choice([*numbers, numbers[-1]])
            is_stop = dice.random() < (0.25 if self.model.consent.stops(channel, sender) else 0.85)
            age = dice.choice([0, 0, 0, 0, 100, 200])
            self.carriers.reply(channel, sender, to, is_stop=is_stop, age=age)

    def switch_tenant(self):
        """Later steps concern the other of two tenants, whose endpoints have the same ids."""
        is_new = self._other_tenant is None
        self.tenant, self._other_tenant = self._other_tenant or f"other{self.seed}", self.tenant
        self._note("turning to", self.tenant)
        if is_new:
            self._create_tenant()

    def event(self):
        if self.random.random() < 0.3 and self._can_change():
            self._take("switch_tenant")
        super().event()

    def refuse_everybody(self):
        """Each address is refused once for good, or for its first few attempts."""
        self._refuse_everybody(self.random.choice([[400], [400], [500] * 2, [403] * 4]))

    def _refuse_everybody(self, statuses):
        for person in self.people:
            for recipient in (person.sms, person.email):
                self.site.sandbox.script(recipient, *(Answer(status=each) for each in statuses))
        self._note("refusing everybody", *statuses or ["no more"])

    def break_provider(self):
        """One of the two providers that stand by for each other never works again."""
        name = self.random.choices(SHARED_SMS, [4, 1])[0]
        self._break_provider(name, self.random.choice([None, 402, 403, 500]))

    def _break_provider(self, name, status, seconds=None):
        if self.world.setup.has_keys and self.world.setup.retries == "endless":
            seconds = seconds or 200  # A message that is pinned to it would be retried for a day.
        self.world.gateways.break_down(name, status, seconds or math.inf)
        self.world.faults["provider outage" if seconds else "broken provider"] += 1
        span = f"for {seconds} s" if seconds else "for good"
        self._note("FAULT:", name, f"is broken {span}, with", status or "no connection")

    def refuse_as_if_for_all(self):
        """A provider refuses one recipient's messages, with a code that may blame the account."""
        person, status = self._person(), self.random.choice([402, 403])
        if recipient := self.random.choice([person.sms, person.email]):
            self.site.sandbox.script(recipient, *[Answer(status=status)] * 4)
            self._note("refusing", recipient, status)

    def end_a_delivery(self):
        path = self._path(self.random.choice(ENDPOINTS))
        self.site.sandbox.script(path, Answer(status=410))
        self._note("refusing", path, 410)

    def fail_provider(self):
        chats = [WHATSAPP, WHATSAPP[:1]] * self.world.setup.has_whatsapp
        seconds = self.random.choice([10, 10, 40, 150])
        for name in self.random.choice(_OUTAGES + chats):
            self._break_provider(name, None, seconds)

    def fail_redis(self):
        """Requests arrive in Redis's last moments, and while it is down."""
        world, before, during = self.world, *self._draw(REQUESTS, 2)
        if world.fail_redis():
            self._take(before)
            world.scheduler.run(until=lambda: not world.redis.is_up)
            self._take(during)

    def wait(self):
        self.world.scheduler.run(seconds=self.random.choice([5, 20, 60, 95, 120]))

    def edit(self):
        super().edit()
        self._client = Client(self.world.settings, publisher=self.queues)

    def _note(self, *words):
        self.world.note(" ".join(map(str, words)))

    def _create_tenant(self):
        if not self.is_plain:
            super()._create_tenant()

    def _create_person(self, id):
        if self.is_plain:
            return ModelPerson(id, **vars(self._addresses()))
        person = super()._create_person(id)
        if self.world.setup.has_whatsapp and self.random.random() < 0.85:
            person.whatsapp = person.sms
            self.site.people.update(id, whatsapp=person.whatsapp)
        return person

    def _timed(self, text):
        """Short waits take fewer evaluations, and end during more faults."""
        return text.replace('"20m"', f'"{WAIT}s"').replace('"30m"', '"90s"').replace('"5m"', '"1m"')

    def _addresses(self):
        number = next(self._numbers)
        phone = f"+49170123{number}"
        return SimpleNamespace(sms=phone, whatsapp=phone, email=f"u{number}@example.com")

    def _request(self, workflow=None):
        id, values, fields = super()._request(workflow)
        if self.random.random() < self.callback_share:
            fields["callback"] = application_of(id)
        if workflow and self.random.random() < self.urgent_share:
            fields["priority"] = "urgent"
            self._note("that is urgent")
            if self.random.random() < self.sleep_share and self._can_change():
                self._take("sleep")
        return id, values, fields

    def _application(self):
        return "bank" if self.random.random() < self._bank_share else "shop"

    def _group(self):
        return f"{self.seed}-{self.random.randrange(2)}"

    def _replaying(self, **selection):
        return self.operations.replaying(**selection)

    def _cancel(self, id):
        self.operations.note_cancellation(
            id, self._refusal(f"notifications/{id}", application_of(id))
        )

    def _delete(self, path, application):
        return not self._refusal(path, application)

    def _refusal(self, path, application):
        """Calls the API's handler. Returns the type of its problem, or None."""
        key = SimpleNamespace(name=application, test=False, isolated=False)
        path, _, query = path.partition("?")
        query, refusal = QueryParams(query), None
        try:
            if "label" in query:
                request = SimpleNamespace(query_params=query)
                cancel_labelled(query.getlist("label"), key, self.notify, request)
            else:
                cancel_notification(path.partition("/")[2], key, self.notify, "withdraw" in query)
        except ProblemError as error:
            refusal = error
        self._note("DELETE", path, *query.items(), "by", application, refusal or "")
        return refusal and refusal.kind
