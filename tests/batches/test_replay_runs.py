"""A replay sends what was asked for, each once, and says what it left out."""

from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
import redis

from notify.batches import Batch
from notify.batches.batch import PUBLISHED
from notify.batches.replay import Replays
from notify.batches.replay_rules import LeftOutReason, ReplayEdits, ReplayRequest
from notify.core.outcomes import Reason
from notify.errors import NotFound, UsageError
from notify.stores.archive import DeadLetterFilter, Purge
from tests.support import provision
from tests.support.archive.replayable import dead_letter, deliver, text
from tests.support.deployment import Deployment
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def results(replays: Replays, name: str) -> dict[str, str | None]:
    """By id."""
    return {each.id or "": each.result for each in replays.batches.letters(name)}


def suppress(deployment: Deployment, recipient: str) -> None:
    with closing(provision.suppressions(deployment.settings)) as suppressions:
        suppressions.add("sms", recipient, reason="opted_out", source="ann")


def test_what_a_filter_finds_is_sent_again(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, *(text(n) for n in range(5)))
    dead_letter(deployment, text(7), reason=Reason.REFUSED)
    order = ReplayRequest(wanted=DeadLetterFilter(reason="retries_exhausted"), actor="ann")
    plan = replays.plan(order)
    assert (plan.matching, plan.ready, plan.left_out) == (5, 5, {})
    assert plan.reasons == {"retries_exhausted": 5}
    assert plan.channels == {"sms": 5}
    assert deployment.ready() == 0

    done = replays.run(order)
    assert done.batch.state == PUBLISHED
    assert (done.sent, done.left_out, done.others) == (5, {}, {})
    assert deployment.ready() == 5
    assert {row.letter.id for row in replays.archive.find(DeadLetterFilter(state="open"))} == {
        "n-7"
    }
    record = deployment.ledger.record("n-3")
    assert record is not None
    assert (record.state, record.generation, record.attempt) == ("waiting", 2, 0)
    (letter,) = [each for each in replays.batches.letters(done.batch.name) if each.id == "n-3"]
    assert (letter.generation, letter.result) == (2, "sent")

    deployment.worker()
    sent = deployment.sandbox.wait_for(5, 20)
    assert sorted(each.id for each in sent) == [f"n-{n}" for n in range(5)]
    with pytest.raises(NotFound, match="no dead letter matches"):
        replays.run(order)


def test_what_must_not_be_sent_is_left_out_and_said(
    deployment: Deployment, replays: Replays
) -> None:
    late = text(3, expires_at=datetime.now(UTC) + timedelta(seconds=1))
    dead_letter(deployment, text(1), text(2), late, text(4), text(5))
    dead_letter(deployment, text(6), reason=Reason.UNKNOWN_OUTCOME)
    dead_letter(deployment, text(7), reason=Reason.POISON)
    deliver(deployment, text(1), generation=2)
    suppress(deployment, text(4).recipient)
    eventually(lambda: late.expired(datetime.now(UTC)), "the expiry")
    expected = {
        LeftOutReason.DELIVERED: 1,
        LeftOutReason.EXPIRED: 1,
        LeftOutReason.SUPPRESSED: 1,
        LeftOutReason.UNKNOWN: 2,
    }

    order = ReplayRequest(wanted=DeadLetterFilter(), actor="ann")
    plan = replays.plan(order)
    assert (plan.left_out, plan.ready) == (expected, 2)
    done = replays.run(order)
    assert done.left_out == {str(why): number for why, number in expected.items()}
    assert (done.sent, done.batch.state) == (2, PUBLISHED)
    assert results(replays, done.batch.name)["n-6"] == LeftOutReason.UNKNOWN

    agreed = ReplayRequest(wanted=DeadLetterFilter(), actor="ann", unknown=True)
    plan = replays.plan(agreed)
    assert (plan.ready, plan.doubtful) == (2, 2)
    assert replays.run(agreed).sent == 2
    assert deployment.ready() == 4


def test_expired_ones_can_be_given_a_new_life(deployment: Deployment, replays: Replays) -> None:
    late = text(1, expires_at=datetime.now(UTC) + timedelta(milliseconds=200))
    dead_letter(deployment, late, text(2))
    eventually(lambda: late.expired(datetime.now(UTC)), "the expiry")
    order = ReplayRequest(
        wanted=DeadLetterFilter(), actor="ann", edits=ReplayEdits(expires_in=3600.0)
    )
    plan = replays.plan(order)
    assert (plan.ready, plan.renewed) == (2, 1)
    assert replays.run(order).sent == 2
    deployment.worker()
    assert {each.id for each in deployment.sandbox.wait_for(2, 20)} == {"n-1", "n-2"}


def test_two_letters_of_one_id_are_sent_once(deployment: Deployment, replays: Replays) -> None:
    """The first one died of one cause, and its other copy of another; or it died again."""
    dead_letter(deployment, text(1), text(2))
    (row,) = replays.archive.get("n-1")
    replays.archive.add([row.letter.evolve(reason=Reason.DELIVERY_LIMIT)])
    replays.run(ReplayRequest(wanted=(replays.archive.get("n-2")[0].seq,), actor="ann"))
    dead_letter(deployment, text(2), generation=2)
    order = ReplayRequest(wanted=DeadLetterFilter(id=None), actor="ann")
    assert replays.plan(order).left_out == {LeftOutReason.SAME_ID: 1}
    done = replays.run(order)
    assert (done.sent, done.left_out) == (2, {"same id": 1})
    numbers = tuple(row.seq for id in ("n-1", "n-2") for row in replays.archive.get(id))
    plan = replays.plan(ReplayRequest(wanted=numbers, actor="ann"))
    assert (plan.ready, plan.left_out) == (0, {LeftOutReason.ON_ITS_WAY: 4})


@pytest.mark.usefixtures("restartable_redis")
def test_what_was_replayed_and_is_forgotten_needs_consent(
    deployment: Deployment, replays: Replays
) -> None:
    """Nobody knows whether it arrived."""
    dead_letter(deployment, text(1))
    everything = DeadLetterFilter(state="replayed")
    order = ReplayRequest(wanted=everything, actor="ann")
    assert replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="ann")).sent == 1
    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        server.flushdb()
    deployment.ledger.mark()
    assert replays.plan(order).left_out == {LeftOutReason.FORGOTTEN: 1}
    again = ReplayRequest(wanted=everything, actor="ann", unknown=True)
    assert replays.plan(again).doubtful == 1
    done = replays.run(again)
    (letter,) = replays.batches.letters(done.batch.name)
    assert (letter.result, letter.generation) == ("sent", 3)


def test_a_conflict_is_never_sent(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, text(1))
    (row,) = replays.archive.get("n-1")
    other = text(1).evolve(body="Something else")
    strange = row.letter.evolve(
        reason=Reason.CONFLICT, notification=other.to_dict(), content_hash=other.content_hash
    )
    replays.archive.add([strange, strange.evolve(reason=Reason.UNROUTABLE)])
    done = replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="ann", unknown=True))
    assert (done.sent, done.left_out) == (1, {"conflict": 2})


def test_at_most_so_many_the_oldest_first(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, *(text(n) for n in range(4)))
    dead_letter(deployment, text(9), generation=3)
    order = ReplayRequest(wanted=DeadLetterFilter(), actor="ann", at_most=2)
    assert replays.plan(order).matching == 2
    done = replays.run(order)
    assert results(replays, done.batch.name) == {"n-0": "sent", "n-1": "sent"}
    assert done.batch.source["replay"]["wanted"] == {"state": "open", "at_most": 2}
    limited = ReplayRequest(wanted=DeadLetterFilter(), actor="ann", most_generations=2)
    assert replays.plan(limited).left_out == {LeftOutReason.TOO_OFTEN: 1}


def test_letters_that_come_later_are_not_sent(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, *(text(n) for n in range(3)))
    name = replays.begin(ReplayRequest(wanted=DeadLetterFilter(), actor="ann"))
    dead_letter(deployment, text(7))
    done = replays.resume(name)
    assert (done.batch.total, done.sent) == (3, 3)
    assert [row.letter.id for row in replays.archive.find(DeadLetterFilter(state="open"))] == [
        "n-7"
    ]


def test_a_channel_that_is_gone_and_what_was_purged(
    deployment: Deployment, replays: Replays
) -> None:
    dead_letter(deployment, text(1), text(2))
    (row,) = replays.archive.get("n-1")
    replays.archive.add([row.letter.evolve(id="n-8", channel="pager")])
    replays.archive.add([row.letter.evolve(id=None, notification=None, raw=b"?")])
    strange = {**(row.letter.notification or {}), "recipient": "nowhere"}
    replays.archive.add([row.letter.evolve(id="n-9", notification=strange)])
    expected = {LeftOutReason.NO_CHANNEL: 1, LeftOutReason.NOT_PARSED: 1, LeftOutReason.INVALID: 1}
    assert replays.plan(ReplayRequest(wanted=DeadLetterFilter(), actor="ann")).left_out == expected
    done = replays.run(ReplayRequest(wanted=DeadLetterFilter(), actor="ann"))
    assert (done.sent, len(done.left_out)) == (2, 3)
    notes = " ".join(each.note for each in replays.batches.letters(done.batch.name))
    assert "nowhere" not in notes
    assert "recipient: " in notes


def test_a_wrong_order_is_refused(replays: Replays, deployment: Deployment) -> None:
    dead_letter(deployment, text(1), text(2))
    for edits, said in (
        (
            ReplayEdits(provider="nobody"),
            "provider: there is no 'nobody'; known: hooks, mails, texts",
        ),
        (ReplayEdits(body="New"), "body can be changed for only one dead letter"),
        (ReplayEdits(expires_in=-1.0), "expires-in: must be"),
    ):
        order = ReplayRequest(wanted=DeadLetterFilter(), actor="ann", edits=edits)
        for act in (replays.plan, replays.run):
            with pytest.raises(UsageError, match=said):
                act(order)
    assert replays.batches.latest(10) == []


def test_an_interrupted_run_is_found_behind_many_others(
    deployment: Deployment, replays: Replays
) -> None:
    dead_letter(deployment, text(1))
    order = ReplayRequest(wanted=DeadLetterFilter(), actor="ann")
    name = replays.begin(order)
    for number in range(101):
        replays.batches.add(Batch(name=f"later-{number}", state=PUBLISHED))
    assert replays.run(order).batch.name == name


def test_what_waits_for_its_turn_is_not_purged(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, text(1), text(2))
    everything = Purge(filter=DeadLetterFilter(), open_before=None, keep=0)
    replays.begin(
        ReplayRequest(wanted=(replays.archive.get("n-1")[0].seq,), actor="ann", name="mine")
    )
    assert replays.archive.purge(everything) == 1
    assert replays.resume("mine").sent == 1
    assert replays.archive.purge(everything) == 1
    assert replays.resume("mine").sent == 1
