"""Why did a person get nothing? The command line, the API and the console give the same answer."""

import csv
import html
import json
import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from notify_client import Client
from playwright.sync_api import expect

from notify import Schedules
from notify.core.directory.person import person_key
from notify.lookup.status import look_up
from notify.lookup.status_report import explained_report, format_status
from notify.testing.sandbox import Answer
from notify.testing.sandbox.push import example_device
from notify.web.console.person_paths import person_path
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import check_page
from tests.support.workflows.digests import FILES, send_item, write_digest
from tests.support.workflows.people_site import CATEGORIES, Someone, people_site, sms_then_email
from tests.support.workflows.waiting_places import make_due, quiet_now

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

SMS = 'steps = [{ send = ["sms"] }]'
BOTH = 'steps = [{ send = ["sms", "email"] }]'
REFUSED = Answer(smtp_stage="rcpt", smtp_reply="550 5.7.1 not wanted")
HELD = "held for quiet hours until"


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    push = (ROOT / "config/channels/optional/push.toml").read_text()
    channels = {"push": f"{push}\n[queues.normal]\nnice = 0\n"}
    with people_site(tmp_path_factory.mktemp("outcomes"), servers, channels) as site:
        site.shop = Application(site.deployment.api_url, site.deployment.api_key("shop"))
        site.deployment.api(console=True)
        site.start_worker()
        site.deployment.archiver()
        url = site.deployment.console_url
        with (
            httpx.Client(base_url=url, headers={"Origin": url}, timeout=30) as site.console,
            Schedules(site.settings) as site.schedules,
        ):
            yield site


@dataclass
class Status:
    """What ``notify status`` prints, as text and as JSON, and what the API answers."""

    text: str
    facts: dict
    http: dict

    @property
    def advice(self):
        return self.text.partition("What to do: ")[2]


def status(site, id, *words):
    """Waits until all front ends agree, and the text has these words."""

    def read():
        story = look_up(id, site.stores, site.schedules)
        text, http = format_status(story, [], []), site.shop.get(id).json()
        seen[:] = text, http
        agreed = http.get("explanation", "").startswith(story.headline)
        if agreed and http["state"] == story.state and all(each in text for each in words):
            return Status(text, explained_report(story), http)
        return None

    seen = []
    try:
        found = eventually(read, f"{id}: {words}")
    except AssertionError as error:
        error.add_note("\n".join(map(str, seen)))
        raise
    assert "notify.conditions" not in f"{found}"
    assert found.http["failed"] == found.facts["failed"]
    if found.facts["failed"] and found.advice.startswith("nothing"):
        assert found.facts["result"] in ("reached", "pending")
    return found


def page_text(site, path, *words):
    """Waits until a page of the console has these words."""

    def read():
        markup = site.console.get(path).text.partition("<main")[2]
        text = " ".join(html.unescape(re.sub("<.*?>", " ", markup, flags=re.S)).split())
        return text if all(each in text for each in words) else None

    return eventually(read, f"{path}: {words}")


def cli(site, *arguments):
    done = site.deployment.cli(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def someone(site, **fields):
    who = site.someone(**fields)
    who.run, who.page = f"shop:{who.run}", person_path(site.stores, person_key(who.id))
    return who


def items(site, who, workflow, count, topic=None):
    """Sends items, and returns their ids and, once they are routed, that of their digest."""
    ids = [f"{who.run}-{number}" for number in range(count)]
    for number, id in enumerate(ids):
        labels = {"notify.application": "shop", "doc": id}
        send_item(site, who, workflow, number, topic, id=id, labels=labels)
    for id in ids:
        site.until_archived(id, "routed")
    return ids, site.stores.digests.membership(ids[0]).digest.id


def retrying(site, who, workflow, **fields):
    """Sends a run whose SMS the gateway keeps failing, and returns the id of that SMS."""
    site.sandbox.script(who.sms, then=Answer(status=500))
    site.send(who, workflow, **fields)
    site.until_archived(f"{who.run}:sms", "waiting")
    return f"{who.run}:sms"


def test_a_run_shows_the_dead_letter_of_its_only_push(site):
    who = someone(site)
    device = example_device("android", who.id)
    site.people.add_device(who.id, device)
    error = {"error": {"code": 400, "status": "INVALID_ARGUMENT"}}
    site.sandbox.script(device, Answer(status=400, body=json.dumps(error)))
    site.send(who, site.workflow('steps = [{ send = ["push"] }]', files={"push.txt": "Hi"}))

    found = status(site, who.run, "it is dead letter")
    (push,) = found.http["failed"]
    (row,) = site.stores.dead_letters.get(push)
    assert found.http["state"] == "routed" and "push failed: " in found.http["explanation"]
    assert found.http["timeline"][-1]["dead_letter"] == row.seq
    assert found.advice.startswith(f"the push message {push} was not sent: ")
    assert "the workflow's template or in the person's address" in cli(site, "status", who.run)
    printed = json.loads(cli(site, "status", who.run, "--json"))
    assert (printed["failed"], printed["advice"]) == ([push], found.facts["advice"])
    assert Client(site.shop.url, site.shop.key).status(who.run).failed == [push]
    page = page_text(site, f"/notifications/{who.run}", "What to do The push message")
    assert "Open the dead letter" in page

    cli(site, "dead", "dismiss", str(row.seq), "--yes")
    status(site, who.run, "was not sent: an operator has dismissed it")


def test_a_message_that_cannot_be_built_is_not_hidden_by_its_sibling(site):
    who = someone(site)
    site.send(who, site.workflow(BOTH, files={"sms.txt": "x" * 5000 + "{{ code }}"}))
    found = status(site, who.run, "routed", "sms skipped: ", ":email: sent")
    assert "sms skipped: " in found.http["explanation"]
    assert found.advice.startswith("its SMS message could not be built")


def test_a_step_that_ends_without_a_fallback_is_not_called_well(site):
    who = someone(site)
    site.people.set_preferences(who.id, {"news": {"email": False}})
    site.sandbox.script(who.sms, Answer(receipts="none"))
    site.send(who, site.workflow(sms_then_email("delivered", "1s")))
    found = status(site, who.run, "routed", "not delivered within 1s")
    assert "email skipped: opted out of news" in found.http["explanation"]
    assert "no later step could be used" in found.advice


def test_a_failed_digest_shows_on_its_items(site):
    who, workflow = someone(site), write_digest(site, 'wait = "1h"')
    (item,), digest = items(site, who, workflow, 1)
    found = status(site, item, f"routed: its digest {digest} is collecting items until")
    due = site.stores.digests.get(digest).due
    assert (found.http["digest"], found.http["waiting"]["reason"]) == (digest, "digest")
    assert datetime.fromisoformat(found.http["waiting"]["until"]) == due
    assert "retry" not in page_text(site, f"/activity?template={workflow}", "Collecting items")

    site.people.update(who.id, email=None)
    make_due(site, digest)
    found = status(site, item, f"its digest {digest} failed: ", "it is dead letter")
    assert (found.http["state"], found.http["failed"]) == ("routed", [digest])
    assert "store an address" in found.advice and f"dead replay {digest}" in found.advice
    page_text(site, f"/notifications/{item}", "That digest failed", "What to do The digest")
    page_text(site, who.page, "Its digest failed The person has no usable address")
    assert f"{item}: routed: its digest {digest} failed" in cli(site, "find", f"person:{who.id}")
    assert f"Command: notify dead replay {digest}" in cli(site, "find", f"person:{who.id}")


def test_a_digest_that_cannot_be_rendered_blames_the_template(site):
    who = someone(site)
    too_long = {"sms.txt": "{% if count > 2 %}" + "x" * 5000 + "{% endif %}{{ code }}"}
    workflow = site.workflow(f'digest = {{ wait = "1h" }}\n{SMS}', files=too_long)
    ids = [f"{who.run}-{number}" for number in range(3)]
    for id in ids:
        site.client.send_to(who.id, workflow, {"code": "7"}, id=id)
    for id in ids:
        digest = site.until_archived(id, "routed").attempts[-1]["code"]
    make_due(site, digest)
    found = status(site, ids[0], "it is dead letter")
    assert "segments" in found.http["explanation"]
    assert "fix the template" in found.advice and f"dead replay {digest}" in found.advice
    assert "the program that published it" not in cli(site, "dead", "show", digest, "--json")


def test_an_item_is_cancelled_only_while_its_digest_is_open(site):
    who, workflow = someone(site), write_digest(site, 'wait = "1h"')
    (deleted, clicked, labelled, late), digest = items(site, who, workflow, 4)
    assert site.shop.cancel(deleted).status_code == 204
    page_text(site, f"/notifications/{clicked}", "Cancel it…")
    assert site.console.post(f"/notifications/{clicked}/cancel").status_code == 303
    cli(site, "cancel", "--label", f"doc={labelled}", "--yes")
    for id in deleted, clicked, labelled:
        found = status(site, id, f"{id}: cancelled")
        assert (found.http["digest"], found.http["waiting"]) == (None, None)
        assert "replay" not in found.advice and "collecting" not in found.text

    make_due(site, digest)
    site.until_state(digest, "routed")
    cli(site, "cancel", "--label", f"doc={late}", "--yes")
    assert status(site, late, "closed with 1 item", ":email: sent").http["state"] == "routed"
    assert site.console.post(f"/notifications/{late}/cancel").status_code == 400
    status(site, labelled, "cancelled, and taken out of its digest")
    status(site, digest, f"cancelled item: {deleted}", f"UTC  item: {late}")


def test_an_item_is_taken_out_of_a_closed_digest_that_has_rendered_nothing(site):
    who, workflow = someone(site), write_digest(site, 'wait = "1h"')
    send_item(site, who, workflow, 1, id=who.run)
    digest = eventually(lambda: site.stores.digests.membership(who.run), "it joins").digest
    site.stores.digests.close(digest.id, retention=600)
    assert site.shop.cancel(who.run).status_code == 204
    assert site.stores.digests.membership(who.run).withdrawn
    assert site.stores.digests.items(digest.id) == []
    site.until_archived(who.run, "cancelled")
    assert look_up(who.run, site.stores, site.schedules).state == "cancelled"


def items_of_two_versions(site, who):
    """Returns an item from before a template's edit, one from after it, and their digest."""
    workflow = write_digest(site, 'wait = "1h"')
    (old,), digest = items(site, who, workflow, 1, "b")
    folder, new = site.config / "templates" / workflow, f"{who.run}-new"
    variables = 'number = { type = "integer", sample = 1 }\nwho = { type = "line", sample = "b" }'
    (folder / "template.toml").write_text(f'description = "New"\n[variables]\n{variables}')
    (folder / "subject.txt").write_text("{{ who }}")
    site.reload()
    labels = {"notify.application": "shop"}
    site.client.send_to(who.id, workflow, {"number": 4, "who": "Bo"}, id=new, labels=labels)
    site.until_archived(new, "routed")
    return old, new, digest


def forget_move(site, digest, item):
    """An earlier release did not note which items it had moved to another part of a digest."""
    record = site.until_archived(digest, "routed")
    history = tuple(e | {"code": ""} if e["code"] == item else e for e in record.attempts)
    site.stores.records.add([replace(record, attempts=history, changed_at=datetime.now(UTC))])


def test_an_item_follows_the_part_of_a_split_digest_that_has_it(site):
    who = someone(site)
    old, new, digest = items_of_two_versions(site, who)
    site.sandbox.script(who.email, then=REFUSED)
    make_due(site, digest)

    part = f"{digest}-1"
    for item, own, other in (new, digest, old), (old, part, new):
        found = status(site, item, f"email {own}:email: failed")
        assert (found.http["digest"], found.http["failed"]) == (own, [f"{own}:email"])
        assert other not in status(site, own, f"item: {item}").text

    site.stores.redis.client.delete(f"{site.settings.redis.prefix}:digest-of:{old}")
    found = status(site, old, f"its digest {part} has finished")
    assert found.http["failed"] == [f"{part}:email"]

    forget_move(site, digest, old)
    found = status(site, old, "its digest was split, and one of these has it")
    assert found.http["failed"] == [f"{digest}:email", f"{part}:email"]
    assert found.facts["result"] == "missed"


def test_an_item_has_no_result_if_the_parts_that_may_have_it_differ(site):
    who = someone(site)
    old, _, digest = items_of_two_versions(site, who)
    site.sandbox.script(who.email, REFUSED)
    make_due(site, digest)
    site.until_archived(f"{digest}-1", "routed")
    site.stores.redis.client.delete(f"{site.settings.redis.prefix}:digest-of:{old}")
    forget_move(site, digest, old)

    found = status(site, old, "one of these has it", ":email: failed", ":email: sent")
    assert (found.facts["result"], len(found.http["failed"])) == (None, 1)


def test_a_held_message_is_no_attempt_and_no_retry(site, tmp_path):
    who, workflow = someone(site), site.workflow(SMS)
    sms = retrying(site, who, workflow)
    site.people.update(who.id, quiet=quiet_now())
    found = status(site, sms, f"{sms}: {HELD}", "the wait ends")
    tried = len(site.sandbox.received(who.sms))
    assert (found.http["waiting"]["reason"], found.http["reason"]) == ("quiet_hours", None)
    assert len(found.http["attempts"]) == tried
    assert "retr" not in found.advice and "is due" not in found.text
    of_run = status(site, who.run, f"routed: its workflow has finished; sms {HELD}")
    assert of_run.http["waiting"] == found.http["waiting"]
    assert "retry" not in page_text(site, f"/activity?template={workflow}", "Held for quiet")
    assert "retried" not in page_text(site, f"/notifications/{sms}", f"is {HELD}")

    site.sandbox.script(who.sms, then=Answer(status=400))
    site.people.update(who.id, quiet=None)
    text = status(site, sms, "archived as dead letter").text
    assert re.findall(r"attempt (\d+) through", text) == [str(n + 1) for n in range(tried + 1)]
    shown = cli(site, "dead", "show", sms, "--json", "--reveal")
    (letter,) = letters = json.loads(shown)
    assert (len(letter["attempts"]), len(letter["holds"])) == (tried + 1, 1), letters
    assert letter["provider"] == letter["attempts"][0]["provider"] and "conditions" not in shown
    cli(site, "dead", "export", "--id", sms, "--format", "csv", "--output", f"{tmp_path}/dead.csv")
    (row,) = csv.DictReader((tmp_path / "dead.csv").read_text().splitlines())
    assert row["attempts"] == str(tried + 1)
    (record,) = json.loads(cli(site, "find", sms, "--json"))["notifications"]
    assert len(record["attempts"]) == tried + 1


def test_what_expires_in_quiet_hours_says_so(site):
    asleep, tired, workflow = someone(site, quiet=quiet_now()), someone(site), site.workflow(SMS)
    expires_at = datetime.now(UTC) + timedelta(seconds=12)
    site.send(asleep, workflow, expires_at=expires_at)
    sms = retrying(site, tired, workflow, expires_at=expires_at)
    site.people.update(tired.id, quiet=quiet_now())
    expired = "it expired while it was held for quiet hours"
    for id in asleep.run, sms, tired.run:
        found = status(site, id, expired, "dead letter ")
        assert expired in found.http["explanation"] and "a later expiry" in found.advice
        assert not found.advice.startswith("nothing")
        page_text(site, f"/notifications/{id}", expired[1:])


def test_a_message_to_a_former_address_needs_a_new_recipient(site):
    alone, watched, new = someone(site), someone(site), Someone()
    sms = retrying(site, alone, site.workflow(SMS))
    skipped = retrying(site, watched, site.workflow(sms_then_email()))
    for who in alone, watched:
        site.people.update(who.id, sms=None)

    found = status(site, alone.run, "no longer belongs to the person", "it is dead letter")
    assert found.facts["advice"]["command"] == f"notify dead replay {sms} --new-recipient ADDRESS"
    assert "store an address" not in status(site, sms).advice
    cli(site, "dead", "replay", sms, "--new-recipient", new.sms, "--yes")
    assert status(site, alone.run, f"sms {sms}: delivered").advice == "nothing"

    found = status(site, watched.run, "sms skipped: the address no longer", "Result: reached")
    assert found.http["failed"] == [skipped] and "the person was reached" in found.advice


def test_a_run_in_a_removed_category_can_be_replayed_once_it_is_back(site):
    who, file = someone(site, quiet=quiet_now()), site.config / "categories.toml"
    with_offers = f'{CATEGORIES}[offers]\ntitle = "Offers"\n'
    file.write_text(with_offers)
    site.reload()
    site.send(who, site.workflow(SMS, "offers"))
    site.until_archived(who.run, "waiting")
    file.write_text(CATEGORIES)
    found = status(site, who.run, "add the category to categories.toml again")

    file.write_text(with_offers)
    site.people.update(who.id, quiet=None)
    cli(site, *found.facts["advice"]["command"].split()[1:], "--yes")
    status(site, who.run, "routed: its workflow has finished\n", "What to do: nothing")


def test_the_page_of_a_person_explains_each_run_and_changes_a_preference(site, browser):
    who = someone(site)
    first = who.run

    def send(suffix, text, **fields):
        who.run = f"{first}-{suffix}"
        site.send(who, site.workflow(text), **fields)
        return who.run

    site.sandbox.script(who.email, REFUSED)
    status(site, failed := send("failed", BOTH), "it is dead letter", ":sms: delivered")
    site.sandbox.script(who.sms, Answer(receipts="none"))
    step = status(site, send("step", sms_then_email("delivered")), "SMS message to be delivered")
    assert step.http["waiting"]["reason"] == "step"
    site.people.set_preferences(who.id, {"news": {"email": False}})
    site.until_archived(skipped := send("skipped", BOTH), "routed")
    site.until_archived(held := send("held", SMS, to={"quiet": quiet_now()}), "waiting")
    who.run = f"{first}-item"
    (item,), _ = items(
        site, who, site.workflow(f'digest = {{ wait = "1h" }}\n{SMS}', files=FILES), 1
    )
    workflow, later = site.workflow(SMS), f"{first}-later"
    run = {"channel": "person", "recipient": who.id}
    at = datetime(datetime.now(UTC).year + 1, 7, 1, 9, tzinfo=UTC)
    site.schedules.send_at(site.client.render(workflow, {"code": "7"}, id=later, **run), at)
    weekly = run | {"template": workflow, "variables": {"code": "7"}, "cron": "0 9 * * MON"}
    site.schedules.add("weekly", weekly | {"zone": "UTC"})

    said = [
        f"{failed}: routed: its workflow has finished; email failed: ",
        "email skipped: opted out of news",
        "SMS message to be delivered",
        f"{held}: {HELD}",
        "is collecting items until",
        f"{at:%Y-%m-%d %H:%M}",
        "The schedule weekly sends to them",
    ]
    for text in f"person:{who.id}", who.email:
        eventually(lambda t=text: all(map(cli(site, "find", t).__contains__, said)), "all is said")
    first_lines = cli(site, "find", f"person:{who.id}").partition("\n\n")[0].splitlines()
    (reason,) = (each for each in first_lines if "email skipped: opted out of news" in each)
    assert first_lines[0] == "Skipped or failed:" and len(reason) < 100
    found = json.loads(cli(site, "find", f"person:{who.id}", "--json"))
    assert {each["id"]: each.get("failed") for each in found["notifications"]}[failed]
    assert datetime.fromisoformat(found["unrecorded"][0]["send_at"]) == at

    with watched_page(browser, site.deployment.console_url) as page:

        def shows_all():
            page.goto(who.page)
            return all(
                text in " ".join(page.get_by_role("row", name=id).inner_text().split())
                for id, text in (
                    (later, f"scheduled 1 Jul {at.year}"),
                    ("weekly", "Monday"),
                    (failed, "Email failed"),
                    (skipped, "Email skipped Opted out of news"),
                    (f"{first}-step", "for the SMS message to be delivered"),
                    (held, "Held for quiet hours until"),
                    (item, "Its digest waiting Collecting items until"),
                )
            )

        eventually(shows_all, "the page explains each run")
        check_page(page, "person-runs")

        page.get_by_label("Category").select_option("news")
        page.get_by_label("Channel").select_option("email")
        page.get_by_label("Choice").select_option("on")
        page.get_by_role("button", name="Change…").click()
        expect(page.locator("main")).to_contain_text("This can reverse an opt-out")
        check_page(page, "preference")
        assert not site.people.get(who.id).preference("news", "email").enabled
        page.get_by_role("button", name="Yes, change it").click()
        expect(page.get_by_role("row", name="news Email on")).to_be_visible()
        page.goto("/activity?state=waiting")
        check_page(page, "activity-waiting")
    assert site.people.get(who.id).preference("news", "email").enabled
    audit = page_text(site, "/actions", "person preference", "news, email: on")
    assert f"person {person_key(who.id)[:8]}" in audit and who.id not in audit


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"category": "account"}, "required category"),
        ({"category": "gossip"}, "gossip"),
        ({"channel": "fax"}, "channel"),
        ({"choice": "maybe"}, "choice"),
    ],
)
def test_an_impossible_preference_is_refused_with_its_cause(site, fields, problem):
    who = someone(site)
    form = {"category": "news", "channel": "*", "choice": "off"}
    answer = site.console.post(f"{who.page}/preference", data=form | fields)
    assert answer.status_code == 400 and problem in answer.text.lower()
    assert site.people.get(who.id).preferences == ()
    assert site.console.post(f"/people/{'A' * 22}/preference", data=form).status_code == 404
