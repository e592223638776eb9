"""One message through the pipeline, with everything around it scripted."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from notify.config import ChannelSettings, Settings
from notify.core.message import PROVIDER, RATE_LIMITED, REFUSALS, Envelope, Message
from notify.core.outcomes import (
    DEFAULT_RETRY_DELAYS,
    Accepted,
    DeliveryFailure,
    Outcome,
    Reason,
    TemporaryFailure,
)
from notify.core.outcomes import UnknownOutcome as Unknown
from notify.delivery.health import ProviderHealth
from notify.delivery.pipeline import Pipeline
from notify.delivery.providers import Providers
from notify.delivery.reservation import Reservation
from notify.delivery.results import Requeue
from notify.delivery.verdict import EXPIRED
from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.metrics import WorkerMetrics
from notify.stores.directory.suppressions import RecipientStatus, Suppression
from notify.stores.ledger import Claim, Claimed, Duplicate, NextStep, Unpublished
from notify.stores.redis.connection import Command
from tests.support.deployment import sms

NOW = datetime(2026, 12, 1, tzinfo=UTC)
BUSY = TemporaryFailure(Reason.PROVIDER_BUSY)
TOO_MUCH = TemporaryFailure(Reason.PROVIDER_BUSY, code="429", slow_down=True)
OPTED_OUT = Suppression(
    channel="sms",
    recipient="",
    recipient_key="",
    reason="requested",
    source="operator",
    by="",
    since=NOW,
)


class FakeProvider:
    """A provider whose next outcomes are known."""

    def __init__(self, name: str, *outcomes: Outcome) -> None:
        self.name = name
        self.outcomes = list(outcomes)

    def send(self, notification: Any, *, deadline: float) -> Accepted:
        outcome = self.outcomes.pop(0)
        if isinstance(outcome, DeliveryFailure):
            raise outcome
        return outcome


class Clock:
    """Stands for the module ``time``: it passes only in ``sleep``."""

    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@dataclass
class Dependencies:
    """What the pipeline works with; ``calls`` is what it asked of its providers and its ledger."""

    providers: list[FakeProvider]
    calls: list[Any] = field(default_factory=list)
    published: list[tuple[str, Message]] = field(default_factory=list)
    failing_over: Callable[[], bool] = lambda: True
    claiming: Callable[[], None] = lambda: None
    recording: Callable[[], None] = lambda: None
    clock: Clock = field(default_factory=Clock)
    stopping: bool = False
    now: datetime = NOW
    suppression: Suppression | None = None
    claimed: Claim | None = None

    def reserve(self, *_: Any, **__: Any) -> Reservation:
        return Reservation(name=self.providers[0].name, provider=self.providers[0])

    def reserve_another(self, notification: Any, tried: Any, **_: Any) -> Any:
        left = [each for each in self.providers if each.name not in tried]
        return Reservation(name=left[0].name, provider=left[0]) if left else None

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
        return self.failing_over()

    def record_sent(self, *_: Any, **__: Any) -> bool:
        self.recording()
        self.calls.append("sent")
        return True

    def record_next_step(
        self, *_: Any, step: Any, commands: Sequence[Command[Any]], **__: Any
    ) -> bool:
        self.calls.append((step.state, step.reason))
        for command in commands:
            command.reply = command.parse(None)
        return True

    def finish(
        self, reserved: Reservation, outcome: Outcome, seconds: float
    ) -> Sequence[Command[Any]]:
        self.calls.append(("finished", reserved.name))
        return ()

    def pipeline(self, **send: Any) -> Pipeline:
        settings = ChannelSettings.model_validate(
            {"send": {"unknown": "archive"} | send, "providers": [_PROVIDER]}
        ).model_copy(update={"name": "sms"})
        unused: Any = None
        health = ProviderHealth("sms", settings.providers, unused, owner="me", lease=30)
        real = Providers(
            settings, {}, health, unused, concurrency=1, pause=unused, suppression_key=unused
        )
        providers = SimpleNamespace(
            send=real.send,
            adopt=real.adopt,
            is_shared=real.is_shared,
            uncount=real.uncount,
            all_failing=real.all_failing,
            health=health,
            reserve=self.reserve,
            reserve_another=self.reserve_another,
            problem=lambda notification, accounts: None,
            throttled=lambda notification: 0.0,
            settle_commands=lambda notification, attempted: (),
            finish=self.finish,
            release=lambda reserved: self.calls.append(("given back", reserved.name)),
        )
        ledger = SimpleNamespace(
            restore=SimpleNamespace(waiting=False, holds_back=lambda notification: False),
            claim=self.claim,
            check_partition=lambda id: None,
            known_cancellation=lambda envelope: None,
            fail_over=self.offer,
            release=lambda id, claim: self.calls.append("released"),
            record_sent=self.record_sent,
            record_next_step=self.record_next_step,
            attempts_command=lambda id: Command(parse=lambda answer: ()),
            mark_published=lambda *_: None,
        )
        publisher = SimpleNamespace(publish=lambda *message: self.published.append(message))
        suppressions = SimpleNamespace(
            adopt=lambda channels: None,
            report=lambda suppression: None,
            status_command=lambda *_: Command(
                parse=lambda answer: RecipientStatus(self.suppression)
            ),
            success_commands=lambda notification: (),
            record_failure=lambda notification, outcome, name: self.calls.append(("learnt", name)),
        )
        untyped: Any = SimpleNamespace(
            ledger=ledger,
            publisher=publisher,
            providers=providers,
            suppressions=suppressions,
            stores=SimpleNamespace(settings=Settings()),
        )
        dependencies = vars(untyped) | self.time()
        return Pipeline(
            "sms",
            settings,
            **dependencies,
            metrics=WorkerMetrics(),
            retry_delays=DEFAULT_RETRY_DELAYS,
        )

    def pause(self, seconds: float) -> bool:
        if not self.stopping:
            self.clock.sleep(seconds)
        return self.stopping

    def time(self) -> dict[str, Any]:
        return {"pause": self.pause, "now": lambda: self.now, "draw": lambda: 0.5}


_PROVIDER = {
    "name": "a",
    "type": "profile",
    "profile": "generic-http",
    "values": {"url": "http://127.0.0.1:1/sms"},
}


_OF_THE_ENVELOPE = ("provider", "attempt", "uncounted_attempts", "refusals")


def envelope(**changes: Any) -> Envelope:
    values = {name: changes.pop(name) for name in _OF_THE_ENVELOPE if name in changes}
    return Envelope(notification=sms(**changes), first_queued=NOW, **values)


def test_what_expired_while_it_waited_for_its_turn_costs_no_turn_and_says_nothing() -> None:
    """Neither a daily count, nor that the provider works, nor that its recipient does not."""
    dependencies = Dependencies([FakeProvider("a")])

    def long_in_coming() -> None:
        dependencies.now += timedelta(minutes=2)

    dependencies.claiming = long_in_coming
    one = envelope(expires_at=NOW + timedelta(minutes=1))
    assert dependencies.pipeline().deliver(one) == "permanent"
    assert dependencies.calls == [("given back", "a"), ("dead", EXPIRED.reason)]


@pytest.mark.parametrize("pinned", ["", "b"])
def test_the_next_provider_has_what_the_first_did_not_take(pinned: str) -> None:
    dependencies = Dependencies(
        [FakeProvider("a", BUSY), FakeProvider("b", Accepted(provider="b"))]
    )
    assert dependencies.pipeline().deliver(envelope(provider=pinned)) == "sent"


def test_what_a_provider_may_have_had_before_waits_for_that_provider() -> None:
    """It is busy now, and will be able to tell the repeat; another never could."""
    dependencies = Dependencies([FakeProvider("a", BUSY), FakeProvider("b")])
    assert dependencies.pipeline().deliver(envelope(provider="a", attempt=2)) == "temporary"
    ((_, message),) = dependencies.published
    assert message.headers[PROVIDER] == "a"


def test_who_may_have_had_it_is_not_forgotten_when_another_fails() -> None:
    dependencies = Dependencies([FakeProvider("b", BUSY)])
    assert dependencies.pipeline().deliver(envelope(provider="a", attempt=2)) == "temporary"
    assert dependencies.published[0][1].headers[PROVIDER] == "a"


def limits(dependencies: Dependencies) -> tuple[int, int]:
    """What the next message says of rate limits: how many there were, and how many in a row."""
    ((_, message),) = dependencies.published
    return message.headers.get(RATE_LIMITED, 0), message.headers.get(REFUSALS, 0)


def test_the_next_message_says_how_many_attempts_were_no_retries() -> None:
    before = {"attempt": 5, "uncounted_attempts": 2, "refusals": 1}
    for outcome, expected in ((TOO_MUCH, (3, 2)), (BUSY, (2, 0))):
        dependencies = Dependencies([FakeProvider("a", outcome)])
        dependencies.pipeline().deliver(envelope(**before))
        assert limits(dependencies) == expected


def test_a_rate_limit_of_one_provider_and_an_error_of_the_next_is_a_rate_limit() -> None:
    dependencies = Dependencies(
        [FakeProvider("a", TOO_MUCH), FakeProvider("b", TemporaryFailure(Reason.PROVIDER_ERROR))]
    )
    dependencies.pipeline().deliver(envelope())
    assert limits(dependencies) == (1, 1)


@pytest.mark.parametrize(
    ("generation", "step", "expected"),
    [
        (1, NextStep(do="delay", seconds=5, rate_limited=3, refusals=2), (3, 2)),
        # The ledger made the step itself, after a worker died.
        (1, NextStep(do="delay", seconds=5), (2, 0)),
        # A replay has begun anew.
        (2, NextStep(do="delay", seconds=5), (0, 0)),
    ],
)
def test_a_step_that_is_repeated_says_the_same(
    generation: int, step: NextStep, expected: tuple[int, int]
) -> None:
    dependencies = Dependencies([FakeProvider("a")])
    dependencies.claimed = Unpublished(generation=generation, attempt=5, step=step)
    dependencies.pipeline().deliver(envelope(attempt=5, uncounted_attempts=2, refusals=1))
    assert limits(dependencies) == expected


def test_what_is_no_receipt_is_a_bug_and_ends_in_the_archive() -> None:
    """A class of somebody else's may return anything."""
    nothing: Any = None
    dependencies = Dependencies([FakeProvider("a", nothing)])
    assert dependencies.pipeline().deliver(envelope()) == "permanent"
    assert dependencies.published[0][0] == "notify.dead"


@pytest.mark.promise
def test_a_process_that_was_stopped_after_its_claim_does_not_send(clock: Clock) -> None:
    """SIGSTOP, a frozen virtual machine: another may have the claim by now."""
    dependencies = Dependencies([FakeProvider("a")])

    def stopped() -> None:
        clock.sleep(25)

    dependencies.claiming = stopped
    with pytest.raises(Requeue, match="lease"):
        dependencies.pipeline(deadline="10s").deliver(envelope())
    assert dependencies.calls == [("given back", "a"), "released"]


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr("notify.delivery.claiming.time", clock)
    monkeypatch.setattr("notify.delivery.durable.time", clock)
    monkeypatch.setattr("notify.delivery.pipeline.time", clock)
    return clock


@pytest.mark.promise
@pytest.mark.parametrize(("stopping", "seconds", "most_tries"), [(False, 1200, 90), (True, 5, 8)])
def test_a_known_outcome_waits_for_redis_with_pauses(
    stopping: bool, seconds: float, most_tries: int, clock: Clock
) -> None:
    dependencies = Dependencies(
        [FakeProvider("a", Accepted(provider="a"))], stopping=stopping, clock=clock
    )
    tries = []

    def away() -> None:
        tries.append(clock.now)
        raise LedgerUnavailable("Redis: away")

    dependencies.recording = away
    with pytest.raises(Requeue, match="away"):
        dependencies.pipeline().deliver(envelope())
    assert tries[-2] <= seconds < tries[-1] < seconds * 1.2
    assert len(tries) <= most_tries


@pytest.mark.usefixtures("clock")
def test_a_reservation_of_the_next_provider_that_is_not_used_is_given_back() -> None:
    """Redis is away when the next provider would have it, and then the worker stops."""
    dependencies = Dependencies(
        [FakeProvider("a", BUSY), FakeProvider("b", Unknown(Reason.CONNECTION_LOST))]
    )

    def away() -> bool:
        dependencies.stopping = True
        raise LedgerUnavailable("Redis: away")

    dependencies.failing_over = away
    with pytest.raises(Requeue):
        dependencies.pipeline().deliver(envelope())
    assert dependencies.calls[-1] == ("given back", "b")


def test_who_is_found_blocked_with_the_claim_is_not_written_to_and_costs_no_turn() -> None:
    dependencies = Dependencies([FakeProvider("a")], suppression=OPTED_OUT)
    assert dependencies.pipeline().deliver(envelope()) == "permanent"
    assert dependencies.calls == [("given back", "a"), ("dead", Reason.SUPPRESSED)]


def test_what_is_a_duplicate_is_not_archived_for_its_recipient() -> None:
    """The suppression is newer than what was delivered."""
    dependencies = Dependencies([FakeProvider("a")], suppression=OPTED_OUT)
    dependencies.claimed = Duplicate()
    assert dependencies.pipeline().deliver(envelope()) == "skipped"
    assert dependencies.published == []
    assert dependencies.calls == [("given back", "a")]
