"""A throttle that archives its excess."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.core.labels import DIGEST_LABEL, RUN_LABEL
from notify.core.message import Envelope
from notify.operations.cancelling.by_id import cancel_id
from notify.testing.sandbox import Answer
from tests.support.deployment import sms
from tests.support.waiting import eventually
from tests.support.workflows.people_site import PERSON_CHANNEL, people_site, sms_then_email

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

THROTTLE = '[throttle]\nper_recipient = [{ messages = 1, per = "1h" }]\nexcess = "archive"\n'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory, channels = tmp_path_factory.mktemp("floods"), {"person": PERSON_CHANNEL + THROTTLE}
    with people_site(directory, servers, channels, throttle=THROTTLE) as site:
        site.start_worker()
        site.deployment.archiver()
        yield site


def send(site, who, *states):
    message = sms(recipient=who.sms, priority="normal")
    site.client.send(message)
    return site.until_state(message.id, *states).id


def forget_counts(site):
    redis = site.stores.redis.client
    redis.delete(*redis.keys(f"{site.settings.redis.prefix}:t:*"))


def test_the_excess_is_archived_and_its_replay_waits_for_room(site):
    who = site.someone()
    send(site, who, "sent")
    id = send(site, who, "dead")
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter")
    assert "runbook provider-down" in site.deployment.cli("status", id).stdout
    site.deployment.cli("dead", "replay", "--code", "flood", "--recipient", who.sms, "--yes")
    eventually(lambda: site.ledger.throttled.get(id), "the hold")
    assert len(site.accepted(who.sms)) == 1
    forget_counts(site)
    site.until_state(id, "sent")


def test_a_retry_is_not_counted_in_a_later_window(site):
    who = site.someone()
    site.sandbox.script(who.sms, then=Answer(status=503))
    first = send(site, who, "waiting")
    forget_counts(site)
    second = send(site, who, "waiting")
    site.sandbox.script(who.sms, then=Answer())
    assert [site.until_state(id, "sent", "dead").state for id in (first, second)] == ["sent"] * 2


@pytest.mark.parametrize("expires_at", [None, datetime(2040, 1, 1, tzinfo=UTC)])
def test_a_capped_message_starts_no_fallback_and_outlasts_its_step(site, expires_at):
    who = site.someone()
    id = f"{who.run}:sms"
    send(site, who, "sent")
    site.send(who, site.workflow(sms_then_email()), expires_at=expires_at)
    site.until_state(who.run, "routed")
    assert site.ledger.run_messages(who.run) == [id]
    assert site.until_archived(id, "failed").reason == "capped"
    (row,) = site.stores.dead_letters.get(id)
    assert row.letter.notification.get("expires_at") == (expires_at and expires_at.isoformat())
    forget_counts(site)
    site.deployment.cli("dead", "replay", "--code", "flood", "--recipient", who.sms, "--yes")
    site.until_state(id, "sent")


def test_cancelled_messages_leave_room_for_the_correction_right_behind_them(site):
    who = site.someone()
    *wrong, correction = (sms(recipient=who.sms, priority="normal") for _ in range(4))
    for each in wrong:
        cancel_id(each.id, site.ledger, site.settings, by="test")
    for each in (*wrong, correction):
        site.deployment.publish_raw(Envelope(notification=each, first_queued=each.created_at))
    assert site.until_state(correction.id, "sent", "dead").state == "sent"
    assert [site.until_state(each.id, "dead").step.reason for each in wrong] == ["cancelled"] * 3


def test_a_duplicate_does_not_free_the_room_of_its_original(site):
    who = site.someone()
    message = sms(recipient=who.sms, priority="normal")
    for _ in range(2):
        site.client.send(message)
        site.until_state(message.id, "sent")
    send(site, who, "dead")


def test_a_message_is_counted_when_its_quiet_hours_are_over(site):
    who = site.someone()
    send(site, who, "sent")
    held = sms(recipient=who.sms, priority="normal")
    site.deployment.publish_raw(
        Envelope(notification=held, attempt=2, uncounted_attempts=1, deferred=2)
    )
    assert site.until_archived(held.id, "failed").reason == "capped"


def test_an_expired_message_without_a_usable_fallback_is_a_dead_letter(site):
    who = site.someone("sms")
    site.sandbox.script(who.sms, then=Answer(status=503))
    expires_at = datetime.now(UTC) + timedelta(seconds=6)
    site.send(who, site.workflow(sms_then_email()), expires_at=expires_at)
    assert site.until_archived(f"{who.run}:sms", "failed").reason == "expired"
    assert site.stores.dead_letters.get(f"{who.run}:sms")


def test_a_run_is_capped_but_an_item_of_a_digest_is_delayed(site):
    who, steps = site.someone(), 'steps = [{ send = ["email"] }]'
    single, digested = site.workflow(steps), site.workflow(f'digest = {{ wait = "1h" }}\n{steps}')
    site.send(who, single)
    site.until_state(who.run, "routed")
    for workflow in (single, digested):
        site.client.send_to(who.id, workflow, {"code": "7"}, id=workflow)
    assert site.until_archived(single, "failed").reason == "capped"
    eventually(lambda: site.ledger.throttled.get(digested), "the hold")


def test_a_digests_message_is_delayed(site):
    who = site.someone()
    send(site, who, "sent")
    labels = {RUN_LABEL: "digest-1", DIGEST_LABEL: "true"}
    message = sms(recipient=who.sms, id="digest-1:sms", labels=labels)
    site.deployment.publish_raw(Envelope(notification=message))
    eventually(lambda: site.ledger.throttled.get(message.id), "the hold")
    forget_counts(site)
    site.until_state(message.id, "sent")
