"""What is changed before it is sent again: checked, recorded without what it says, and no
conflict."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from notify.batches.replay import Replays
from notify.batches.replay_rules import ReplayEdits, ReplayRequest
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.errors import InvalidNotification, UsageError
from notify.stores.archive import DeadLetterFilter
from notify.testing.sandbox import Answer
from tests.support.archive.replayable import dead_letter, text
from tests.support.cli.running import Ran, shell
from tests.support.deployment import PROVIDERS, Deployment, sms
from tests.support.provision import open_replays
from tests.support.waiting import eventually

__all__ = ["shell"]

pytestmark = [pytest.mark.broker, pytest.mark.redis]

NEW = "+491709999999"


def order(replays: Replays, id: str, **edits: str) -> ReplayRequest:
    (row,) = replays.archive.get(id)
    return ReplayRequest(wanted=(row.seq,), actor="ann", edits=ReplayEdits(**edits))  # type: ignore[arg-type]


def test_a_corrected_text_is_the_new_truth(deployment: Deployment, replays: Replays) -> None:
    dead_letter(deployment, text(1), reason=Reason.REFUSED)
    given = order(replays, "n-1", recipient="0170 9999999", body="Corrected")
    with pytest.raises(InvalidNotification, match=r"recipient: .*no default region"):
        replays.plan(given)
    given = order(replays, "n-1", recipient="+49 (170) 9999-999", body="Corrected")
    plan = replays.plan(given)
    assert plan.edits == {
        "recipient": {"old": "+49***01", "new": "+49***99"},
        "body": {"old": "6 characters", "new": "9 characters"},
    }
    done = replays.run(given)
    assert done.sent == 1
    assert done.batch.source["replay"]["edits"] == plan.edits
    assert done.batch.corrections is None
    assert NEW not in str(done.batch)
    # Whoever published it does so again, before and after it is delivered.
    deployment.send(text(1))
    deployment.worker()
    deployment.archiver()
    record = deployment.until_sent("n-1")
    assert record.generation == 2
    deployment.send(text(1), text(2))
    deployment.until_sent("n-2")
    seen = [
        (each.recipient, each.body) for each in deployment.sandbox.received() if each.id == "n-1"
    ]
    assert seen == [(NEW, "Corrected")]
    assert [row.letter.reason for row in replays.archive.get("n-1")] == ["refused"]


def test_the_story_tells_of_it(
    deployment: Deployment, replays: Replays, shell: Callable[..., Ran]
) -> None:
    deployment.sandbox.script(NEW, Answer(status=400))
    dead_letter(deployment, text(1), reason=Reason.REFUSED)
    replayed = shell("dead", "replay", "n-1", "--new-recipient", NEW, "--yes", "--json")
    assert replayed.code == 0
    facts = json.loads(replayed.out)
    assert facts["edits"] == {"recipient": {"old": "+49***01", "new": "+49***99"}}
    deployment.worker()
    deployment.archiver()
    eventually(lambda: len(replays.archive.get("n-1")) == 2, "the second death")
    output = shell("dead", "show", "n-1").out
    assert f"{facts['name']}, with another recipient (+49***01 -> +49***99)" in output
    assert f"sent again by {facts['name']}" in output
    assert "since then: dead again" in output
    assert NEW not in output
    deployment.sandbox.script(NEW)
    again = shell("dead", "replay", "n-1", "--yes")
    assert again.code == 0, again
    deployment.until_sent("n-1")
    assert "since then: sent through texts" in shell("dead", "show", "n-1").out


@pytest.mark.parametrize(
    ("edits", "message"),
    [
        ({"body": "x" * 5000}, "body: needs"),
        ({"body": ""}, "body: is required for sms"),
        ({"subject": "Hello"}, "subject: is not used by channel sms"),
        ({"recipient": "ann@example.com"}, "recipient: "),
    ],
)
def test_a_change_is_checked_like_a_new_notification(
    edits: dict[str, str], message: str, deployment: Deployment, replays: Replays
) -> None:
    dead_letter(deployment, text(1))
    for act in (replays.plan, replays.run):
        with pytest.raises(UsageError, match=message):
            act(order(replays, "n-1", **edits))
    assert replays.batches.latest(1, replays=True) == []
    assert deployment.ready() == 0


def test_mails_and_webhooks(deployment: Deployment, replays: Replays) -> None:
    hook = Notification(
        channel="webhook", recipient="http://127.0.0.1:1/hook", id="h-1", data={"a": 1}
    )
    mail = Notification(
        channel="email", recipient="a@example.com", id="m-1", subject="S", body="B", html="<p>B"
    )
    dead_letter(deployment, hook, mail)
    with pytest.raises(InvalidNotification, match="body: must be JSON"):
        replays.plan(order(replays, "h-1", body="not JSON"))
    plan = replays.plan(order(replays, "h-1", body='{"a": 23}'))
    assert plan.edits == {"data": {"old": "8 characters", "new": "9 characters"}}
    plan = replays.plan(order(replays, "m-1", body="New", subject="New subject"))
    assert plan.edits["html"] == {"old": "4 characters", "new": "left out"}
    assert replays.run(order(replays, "m-1", body="New")).sent == 1
    deployment.worker("email")
    (received,) = deployment.sandbox.wait_for(1, 20)
    assert "New" in received.body
    assert "<p>" not in received.raw


def test_what_dies_at_the_last_moment_is_not_changed_with_it(
    deployment: Deployment, replays: Replays, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A correction is of the one letter that was looked at."""
    dead_letter(deployment, text(1))
    begin = replays.batches.begin

    def late(*arguments: Any) -> None:
        dead_letter(deployment, text(2))
        begin(*arguments)

    monkeypatch.setattr(replays.batches, "begin", late)
    done = replays.run(
        ReplayRequest(wanted=DeadLetterFilter(), actor="ann", edits=ReplayEdits(recipient=NEW))
    )
    assert (done.batch.total, done.sent) == (1, 1)
    assert [row.letter.id for row in replays.archive.find(DeadLetterFilter(state="open"))] == [
        "n-2"
    ]


def test_another_provider_first(deploy: Callable[..., Deployment]) -> None:
    second = PROVIDERS["sms"].replace('"texts"', '"second"')
    deployment = deploy(providers={"sms": PROVIDERS["sms"] + second})
    dead_letter(deployment, text(1), sms(id="n-2"))
    mail = Notification(channel="email", recipient="a@example.com", id="m-1", subject="S", body="B")
    dead_letter(deployment, mail)
    with open_replays(deployment.settings) as replays:
        done = replays.run(
            ReplayRequest(
                wanted=DeadLetterFilter(), actor="ann", edits=ReplayEdits(provider="second")
            )
        )
    assert (done.sent, done.left_out) == (2, {"no provider": 1})
    assert done.batch.source["replay"]["edits"] == {"provider": "second"}
    deployment.worker()
    assert deployment.until_sent("n-1").provider == "second"
    assert deployment.until_sent("n-2").provider == "second"
