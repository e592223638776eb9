"""A replay that is killed at any step goes on: nobody gets it twice, nobody is left out."""

from typing import Any

import pytest
import redis

from notify.batches import engine
from notify.batches.batch import RUNNING
from notify.batches.engine import Options
from notify.batches.replay import Replays
from notify.batches.replay_rules import ReplayRequest
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter
from notify.testing.sandbox import Answer
from tests.batches import rig
from tests.batches.killable import KillSwitch, killable
from tests.batches.rig import Killed
from tests.support.archive.replayable import dead_letter, text
from tests.support.deployment import Deployment
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

COUNT = 8
OPTIONS = Options(window=6)
STEPS = ("take_letters", "replay", "publish", "confirm", "record_results", "save")
MOMENTS = [(step, nth) for step in STEPS for nth in (1, 2)]


def cancel_batch(settings, name):
    with Stores(settings) as stores, Schedules(settings) as schedules:
        return cancel(stores, schedules, CancelRequest(kind="batch", value=name), dry_run=False)


@pytest.fixture(autouse=True)
def _gone(monkeypatch: pytest.MonkeyPatch) -> None:
    """The process that was killed was this one, which is there still."""
    monkeypatch.setattr(engine, "this_process", rig.gone)


def order(number: int, **values: Any) -> ReplayRequest:
    return ReplayRequest(wanted=DeadLetterFilter(), actor="ann", name=f"run-{number}", **values)


def dead_letter_some(deployment: Deployment, number: int) -> set[str]:
    """The ids of letters that are of this number only."""
    notifications = [text(100 * number + n) for n in range(COUNT)]
    dead_letter(deployment, *notifications)
    return {each.id for each in notifications}


def kill(replays: Replays, number: int, step: str, nth: int) -> None:
    with pytest.raises(Killed):
        killable(replays, KillSwitch(at=step, nth=nth)).run(order(number), options=OPTIONS)


def check_each_once(deployment: Deployment, ids: set[str]) -> None:
    deployment.worker()
    for id in ids:
        deployment.until_sent(id)
    deployment.until_depth("notify.sms.normal", 0)
    assert sorted(each.id for each in deployment.sandbox.received()) == sorted(ids)


def test_it_goes_on_with_the_same_command(deployment: Deployment, replays: Replays) -> None:
    ids: set[str] = set()
    for number, (step, nth) in enumerate(MOMENTS, 1):
        ids |= dead_letter_some(deployment, number)
        kill(replays, number, step, nth)
        assert replays.batches.get(f"run-{number}").state == RUNNING
        done = replays.run(order(number), options=OPTIONS)
        assert done.batch.name == f"run-{number}"
        assert dict(done.results) == {"sent": COUNT}, (step, nth)
        assert done.batch.sent == COUNT
    check_each_once(deployment, ids)


@pytest.mark.essential
def test_it_is_killed_again_and_again(deployment: Deployment, replays: Replays) -> None:
    ids = dead_letter_some(deployment, 1)
    for step in STEPS * 2:
        kill(replays, 1, step, 1)
    assert dict(replays.resume("run-1", options=OPTIONS).results) == {"sent": COUNT}
    check_each_once(deployment, ids)


def test_workers_send_while_it_is_dead(deployment: Deployment, replays: Replays) -> None:
    """What was published before the kill is delivered, or dead again, when it goes on."""
    ids = dead_letter_some(deployment, 1)
    refused = text(101)
    deployment.sandbox.script(refused.recipient, Answer(status=400))
    kill(replays, 1, "confirm", 4)
    deployment.worker()
    deployment.until_depth("notify.sms.normal", 0)
    done = replays.resume("run-1", options=OPTIONS)
    assert dict(done.results) == {"sent": COUNT}
    for id in ids - {refused.id}:
        deployment.until_sent(id)
    deployment.until_depth("notify.sms.normal", 0)
    assert sorted(each.id for each in deployment.sandbox.received()) == sorted(ids)


def test_one_that_was_killed_is_cancelled(deployment: Deployment, replays: Replays) -> None:
    """What it had in its hands is sent or given back, and of that what waits is archived as
    cancelled; other replays send the rest."""
    ids: set[str] = set()
    for number, (step, nth) in enumerate(MOMENTS, 1):
        name = f"run-{number}"
        ids |= dead_letter_some(deployment, number)
        kill(replays, number, step, nth)
        if replays.archive.count(DeadLetterFilter(state="open")):
            other = replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="bob"))
            assert other.sent + other.others.get(name, 0) == other.batch.total
        assert not cancel_batch(replays.settings, name).notes
        assert replays.batches.results(name).get("", 0) == 0
        assert replays.batches.open_letters(name) == []
        if replays.archive.count(DeadLetterFilter(state="open")):
            rest = replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="eve"))
            assert set(rest.results) == {"sent"}
        assert replays.archive.count(DeadLetterFilter(state="open")) == 0, (step, nth)
    deployment.worker()
    deployment.archiver()
    deployment.until_depth("notify.sms.normal", 0)

    def ended() -> bool:
        delivered = {each.id for each in deployment.sandbox.received()}
        cancelled = {
            row.letter.id for row in replays.archive.stream(DeadLetterFilter(state="open"))
        }
        return delivered | cancelled == ids and not delivered & cancelled

    eventually(ended, "each is delivered or cancelled")
    replays.run(ReplayRequest(wanted=DeadLetterFilter(reason="cancelled"), actor="eve"))
    check_each_once(deployment, ids)


@pytest.mark.usefixtures("restartable_redis")
@pytest.mark.parametrize("ending", ["resumed", "cancelled"])
def test_what_the_ledger_has_forgotten_is_not_sent_again(
    ending: str, deployment: Deployment, replays: Replays
) -> None:
    """It was published, or not quite, and nobody can tell that any more."""
    ids = dead_letter_some(deployment, 1)
    kill(replays, 1, "confirm", 4)
    doubtful = {each.id for each in replays.batches.open_letters("run-1")}
    held = len(doubtful)
    assert 0 < held < COUNT
    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        server.flushdb()
    deployment.ledger.mark()
    if ending == "cancelled":
        cancel_batch(replays.settings, "run-1")
        assert replays.batches.results("run-1") == {"replayed": held, "cancelled": COUNT - held}
        done = replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="bob"))
    else:
        done = replays.resume("run-1", options=OPTIONS)
    assert dict(done.results) == {"replayed": held, "sent": COUNT - held}
    deployment.worker()
    for id in ids - doubtful:
        deployment.until_sent(id)
    deployment.until_depth("notify.sms.normal", 0)
    seen = [each.id for each in deployment.sandbox.received()]
    assert len(seen) == len(set(seen))
    assert ids - doubtful <= set(seen)


def test_what_the_ledger_has_never_known_is_sent(deployment: Deployment, replays: Replays) -> None:
    """It was taken, and was forgotten before that: nothing of its generation was published."""
    ids = dead_letter_some(deployment, 1)
    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        server.delete(*(f"{deployment.prefix}:n:{id}" for id in ids))
        server.hset(f"{deployment.prefix}:marker", "born", 1)
    kill(replays, 1, "replay", 1)
    assert replays.batches.open_letters("run-1")
    assert dict(replays.resume("run-1", options=OPTIONS).results) == {"sent": COUNT}
    check_each_once(deployment, ids)
