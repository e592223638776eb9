"""Everything that sends again, after everything that may have changed."""

import json
import re
from datetime import UTC, datetime
from typing import NamedTuple

import httpx
import pytest

from notify import Notification
from notify.core.directory.person import person_key
from notify.core.directory.replies import Reply
from notify.web.console.person_paths import person_path
from tests.delivery.second_tries.keeping_site import CODE, keeping_site
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone

pytestmark = [pytest.mark.broker, pytest.mark.slow]

NOTHING, OLD, NEW = (0, 0), (1, 0), (0, 1)
LEFT = "stopped as unreachable"
FIRES = "would fire now"
# By way and change: what the dry run says, and what arrives at the old and the new number.
TABLE = {
    "replay": {
        "number": (LEFT, NOTHING),
        "WhatsApp number": (LEFT, NOTHING),
        "opt-out": ("then stopped as opted_out", NOTHING),
        "STOP": ("left out: 1, suppressed", NOTHING),
        "cancellation": ("left out: 1, unwanted", NOTHING),
        "erasure": ("no open dead letter matches", NOTHING),
        "secret": ("1 of 1 dead letters would be sent", OLD),
    },
    "resend": {
        "number": (LEFT, NOTHING),
        "WhatsApp number": (LEFT, NOTHING),
        "opt-out": ("would be stopped as opted_out", NOTHING),
        "STOP": ("would be stopped as suppressed", NOTHING),
        "cancellation": ("a cancellation covers it", NOTHING),
        "erasure": ("cannot be sent again|no notification has this id", NOTHING),
        "secret": ("its template is secret", NOTHING),
    },
    "second try": {
        "number": (None, NOTHING),
        "WhatsApp number": (None, NOTHING),
        "opt-out": (None, NOTHING),
        "STOP": (None, NOTHING),
        "cancellation": (None, NOTHING),
        "erasure": (None, NOTHING),
        "secret": (None, OLD),
    },
    "schedule fire": {
        "number": (FIRES, NEW),
        "WhatsApp number": (FIRES, NEW),
        "opt-out": (FIRES, NOTHING),
        "STOP": (FIRES, NOTHING),
        "cancellation": (FIRES, OLD),
        "erasure": ("there is no schedule", NOTHING),
        "secret": (FIRES, OLD),
    },
}


@pytest.fixture(scope="module")
def running(tmp_path_factory, servers):
    with keeping_site(tmp_path_factory.mktemp("again"), servers) as site:
        yield site


@pytest.fixture
def site(running):
    running.tries.forget_failures()
    return running


class Cell(NamedTuple):
    who: Someone
    template: str
    channel: str
    is_secret: bool

    @property
    def message(self):
        return f"{self.who.run}:{self.channel}"


def stop(site, number):
    word = {"keyword": "STOP", "stop": True, "at": datetime.now(UTC), "identity": number}
    site.stores.suppressions.apply_reply(
        Reply(channel="sms", provider="acme", sender=number, **word)
    )


# Each way sends the first message, and yields the id to cancel. After the change, it yields its dry
# run's output once it has sent again.


def replay(site, cell):
    site.refuse(cell.who.sms, cell.channel)
    site.run(cell.who, cell.template)
    site.dead(cell.message)
    yield cell.who.run
    command = "dead", "replay", "--template", cell.template
    said = site.said(*command)
    if "1 of 1 sent again" in site.said(*command, "--yes"):
        site.ended(cell.message, 2)
    yield said


def resend(site, cell):
    site.run(cell.who, cell.template)
    site.ended(cell.message) if cell.is_secret else site.kept(cell.message)
    yield cell.who.run
    assert site.cli("resend", cell.message, "--yes").returncode != 0
    yield site.said("resend", cell.message)


def second_try(site, cell):
    site.run(cell.who, cell.template, priority="urgent")
    site.ended(cell.message)
    first = site.tries.request(cell.who.sms, 1)
    assert site.tries.has_copy(cell.message)
    yield cell.who.run
    site.vendors.report(first, "failed", 63112 if cell.channel == "whatsapp" else 30005)
    if cell.is_secret:
        site.ended(cell.message, 2)
    elif site.stores.records.get(cell.message):
        site.tries.until(cell.message, "undelivered")
    assert cell.is_secret or not site.tries.has_copy(cell.message)
    yield None


def schedule_fire(site, cell):
    name, content = cell.who.run, ("--template", cell.template, "--var", f"code={CODE}")
    site.command("schedule", "add", name, "person", cell.who.id, "--cron", "0 0 1 1 *", *content)

    def fire():
        done = site.cli("schedule", "fire", name, "--yes", "--json")
        id = done.returncode == 0 and json.loads(done.stdout)["id"]
        if id and site.ended(id).state == "routed":
            site.ended(f"{id}:{cell.channel}")
        return id

    yield fire()
    said = site.said("schedule", "fire", name)
    fire()
    yield said


WAYS = {
    "replay": replay,
    "resend": resend,
    "second try": second_try,
    "schedule fire": schedule_fire,
}


@pytest.mark.parametrize(("way", "change"), [(way, each) for way in TABLE for each in TABLE[way]])
def test_what_the_dry_run_shows_and_what_arrives(site, way, change):
    channel, is_secret = "whatsapp" if change == "WhatsApp number" else "sms", change == "secret"
    template = site.template(f'steps = [{{ send = ["{channel}"] }}]', secret=is_secret)
    who, new, people = site.someone(), Someone().sms, site.people.people
    steps = WAYS[way](site, Cell(who, template, channel, is_secret))
    id = next(steps)
    before = site.arrivals(who.sms)
    {
        "number": lambda: people.update(who.id, sms=new),
        "WhatsApp number": lambda: people.update(who.id, whatsapp=new),
        "opt-out": lambda: people.set_preferences(who.id, {"news": {"sms": False}}),
        "STOP": lambda: stop(site, who.sms),
        "cancellation": lambda: site.cli("cancel", id, "--yes"),
        "erasure": lambda: site.command("privacy", "erase", f"person:{who.id}", "--yes"),
        "secret": lambda: None,
    }[change]()
    said, (expected, arrives) = next(steps), TABLE[way][change]
    assert said is expected is None or re.search(expected, said), said
    assert (site.arrivals(who.sms) - before, site.arrivals(new)) == arrives


def resent(site, id, *options):
    new = json.loads(site.command("resend", id, "--yes", "--json", *options))["id"]
    assert site.ended(new).state == "sent"
    return new


def test_an_address_from_to_only_causes_a_warning_and_a_plain_one_none(site):
    who, warning = site.someone(), "is not one that the person has now"
    site.run(who, site.template(), to={"sms": who.sms})
    site.command("send", "sms", who.sms, "--body", "Hi", "--id", who.id)
    message, plain = site.kept(f"{who.run}:sms"), site.kept(who.id)
    assert warning not in site.command("resend", message)
    site.people.people.update(who.id, sms=Someone().sms)
    assert warning in site.command("resend", message)
    assert warning in site.page(f"/notifications/{message}/resend")
    assert "Warning" not in site.command("resend", plain)
    resent(site, message)
    resent(site, plain)
    assert site.arrivals(who.sms) == 4


def test_a_resend_warns_if_its_schedule_has_another_recipient(site):
    who = Someone()
    site.command("schedule", "add", who.run, "sms", who.sms, "--cron", "0 0 1 1 *", "--body", "Hi")
    id = json.loads(site.command("schedule", "fire", who.run, "--yes", "--json"))["id"]
    assert "Warning" not in site.command("resend", site.kept(id))
    site.command("schedule", "edit", who.run, "sms", Someone().sms)
    assert "its schedule now has another recipient" in site.command("resend", id)


def test_the_console_shows_the_judgement_before_anything_is_queued(site):
    who, template = site.someone(), site.template()
    site.run(who, template)
    sent = site.kept(f"{who.run}:sms")
    site.refuse(who.sms)
    site.run(who, template, id=who.id)
    seq = site.dead(dead := f"{who.id}:sms").seq
    site.people.people.update(who.id, sms=(new := Someone().sms))
    assert LEFT in site.page(f"/notifications/{sent}")
    assert LEFT in site.page(f"/notifications/{sent}/resend", {"number": 1})
    assert LEFT in site.page(f"/replay?letter={seq}")
    assert LEFT in site.page(f"/notifications/{dead}/letters/{seq}", {"recipient": ""})
    assert LEFT not in site.page(f"/notifications/{dead}/letters/{seq}", {"recipient": new})
    assert "but" not in site.command("dead", "replay", dead, "--new-recipient", new)
    site.command("dead", "replay", dead, "--new-recipient", new, "--yes")
    site.ended(dead, 2)
    assert (site.arrivals(who.sms), site.arrivals(new)) == (1, 1)


def test_the_dry_runs_know_the_allowlist(site, monkeypatch):
    who, template = site.someone(), site.template()
    site.run(who, template)
    sent = site.kept(f"{who.run}:sms")
    site.refuse(who.sms)
    site.run(who, template, id=who.id)
    site.dead(dead := f"{who.id}:sms")
    for allowed in (who.sms, Someone().sms):
        monkeypatch.setitem(site.people.deployment.environ, "NOTIFY_ALLOWLIST_RECIPIENTS", allowed)
        for said in (site.said("resend", sent), site.said("dead", "replay", dead)):
            assert ("stopped as not_on_allowlist" in said) is (allowed != who.sms), said


def test_a_resend_is_possible_again_once_the_opt_out_is_lifted(site):
    who = site.someone()
    site.run(who, site.template())
    id = site.kept(f"{who.run}:sms")
    for is_on in (False, True):
        site.people.people.set_preferences(who.id, {"news": {"sms": is_on}})
        assert (site.cli("resend", id).returncode == 0) is is_on
    resent(site, id)


@pytest.mark.parametrize("kind", ["plain", "message"])
def test_a_cancellation_that_comes_too_late_prevents_a_resend(site, kind):
    who, ids = site.someone(), []
    for id in (f"shop:{who.run}", f"shop:{who.id}"):
        if kind == "plain":
            site.client.send(Notification(id=id, channel="sms", recipient=who.sms, body=id))
        else:
            site.run(who, site.template(), id=id)
        ids.append(site.kept(id if kind == "plain" else f"{id}:sms"))
    cancelled, other = ids
    url = f"{site.people.deployment.api_url}/v1/notifications/{cancelled}"
    headers = {"Authorization": f"Bearer {site.tries.key}"}
    eventually(lambda: httpx.delete(url, headers=headers).status_code == 409, "the refusal")
    assert "a cancellation covers it" in site.said("resend", cancelled, "--yes")
    assert site.tries.status(cancelled)["state"] == "sent"
    resent(site, other)
    assert site.people.deployment.cli("cancel", cancelled, "--lift", "--yes").returncode == 0
    resent(site, cancelled)


def test_a_digest_is_resent_unless_it_carries_a_cancelled_item(site):
    who = site.someone()
    template = site.template('digest = { wait = "3s" }\nsteps = [{ send = ["sms"] }]')
    early, late, _ = (site.run(who, template, id=f"{who.run}-{each}") for each in "abc")
    joined = eventually(lambda: site.stores.digests.membership(early), "the first item")
    site.cli("cancel", early, "--yes")
    id = site.kept(f"{joined.digest.id}:sms")
    new = resent(site, id)
    assert new in site.page(person_page(site, who))
    site.cli("cancel", late, "--withdraw", "--yes")
    assert "an item that was cancelled or withdrawn" in site.said("resend", id, "--again")


def person_page(site, who):
    return person_path(site.stores, person_key(who.id))


def test_the_person_s_page_and_find_list_a_resend_and_advise_no_other(site):
    who, first = site.someone(), '{ send = ["whatsapp"], until = "delivered", wait = "1m" }'
    site.run(who, site.template(f'steps = [{first}, {{ send = ["sms"] }}]'))
    site.vendors.report(site.tries.request(who.sms, 1), "failed", 63112)
    site.vendors.report(site.tries.request(who.sms, 2), "undelivered", 30005)
    id = site.kept(f"{who.run}:sms")
    site.tries.until(id, "undelivered")
    site.people.until_archived(who.run, "routed")
    path = person_page(site, who)

    def shown():
        return site.command("find", f"person:{who.id}"), site.page(path)

    found, page = shown()
    assert f"notify resend {id}" in found and "did not reach this person" in page

    failed = resent(site, id)
    site.vendors.report(site.tries.request(who.sms, 3), "undelivered", 30005)
    site.tries.until(failed, "undelivered")
    found, page = shown()
    assert f"notify resend {id} --again" in found and "did not reach this person" in page

    delivered = resent(site, id, "--again")
    site.vendors.report(site.tries.request(who.sms, 4), "delivered")
    site.tries.until(delivered, "delivered")
    found, page = shown()
    assert all(each in found and each in page for each in (failed, delivered))
    assert "notify resend" not in found and "can be sent again" not in page
    assert "did not reach this person" not in page
    for each in (who.run, id):
        status = site.tries.status(each)
        assert not status["needs_attention"] and delivered in status["advice"]["text"]
    listed = json.loads(site.command("find", f"person:{who.id}", "--json"))
    assert [each["id"] for each in listed["notifications"]][-3:] == [id, failed, delivered]
    assert not listed["other_messages"]
