"""Support corrects addresses and preferences, and each page says what is true then."""

from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect

from notify import Tenants
from notify.core.directory.person import person_key
from notify.core.directory.replies import Reply
from notify.core.message import Envelope
from notify.testing.sandbox import Answer
from notify.web.console.person_paths import person_path
from tests.interfaces.console.configuring import configure
from tests.interfaces.console.forms import console_of, forms_of, links_of, submit, text_of
from tests.interfaces.console.operating import actions, archive, press, says
from tests.support.deployment import PROVIDERS, sms
from tests.support.waiting import eventually
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import check_page
from tests.support.workflows.people_site import CONTENT, Someone, people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

SMS, EMAIL = 'steps = [{ send = ["sms"] }]', 'steps = [{ send = ["email"] }]'
LOST = Answer(receipts="dead-number")


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    kept = 'breaker.enabled = false\n[content]\nkeep = "1d"\nuntemplated = true\n'
    providers = {"sms": PROVIDERS["sms"] + kept, "webhook": None}
    with people_site(tmp_path_factory.mktemp("site"), servers, providers=providers) as site:
        api = site.deployment.api(console=True)
        site.start_worker()
        site.deployment.archiver()
        Tenants.on(site.stores, by="test").put("acme")
        yield site
        assert "is broken" not in api.text(), api.text()


@pytest.fixture
def http(site):
    with console_of(site.deployment) as opened:
        yield opened


@pytest.fixture
def page(browser, site):
    with watched_page(browser, site.deployment.console_url) as opened:
        yield opened


def page_of(site, who):
    return person_path(site.stores, person_key(who.id))


def audit_of(site, who):
    return actions(site.deployment, f"person {person_key(who.id)[:8]}")


def kept(site, id, state):
    record = site.until_archived(id, state)
    eventually(lambda: site.stores.content.get(record, record.changed_at), "its content")
    return f"/notifications/{id}"


def letter_of(site, id):
    (row,) = eventually(lambda: site.stores.dead_letters.get(id), f"the letter of {id}")
    return f"/notifications/{id}/letters/{row.seq}"


def suppress(site, channel, address):
    site.stores.suppressions.add(channel, address, reason="recipient_refused", source="provider")


def test_a_dead_number_is_corrected_for_its_sms_and_its_person(site, page):
    who, right = site.someone(), Someone().sms
    site.sandbox.script(who.sms, LOST)
    site.send(who, site.workflow(SMS))
    page.goto(kept(site, f"{who.run}:sms", "undelivered"))
    eventually(lambda: site.stores.suppressions.get("sms", who.sms), "its suppression")
    page.reload()
    says(page, "also to a corrected address", "It can go only to a corrected address")
    check_page(page, "dead-number")
    press(page, "Send again")
    for wrong, problem in ("", "stopped as suppressed"), (who.email, "not a valid phone number"):
        page.get_by_label("Corrected phone number").fill(wrong)
        press(page, "Continue")
        says(page, problem)
    check_page(page, "dead-number-form")
    page.get_by_label("Corrected phone number").fill(right)
    press(page, "Continue")
    press(page, "Go back")
    expect(page.get_by_label("Corrected phone number")).to_have_value(right)
    press(page, "Continue")
    expect(page.get_by_label("Also store it")).to_be_checked()
    check_page(page, "dead-number-question")
    press(page, "Yes, send it again")
    says(page, "queued to be sent again", "phone number is now")
    eventually(lambda: site.accepted(right), "the corrected SMS")
    assert site.people.get(who.id).addresses["sms"] == right
    assert [action for action, _ in audit_of(site, who)] == ["person address"]

    page.get_by_role("searchbox").fill(who.sms)
    press(page, "Find")
    eventually(
        lambda: page.reload() and "Sent again: delivered" in page.inner_text("main"), "a sign"
    )
    check_page(page, "dead-number-search")


def test_a_bounced_person_gets_true_advice_and_a_new_address(site, page):
    who, right = site.someone(), Someone().email
    suppress(site, "email", who.email)
    site.send(who, site.workflow(EMAIL))
    letter = letter_of(site, who.run)
    site.until_archived(who.run, "failed")
    page.goto(page_of(site, who))
    says(page, "Correct the person's address, or remove its suppression", "It was accepted on")
    expect(page.get_by_role("link", name="Send again")).to_have_count(0)
    check_page(page, "bounced")
    page.goto(letter)
    expect(page.locator("#recipient")).to_have_count(0)
    press(page, "Continue")
    says(page, "It would fail again: email: the address is suppressed")
    check_page(page, "bounced-run")

    press(page, "the person’s page")
    press(page, "Correct the email address")
    page.get_by_label("New email address").fill(who.sms)
    press(page, "Store the email address")
    says(page, "not a valid email address")
    check_page(page, "address")
    page.get_by_label("New email address").fill(right)
    press(page, "Store the email address")
    says(page, "now has an address that is not suppressed")
    for button in "Send again", "Continue", "Yes, send it":
        press(page, button)
    eventually(lambda: site.accepted(right), "the email")
    assert audit_of(site, who) == [("person address", "email: both are masked as u***@example.com")]


def test_an_opt_out_for_one_tenant_is_named_and_can_be_lifted(site, page):
    who = site.someone()
    site.people.set_preferences(who.id, {"news": {"*": False}}, tenant="acme")
    page.goto(page_of(site, who))
    page.get_by_label("Choice").select_option("on")
    press(page, "Change…")
    says(page, "switched it off for acme. That wins")
    check_page(page, "preference-overruled")
    press(page, "Yes, change it")
    says(page, "Their opt-out for acme still applies")
    check_page(page, "preference-person")
    press(page, "Lift")
    says(page, "This can reverse an opt-out")
    check_page(page, "preference-lift")
    press(page, "Yes, change it")
    assert audit_of(site, who)[-1] == ("person preference", "news, all channels, for acme: default")
    site.send(who, site.workflow(EMAIL), tenant="acme")
    eventually(lambda: site.accepted(who.email), "the newsletter")


def test_an_old_question_does_not_undo_a_later_opt_out(site, http):
    who = site.someone()
    question = http.get(f"{page_of(site, who)}/preference?category=news&channel=*&choice=on")
    site.people.set_preferences(who.id, {"news": {"email": False}})
    question = submit(http, question)
    assert "set after you opened the page" in text_of(question)
    assert not site.people.get(who.id).preference("news", "email").enabled
    submit(http, question)
    assert site.people.get(who.id).preference("news", "email").enabled


def test_a_run_takes_no_recipient_and_a_secret_one_no_corrected_address(site, http):
    who, thief = site.someone(), Someone()
    suppress(site, "sms", who.sms)
    files = {"template.toml": f"secret = true\n{CONTENT['template.toml']}"}
    site.send(who, site.workflow(SMS, files=files))
    secret = letter_of(site, who.run)
    site.client.send_to(who.id, site.workflow(SMS), {"code": "7"}, id=who.id)
    ordinary = letter_of(site, who.id)
    for path in secret, ordinary:
        assert http.post(f"{path}/send", data={"recipient": thief.email}).status_code == 403
    submit(http, http.get(f"{page_of(site, who)}/address?channel=sms"), recipient=thief.sms)
    assert "must send a new one" in text_of(http.post(f"{secret}/send"))
    assert "Sent again." in text_of(http.post(f"{ordinary}/send"))
    assert site.stores.dead_letters.get(who.run)[0].state == "open"


def test_only_a_stored_persons_address_is_set_and_never_a_consent(site, http):
    who = site.someone("email")
    for channel, status in ("sms", 200), ("whatsapp", 404), ("zone", 404):
        form = {"channel": channel, "recipient": who.sms}
        assert http.post(f"{page_of(site, who)}/address", data=form).status_code == status
    site.people.erase(who.id)
    form = {"channel": "sms", "recipient": who.sms}
    assert http.post(f"{page_of(site, who)}/address", data=form).status_code == 404


def test_a_correction_is_stored_only_if_chosen_and_overrules_no_opt_out(site, http):
    who, other = site.someone(), Someone().sms
    site.send(who, site.workflow(SMS))
    path = kept(site, f"{who.run}:sms", "delivered")
    submit(http, submit(http, http.get(f"{path}/resend?edit=true"), recipient=other))
    eventually(lambda: site.accepted(other), "the copy")
    assert site.people.get(who.id).addresses["sms"] == who.sms
    assert (
        "Would send"
        in site.deployment.cli(
            "resend", f"{who.run}:sms", "--again", "--new-recipient", other
        ).stdout
    )
    site.people.set_preferences(who.id, {"news": {"sms": False}})
    assert "opted out" in text_of(
        http.post(f"{path}/resend", data={"number": 2, "recipient": other})
    )


def test_the_resend_page_does_not_show_another_tenants_stop(site, http):
    who = Someone()
    site.client.send(sms(recipient=who.sms, id=who.run))
    path = kept(site, who.run, "delivered")
    stop = {"channel": "sms", "provider": "own", "sender": who.sms, "keyword": "STOP", "stop": True}
    assert site.stores.suppressions.apply_reply(
        Reply(**stop, identity=who.id, at=datetime.now(UTC), tenant="acme")
    )
    for query in "", "?edit=true":
        assert "suppress" not in text_of(http.get(f"{path}/resend{query}"))


def test_an_expired_message_with_a_corrected_number_gets_its_checkbox(site, http):
    who, right, past = Someone(), Someone().sms, datetime.now(UTC) - timedelta(hours=1)
    late = sms(
        recipient=who.sms, id=who.run, created_at=past, expires_at=past + timedelta(minutes=1)
    )
    site.deployment.publish_raw(Envelope(notification=late, first_queued=past))
    form = submit(http, http.get(letter_of(site, who.run)), recipient=right)
    assert "Send it although it has expired" in text_of(form)
    submit(http, submit(http, form, late="true"))
    eventually(lambda: site.accepted(right), "the SMS")
    eventually(
        lambda: "Sent again: delivered" in text_of(http.post("/", data={"text": who.sms})), "a sign"
    )


def test_the_banner_goes_once_the_workflow_reaches_the_person(site, http):
    who, workflow = site.someone(), site.workflow(EMAIL)
    suppress(site, "email", who.email)
    site.send(who, workflow)
    letter_of(site, who.run)
    site.until_archived(who.run, "failed")
    link = next(e for e in links_of(http.get(page_of(site, who))) if e.startswith("/suppressions/"))
    back = submit(http, http.get(link))
    assert back.url.path == page_of(site, who) and "did not reach this person" in text_of(back)
    site.client.send_to(who.id, workflow, {"code": "7"})
    eventually(lambda: "did not reach" not in text_of(http.get(back.url)), "no banner")
    assert "so it can be replayed" in text_of(http.get(back.url))


def test_a_suppression_leads_back_only_within_the_console(site, http):
    suppress(site, "sms", Someone().sms)
    link = next(
        e for e in links_of(http.get("/suppressions")) if e.startswith("/suppressions/sms/")
    )
    (form,) = forms_of(http.get(link))
    assert (
        form.submit(http, follow=False, back="//a.invalid").headers["location"] == "/suppressions"
    )


def test_a_search_says_when_the_country_code_is_missing(site, http):
    for text in "212-555-0123", "4155550123", "(646) 555-0123", "(212) 555-0123":
        shown = text_of(http.post("/", data={"text": text}))
        assert "country code" in shown and "never have sent" not in shown, text
        said = site.deployment.cli("find", text)
        assert "country code" in said.stdout + said.stderr
    for text in "+12125550123", "0012125550123", "4711":
        assert "Nothing was found" in text_of(http.post("/", data={"text": text}))


def test_filters_are_trimmed_and_an_error_leads_back(site, page):
    archive(site.deployment, "padded", [1])
    page.goto("/dead?batch=padded%20")
    says(page, "1 dead letter")
    press(page, "Replay selected")
    check_page(page, "error")
    press(page, "Go back")
    says(page, "padded:1")
    page.get_by_role("searchbox").fill("212-555-0123")
    press(page, "Find")
    check_page(page, "country-code")


def test_a_test_of_a_workflow_refuses_an_address(site, http):
    form = {"channel": "person", "recipient": "typo@example.com"}
    assert "must be a person's id" in text_of(
        http.post(f"/templates/{site.workflow(SMS)}/test", data=form)
    )


def test_a_search_ends_with_its_login(site, http, request):
    password = site.deployment.cli("console-user", "set", "ann", "--role", "viewer").stdout.strip()
    configure(site.deployment, 'login = "users"')
    request.addfinalizer(lambda: configure(site.deployment, ""))
    http.post("/login", data={"name": "ann", "password": password})
    found = http.post("/", data={"text": "+491701117777"})
    assert "+491701117777" in http.get(found.url).text
    http.post("/logout")
    http.post("/login", data={"name": "ann", "password": password})
    assert "+491701117777" not in http.get(found.url).text
