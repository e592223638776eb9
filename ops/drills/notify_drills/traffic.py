"""The notifications of a drill, what the gateways will answer to each, and their publishing."""

import random
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from itertools import cycle, product
from typing import Any, Final, Literal, NamedTuple

from notify.client import Client, Sent
from notify.config import WORKERS, Settings
from notify.core.lifecycle.record import State
from notify.core.notification import PRIORITIES, Notification
from notify.errors import Unavailable
from notify.local.application import SampleApplication
from notify.schedules.schedule import Schedule, read_schedule
from notify.schedules.store import Schedules
from notify.testing.sandbox import Answer
from notify_drills.plan import CHANNELS, DrillPlan
from notify_drills.threads import DrillThread

PlannedFate = Literal["accepted", "refused", "fails first", "too late", "cut"]
Misbehaviour = Literal["", "patience", "silence", "drip", "reset", "one-path", "crowd", "endless"]

TIMED_PRIORITIES: Final = ("urgent", "normal")
"""The priorities whose latency a drill measures."""
LONGEST_DELAY: Final = 0.4
_SHORTEST_DELAY: Final = 0.05

BUSY: Final = Answer(status=503, smtp_stage="rcpt", smtp_reply="451 4.3.0 try again later")
# A mail server's BUSY is tried again on a new connection, in the same attempt. This needs a retry.
RECIPIENT_BUSY: Final = Answer(status=503, smtp_stage="rcpt", smtp_reply="450 4.2.0 mailbox busy")
RESET: Final = Answer(reset="after")
# How each misbehaving receiver answers. Only "endless" accepts a request; its body never ends.
MISBEHAVIOURS: Final[Mapping[Misbehaviour, Answer]] = {
    "patience": Answer(status=429, retry_after="30"),
    "silence": Answer(status=503, delay=3600.0),
    "drip": Answer(status=503, drip=1.0),
    "reset": Answer(status=503, reset="after"),
    "one-path": Answer(status=503, drip=1.0),
    "crowd": Answer(status=503, drip=0.2),
    "endless": Answer(headers={"content-length": "1000000"}),
}
ON_HEALTHY_HOST: Final = "one-path"
"""This receiver is a path of the healthy receivers' server. Each other kind has its own server."""
# These servers have many URLs, and get bursts: by the share of the traffic that precedes each.
_BURSTS: Final[Mapping[float, tuple[Misbehaviour, str]]] = {
    0.25: ("crowd", "normal"),
    0.45: ("crowd", "urgent"),
    0.65: ("endless", "normal"),
}
_BURST_URLS: Final = 30
_BURST_SIZE: Final = 90
_STEADY: Final = [each for each in MISBEHAVIOURS if each not in dict(_BURSTS.values())]
# So many receivers of steady traffic that a tenth of them misbehave.
_RECEIVERS: Final = 10 * len(_STEADY)

# Of each ten that die in an outage: six meet a provider that is down, two a refusal, one would come
# too late, and of one nobody knows what the provider did with it.
_DYING: Final[Mapping[PlannedFate, int]] = {"accepted": 6, "refused": 2, "too late": 1, "cut": 1}
# Shorter than the first delay between two attempts.
_SHORT_LIFE: Final = timedelta(seconds=10)
URGENT_RATE: Final = 10.0
_LONGEST_REPLAY: Final = 1000.0
_SMS_WITHOUT_REDIS: Final = 20

_TICK: Final = 0.2
# Longer than any server is away in a drill.
_PUBLISH_TIMEOUT: Final = 180.0
_SCHEDULE_AHEAD: Final = timedelta(seconds=2)
_API_CONNECTIONS: Final = 8


class ReceiptCase(NamedTuple):
    """The sandbox's receipts for a text, and how it must end. ``cut`` hangs up on its request."""

    receipts: str
    state: State
    suppresses: bool = False
    cut: bool = False


RECEIPT_CASES: Final = (
    ReceiptCase("delivered", State.DELIVERED),
    ReceiptCase("undelivered", State.UNDELIVERED),
    ReceiptCase("dead-number", State.UNDELIVERED, suppresses=True),
    ReceiptCase("opt-out", State.DELIVERED, suppresses=True),
    ReceiptCase("early", State.DELIVERED),
    ReceiptCase("late", State.DELIVERED),
    ReceiptCase("reordered", State.DELIVERED),
    ReceiptCase("doubled", State.DELIVERED),
    ReceiptCase("contradicting", State.DELIVERED),
    ReceiptCase("forged", State.SENT),
    ReceiptCase("none", State.SENT),
    ReceiptCase("early", State.DELIVERED, cut=True),
    ReceiptCase("late", State.DELIVERED, cut=True),
    ReceiptCase("undelivered", State.UNDELIVERED, cut=True),
    ReceiptCase("none", State.UNKNOWN, cut=True),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class TrafficItem:
    """One notification; ``address`` is the recipient as the sandbox names it."""

    id: str
    number: int
    channel: str
    priority: str
    fate: PlannedFate
    receiver: int | None = None
    """The number of a shared webhook receiver; None gives the item a receiver of its own."""
    misbehaviour: Misbehaviour = ""
    """How its receiver misbehaves."""
    case: ReceiptCase | None = None

    @property
    def worker(self) -> str:
        """The process that delivers it."""
        (name,) = (each for each, own in WORKERS.items() if self.priority in own)
        return f"{self.channel}-{name}"

    @property
    def address(self) -> str:
        if self.channel == "sms":
            return f"+49170{self.number:08d}"
        if self.channel == "email":
            return f"person-{self.number}@example.com"
        return f"/hook/{self.number if self.receiver is None else self.receiver}"

    def notification(self, http_url: str) -> Notification:
        hook = self.channel == "webhook"
        return Notification(
            id=self.id,
            channel=self.channel,
            priority=self.priority,
            recipient=f"{http_url}{self.address}" if hook else self.address,
            subject=f"Drill {self.number}" if self.channel == "email" else None,
            body=f"This is notification {self.number} of a drill.",
            expires_at=datetime.now(UTC) + _SHORT_LIFE if self.fate == "too late" else None,
        )


def traffic(plan: DrillPlan) -> tuple[TrafficItem, ...]:
    """Returns the drill's notifications in the order of publishing."""
    numbers, drill, items = range(plan.count), plan.drill, []
    if drill.noisy:
        items += _noisy_traffic(plan)
    elif drill.receipts:
        for number, (priority, case) in zip(numbers, cycle(product(PRIORITIES, RECEIPT_CASES))):
            items.append(replace(_item(plan, number, "sms", priority, "accepted"), case=case))
    elif drill.replayed:
        for number, fate in zip(numbers, cycle(Counter(_DYING).elements())):
            items.append(_item(plan, number, "sms", "normal", fate))
    else:
        # Every queue in turn, so that all are in use all the time.
        rng = random.Random(f"fates {plan.seed}")
        for number, (priority, channel) in zip(numbers, cycle(product(PRIORITIES, CHANNELS))):
            draw = rng.random()
            if draw < drill.refused:
                fate = "refused"
            elif draw < drill.refused + drill.failing:
                fate = "fails first"
            else:
                fate = "accepted"
            items.append(_item(plan, number, channel, priority, fate))
    return tuple(items)


def _noisy_traffic(plan: DrillPlan) -> list[TrafficItem]:
    """Each receiver in turn gets an urgent webhook, then a normal one, except during the bursts."""
    misbehaving, items = dict(enumerate(_STEADY)), []
    for number, priority in zip(range(plan.count), cycle(TIMED_PRIORITIES)):
        receiver = number // len(TIMED_PRIORITIES) % _RECEIVERS
        item = _item(plan, number, "webhook", priority, "accepted")
        items.append(replace(item, receiver=receiver, misbehaviour=misbehaving.get(receiver, "")))
    size = _BURST_SIZE if plan.count >= 8 * _BURST_SIZE else 0
    for share, (misbehaviour, priority) in _BURSTS.items():
        first = int(share * plan.count)
        for number in range(first, first + size):
            item = _item(plan, number, "webhook", priority, "accepted")
            items[number] = replace(item, receiver=number % _BURST_URLS, misbehaviour=misbehaviour)
    return items


def urgent_traffic(plan: DrillPlan) -> tuple[TrafficItem, ...]:
    """Returns urgent texts, enough to flow at ``URGENT_RATE`` for longer than a replay takes."""
    count = round((_LONGEST_REPLAY + plan.count / plan.rate) * URGENT_RATE)
    numbers = range(plan.count, plan.count + count)
    return tuple(_item(plan, number, "sms", "urgent", "accepted") for number in numbers)


def power_loss_traffic(plan: DrillPlan) -> tuple[TrafficItem, ...]:
    """Returns the SMS that are accepted while Redis is down."""
    numbers = zip(range(plan.count, plan.count + _SMS_WITHOUT_REDIS), cycle(PRIORITIES))
    return tuple(_item(plan, number, "sms", priority, "accepted") for number, priority in numbers)


def _item(
    plan: DrillPlan, number: int, channel: str, priority: str, fate: PlannedFate
) -> TrafficItem:
    id = f"{plan.application}:{number}"
    return TrafficItem(id=id, number=number, channel=channel, priority=priority, fate=fate)


def delays(seed: int) -> Iterator[float]:
    """How long each answer of a gateway takes: so that there is always something in flight."""
    rng = random.Random(f"delays {seed}")
    while True:
        yield rng.uniform(_SHORTEST_DELAY, LONGEST_DELAY)


def refusal(item: TrafficItem, delay: float) -> Answer:
    """Returns the answer with which the item's gateway refuses it permanently."""
    if item.channel == "email":
        return Answer(delay=delay, smtp_stage="rcpt", smtp_reply="550 5.1.1 no such user")
    return Answer(delay=delay, status=410 if item.channel == "webhook" else 400)


class TrafficPublisher(DrillThread):
    """Publishes items at a steady rate, in a thread.

    An item without a confirm is published again under the same id, as any caller would do.
    ``noisy_urls`` are the servers of the misbehaving receivers. With an ``application`` the items
    go through the HTTP API.
    """

    def __init__(
        self,
        settings: Settings,
        items: Sequence[TrafficItem],
        *,
        http_url: str,
        rate: float,
        noisy_urls: Mapping[str, str] | None = None,
        application: SampleApplication | None = None,
    ) -> None:
        super().__init__("drill-publish")
        self._application = application
        self._settings = settings
        self.items = items
        self._http_url = http_url
        self._noisy_urls = noisy_urls or {}
        self._rate = rate
        self._finishing = False
        self.confirmed: set[str] = set()
        self.begun: dict[str, float] = {}
        """When each was first published, in epoch seconds."""
        self.repeats = 0

    def finish(self) -> None:
        """Publishes no further items and drops them, but waits for the confirms of those begun."""
        self._finishing = True
        self._thread.join()
        self.items = self.items[: len(self.begun)]

    def _run(self) -> None:
        size = max(1, round(self._rate * _TICK))
        with Client(self._settings) as client:
            due = time.monotonic()
            for first in range(0, len(self.items), size):
                # After a delay it goes on at the same rate: real callers keep no backlog.
                due = max(due + size / self._rate, time.monotonic())
                if self._stopping.wait(due - time.monotonic()) or self._finishing:
                    return
                self._publish(client, self.items[first : first + size])

    def _publish(self, client: Client, items: Sequence[TrafficItem]) -> None:
        give_up = time.monotonic() + _PUBLISH_TIMEOUT
        unconfirmed = {item.id: item for item in items}
        self.begun |= dict.fromkeys(unconfirmed, time.time())
        while unconfirmed and not self._stopping.is_set():
            error = None
            for sent in self._send(client, list(unconfirmed.values())):
                error = sent.error or error
                if sent.error is None:
                    self.confirmed.add(sent.id)
                    del unconfirmed[sent.id]
            if error is None:
                return
            if time.monotonic() > give_up:
                raise Unavailable(f"publishing fails for {_PUBLISH_TIMEOUT:.0f} s: {error}")
            self.repeats += len(unconfirmed)
            self._stopping.wait(_TICK)

    def _send(self, client: Client, items: Sequence[TrafficItem]) -> Iterable[Sent]:
        notifications = (
            item.notification(self._noisy_urls.get(item.misbehaviour, self._http_url))
            for item in items
        )
        if self._application is None:
            return client.send_many(notifications)
        with ThreadPoolExecutor(_API_CONNECTIONS) as pool:
            return pool.map(self._application.send, notifications)


class TrafficScheduler(TrafficPublisher):
    """Stores items as schedules for the beats to fire; a stored one counts as published."""

    @cached_property
    def _schedules(self) -> Schedules:
        return Schedules(self._settings)

    def _run(self) -> None:
        with self._schedules:
            super()._run()

    def _send(self, client: Client, items: Sequence[TrafficItem]) -> Iterable[Sent]:
        now = datetime.now(UTC)
        at = now.replace(microsecond=0) + _SCHEDULE_AHEAD
        try:
            # If a name is taken, an earlier try has stored that schedule.
            self._schedules.put((self._schedule(item, at) for item in items), now)
        except Unavailable as error:
            return [Sent(id=item.id, error=error) for item in items]
        return [Sent(id=item.id) for item in items]

    def _schedule(self, item: TrafficItem, at: datetime) -> Schedule:
        """Returns a one-shot schedule whose name is the notification's id."""
        fields = item.notification(self._http_url).to_dict()
        names = ("channel", "recipient", "priority", "subject", "body")
        values: dict[str, Any] = {name: fields[name] for name in names if name in fields}
        values["at"] = at
        return read_schedule(
            self._settings, self._schedules.templates, item.id, values, origin="once"
        )
