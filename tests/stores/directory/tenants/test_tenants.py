"""Tenants: their branding and sender, a person's choices for them, and their part of an inbox."""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
import requests
from notify_client import InvalidRequest

from notify import Client, InvalidNotification, Notification, Schedules, Tenant, Tenants
from notify.core.directory.person import person_key
from notify.core.message import Envelope, encode
from notify.maintenance.doctor import restore as doctor
from notify.operations.restore import restore
from notify.stores.broker.topology import direct_to_queue
from notify.templates import check_templates
from notify.testing.sandbox import Answer
from notify.workflows.router import Router
from tests.support.directory.tenants_site import EMAIL_ONLY, SMS_ONLY, cli, emails
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, problem
from tests.support.workflows.light_calls import fill_inbox
from tests.support.workflows.people_site import Someone
from tests.support.workflows.waiting_places import DIGEST

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("tenants")]

BRAND = {"name": "Acme <b>", "logo_url": "https://cdn.example.com/a.png", "color": "#ffdd00"}
HTML = (
    '<img src="{{ tenant.logo_url }}"><h1 style="color: {{ tenant.color|default(\'#000\') }}">'
    "{{ tenant.name }} {{ tenant.properties.city }}</h1>"
)


def test_a_run_gets_its_tenants_branding_and_sender(site, tenant):
    fields = BRAND | {"sender": "Acme <acme@example.com>", "reply_to": "help@acme.example"}
    site.light.tenants.put(tenant, **fields, properties={"city": "Bonn"})
    workflow = site.workflow(EMAIL_ONLY, files={"html.html": HTML})
    branded, own, plain = (site.someone() for _ in range(3))
    site.light.send_to(branded.id, workflow, {"code": "7"}, id=branded.run, tenant=tenant)
    site.send(own, workflow, tenant=tenant, sender="ceo@example.com")
    site.send(plain, workflow)

    (mail,) = emails(site, branded)
    assert (mail["From"], mail["Reply-To"]) == (fields["sender"], fields["reply_to"])
    assert mail.get_body(("html",)).get_content().strip() == (
        f'<img src="{BRAND["logo_url"]}"><h1 style="color: #ffdd00">Acme &lt;b&gt; Bonn</h1>'
    )
    assert emails(site, own)[0]["From"] == "ceo@example.com"
    assert 'style="color: #000"' in emails(site, plain)[0].get_body(("html",)).get_content()
    listed = eventually(
        lambda: len(found := [*site.light.notifications(tenant=tenant)]) == 2 and found, "records"
    )
    assert {(each.channel, each.tenant) for each in listed} == {
        ("person", tenant),
        ("email", tenant),
    }


def test_a_retry_uses_the_tenants_new_sender(site, tenant):
    who = site.someone()
    site.light.tenants.put(tenant, sender="old@example.com")
    site.sandbox.script(who.email, then=Answer(smtp_stage="dot", smtp_reply="451 4.3.0 Later"))
    site.send(who, site.workflow(EMAIL_ONLY), tenant=tenant)
    site.until_state(f"{who.run}:email", "waiting")
    site.light.tenants.put(tenant, sender="new@example.com")
    # Of two further attempts, the second has begun after the change.
    attempts = len(site.ledger.attempts(f"{who.run}:email"))
    eventually(lambda: len(site.ledger.attempts(f"{who.run}:email")) > attempts, "another attempt")
    site.sandbox.script(who.email)
    assert [each["From"] for each in emails(site, who)] == ["new@example.com"]


@pytest.mark.parametrize("former", ["old@example.com", "old@no-longer-allowed.example"])
def test_a_queued_email_is_sent_once_with_the_tenants_new_sender(site, tenant, former):
    who = site.someone()
    site.light.tenants.put(tenant, sender="new@example.com")
    run = site.client.render(
        site.workflow(EMAIL_ONLY), {"code": "7"}, channel="person", recipient=who.id, tenant=tenant
    )
    (email,) = Router(site.settings, site.stores, for_preview=True).preview(run).messages
    queued = Envelope(notification=email.evolve(sender=former))
    site.stores.publisher.publish(*direct_to_queue(encode(queued, now=queued.first_queued)))
    site.until_state(email.id, "sent")
    assert [each["From"] for each in emails(site, who)] == ["new@example.com"]


def test_a_plain_message_counts_for_its_tenant_through_every_way_in(site, tenant, tmp_path):
    site.light.tenants.put(tenant, sender="Acme <acme@example.com>")
    who, rows = site.someone(), tmp_path / "rows.csv"
    rows.write_text(f"channel,recipient,body,tenant\nsms,{who.sms},file,{tenant}\n")
    site.light.send("email", who.email, subject="Hi", body="HTTP", tenant=tenant)
    with Client(site.settings) as client:
        client.send(Notification(channel="sms", recipient=who.sms, body="Python", tenant=tenant))
    cli(site, "send", "sms", who.sms, "--body", "command", "--tenant", tenant)
    cli(site, "send", "--file", str(rows), "--yes")
    beat, soon = site.deployment.start("beat"), datetime.now(UTC) + timedelta(seconds=1)
    site.light.send("sms", who.sms, body="schedule", tenant=tenant, send_at=soon)

    def used():
        rows = cli(site, "usage", "--per", "tenant", "--csv")
        return f"{tenant},sms,4," in rows and f"{tenant},email,1," in rows

    def found():
        listed = site.apps["shop"].call("GET", "notifications", params={"tenant": tenant})
        return [each["channel"] for each in listed.json()["notifications"]]

    eventually(lambda: len(site.accepted(who.sms)) == 4, "four SMS")
    beat.stop()
    eventually(used, "the usage")
    assert sorted(found()) == ["email", "sms"]
    assert "acme@" not in emails(site, who)[0]["From"]


def test_an_unknown_tenant_is_a_visible_failure(site, tenant):
    who, workflow = site.someone(), site.workflow(SMS_ONLY)
    with pytest.raises(InvalidRequest, match="there is no tenant"):
        site.light.send_to(who.id, workflow, {"code": "7"}, tenant=tenant)
    with pytest.raises(InvalidRequest, match="there is no tenant"):
        site.light.send("sms", who.sms, body="x", tenant=tenant)
    with pytest.raises(InvalidRequest, match="tenant: is not used by channel webhook"):
        site.light.send("webhook", "https://example.com/hook", body="x", tenant=tenant)
    site.send(who, workflow, tenant=tenant)
    assert site.until_archived(who.run, "failed").reason == "invalid"
    assert site.accepted(who.sms) == []
    cli(site, "tenant", "set", tenant)
    cli(site, "dead", "replay", who.run, "--yes")
    site.until_state(f"{who.run}:sms", "sent")


def test_a_key_needs_the_scope_and_the_sender(site, tenant):
    path, sender = f"tenants/{tenant}", {"sender": "acme@example.com"}
    assert problem(site.apps["old"].call("PUT", path, {})) == (403, "not-allowed")
    assert problem(site.apps["other"].call("PUT", path, sender)) == (403, "not-allowed")
    assert site.apps["trial"].call("PUT", path, {}).status_code == 200
    assert problem(site.apps["shop"].call("GET", path)) == (404, "not-found")
    site.light.tenants.put(tenant, **sender)
    run = {"channel": "person", "recipient": "u1", "template": site.workflow(EMAIL_ONLY)}
    run |= {"variables": {"code": "7"}, "tenant": tenant}
    assert problem(site.apps["old"].call("POST", "notifications", run)) == (403, "not-allowed")


@pytest.mark.parametrize(
    "fields",
    [
        {"color": "red;x:y"},
        {"logo_url": "http://example.com/a.png"},
        {"logo_url": 'https://example.com/"x'},
        {"name": "a\nb"},
        {"sender": "acme@elsewhere.example"},
        {"properties": {"Plan": "x"}},
        {"preferences": {"account": {"*": False}}},
    ],
)
def test_invalid_settings_are_refused(site, tenant, fields):
    with pytest.raises(InvalidNotification) as refused:
        Tenants.on(site.stores, by="test").put(tenant, **fields)
    assert refused.value.field == next(iter(fields))


def test_one_click_mutes_one_tenant_and_its_page_offers_all(site, tenant):
    who, workflow, second = site.someone("email"), site.workflow(EMAIL_ONLY), f"{tenant}-2"
    site.workflow(SMS_ONLY)
    site.light.tenants.put(tenant, **BRAND)
    site.light.tenants.put(second)
    site.send(who, workflow, tenant=tenant)
    url = emails(site, who)[0]["List-Unsubscribe"].strip(" <>")
    assert requests.post(url, data={"List-Unsubscribe": "One-Click"}, timeout=60).ok

    def outcomes(round):
        ids = [
            site.client.send_to(
                who.id, workflow, {"code": "7"}, id=f"{who.run}-{round}{n}", tenant=t
            )
            for n, t in enumerate((tenant, second, None))
        ]
        return [site.until_state(id, "routed", "skipped").state for id in ids]

    assert outcomes("a") == ["skipped", "routed", "routed"]
    page = requests.get(url, timeout=60)
    assert "Acme &lt;b&gt;" in page.text and "--brand: #ffdd00; --on-brand: #000" in page.text
    assert "img-src data: https://cdn.example.com;" in page.headers["Content-Security-Policy"]
    assert 'name="news.email"' in page.text and 'name="news.sms"' not in page.text
    assert "Example Cloud" not in page.text
    assert (
        "Example Cloud" in requests.get(site.light.links(who.id).preferences_url, timeout=60).text
    )
    assert requests.get(url.replace(tenant, second), timeout=60).status_code == 404

    assert 'value="for all"' in page.text
    assert "disabled" in requests.post(url, data={"action": "for all"}, timeout=60).text
    assert outcomes("b") == ["skipped"] * 3


def test_an_opt_out_for_a_tenant_outlasts_erasure_and_deletion(site, tenant):
    who = site.someone()
    site.light.tenants.put(tenant)
    site.people.set_preferences(
        who.id, {"news": {"*": False}, "offers": {"*": True}}, tenant=tenant
    )
    site.people.erase(who.id)
    site.light.tenants.delete(tenant)
    person = site.stores.people.get(who.id)
    assert [(each.category, each.enabled) for each in person.all_preferences] == [("news", False)]
    assert person.preference("news", "sms") is None


def test_digests_and_the_inbox_are_kept_apart(site, tenant):
    rule = f'always = ["inbox"]\n{DIGEST}\n{SMS_ONLY}'
    workflow, who = site.workflow(rule, files={"inbox.txt": "{{ code }}"}), site.someone()
    tenants, inbox = {"a": tenant, "b": f"{tenant}-2", "c": None}, site.light.inbox
    for name, each in tenants.items():
        if each:
            site.light.tenants.put(each)
        site.client.send_to(who.id, workflow, {"code": name}, id=who.run + name, tenant=each)
    eventually(lambda: inbox.unread_count(who.id) == 3, "three items")
    eventually(lambda: len(site.stores.digests.of_person(person_key(who.id))) == 3, "three digests")

    url = inbox.url(who.id, tenant=tenant)
    page = requests.get(url, timeout=60).json()
    assert ([(e["body"], e["tenant"]) for e in page["items"]], page["unread"]) == (
        [("a", tenant)],
        1,
    )
    foreign = requests.post(f"{url}/archive", json={"ids": [f"{who.run}b:inbox"]}, timeout=60)
    assert foreign.json() == {"changed": 0, "unread": 1}
    everything = requests.post(f"{url}/read", json={"all": True}, timeout=60)
    assert everything.json() == {"changed": 1, "unread": 0}
    assert requests.get(url.replace(f".{tenant}", ""), timeout=60).status_code == 403
    assert [inbox.unread_count(who.id, tenant=each) for each in tenants.values()] == [0, 1, 2]


def test_the_command_line_manages_tenants_and_the_archive_restores_them(site, tenant):
    cli(site, "tenant", "set", tenant, "--name", "Acme", "--property", "a=1", "--off", "news.sms")
    cli(site, "tenant", "set", tenant, "--property", "b=2", "--unset", "name")
    for wrong, problem_text in (
        (("--off", "news", "--unset", "preferences"), "--off: cannot be combined with --unset"),
        (("--logo-url", ""), "--logo-url: is empty; to remove the field, use --unset logo_url"),
    ):
        assert problem_text in site.deployment.cli("tenant", "set", tenant, *wrong).stderr
    shown = json.loads(cli(site, "tenant", "show", tenant, "--json"))
    assert (shown["name"], shown["properties"]) == (None, {"a": "1", "b": "2"})
    assert "news      sms      off     tenant" in cli(
        site, "person", "effective", "u1", "--tenant", tenant
    )

    eventually(lambda: len(site.stores.changes) == 0, "the changes are archived")
    prefix = site.settings.redis.prefix
    site.stores.redis.client.delete(f"{prefix}:tenant:{tenant}", f"{prefix}:tenants")
    restore(site.stores)
    assert shown in json.loads(cli(site, "tenant", "list", "--limit", "500", "--json"))["tenants"]
    cli(site, "tenant", "delete", tenant, "--yes")
    assert site.deployment.cli("tenant", "show", tenant).returncode == 1


def test_the_doctor_names_a_tenant_whose_sender_is_no_longer_allowed(site, tenant):
    site.stores.tenants.put(Tenant(id=tenant, sender="acme@elsewhere.example"), by="test")
    findings = doctor.check(doctor.gather(site.settings))
    (finding,) = (each for each in findings if "senders.allowed" in str(each))
    assert f"tenants: {tenant}" in str(finding)


def test_concurrent_updates_all_count_and_what_was_read_can_be_stored(site, tenant):
    shop, path = site.apps["shop"], f"tenants/{tenant}"
    site.light.tenants.put(tenant, sender="Acme <acme@example.com>")

    def add(number):
        return site.apps["other"].call("PATCH", path, {"properties": {f"p{number}": 1}}).status_code

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(add, range(21))) == [200] * 20 + [422]
    read = shop.call("GET", path).json()
    assert shop.call("PUT", path, read).json() == read
    assert problem(shop.call("PUT", f"{path}-2", read)) == (422, "invalid")
    assert problem(site.apps["other"].call("PATCH", path, read)) == (403, "not-allowed")


def test_only_a_url_that_was_made_for_it_shows_general_items(site, tenant):
    person, inbox = Someone().id, site.light.inbox
    fill_inbox(site.light, person, tenant)
    cli(site, "send", "inbox", person, "--body", "by command", "--tenant", tenant)
    narrow, wide = (inbox.url(person, tenant=tenant, with_general=each) for each in (False, True))
    eventually(lambda: requests.get(narrow, timeout=60).json()["unread"] == 2, "the item")
    assert requests.get(f"{narrow}?with_general=true", timeout=60).status_code == 422
    assert requests.get(wide, timeout=60).json()["unread"] == 3
    everything = {"ids": [each.id for each in inbox.list(person).items]}
    assert requests.post(f"{wide}/archive", json=everything, timeout=60).json()["changed"] == 3
    assert [each.body for each in inbox.list(person).items] == ["foreign"]


def test_a_scheduled_item_follows_its_tenant(site, tenant):
    person, gone = Someone().id, f"{tenant}-2"
    for each in (tenant, gone):
        site.light.tenants.put(each)
    ids = [
        site.light.send("inbox", person, body="x", tenant=e, send_at=LATER).id
        for e in (tenant, gone)
    ]
    site.light.tenants.delete(gone)
    site.light.tenants.put(gone)
    for id in ids:
        cli(site, "schedule", "fire", id, "--planned", LATER, "--early", "--yes")
    assert site.until_archived(ids[1], "skipped").reason == "tenant_deleted"
    (item,) = eventually(lambda: site.light.inbox.list(person).items, "the item")
    assert item.tenant == tenant


def test_a_workflow_can_require_a_tenant(site, tenant):
    files = {"inbox.txt": "{{ code }}", "link.txt": "/{{ tenant.id }}/x"}
    workflow, who = (
        site.workflow('requires_tenant = true\nalways = ["inbox"]', files=files),
        site.someone(),
    )
    assert workflow not in str(check_templates(site.config / "templates"))
    with pytest.raises(InvalidRequest, match="tenant: is required by the workflow"):
        site.light.send_to(who.id, workflow, {"code": "7"})
    site.light.tenants.put(tenant)
    site.light.send_to(who.id, workflow, {"code": "7"}, tenant=tenant)
    (item,) = eventually(lambda: site.light.inbox.list(who.id).items, "the item")
    assert item.link == f"/{tenant}/x"


def test_deleting_a_tenant_pauses_its_schedule_even_if_the_id_is_reused(site, tenant):
    who = site.someone()
    site.light.tenants.put(tenant)
    content = "--template", site.workflow(SMS_ONLY), "--var", "code=7", "--tenant", tenant
    cli(site, "schedule", "add", "report", "person", who.id, "--every", "1s", *content)
    site.light.tenants.delete(tenant)
    site.light.tenants.put(tenant)
    beat = site.deployment.start("beat")
    with Schedules(site.settings) as schedules:
        eventually(lambda: schedules.get("report").state == "paused", "the pause")
        assert schedules.get("report").position.runs == 0
        assert "its tenant was deleted" in cli(site, "schedule", "show", "report")
        schedules.resume("report")
        eventually(lambda: site.accepted(who.sms), "an SMS")
        schedules.remove("report")
    beat.stop()
