"""Redis, RabbitMQ and the archive fail in the middle of a run: it waits, or goes on later."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pytest

from notify.batches.batch import PUBLISHED, RUNNING
from notify.batches.engine import Options
from notify.batches.replay import Replays
from notify.batches.replay_rules import ReplayRequest
from notify.errors import (
    LedgerUnavailable,
    NotifyError,
    QueueFull,
    StoreUnavailable,
    Unconfirmed,
    Unroutable,
)
from notify.stores.archive import DeadLetterFilter
from notify.stores.broker import Outgoing, Publisher, PublishResult
from tests.support.archive.replayable import dead_letter, text
from tests.support.deployment import Deployment

pytestmark = [pytest.mark.broker, pytest.mark.redis]

COUNT = 10
# Its pauses are a twentieth of what they are.
OPTIONS = Options(
    window=4,
    clock=lambda: 20 * time.monotonic(),
    sleep=lambda seconds: time.sleep(seconds / 20),
)
ORDER = ReplayRequest(wanted=DeadLetterFilter(), actor="ann", name="run")


@dataclass
class Flaky:
    """Fails at some calls of one method, counted from 1."""

    real: Any
    method: str
    error: type[NotifyError]
    at: range
    calls: int = 0

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.real, name)
        return self._failing(value) if name == self.method else value

    def _failing(self, act: Callable[..., Any]) -> Callable[..., Any]:
        def failing(*arguments: Any, **named: Any) -> Any:
            self.calls += 1
            if self.calls in self.at:
                raise self.error
            return act(*arguments, **named)

        return failing


class Refusing(Publisher):
    """Answers with an error for some messages, whether they are queued or not."""

    def __init__(self, real: Publisher, error: type[NotifyError], at: range) -> None:
        self._own = real
        self._error = error
        self._at = at
        self.calls = 0

    def publish_many(
        self, items: Iterable[Outgoing], *, window: int = 500, timeout: float | None = None
    ) -> Iterator[PublishResult]:
        for result in self._own.publish_many(items, window=window, timeout=timeout):
            self.calls += 1
            failed = self.calls in self._at
            yield PublishResult(key=result.key, error=self._error()) if failed else result


def dead_letter_some(deployment: Deployment) -> list[str]:
    """The ids of letters that there were not before."""
    first = deployment.store.count(DeadLetterFilter())
    notifications = [text(n) for n in range(first, first + COUNT)]
    dead_letter(deployment, *notifications)
    return [each.id for each in notifications]


def check(deployment: Deployment, count: int = COUNT) -> None:
    deployment.worker()
    for n in range(count):
        deployment.until_sent(f"n-{n}")
    deployment.until_depth("notify.sms.normal", 0)
    assert len(deployment.sandbox.received()) == count


def flaky(replays: Replays, part: str, method: str, error: type[NotifyError], at: range) -> Any:
    changes: dict[str, Any] = {part: Flaky(getattr(replays, part), method, error, at)}
    return replace(replays, **changes)


PARTS: Sequence[tuple[str, str, type[NotifyError]]] = (
    ("ledger", "replay", LedgerUnavailable),
    ("ledger", "summaries", LedgerUnavailable),
    ("batches", "take_letters", StoreUnavailable),
    ("batches", "archived", StoreUnavailable),
    ("batches", "record_results", StoreUnavailable),
    ("batches", "save", StoreUnavailable),
)


def test_it_waits_until_it_is_over(deployment: Deployment, replays: Replays) -> None:
    for part, method, error in PARTS:
        ids = dead_letter_some(deployment)
        away = flaky(replays, part, method, error, range(2, 4))
        done = away.run(replace(ORDER, name=f"{part}-{method}"), options=OPTIONS)
        assert dict(done.results) == {"sent": len(ids)}, (part, method)
        assert getattr(away, part).calls >= 4, f"{part}.{method} never failed"
    check(deployment, len(PARTS) * COUNT)


def test_redis_is_away_from_the_beginning(deployment: Deployment, replays: Replays) -> None:
    """Whoever started it is told at once, and nothing has happened."""
    dead_letter(deployment, *(text(n) for n in range(COUNT)))
    away = flaky(replays, "ledger", "summaries", LedgerUnavailable, range(1, 100))
    with pytest.raises(LedgerUnavailable):
        away.run(ORDER, options=OPTIONS)
    assert replays.batches.results("run") == {"": COUNT}
    assert dict(replays.run(ORDER, options=OPTIONS).results) == {"sent": COUNT}


def test_what_is_not_confirmed_goes_again(deployment: Deployment, replays: Replays) -> None:
    """It may be in the queue all the same: the second copy has the same generation."""
    for name, error in (("full", QueueFull), ("late", Unconfirmed)):
        ids = dead_letter_some(deployment)
        failing = replace(replays, publisher=Refusing(replays.publisher, error, range(3, 8)))
        done = failing.run(replace(ORDER, name=name), options=OPTIONS)
        assert dict(done.results) == {"sent": len(ids)}, name
    check(deployment, 2 * COUNT)


def test_the_archive_is_away_when_results_are_noted(
    deployment: Deployment, replays: Replays
) -> None:
    dead_letter(deployment, *(text(n) for n in range(COUNT)))
    locked = flaky(replays, "batches", "record_results", StoreUnavailable, range(2, 100))
    with pytest.raises(StoreUnavailable):
        locked.run(ORDER, options=Options(window=4, patience=0.1))
    assert replays.batches.get("run").state == RUNNING
    done = replays.run(ORDER, options=OPTIONS)
    assert dict(done.results) == {"sent": COUNT}
    check(deployment)


def test_what_no_queue_takes_is_said_and_can_go_again(
    deployment: Deployment, replays: Replays
) -> None:
    dead_letter(deployment, *(text(n) for n in range(COUNT)))
    failing = replace(replays, publisher=Refusing(replays.publisher, Unroutable, range(3, 5)))
    done = failing.run(ORDER, options=OPTIONS)
    assert dict(done.results) == {"sent": COUNT - 2, "failed": 2}
    assert (done.batch.state, done.batch.failed) == (PUBLISHED, 2)
    assert replays.archive.count(DeadLetterFilter(state="open")) == 2
    other = replays.plan(ReplayRequest(wanted=DeadLetterFilter(), actor="bob"))
    assert (other.ready, other.left_out) == (2, {})
    assert replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="bob", at_most=1)).sent == 1
    done = replays.resume("run", options=OPTIONS)
    assert dict(done.results) == {"sent": COUNT - 1, "on its way": 1}
    assert done.batch.failed == 0
    check(deployment)
