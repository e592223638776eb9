"""Conditions and ``channels`` decide what a run sends, and its status says so."""

import json
from datetime import UTC, datetime, timedelta
from html import unescape
from unittest.mock import patch

import pytest
import requests
from notify_client import Client, InvalidRequest

from notify import Tenants
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.schedules.schedule import notification
from notify.stores.directory.loss_watch import RestoreWatch
from notify.workflows.preview import preview_run
from notify.workflows.router import Router
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import CONTENT, write_workflow
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

CODE = {"code": "7"}
FILES = {"inbox.txt": "Hello", "json.json": "{}"}
YES, NO, ERROR = "code == '7'", "person.properties.paid", "person.properties.summary > 1"
INBOX, DIGEST = 'always = ["inbox"]\n', 'digest = { wait = "1m" }\n'
FREQUENCIES = """digest = [
  { wait = "7h", if = "person.properties.summary == 'weekly'" },
  { wait = "1h", if = "person.properties.summary == 'daily'" },
]
"""


def steps(until="sent", **conditions):
    """A step for each channel, with its condition unless that is empty."""
    keys = [f'send = ["{c}"]' + (e and f', if = "{e}"') for c, e in conditions.items()]
    return "steps = [{ " + f', until = "{until}", wait = "5m" }}, {{ '.join(keys) + " }]\n"


EMAIL, BOTH = steps(email=""), steps(sms="", email="")
REACHED, EXCLUDED = "routed reached None", "skipped not_wanted excluded"
# The workflow, the run's channels, what arrives, and the state, the result and its cause.
CASES = {
    "true": (steps(sms=YES, email=""), None, "sms", REACHED),
    "false": (steps(sms=NO, email=""), None, "email", REACHED),
    "always true": (steps(sms="code == '1' or '2'", email=""), None, "sms", REACHED),
    "tenant": (steps(sms="tenant.properties.plan == 'pro'", email=""), None, "sms", REACHED),
    "all false": (steps(sms=NO, email=NO), None, "", EXCLUDED),
    "the remaining step keeps its until": (
        steps("delivered", sms="", email=""),
        ["sms"],
        "sms",
        "routed unknown not_confirmed",
    ),
    "false, no address": (steps(webhook=NO), None, "", EXCLUDED),
    "the rest has no address": (steps(sms=NO, webhook=""), None, "", "failed missed no_address"),
    "always remains": (INBOX + steps(sms=NO), None, "inbox", REACHED),
    "error": (steps(sms=ERROR, email=""), None, "", "failed missed invalid"),
    "error in the fallback": (steps(sms="", email=ERROR), None, "sms", REACHED),
    "error, no address": (steps(webhook=ERROR, email=""), None, "email", REACHED),
    "error after no address": (steps(webhook="", email=ERROR), None, "", "failed missed invalid"),
    "digest, error in the fallback": (DIGEST + steps(sms="", email=ERROR), None, "sms", REACHED),
    "error not needed": (steps(sms="", email="", inbox=ERROR), None, "sms", REACHED),
    "narrowed": (INBOX + steps(sms=ERROR, email=""), ["email", "push"], "email", REACHED),
    "narrowed to always": (INBOX + BOTH, ["inbox"], "inbox", REACHED),
    "never widened": (INBOX + EMAIL, ["sms"], "", EXCLUDED),
    "no condition overruled": (steps(sms=NO, email=""), ["sms"], "", EXCLUDED),
    "to no address": (steps(sms="", webhook=""), ["webhook"], "", "failed missed no_address"),
    "digest inherits": (DIGEST + BOTH, ["email"], "email", REACHED),
    "no use for a digest": (DIGEST + EMAIL, ["sms"], "", EXCLUDED),
    "digest, false": (DIGEST + steps(sms=NO), None, "", "routed not_wanted excluded"),
    "digest, always remains": (DIGEST + INBOX + steps(sms=NO), None, "inbox", REACHED),
    "digest, error": (
        *(f'{EMAIL}digest = {{ wait = "1m", if = "{ERROR}" }}', None),
        *("", "failed missed invalid"),
    ),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600, 3600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("conditions"), servers, **options) as site:
        Tenants.on(site.stores, by="test").put("acme", properties={"plan": "pro"})
        site.deployment.api(console=True)
        yield site


@pytest.fixture
def notify(site):
    with stepped_notify(site) as notify:
        yield notify


def send(notify, who, workflow, suffix="", **fields):
    return notify.client().send_to(who.id, workflow, CODE, id=f"shop:{who.run}{suffix}", **fields)


def work(notify, minutes=10_000):
    """Delivers what is due within so many minutes, and returns the messages that were sent."""
    queues, sent = notify.queues, []
    end = queues.time + timedelta(minutes=minutes)
    while due := [each for each in queues.waiting if each[0] <= end]:
        queues.waiting.remove(first := min(due, key=lambda each: each[0]))
        queues.time = max(queues.time, first[0])
        if notify.deliver(first[1])[1]:
            sent.append(first[1].notification)
    notify.archive()
    return sent


def channels_of(messages):
    return " ".join(each.channel for each in messages)


def set_properties(site, who, **properties):
    site.people.update(who.id, properties=properties)


@pytest.mark.promise
@pytest.mark.parametrize("name", CASES)
def test_what_arrives_and_the_result(site, notify, name):
    text, channels, arriving, outcome = CASES[name]
    who = site.someone(properties={"summary": "private"})
    fields = {"id": f"shop:{who.run}", "people": [who.id], "channels": channels, "tenant": "acme"}
    id = notify.client().broadcast(site.workflow(text, files=FILES), CODE, **fields)
    assert channels_of(work(notify)) == arriving
    status = site.shop.get(run_id(id, person_key(who.id))).json()
    whole = site.shop.call("GET", f"broadcasts/{id}").json()
    assert "{state} {result} {result_cause}".format(**status) == outcome
    assert whole["results"][status["result"]] == 1
    is_in_doubt = "missed" in outcome or "unknown" in outcome
    assert status["needs_attention"] == whole["needs_attention"] == is_in_doubt
    assert "private" not in json.dumps(status)
    assert (ERROR in status["explanation"]) == ("invalid" in outcome)


@pytest.mark.promise
@pytest.mark.parametrize(("paid", "arriving"), [(True, "sms email"), (False, "sms")])
def test_the_fallbacks_answer_is_final_and_decides_the_expiry(site, notify, paid, arriving):
    who = site.someone(properties={"paid": paid})
    send(notify, who, site.workflow(steps("delivered", sms="", email=NO)))
    (sms,) = work(notify, 0)
    set_properties(site, who, paid=not paid)
    assert (bool(sms.expires_at), channels_of([sms, *work(notify)])) == (paid, arriving)


@pytest.mark.promise
@pytest.mark.parametrize(("later", "arriving"), [("many", ""), ("12", "email"), (0, "inbox")])
def test_an_error_in_the_fallback_matters_only_at_its_step(site, notify, later, arriving):
    who = site.someone(properties={"summary": "many"})
    workflow = site.workflow(steps("delivered", sms="", email=ERROR, inbox=""), files=FILES)
    id = send(notify, who, workflow)
    shown = preview_run(notify.queues.waiting[0][1].notification, site.settings, notify.stores)
    assert [ERROR in each.get("error", "") for each in shown["steps"]] == [False, True, False]
    (sms,) = work(notify, 0)
    set_properties(site, who, summary=later)
    assert (sms.expires_at, channels_of(work(notify)[:1])) == (None, arriving)
    status = site.shop.get(id).json()
    assert status["state"] == ("routed" if arriving else "failed")
    assert (f"in the condition {ERROR}" in status["explanation"]) == (not arriving)
    assert [each["cause"] for each in status["timeline"]].count("condition_error") == 1


def test_a_waiting_run_is_shown_however_many_follow_it(site, notify):
    who, plain = site.someone(), site.workflow(steps(sms=NO))
    id = send(notify, who, workflow := site.workflow(steps("delivered", sms="", email="")))
    for number in range(21):
        send(notify, who, plain, f"-{number}")
    work(notify, 0)
    shown = site.deployment.cli("find", f"person:{who.id}", "--limit", "2").stdout
    assert f"The older run {id} is waiting" in shown
    url = site.deployment.console_url
    page = requests.post(url, {"text": who.id}, headers={"Origin": url}, timeout=60)
    assert f"An older run of {workflow}</a> is waiting" in page.text


def test_a_condition_beyond_the_fallback_is_evaluated_later(site, notify):
    who = site.someone()
    send(notify, who, site.workflow(steps("delivered", sms="", email="", inbox=NO), files=FILES))
    work(notify, 0)
    set_properties(site, who, paid=True)
    assert channels_of(work(notify)) == "email inbox"


def test_a_false_step_does_not_wait_for_a_read(site, notify):
    workflow = site.workflow(INBOX + steps("read", sms=NO, email=""), files=FILES)
    send(notify, site.someone(), workflow)
    assert channels_of(work(notify, 0)) == "inbox email"


@pytest.mark.promise
def test_an_item_joins_the_digest_of_its_time_and_an_open_digest_keeps_its_own(site, notify):
    who = site.someone()
    workflow = site.workflow(FREQUENCIES + BOTH, files={"sms.txt": "{{ count }}"})
    for number, summary in enumerate(("weekly", "daily", "weekly", None, "weekly", "daily")):
        set_properties(site, who, summary=summary)
        send(notify, who, workflow, f"-{number}")
        assert [each.body for each in work(notify, 0)] == ([] if summary else ["1"])
    send(notify, who, workflow, channels=["sms"])
    assert sorted(each.body for each in work(notify, 6 * 60)) == ["1", "2"]
    assert [each.body for each in work(notify)] == ["3"]


@pytest.mark.promise
@pytest.mark.parametrize(("first", "then"), [("daily", None), (None, "daily")])
def test_a_crash_and_a_change_cannot_both_digest_and_send_an_item(site, notify, first, then):
    who = site.someone(properties={"summary": first})
    id = send(notify, who, site.workflow(FREQUENCIES + EMAIL))
    router, envelope = Router(site.settings, notify.stores), notify.queues.waiting[0][1]
    router.evaluate(envelope, router.read(envelope.notification))  # its outcome is not recorded
    set_properties(site, who, summary=then)
    assert [each.id.startswith(id) for each in work(notify)] == [first is None]
    causes = {each["cause"] for each in site.shop.get(id).json()["timeline"]}
    assert causes & {"digest_chosen", "no_digest"} == {"digest_chosen" if first else "no_digest"}


def test_a_digest_can_be_read_and_cancelled_as_soon_as_its_item_names_it(site, notify):
    id = send(
        notify, site.someone(), site.workflow(DIGEST + EMAIL), labels={"notify.application": "shop"}
    )
    notify.deliver(notify.queues.waiting.pop()[1])
    digest = site.shop.get(id).json()["digest"]
    assert "{kind} {state}".format(**site.shop.get(digest).json()) == "digest queued"
    assert site.shop.call("DELETE", f"notifications/{digest}").status_code == 204
    assert site.shop.get(digest).json()["state"] == "cancelled"
    assert work(notify) == []
    assert site.shop.get(id).json()["result"] == "not_wanted"


def test_an_item_without_a_digest_gets_its_templates_expiry(site, notify):
    files = {"template.toml": 'expires_after = "1h"\n' + CONTENT["template.toml"]}
    send(notify, site.someone(), site.workflow(FREQUENCIES + EMAIL, files=files))
    assert [bool(each.expires_at) for each in work(notify)] == [True]


@pytest.mark.parametrize(
    ("text", "priority"), [(steps(sms=NO, email=""), "urgent"), (FREQUENCIES + BOTH, "normal")]
)
def test_conditions_wait_while_the_directory_is_restored(site, notify, text, priority):
    who = site.someone()
    send(notify, who, site.workflow(text), priority=priority)
    with patch.object(RestoreWatch, "waiting", property(bool, lambda *_: None), create=True):
        notify.deliver(notify.queues.waiting.pop()[1])
    assert [each.notification.channel for _, each in notify.queues.waiting] == ["person"]
    set_properties(site, who, paid=True, summary="daily")
    assert channels_of(work(notify)) == "sms"


@pytest.mark.parametrize(("condition", "arriving"), [("vip", "sms"), ("code != '7'", "email")])
def test_a_run_keeps_its_steps_only_if_it_lacks_a_tested_variable(
    site, notify, condition, arriving
):
    workflow = site.workflow(steps(sms=YES, email=""))
    send(notify, site.someone(), workflow)
    declared = CONTENT["template.toml"] + '[variables.vip]\ntype = "line"\nsample = "a"'
    files = {"template.toml": declared, "sms.txt": "{{ vip }}"}
    write_workflow(site.config, workflow, steps(sms=condition, email=""), files=files)
    assert channels_of(work(notify)) == arriving


def test_timelines_and_previews_name_the_conditions(site, notify):
    who, cli = site.someone(properties={"summary": "daily"}), site.deployment.cli
    workflow = site.workflow(FREQUENCIES + steps(sms=NO, email="not tenant"))
    id = send(notify, who, workflow)
    work(notify)

    def page(path):
        return unescape(requests.get(f"{site.deployment.console_url}/{path}", timeout=60).text)

    for shown in (site.shop.get(id).text, cli("status", id).stdout, page(f"notifications/{id}")):
        assert "the condition person.properties.summary == 'daily' is true" in shown
        assert f"the condition {NO} is false" in shown
        assert "the condition not tenant is true" in shown
    assert page(f"templates/{workflow}").count("with the samples: false") == 4

    person = {"properties": {"summary": "daily"}}
    render = (
        "template",
        "render",
        workflow,
        "--sample",
        "--tenant={}",
        "--person",
        json.dumps(person),
    )
    assert f"--- steps.1: if {NO}\nfalse\n" in cli(*render).stdout
    run = cli("send", "person", who.id, "--template", workflow, "--var=code=7", "--preview")
    with Client(site.shop.url, site.shop.key) as client:
        preview = client.preview(workflow, "sms", CODE, person=person, tenant={})
    printed = [json.loads(each.stdout)["conditions"] for each in (run, cli(*render, "--json"))]
    for found in (*printed, preview.conditions):
        results = {each["key"]: each["result"] for each in found}
        assert results == {"digest.1": False, "digest.2": True, "steps.1": False, "steps.2": True}


def test_a_broadcast_for_later_keeps_its_channels_and_conditions(site, notify):
    workflow, at = site.workflow(steps(sms=NO)), datetime.now(UTC) + timedelta(days=1)
    with Client(site.shop.url, site.shop.key) as client:
        accepted = client.broadcast(workflow, CODE, topics=["a"], channels=["sms"], send_at=at)
        with pytest.raises(InvalidRequest, match="channels"):
            client.send_to("u1", workflow, CODE, channels=[])
        with pytest.raises(InvalidRequest, match="is not used by channel sms"):
            client.send("sms", "+491701234567", body="Hello", channels=["sms"])
    assert site.shop.send(channels=None).status_code == 202
    options = "--topic=a", "--var=code=7", "--channels=sms", f"--at={at.isoformat()}"
    printed = site.deployment.cli("broadcast", "send", workflow, *options).stdout.strip()
    for id in (accepted.id, printed):
        fired = notification(notify.schedules.get(id).schedule, at, notify.schedules.templates)
        assert (fired.channels, fired.conditional) == (("sms",), True)
