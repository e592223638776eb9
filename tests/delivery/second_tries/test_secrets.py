"""What is secret is sent, but never kept, revealed or resent."""

import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest

from notify import Client, Notification, Schedules
from notify.errors import IdReused
from notify.templates import Templates
from tests.delivery.second_tries.keeping_site import CODE, keeping_site
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone

pytestmark = [pytest.mark.broker, pytest.mark.slow]

VARIABLE = ("--var", f"code={CODE}")
DIGEST = 'digest = { wait = "1s" }\nsteps = [{ send = ["sms"] }]'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with keeping_site(tmp_path_factory.mktemp("secrets"), servers) as site:
        yield site


def plain(site, who, template):
    site.command("send", "sms", who.sms, "--template", template, *VARIABLE)


def run(site, who, template):
    site.run(who, template)


def broadcast(site, who, template):
    site.client.broadcast(template, {"code": CODE}, people=[who.id], id=who.run)


def file(site, who, template):
    path = site.people.deployment.directory / f"{who.run}.csv"
    path.write_text(f"channel,recipient,var.code\nsms,{who.sms},{CODE}\n")
    site.command("send", "--file", str(path), "--template", template)


def schedule(site, who, template):
    timing = "--cron", "0 0 1 1 *"
    site.command(
        "schedule", "add", who.run, "sms", who.sms, *timing, "--template", template, *VARIABLE
    )
    site.command("schedule", "fire", who.run, "--yes")


def send_at(site, who, template):
    at = (datetime.now(UTC) + timedelta(hours=1)).isoformat(timespec="seconds")
    site.command(
        "send", "sms", who.sms, "--template", template, *VARIABLE, "--at", at, "--id", who.run
    )
    shutil.rmtree(site.people.config / "templates" / template)
    site.command("schedule", "fire", who.run, "--planned", at, "--early")


def sent_to(site, who):
    """Waits for the one message to the person, and returns its id."""

    def found():
        listed = json.loads(site.cli("find", who.sms, "--json").stdout)["notifications"]
        return [e["id"] for e in listed if (e["channel"], e["state"]) == ("sms", "sent")]

    (id,) = eventually(found, "the message")
    assert CODE in site.vendors.to(who.sms)[-1].fields["Body"]
    return id


@pytest.mark.parametrize("kind", [plain, run, "digest", broadcast, file, schedule, send_at])
def test_only_a_secret_template_s_messages_are_not_kept(site, kind):
    people = {secret: site.someone() for secret in (True, False)}
    for secret, who in people.items():
        if kind == "digest":
            site.run(who, site.template(DIGEST, secret=secret))
        else:
            kind(site, who, site.template(secret=secret))
    secret, harmless = (sent_to(site, who) for who in people.values())
    site.wait_for_copies()
    assert not site.is_stored(secret)
    assert site.cli("resend", secret, "--yes").returncode == 2
    assert kind is send_at or "its template is secret" in site.said("resend", secret)
    assert CODE in site.command("status", site.kept(harmless), "--reveal")


def test_an_authentication_template_is_not_kept(site):
    people = {name: Someone() for name in ("otp", "login")}
    for name, who in people.items():
        content = {"provider_template": name, "provider_variables": {"code": CODE}}
        site.client.send(Notification(id=who.run, channel="whatsapp", recipient=who.sms, **content))
        assert site.ended(who.run).state == "sent"
    site.kept(people["login"].run)
    assert not site.is_stored(people["otp"].run)
    assert "authentication template" in site.said("resend", people["otp"].run)


def test_an_authentication_template_hides_what_was_kept_before(site):
    who, path = Someone(), site.people.config / "channels/whatsapp.toml"
    content = {"provider_template": "login", "provider_variables": {"code": CODE}}
    site.client.send(Notification(id=who.run, channel="whatsapp", recipient=who.sms, **content))
    assert CODE in site.command("status", site.kept(who.run), "--reveal")
    before = path.read_text()
    try:
        path.write_text(
            before.replace("templates.login", "templates.old").replace(".otp", ".login")
        )
        assert CODE not in site.command("status", who.run, "--reveal")
        assert CODE not in site.command("privacy", "show", who.sms, "--reveal")
        assert "authentication template" in site.said("resend", who.run)
    finally:
        path.write_text(before)


def test_marking_a_template_hides_what_was_kept_before(site):
    who, template = site.someone(), site.template()
    site.run(who, template)
    id = site.kept(f"{who.run}:sms")

    def reveals():
        return [
            CODE in site.said("status", id, "--reveal"),
            CODE in site.said("privacy", "show", who.sms, "--reveal"),
            CODE in site.page(f"/notifications/{id}/content", {}),
            site.cli("resend", id).returncode == 0,
        ]

    for secret, is_revealed in ((True, False), (False, True), ("a typing error", False)):
        site.mark(template, secret)
        assert reveals() == [is_revealed] * 4
    site.mark(template, None)


@pytest.mark.parametrize("secret", [True, False])
def test_the_console_does_not_reveal_a_secret_schedule_s_variables(site, secret):
    who = site.someone()
    schedule(site, who, site.template(secret=secret))
    page = site.page(f"/schedules/{who.run}/reveal", {})
    assert (who.sms in page, CODE in page) == (True, not secret)


def test_marking_a_template_makes_no_conflict_of_a_repeat(site):
    who, template, at = Someone(), site.template(), datetime.now(UTC) + timedelta(days=1)
    content = {"channel": "sms", "recipient": who.sms, "id": who.run}
    hashes = set()
    for secret in (None, True):
        site.mark(template, secret)
        with Client(site.people.settings) as client, Schedules(site.people.settings) as schedules:
            rendered = client.render(template, {"code": CODE}, **content)
            schedules.send_at(rendered, at)
            with pytest.raises(IdReused):
                schedules.send_at(rendered.evolve(labels={**rendered.labels, "a": "b"}), at)
        site.command("send", "sms", who.sms, "--template", template, *VARIABLE, "--id", who.id)
        hashes.add(site.people.until_state(who.id, "sent").content_hash)
    site.wait_for_copies()
    assert (len(hashes), site.arrivals(who.sms), site.stores.dead_letters.get(who.id)) == (1, 1, [])


def test_secrecy_costs_no_label(site):
    who, labels = Someone(), {f"l{each}": "1" for each in range(20)}
    fields = {"channel": "sms", "recipient": who.sms, "labels": labels}
    id = site.client.send_template(site.template(secret=True), {"code": CODE}, **fields)
    assert site.ended(id).labels == labels
    site.wait_for_copies()
    assert not site.is_stored(id)


@pytest.mark.parametrize("priority", ["urgent", "normal"])
@pytest.mark.parametrize("kind", ["plain", "run", "digest"])
def test_what_was_urgent_stays_secret_after_a_replay(site, kind, priority):
    who = Someone()
    if kind == "plain":
        site.refuse(who.sms)
        site.command(
            "send", "sms", who.sms, "--body", CODE, "--id", who.run, "--priority", priority
        )
    else:  # It fails for lack of an address.
        site.run(
            who, site.template(DIGEST) if kind == "digest" else site.template(), priority=priority
        )
    if (kind, priority) == ("digest", "normal"):
        dead = eventually(lambda: site.stores.digests.membership(who.run), "the item").digest.id
    else:
        dead = who.run
    site.dead(dead)
    site.people.people.put(who.id, sms=who.sms)
    site.command("dead", "replay", dead, "--priority", "normal", "--yes")
    id = sent_to(site, who)
    site.wait_for_copies()
    assert site.stores.records.get(id)[-1].priority == "normal"
    assert site.is_stored(id) is (priority == "normal")
    assert ("urgent message is never kept" in site.said("resend", id)) is (priority == "urgent")


def test_a_replay_keeps_each_priority_unless_it_is_given_one(site):
    unsubscribed, blocked, other = people = [Someone() for _ in range(3)]
    label = f"case={other.run}"
    for who in people:
        site.refuse(who.sms)
        options = "--id", who.run, "--priority", "urgent", "--label", label
        site.command("send", "sms", who.sms, "--body", CODE, *options)
        site.dead(who.run)
    site.stores.suppressions.add(
        "sms", unsubscribed.sms, reason="unsubscribed", source="ann", scope="optional"
    )
    site.command("suppression", "add", "sms", blocked.sms)

    def counts(*options):
        plan = json.loads(site.cli("dead", "replay", "--label", label, "--json", *options).stdout)
        return plan["ready"], plan["lowered"]

    assert counts() == counts("--priority", "own") == (2, 0)
    assert counts("--priority", "normal") == (1, 1)
    site.page("/replay", {"label": label, "why": "a test", "at_most": 3})
    assert [site.ended(who.run, 2).priority for who in (unsubscribed, other)] == ["urgent"] * 2
    assert [site.arrivals(who.sms) for who in people] == [1, 0, 1]


def test_config_check_warns_of_an_unmarked_template_of_a_required_category(site):
    cases = [("account", None), ("account", True), ("account", False), ("news", None)]
    names = [site.template(category=category, secret=secret) for category, secret in cases]
    warnings = site.said("config", "check")
    warned = [f"{each}/template.toml: its category account" in warnings for each in names]
    assert warned == [True, False, False, False], warnings


def test_the_shipped_codes_are_secret():
    marked = {
        name: folder.get(name).secret
        for folder in (Templates(ROOT / "config" / each) for each in ("templates", "examples"))
        for name in folder.names()
    }
    assert {name for name in marked if marked[name]} == {"code", "login", "whatsapp-login"}
