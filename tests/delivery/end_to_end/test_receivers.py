"""One receiver's trouble is its own: the others get theirs as if it were not there."""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import pairwise

import pytest

from notify.client import Client
from notify.core.notification import Notification
from notify.testing.sandbox import EVERYONE, Answer, Sandbox
from tests.support.deployment import Deployment
from tests.support.plugins.budgets import check_budget
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PATIENCE = Answer(status=429, retry_after="300")
SILENCE = Answer(status=503, delay=3600)
# Whoever is held up waits for much longer in each of these tests, and a busy machine takes a while.
SOON = 5.0
ROBOTS = """
[[providers]]
name = "robots"
type = "profile"
profile = "wecom"
allow = "${NOTIFY_WEBHOOK_ALLOW}"
match = [{ host = "127.0.0.1", scheme = "http" }]
"""


Start = Callable[..., Sequence[Sandbox]]


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts receivers, each at a port of its own, that answer everybody like that."""
    with ExitStack() as stack:

        def started(answer: Answer, count: int = 1) -> Sequence[Sandbox]:
            made = [stack.enter_context(Sandbox()) for _ in range(count)]
            for each in made:
                each.script(EVERYONE, then=answer)
            return made

        yield started


def hook(receiver: Sandbox, path: str = "/hook/a", priority: str = "normal") -> Notification:
    url = f"{receiver.http_url}{path}"
    return Notification(channel="webhook", recipient=url, data={"n": 1}, priority=priority)


def seconds_to(deployment: Deployment, receiver: Sandbox, *notifications: Notification) -> float:
    """How long they take to arrive there, the publishing included."""
    before, started = len(receiver.received()), time.monotonic()
    deployment.send(*notifications)
    receiver.wait_for(before + len(notifications), 60, accepted_only=False)
    return time.monotonic() - started


@pytest.mark.budgeted
@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.essential
def test_who_asks_for_patience_gets_it_and_nobody_else_has_to_wait(
    status: int, deploy: Callable[..., Deployment], start: Start
) -> None:
    deployment = deploy(give_up_after="24h")
    busy, good = *start(Answer(status=status, retry_after="300")), deployment.sandbox
    workers = [deployment.worker("webhook", priority) for priority in ("normal", "urgent")]
    first, second = hook(busy), hook(busy)
    deployment.send(first)
    deployment.until_settled(first.id)
    urgent = hook(busy, priority="urgent")
    deployment.send(second, urgent)
    others = [hook(good, f"/hook/{n}", p) for n in range(3) for p in ("normal", "urgent")]
    check_budget(seconds_to(deployment, good, *others), SOON)
    # Platforms answer for one URL at a time.
    check_budget(seconds_to(deployment, busy, hook(busy, "/hook/b")), SOON)
    for worker in workers:
        deployment.until_logged(worker, '"outcome":"receiver held"')
    assert [item.id for item in busy.received("/hook/a")] == [first.id]
    # Neither was an attempt.
    assert {deployment.ledger.record(each.id) for each in (second, urgent)} == {None}
    listed = deployment.cli("suppression", "failing", "--json").stdout
    assert any(each["left_alone_for"] for each in json.loads(listed))
    text = workers[0].text() + listed
    assert '"receiver":"http://127.0.0.1' in text
    assert "/hook/a" not in text


@pytest.mark.budgeted
def test_a_robot_that_gets_too_much_stops_no_other(
    deploy: Callable[..., Deployment],
) -> None:
    """WeCom counts the messages of each robot; all robots are at one server."""
    deployment = deploy(providers={"webhook": ROBOTS})
    robots = deployment.sandbox
    robots.script(EVERYONE, then=Answer(body='{"errcode": 0}'))
    robots.script("/hook/a", then=Answer(body='{"errcode": 45009}'))
    deployment.worker("webhook")
    first = hook(robots)
    deployment.send(first)
    deployment.until_settled(first.id)
    others = [hook(robots, f"/hook/{n}") for n in range(5)]
    check_budget(seconds_to(deployment, robots, *others), SOON)


@pytest.mark.budgeted
def test_silence_keeps_a_few_threads_busy_and_not_all(
    deploy: Callable[..., Deployment], start: Start
) -> None:
    deployment = deploy(unknown="resend", deadline="15s", concurrency=8)
    (silent,), good = start(SILENCE), deployment.sandbox
    deployment.worker("webhook")
    deployment.send(*(hook(silent) for _ in range(40)))
    silent.wait_for(1, 20, accepted_only=False)
    for _ in range(3):
        check_budget(seconds_to(deployment, good, hook(good)), SOON)
    assert len(silent.received()) <= 2


@pytest.mark.budgeted
@pytest.mark.promise
def test_ten_silent_receivers_leave_a_thread_for_whoever_answers(
    deploy: Callable[..., Deployment], start: Start
) -> None:
    deployment = deploy(unknown="resend", deadline="15s", concurrency=32)
    silent, good = start(SILENCE, 10), deployment.sandbox
    deployment.worker("webhook")
    deployment.send(*(hook(each) for _ in range(10) for each in silent))
    for each in silent:
        each.wait_for(1, 20, accepted_only=False)
    for _ in range(3):
        check_budget(seconds_to(deployment, good, hook(good)), SOON)


@pytest.mark.drill
@pytest.mark.every_commit
@pytest.mark.latency
def test_who_answers_gets_nearly_all_threads_and_nothing_is_put_off(
    deploy: Callable[..., Deployment],
) -> None:
    deployment = deploy(concurrency=8)
    good = deployment.sandbox
    good.script(EVERYONE, then=Answer(delay=0.1))
    notifications = [hook(good) for _ in range(300)]
    with Client(deployment.settings) as client:
        assert all(sent.error is None for sent in client.send_many(notifications))
    worker = deployment.worker("webhook")
    received = good.wait_for(300, 60)
    assert '"outcome":"receiver' not in worker.text()
    # Six of eight at a time; on a busy machine they come less evenly.
    lasted = received[-1].at - received[0].at
    assert 300 * 0.1 / lasted > 3


def test_after_some_silence_there_is_one_trial_at_a_time_for_all_workers(
    deploy: Callable[..., Deployment], start: Start
) -> None:
    deployment = deploy(unknown="resend", deadline="1s", give_up_after="10m")
    (receiver,) = start(SILENCE)
    for _ in range(2):
        deployment.worker("webhook")
    notifications = [hook(receiver) for _ in range(20)]
    deployment.send(*notifications)

    def before_the_first_pause() -> int:
        arrivals = [item.at for item in receiver.received()]
        pauses = (later - at > 4 for at, later in pairwise(arrivals))
        return next((number for number, paused in enumerate(pauses, 1) if paused), 0)

    # Three time-outs in a row, and what two workers had under way meanwhile.
    assert 3 <= eventually(before_the_first_pause, "a trial after a pause", 40) <= 8
    receiver.script(EVERYONE, then=Answer())
    for each in notifications:
        deployment.until_sent(each.id)
    accepted = [item.id for item in receiver.received() if item.accepted]
    assert sorted(accepted) == sorted(each.id for each in notifications)


def test_what_is_too_old_by_then_is_archived_and_not_sent(
    deploy: Callable[..., Deployment], start: Start
) -> None:
    deployment = deploy(give_up_after="60s")
    (busy,) = start(PATIENCE)
    deployment.worker("webhook")
    first, second = hook(busy), hook(busy)
    deployment.send(first)
    deployment.until_settled(first.id)
    deployment.send(second)
    record = deployment.until_settled(second.id)
    (attempt,) = record.attempts
    assert (record.state, attempt["reason"]) == ("dead", "retries_exhausted")
    assert len(busy.received()) == 1
