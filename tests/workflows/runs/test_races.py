"""Crashes and races of the router, each forced at one exact point, on real servers."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest

from notify import Notification
from notify.core.family import message_ids
from notify.core.message import Envelope
from notify.core.outcomes import Routed, Waiting
from notify.stores.ledger.claims import ClaimTerms
from notify.testing.sandbox import Answer
from notify.worker.assembly import PipelineFactory
from notify.workflows.router import Router
from tests.support.waiting import eventually
from tests.support.workflows.people_site import (
    PERSON_CHANNEL,
    Someone,
    people_site,
    sms_then_email,
    write_workflow,
)

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]


class Death(BaseException):
    """Nothing in the pipeline catches this, so nothing more is written, as after SIGKILL."""


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    channels = {"person": f'{PERSON_CHANNEL}[send]\ndeadline = "1s"\n'}
    with people_site(tmp_path_factory.mktemp("races"), servers, channels) as site:
        site.worker = site.start_worker()
        site.deployment.archiver()
        yield site


def new_run(site, who, workflow):
    run = site.client.render(
        workflow, {"code": "7"}, channel="person", recipient=who.id, id=who.run
    )
    return Envelope(notification=run)


def evaluate(site, envelope, *, later=timedelta(), after_reading=lambda: None):
    """One evaluation of a run that is in no queue. Returns its outcome and its new messages."""
    router = Router(site.settings, site.stores, lambda: datetime.now(UTC) + later)
    reads = router.read(envelope.notification)
    after_reading()
    outcome, events = router.evaluate(envelope, reads)
    return outcome, [each.detail for each in events if each.reason == "message"]


def duplicates(site, id):
    lines = (json.loads(line) for line in site.worker.text().splitlines() if f'"{id}"' in line)
    return sum(line.get("outcome") == "duplicate" for line in lines)


@pytest.mark.essential
def test_a_worker_that_dies_after_fixing_a_step_loses_nothing_and_sends_nothing_twice(site):
    workflow = site.workflow('steps = [{ send = ["sms"] }]')
    before_publishing, after_publishing, moving = people = [site.someone() for _ in range(3)]
    runs, moved = [new_run(site, who, workflow) for who in people], Someone()
    with closing(PipelineFactory(site.settings, lambda _: False)) as factory:
        pipeline = factory.pipeline("person")
        publishing = factory.publisher, "publish"
        points = publishing, (factory.ledger, "record_closed"), publishing
        for run, point in zip(runs, points, strict=True):
            with patch.object(*point, side_effect=Death), pytest.raises(Death):
                pipeline.deliver(run)
    site.until_state(f"{after_publishing.run}:sms", "sent")
    assert site.ledger.record(f"{before_publishing.run}:sms") is None

    # Neither a new address nor an edit of the template makes another message out of a fixed one.
    site.people.update(moving.id, sms=moved.sms)
    (site.config / "templates" / workflow / "sms.txt").write_text("Edited {{ code }}")
    for run in runs:
        site.deployment.publish_raw(run)

    for who, body in ((before_publishing, "Edited 7"), (after_publishing, "Code 7")):
        assert message_ids(site.until_archived(who.run, "routed").attempts) == [f"{who.run}:sms"]
        site.until_state(f"{who.run}:sms", "sent")
        assert [each.body for each in site.sandbox.received(who.sms)] == [body]
    assert site.until_archived(f"{moving.run}:sms", "failed").reason == "unreachable"
    assert site.sandbox.received(moving.sms) == site.sandbox.received(moved.sms) == []
    eventually(lambda: duplicates(site, f"{after_publishing.run}:sms"), "the copy is dropped")
    assert '"conflict"' not in site.worker.text()


def test_a_receipt_that_is_in_redis_before_the_next_step_is_fixed_ends_the_run(site):
    who = site.someone()
    site.sandbox.script(who.sms, Answer(receipts="none"))
    run = new_run(site, who, site.workflow(sms_then_email("delivered")))
    assert isinstance(evaluate(site, run)[0], Waiting)
    site.until_state(f"{who.run}:sms", "sent")

    def receipt():
        site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", True)])

    outcome, messages = evaluate(site, run, later=timedelta(hours=2), after_reading=receipt)
    assert (outcome, "email" in messages) == (Routed(), False)
    assert len(site.stores.runs.get(who.run).steps) == 1


def test_a_receipt_that_comes_after_the_next_step_is_fixed_drops_its_message(site):
    who = site.someone()
    site.sandbox.script(who.sms, Answer(receipts="none"))
    run = new_run(site, who, site.workflow(sms_then_email("delivered")))
    evaluate(site, run)
    site.until_state(f"{who.run}:sms", "sent")
    with patch.object(Router, "_publish", side_effect=[None, Death]), pytest.raises(Death):
        evaluate(site, run, later=timedelta(hours=2))
    site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", True)])

    assert evaluate(site, run, later=timedelta(hours=2)) == (Routed(), ["sms", "email"])
    assert site.until_archived(f"{who.run}:email", "skipped").reason == "already_delivered"
    assert (len(site.accepted(who.sms)), len(site.accepted(who.email))) == (1, 0)


def test_of_two_evaluations_that_choose_different_steps_only_one_fixes_its_own(site):
    who = site.someone()
    run = new_run(site, who, site.workflow(sms_then_email()))

    def overtake():
        site.people.update(who.id, sms=None)
        assert evaluate(site, run) == (Routed(), ["email"])

    assert evaluate(site, run, after_reading=overtake) == (Routed(), ["email"])
    eventually(lambda: duplicates(site, f"{who.run}:email"), "the copy is dropped")
    assert (site.sandbox.received(who.sms), len(site.accepted(who.email))) == ([], 1)


def test_a_step_that_redis_has_lost_is_worked_out_again_with_the_same_ids(site):
    who = site.someone()
    site.sandbox.script(who.sms, Answer(receipts="none"))
    site.send(who, site.workflow(sms_then_email("delivered")))
    site.until_state(f"{who.run}:sms", "sent")
    assert site.stores.runs.erase([who.run]) == 1
    step = eventually(lambda: site.stores.runs.get(who.run).current, "the step")
    assert [*step.messages] == [f"{who.run}:sms"]
    site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", True)])
    site.until_state(who.run, "routed")
    assert (len(site.sandbox.received(who.sms)), site.sandbox.received(who.email)) == (1, [])


def test_a_run_that_is_replayed_after_its_cancellation_sends_its_messages(site):
    now = datetime.now(UTC)
    who = site.someone(quiet=f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}")
    site.send(who, site.workflow(sms_then_email()))
    site.until_state(who.run, "waiting")
    site.deployment.cli("cancel", who.run, "--yes")
    site.until_archived(who.run, "cancelled")
    site.people.update(who.id, quiet=None)
    assert site.deployment.cli("dead", "replay", who.run, "--yes").returncode == 0
    site.until_state(f"{who.run}:sms", "sent")


def test_a_copy_of_the_first_message_that_takes_over_a_later_attempt_finds_the_fixed_step(site):
    who = site.someone()
    run = new_run(site, who, site.workflow('steps = [{ send = ["sms"] }]'))
    with patch.object(Router, "_publish", side_effect=Death), pytest.raises(Death):
        evaluate(site, run)
    terms = ClaimTerms(lease=60, retention=600, resend_unknown=True)
    site.ledger.release(who.run, site.ledger.claim(run.evolve(attempt=2), "other", terms))
    # A step that was worked out again would use the new channel.
    write_workflow(site.config, run.notification.template, 'steps = [{ send = ["email"] }]')

    site.deployment.publish_raw(run)

    assert message_ids(site.until_archived(who.run, "routed").attempts) == [f"{who.run}:sms"]
    site.until_state(f"{who.run}:sms", "sent")
    assert len(site.accepted(who.sms)) == 1


@pytest.mark.parametrize(("answer", "state"), [(Answer(), "sent"), (Answer(status=500), "waiting")])
def test_a_run_falls_back_if_another_notification_has_its_messages_id(site, answer, state):
    who, stranger = site.someone(), Someone()
    site.sandbox.script(stranger.sms, then=answer)
    taken = f"{who.run}:sms"
    site.client.send(Notification(id=taken, channel="sms", recipient=stranger.sms, body="Hi"))
    site.until_state(taken, state)
    site.send(who, site.workflow(sms_then_email()))
    site.until_state(f"{who.run}:email", "sent")
    assert site.sandbox.received(who.sms) == []
