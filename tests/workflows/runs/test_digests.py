"""Digests from the client to the sandbox.

Quiet hours keep a digest open until a test ends them, so no test depends on how fast items join.
"""

import json
import re
import time
from datetime import UTC, datetime, timedelta
from itertools import count
from zoneinfo import ZoneInfo

import pytest

from notify import InvalidNotification, Notification
from notify.core.directory.person import person_key
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.digests import listed, send_item, until_all_listed, write_digest
from tests.support.workflows.people_site import Someone, events, people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("digests"), servers) as site:
        key = site.deployment.api_key("shop")
        site.shop = Application(site.deployment.api_url, key)
        site.start_worker()
        site.start_worker("urgent")
        site.deployment.archiver()
        site.deployment.api()
        yield site


def asleep(site):
    now = datetime.now(UTC)
    return site.someone(quiet=f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}")


def wake(site, who, *items):
    """Ends the quiet hours once the items have finished."""
    for id in items:
        site.until_state(id, "routed")
    site.people.put(who.id, sms=who.sms, email=who.email)


def digest_of(site, item):
    return eventually(lambda: site.stores.digests.membership(item), f"{item} joins", 60).digest


def test_items_wait_through_quiet_hours_and_become_one_email(site):
    who, workflow = asleep(site), write_digest(site, 'wait = "1s", max_items = 20')
    items = [send_item(site, who, workflow, number) for number in range(1, 31)]
    digest = digest_of(site, items[0]).id

    def is_held():
        record = site.ledger.record(digest)
        return record and any("quiet hours" in detail for _, detail in events(record))

    eventually(is_held, "the digest is held", 60)
    assert site.sandbox.received(who.email) == []
    wake(site, who, *items)
    (email,) = site.sandbox.wait_for(1, 60, who.email)
    assert (email.id, email.subject) == (f"{digest}:email", "30 up to 30 in a")
    assert listed(site, who) == [list(range(11, 31))]
    assert ("note", "closed with 30 items") in events(site.until_archived(digest, "routed"))
    site.until_archived(items[0], "routed")
    status = site.deployment.cli("status", items[0]).stdout
    assert re.search(rf"joined a digest.*held for quiet hours.*{digest}:email", status, re.S)


def test_each_value_application_and_address_has_its_own_digest(site):
    who, workflow = asleep(site), write_digest(site, 'wait = "1s", by = "topic"')
    other = Someone().email

    def over_http(number):
        run = {"channel": "person", "recipient": who.id, "template": workflow}
        answer = site.shop.call("POST", "notifications", run | {"variables": {"number": number}})
        assert answer.status_code == 202, answer.text
        return answer.json()["id"]

    items = [
        send_item(site, who, workflow, 1, id=f"comment-1:{who.id}"),
        send_item(site, who, workflow, 2, topic="a", id=f"comment-2:{who.id}", priority="bulk"),
        send_item(site, who, workflow, 3, topic="b"),
        over_http(4),
        over_http(5),
        send_item(site, who, workflow, 6, to={"email": other}),
    ]
    wake(site, who, *items)
    site.sandbox.wait_for(3, 60, who.email)
    assert sorted(listed(site, who)) == [[1, 2], [3], [4, 5]]
    assert [each.body.split() for each in site.sandbox.wait_for(1, 60, other)] == [["#6"]]
    assert site.shop.get(digest_of(site, items[3]).id).status_code == 200


def test_always_is_sent_for_each_item_and_urgent_is_never_digested(site):
    who, workflow = asleep(site), write_digest(site, 'wait = "1s"', 'always = ["sms"]')
    items = [send_item(site, who, workflow, number) for number in (1, 2)]
    urgent = send_item(site, who, workflow, 3, priority="urgent")
    (email,) = site.sandbox.wait_for(1, 60, who.email)
    assert (email.id, email.subject) == (f"{urgent}:email", "1 up to 3 in a")
    texts = site.sandbox.wait_for(3, 60, who.sms)
    assert sorted(each.body for each in texts) == ["1 of 1", "2 of 1", "3 of 1"]
    wake(site, who, *items)
    site.sandbox.wait_for(2, 60, who.email)
    assert listed(site, who) == [[3], [1, 2]]
    assert len(site.sandbox.received(who.sms)) == 3


def test_a_cron_digest_is_due_in_the_persons_zone(site):
    zone = ZoneInfo("Asia/Kathmandu")
    due = (datetime.now(zone) + timedelta(hours=5)).replace(minute=0, second=0, microsecond=0)
    who, workflow = site.someone(zone=zone.key), write_digest(site, f'cron = "0 {due.hour} * * *"')
    digest = digest_of(site, send_item(site, who, workflow, 1))
    assert digest.due == due
    collecting = ("held", f"collecting items until {due:%H}:00 Asia/Kathmandu")
    assert events(site.until_state(digest.id, "waiting")) == [collecting]
    preview = ("send", "person", who.id, "--template", workflow, "--var", "number=2", "--preview")
    shown = json.loads(site.deployment.cli(*preview).stdout)
    assert shown["digest"] == {"due": due.isoformat(), "by": None}


@pytest.mark.promise
@pytest.mark.essential
def test_items_that_arrive_while_digests_close_are_each_sent_once(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
    sent, give_up = [], time.monotonic() + 100
    for number in count(1):
        send_item(site, who, workflow, number)
        sent.append(number)
        digests = site.stores.digests.of_person(person_key(who.id))
        if sum(each.closed_at is not None for each in digests) >= 2:
            break
        assert time.monotonic() < give_up
        # Slower after a stall, so that no digest gets more than max_items.
        time.sleep(0.1 if all(each.count < 70 for each in digests if not each.closed_at) else 4)
    until_all_listed(site, who, sent)


def test_an_item_of_a_closed_digest_cannot_be_cancelled(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
    item = send_item(site, who, workflow, 1)
    until_all_listed(site, who, [1])
    said = site.deployment.cli("cancel", item, "--yes").stdout
    assert re.search(r"0  waiting\nToo late for:\n +1 .*Its digest has closed", said, re.S)
    assert site.until_state(item, "routed", "dead").state == "routed"


@pytest.mark.parametrize("by_template", [False, True])
def test_an_item_does_not_join_a_cancelled_digest(site, by_template):
    who, workflow = asleep(site), write_digest(site, 'wait = "1s"')
    cancelled = digest_of(site, send_item(site, who, workflow, 1)).id
    site.until_state(cancelled, "waiting")
    selector = ("--template", workflow) if by_template else (cancelled,)
    ran = site.deployment.cli("cancel", *selector, "--yes")
    assert ran.returncode == 0, ran.stderr
    wake(site, who, send_item(site, who, workflow, 2))
    until_all_listed(site, who, [2])
    assert site.until_state(cancelled, "dead").step.reason == "cancelled"


def test_a_digest_for_nobody_is_a_dead_letter_that_keeps_its_items(site):
    who, workflow = Someone(), write_digest(site, 'wait = "1s"')
    digest = digest_of(site, send_item(site, who, workflow, 1)).id
    assert site.until_archived(digest, "failed").reason == "unreachable"
    site.people.put(who.id, email=who.email)
    ran = site.deployment.cli("dead", "replay", "--id", digest, "--yes")
    assert ran.returncode == 0, ran.stderr
    until_all_listed(site, who, [1])


def test_erasing_a_person_removes_the_items_and_nothing_is_sent(site):
    who, workflow = asleep(site), write_digest(site, 'wait = "1s"')
    digest = digest_of(site, send_item(site, who, workflow, 1)).id
    site.until_state(digest, "waiting")
    ran = site.deployment.cli("privacy", "erase", f"person:{who.id}", "--yes")
    assert ran.returncode == 0, ran.stderr
    assert site.stores.digests.items(digest) == []
    site.until_state(digest, "skipped")
    assert site.sandbox.received(who.email) == []


def test_an_invalid_item_fails_alone(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
    run = {"channel": "person", "recipient": who.id, "template": workflow}
    site.client.send(Notification(id=who.run, data={"number": "seven"}, **run))
    assert "variables.number" in site.until_state(who.run, "dead").step.detail
    assert site.stores.digests.of_person(person_key(who.id)) == []


def test_a_run_cannot_pose_as_another_persons_digest(site):
    who, other, workflow = asleep(site), site.someone(), write_digest(site, 'wait = "1s"')
    item = Notification(channel="person", recipient=who.id, template=workflow, data={"number": 1})
    values = {"new_id": who.run, "due": datetime.now(UTC), "max_items": 1, "retention": 600}
    site.stores.digests.join(item, who.id, **values)
    posing = {"id": who.run, "recipient": other.id, "labels": {"notify.digest": "true"}}
    site.client.send(item.evolve(**posing))
    assert "no longer has the items" in site.until_state(who.run, "dead").step.detail
    with pytest.raises(InvalidNotification, match=r"notify\.digest is set by Notify"):
        send_item(site, who, workflow, 1, labels=posing["labels"])


def test_only_an_urgent_run_of_a_digest_may_expire(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
    later = datetime.now(UTC) + timedelta(hours=1)
    with pytest.raises(InvalidNotification, match="expires_at: cannot be used with a workflow"):
        send_item(site, who, workflow, 1, expires_at=later)
    send_item(site, who, workflow, 1, expires_at=later, priority="urgent")
    until_all_listed(site, who, [1])
