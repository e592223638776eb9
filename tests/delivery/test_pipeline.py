"""One message through the pipeline, with everything around it scripted."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from notify.config import ChannelSettings
from notify.core.message import PROVIDER, RATE_LIMITED, REFUSALS, Envelope, Message
from notify.core.outcomes import (
    DEFAULT_RETRY_DELAYS,
    DeliveryFailure,
    Outcome,
    Reason,
    Receipt,
    TemporaryFailure,
)
from notify.core.outcomes import UnknownOutcome as Unknown
from notify.delivery.outbox import Requeue
from notify.delivery.pipeline import EXPIRED, Pipeline
from notify.delivery.providers import Reservation
from notify.errors import LedgerUnavailable
from notify.ledger import Claim, Claimed, Command, Duplicate, NextStep, Unpublished
from notify.ledger.suppressions import Suppression
from tests.deployment import sms

NOW = datetime(2026, 12, 1, tzinfo=UTC)
BUSY = TemporaryFailure(Reason.PROVIDER_BUSY)
TOO_MUCH = TemporaryFailure(Reason.PROVIDER_BUSY, code="429", slow_down=True)
OPTED_OUT = Suppression(
    channel="sms", recipient="", digest="", reason="requested", source="operator", by="", since=NOW
)


class Fake:
    """A provider whose next outcomes are known."""

    def __init__(self, name: str, *outcomes: Outcome) -> None:
        self.name = name
        self.outcomes = list(outcomes)

    def send(self, notification: Any, *, deadline: float) -> Receipt:
        outcome = self.outcomes.pop(0)
        if isinstance(outcome, DeliveryFailure):
            raise outcome
        return outcome


@dataclass
class Around:
    """What the pipeline works with; ``said`` is what it told its router and its ledger."""

    providers: list[Fake]
    said: list[Any] = field(default_factory=list)
    published: list[tuple[str, Message]] = field(default_factory=list)
    offering: Callable[[], bool] = lambda: True
    claiming: Callable[[], None] = lambda: None
    stopping: bool = False
    now: datetime = NOW
    block: Suppression | None = None
    claimed: Claim | None = None

    def reserve(self, *_: Any, **__: Any) -> Reservation:
        return Reservation(provider=self.providers[0])

    def reserve_another(self, notification: Any, tried: Any) -> Any:
        left = [each for each in self.providers if each.name not in tried]
        return Reservation(provider=left[0]) if left else None

    def claim(
        self,
        envelope: Envelope,
        owner: str,
        terms: Any,
        *,
        commands: Sequence[Command[Any]],
        **_: Any,
    ) -> Claim:
        self.claiming()
        for command in commands:
            command.reply = command.parse(None)
        return self.claimed or Claimed(
            owner=owner, generation=envelope.generation, attempt=envelope.attempt
        )

    def offer(self, *_: Any, **__: Any) -> bool:
        return self.offering()

    def record_sent(self, *_: Any, **__: Any) -> bool:
        self.said.append("sent")
        return True

    def record_next_step(
        self, *_: Any, step: Any, commands: Sequence[Command[Any]], **__: Any
    ) -> bool:
        self.said.append((step.state, step.reason))
        for command in commands:
            command.reply = command.parse(None)
        return True

    def finish(
        self, reserved: Reservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        self.said.append(("finished", reserved.name))
        return ()

    def pipeline(self, **send: Any) -> Pipeline:
        settings = ChannelSettings.model_validate(
            {"send": {"unknown": "archive"} | send, "providers": [_PROVIDER]}
        ).model_copy(update={"name": "sms"})
        providers = SimpleNamespace(
            reserve=self.reserve,
            reserve_another=self.reserve_another,
            problem=lambda notification: None,
            throttled=lambda notification: 0.0,
            finish=self.finish,
            release=lambda reserved: self.said.append(("given back", reserved.name)),
        )
        ledger = SimpleNamespace(
            claim=self.claim,
            fail_over=self.offer,
            release=lambda id, claim: self.said.append("released"),
            record_sent=self.record_sent,
            record_next_step=self.record_next_step,
            attempts_command=lambda id: Command(parse=lambda answer: ()),
            mark_published=lambda *_: None,
        )
        publisher = SimpleNamespace(publish=lambda *message: self.published.append(message))
        suppressions = SimpleNamespace(
            report=lambda suppression: None,
            get_command=lambda *recipient: Command(parse=lambda answer: self.block),
            success_commands=lambda notification: (),
            record_failure=lambda notification, outcome, name: self.said.append(("learnt", name)),
        )
        untyped: Any = SimpleNamespace(
            ledger=ledger, publisher=publisher, providers=providers, suppressions=suppressions
        )
        around = vars(untyped) | self.time()
        return Pipeline("sms", settings, **around, retry_delays=DEFAULT_RETRY_DELAYS)

    def time(self) -> dict[str, Any]:
        return {"pause": lambda _: self.stopping, "now": lambda: self.now, "draw": lambda: 0.5}


_PROVIDER = {
    "name": "a",
    "type": "profile",
    "profile": "generic-http",
    "values": {"url": "http://127.0.0.1:1/sms"},
}


_OF_THE_ENVELOPE = ("provider", "attempt", "rate_limited", "refusals")


def envelope(**changes: Any) -> Envelope:
    values = {name: changes.pop(name) for name in _OF_THE_ENVELOPE if name in changes}
    return Envelope(notification=sms(**changes), first_queued=NOW, **values)


def test_what_expired_while_it_waited_for_its_turn_costs_no_turn_and_says_nothing() -> None:
    """Neither a daily count, nor that the provider works, nor that its recipient does not."""
    around = Around([Fake("a")])

    def long_in_coming() -> None:
        around.now += timedelta(minutes=2)

    around.claiming = long_in_coming
    one = envelope(expires_at=NOW + timedelta(minutes=1))
    assert around.pipeline().deliver(one) == "permanent"
    assert around.said == [("given back", "a"), ("dead", EXPIRED.reason)]


@pytest.mark.parametrize("pinned", ["", "b"])
def test_the_next_provider_has_what_the_first_did_not_take(pinned: str) -> None:
    around = Around([Fake("a", BUSY), Fake("b", Receipt(provider="b"))])
    assert around.pipeline().deliver(envelope(provider=pinned)) == "sent"


def test_what_a_provider_may_have_had_before_waits_for_that_provider() -> None:
    """It is busy now, and will be able to tell the repeat; another never could."""
    around = Around([Fake("a", BUSY), Fake("b")])
    assert around.pipeline().deliver(envelope(provider="a", attempt=2)) == "temporary"
    ((_, message),) = around.published
    assert message.headers[PROVIDER] == "a"


def test_who_may_have_had_it_is_not_forgotten_when_another_fails() -> None:
    around = Around([Fake("b", BUSY)])
    assert around.pipeline().deliver(envelope(provider="a", attempt=2)) == "temporary"
    assert around.published[0][1].headers[PROVIDER] == "a"


def limits(around: Around) -> tuple[int, int]:
    """What the next message says of rate limits: how many there were, and how many in a row."""
    ((_, message),) = around.published
    return message.headers.get(RATE_LIMITED, 0), message.headers.get(REFUSALS, 0)


def test_the_next_message_says_how_many_attempts_were_no_retries() -> None:
    before = {"attempt": 5, "rate_limited": 2, "refusals": 1}
    for outcome, told in ((TOO_MUCH, (3, 2)), (BUSY, (2, 0))):
        around = Around([Fake("a", outcome)])
        around.pipeline().deliver(envelope(**before))
        assert limits(around) == told


def test_a_rate_limit_of_one_provider_and_an_error_of_the_next_is_a_rate_limit() -> None:
    around = Around([Fake("a", TOO_MUCH), Fake("b", TemporaryFailure(Reason.PROVIDER_ERROR))])
    around.pipeline().deliver(envelope())
    assert limits(around) == (1, 1)


@pytest.mark.parametrize(
    ("generation", "step", "told"),
    [
        (1, NextStep(do="delay", seconds=5, rate_limited=3, refusals=2), (3, 2)),
        # The ledger made the step itself, after a worker died.
        (1, NextStep(do="delay", seconds=5), (2, 0)),
        # A replay has begun anew.
        (2, NextStep(do="delay", seconds=5), (0, 0)),
    ],
)
def test_a_step_that_is_repeated_says_the_same(
    generation: int, step: NextStep, told: tuple[int, int]
) -> None:
    around = Around([Fake("a")])
    around.claimed = Unpublished(generation=generation, attempt=5, step=step)
    around.pipeline().deliver(envelope(attempt=5, rate_limited=2, refusals=1))
    assert limits(around) == told


def test_what_is_no_receipt_is_a_bug_and_ends_in_the_archive() -> None:
    """A class of somebody else's may return anything."""
    nothing: Any = None
    around = Around([Fake("a", nothing)])
    assert around.pipeline().deliver(envelope()) == "permanent"
    assert around.published[0][0] == "notify.dead"


def test_a_process_that_was_stopped_after_its_claim_does_not_send(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """SIGSTOP, a frozen virtual machine: another may have the claim by now."""
    around = Around([Fake("a")])
    clock = [100.0]
    monkeypatch.setattr("notify.delivery.pipeline.time.monotonic", lambda: clock[0])

    def stopped() -> None:
        clock[0] += 25

    around.claiming = stopped
    with pytest.raises(Requeue, match="lease"):
        around.pipeline(deadline="10s").deliver(envelope())
    assert around.said == [("given back", "a"), "released"]


def test_a_turn_with_the_next_provider_that_is_not_used_is_given_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Redis is away when the next provider would have it, and then the worker stops."""
    monkeypatch.setattr("notify.delivery.outbox._STOP_PATIENCE", 0.1)
    around = Around([Fake("a", BUSY), Fake("b", Unknown(Reason.CONNECTION_LOST))])

    def away() -> bool:
        around.stopping = True
        raise LedgerUnavailable("Redis: away")

    around.offering = away
    with pytest.raises(Requeue):
        around.pipeline().deliver(envelope())
    assert around.said[-1] == ("given back", "b")


def test_who_is_found_blocked_with_the_claim_is_not_written_to_and_costs_no_turn() -> None:
    around = Around([Fake("a")], block=OPTED_OUT)
    assert around.pipeline().deliver(envelope()) == "permanent"
    assert around.said == [("given back", "a"), ("dead", Reason.SUPPRESSED)]


def test_what_is_a_duplicate_is_not_archived_for_its_recipient() -> None:
    """The block is newer than what was delivered."""
    around = Around([Fake("a")], block=OPTED_OUT)
    around.claimed = Duplicate()
    assert around.pipeline().deliver(envelope()) == "skipped"
    assert around.published == []
    assert around.said == [("given back", "a")]
