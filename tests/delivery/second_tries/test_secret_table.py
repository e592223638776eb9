"""Every kind of secret, against every way in which support could see it or send it elsewhere."""

from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest
import requests

from notify import Notification, Schedules
from notify.testing.sandbox import Answer
from tests.delivery.second_tries.keeping_site import CODE, keeping_site
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.promise]

QUOTED = "55-21-04"
REFUSALS = {"sms": (400, 21617), "whatsapp": (400, 131049)}


class Letter(NamedTuple):
    id: str
    seq: int
    recipient: str


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with keeping_site(tmp_path_factory.mktemp("secret-table"), servers) as site:
        site.vendors.complaint = f"cannot send {QUOTED}"
        yield site


def refused(site, channel="sms", template=None, **fields):
    who = Someone()
    site.vendors.refusals[who.sms].append(REFUSALS[channel])
    fields |= {"id": f"shop:{who.run}", "channel": channel, "recipient": who.sms}
    if template:
        site.client.send_template(template, {"code": CODE}, **fields)
    else:
        site.client.send(Notification(**{"body": f"Your code is {CODE}"} | fields))
    return Letter(fields["id"], site.dead(fields["id"]).seq, who.sms)


def marked(site):
    letter = refused(site, template=(template := site.template(secret=True)))
    site.mark(template, False)  # A mark from before outlasts its removal.
    return letter


def marked_afterwards(site):
    letter = refused(site, template=(template := site.template()))
    site.mark(template, True)
    return letter


def lowered(site):
    letter = refused(site, priority="urgent")
    site.refuse(letter.recipient)
    site.command("dead", "replay", letter.id, "--priority", "normal", "--yes")
    eventually(lambda: site.dead(letter.id).seq != letter.seq, "the second letter")
    return letter._replace(seq=site.dead(letter.id).seq)


def message_of_a_run(site):
    who = site.someone()
    site.refuse(who.sms)
    site.run(who, site.template(secret=True), id=f"shop:{who.run}")
    id = f"shop:{who.run}:sms"
    return Letter(id, site.dead(id).seq, who.sms)


def run_without_an_address(site):
    who = Someone()
    id = site.run(who, site.template(secret=True), id=f"shop:{who.run}")
    return Letter(id, site.dead(id).seq, who.id)


def finished_email(site):
    who = Someone()
    site.people.sandbox.script(who.email, Answer(smtp_stage="data", smtp_reply=f"554 No: {QUOTED}"))
    message = f"To: {who.email}\r\nSubject: Reset\r\n\r\nYour code is {CODE}\r\n"
    id = f"shop:{who.run}"
    site.client.send(Notification(id=id, channel="email", recipient=who.email, mime=message))
    return Letter(id, site.dead(id).seq, who.email)


KINDS = {
    "ordinary": refused,
    "marked": marked,
    "marked afterwards": marked_afterwards,
    "urgent": lambda site: refused(site, priority="urgent"),
    "urgent before a replay": lowered,
    "authentication": lambda site: refused(
        site, "whatsapp", provider_template="otp", provider_variables={"code": CODE}
    ),
    "message of a run": message_of_a_run,
    "run": run_without_an_address,
    "finished email": finished_email,
}


def over_http(site, path):
    key = site.people.deployment.api_key("shop", "--scope", "read", "--scope", "content")
    url = f"{site.people.deployment.api_url}/v1/notifications/{path}"
    return requests.get(url, headers={"Authorization": f"Bearer {key}"}, timeout=10).text


def exposures(site, letter):
    """Tries each way, and returns those that have worked."""
    id, seq, _ = letter
    search = f"since=1h&text={CODE[:4]}&id={id}"
    channel = site.stores.dead_letters.get(seq)[0].letter.channel
    thief = site.someone()
    elsewhere = {"recipient": {"person": thief.id, "email": thief.email}.get(channel, thief.sms)}
    worked = {
        "letter's page": CODE in site.page(f"/dead/{seq}", {}),
        "reveal": CODE in site.page(f"/notifications/{id}/letters/{seq}/reveal", {}),
        "search": f"/notifications/{id}" in site.page(f"/dead?{search}"),
        "search in the export": id in site.page(f"/dead/export.csv?{search}"),
        "response in the letter": QUOTED in site.page(f"/dead/{seq}"),
        "response in the timeline": QUOTED in site.page(f"/notifications/{id}"),
        "response in the export": QUOTED in site.page(f"/dead/export.csv?id={id}"),
        "question": "Yes, send it" in site.page(f"/notifications/{id}/letters/{seq}", elsewhere),
    }
    site.page(f"/notifications/{id}/letters/{seq}/send", elsewhere)
    worked["redirection"] = site.stores.dead_letters.get(seq)[0].state != "open"
    return worked


@pytest.mark.parametrize("kind", KINDS)
def test_the_console_shows_searches_and_redirects_only_what_is_no_secret(site, kind):
    letter = KINDS[kind](site)
    worked = exposures(site, letter)
    assert worked == dict.fromkeys(worked, kind == "ordinary")
    assert CODE not in over_http(site, letter.id) + over_http(site, f"{letter.id}/content") or (
        kind == "ordinary"
    )
    assert CODE in site.command("dead", "show", str(letter.seq), "--reveal", "--json")
    assert letter.recipient in site.page(f"/dead/{letter.seq}", {})


def test_support_can_send_a_secret_again_to_its_own_recipient(site):
    letter = refused(site, priority="urgent")
    form = site.page(path := f"/notifications/{letter.id}/letters/{letter.seq}")
    assert 'name="recipient"' not in form
    site.page(f"{path}/send", {})
    assert site.ended(letter.id, 2).priority == "urgent"
    assert site.arrivals(letter.recipient) == 1


def test_a_search_finds_a_secret_by_the_cause_of_its_failure(site):
    letter = refused(site, priority="urgent")
    cause = site.dead(letter.id).letter.detail[:12]
    assert letter.id in site.page(f"/dead/export.csv?since=1h&text={cause}&id={letter.id}")


@pytest.mark.parametrize("priority", ["urgent", "normal"])
def test_an_urgent_notification_for_later_is_not_revealed(site, priority):
    who = Someone()
    later = Notification(id=who.run, channel="sms", recipient=who.sms, body=CODE, priority=priority)
    with Schedules(site.people.settings) as schedules:
        schedules.send_at(later, datetime.now(UTC) + timedelta(days=1))
    page = site.page(f"/schedules/{who.run}/reveal", {})
    assert (who.sms in page, CODE in page) == (True, priority == "normal")
