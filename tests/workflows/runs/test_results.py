"""Whether the person was reached: a status, the stored result and the broadcast all agree."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NamedTuple

import pytest

from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.lookup import broadcast_counts
from notify.lookup.broadcasts import broadcast_status
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.runs import FixedStep
from notify.testing.sandbox import Answer
from notify.workflows import fan_out
from tests.support.web.api_client import Application, problem
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import sms_then_email
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

EMAIL = 'steps = [{ send = ["email"] }]'
FALLBACK, CONFIRMED = sms_then_email("sent", "5m"), sms_then_email("delivered", "5m")
WITH_SMS, DIGEST = 'always = ["sms"]\n', 'digest = { wait = "1m" }\n'
TO_WEBHOOK = """steps = [
  { send = ["email"], until = "delivered", wait = "5m" }, { send = ["webhook"] }]"""
FILES = {"json.json": "{}"}
REFUSED = Answer(status=400, smtp_stage="dot", smtp_reply="554 5.6.0 Content refused")


class Case(NamedTuple):
    workflow: str
    result: str
    cause: str | None = None
    attention: bool = False
    has: tuple[str, ...] = ("sms", "email")
    refused: tuple[str, ...] = ()
    off: tuple[str, ...] = ()
    receipt: str = ""
    """For the SMS, after the run has ended."""
    stop: bool = False
    category: str = "news"
    is_slow: bool = False
    """Whether messages stay queued until the run has ended."""


BACKWARDS = 'steps = [{ send = ["email"], until = "sent", wait = "5m" }, { send = ["sms"] }]'
WITH_EMAIL = 'always = ["email"]\n' + FALLBACK.replace("email", "webhook")
SMS, MAIL = ("sms",), ("email",)
CASES = {
    "first step": Case(FALLBACK, "reached"),
    "fallback": Case(BACKWARDS, "reached", refused=MAIL),
    "no fallback": Case(BACKWARDS, "missed", "refused", True, has=MAIL, refused=MAIL),
    "no address": Case(EMAIL, "missed", "no_address", True, has=SMS),
    "opted out": Case(FALLBACK, "not_wanted", "opted_out", off=("*",)),
    "stop": Case(FALLBACK, "not_wanted", "opted_out", has=SMS, stop=True),
    "stop, required": Case(FALLBACK, "missed", "blocked", True, SMS, stop=True, category="account"),
    "no receipt": Case(CONFIRMED, "unknown", "not_confirmed", True, has=SMS),
    "late receipt": Case(CONFIRMED, "reached", has=SMS, receipt="delivered"),
    "late bounce": Case(FALLBACK, "missed", "undelivered", True, receipt="undelivered"),
    "late success": Case(FALLBACK, "reached", has=SMS, is_slow=True),
    "always excuses no step": Case(
        WITH_SMS + TO_WEBHOOK, "unknown", "not_confirmed", True, receipt="delivered"
    ),
    "always, steps off": Case(WITH_SMS + EMAIL, "reached", off=MAIL),
    "always, no steps": Case(WITH_SMS, "reached"),
    "always fails": Case(WITH_EMAIL, "reached", None, True, refused=MAIL),
    "digest": Case(DIGEST + BACKWARDS, "reached", refused=MAIL),
    "digest fails": Case(DIGEST + WITH_SMS + EMAIL, "missed", "refused", True, refused=MAIL),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("results"), servers, **options) as site:
        deployment = site.deployment
        site.apps = {
            name: Application(deployment.api_url, deployment.api_key(name, *scopes.split()))
            for name, scopes in {
                "reader": "--scope read",
                "editor": "--scope people",
                "other": "--scope read --scope people --scope broadcast",
            }.items()
        }
        deployment.api()
        yield site


@pytest.fixture(scope="module")
def notify(site):
    with stepped_notify(site) as notify:
        yield notify


@pytest.fixture(params=["reworded", "as in 0.5"])
def wording(request, monkeypatch):
    """Stores every history either without its sentences, or with nothing but its sentences."""
    entry_json, step_json = HistoryEntry.to_json, FixedStep.to_json

    def entry(own):
        if request.param == "as in 0.5":
            return entry_json(replace(own, event_fields={}))
        fields = {**own.event_fields, "why": "other words"}
        return entry_json(replace(own, detail="other words", event_fields=fields))

    def step(own):
        if request.param == "as in 0.5":
            return step_json(replace(own, event_fields=[]))
        return step_json(replace(own, events=[[e[0], "other words", e[2]] for e in own.events]))

    monkeypatch.setattr(HistoryEntry, "to_json", entry)
    monkeypatch.setattr(FixedStep, "to_json", step)
    return request.param


def work(notify, refused=(), channel=None):
    """Delivers all that waits, or that of one channel, and archives after each delivery."""
    queues = notify.queues
    while due := [e for e in queues.waiting if channel in (None, e[1].notification.channel)]:
        queues.waiting.remove(first := min(due, key=lambda each: each[0]))
        queues.time = max(queues.time, first[0])
        for recipient in refused:
            notify.site.sandbox.script(recipient, then=REFUSED)
        notify.deliver(first[1])
        notify.archive()


def broadcast(notify, workflow, people, **fields):
    id = f"shop:to-{people[0]}"
    notify.client().broadcast(workflow, {"code": "7"}, people=people, id=id, **fields)
    return id


def status_of(site, id):
    return json.loads(site.deployment.cli("status", id, "--json").stdout)


def get(site, path):
    response = site.shop.call("GET", path)
    assert response.ok, response.text
    return response.json()


@pytest.mark.promise
@pytest.mark.parametrize("name", CASES)
def test_the_result_does_not_depend_on_the_wording(site, notify, wording, name):
    case = CASES[name]
    if case.cause == "blocked" and wording == "as in 0.5":  # which did not note the category
        case = case._replace(result="not_wanted", cause="opted_out", attention=False)
    who = site.someone(*case.has)
    if case.off:
        site.people.set_preferences(who.id, {"news": dict.fromkeys(case.off, False)})
    if case.stop:
        added = site.deployment.cli("suppression", "add", "sms", who.sms, "--reason", "opted_out")
        assert added.returncode == 0, added.stderr
    id = broadcast(notify, site.workflow(case.workflow, case.category, FILES), [who.id])
    run = run_id(id, person_key(who.id))
    if case.is_slow:
        work(notify, channel="person")
        waiting = get(site, f"broadcasts/{id}")
        assert (waiting["results"]["pending"], waiting["needs_attention"]) == (1, False)
        assert "reached 0 of 1; pending: 1" in waiting["explanation"]
    work(notify, [getattr(who, each) for each in case.refused])
    if case.receipt:
        sms, now = site.stores.records.get(f"{run}:sms")[0], datetime.now(UTC)
        about = {"id": sms.id, "channel": "sms", "provider": sms.provider}
        receipt = DeliveryReceipt(
            **about, state=ReceiptState(case.receipt), at=now, received_at=now
        )
        site.stores.records.add_receipts([receipt])
        assert get(site, f"broadcasts/{id}")["needs_attention"] == case.attention
        notify.archive()

    status, whole = get(site, f"notifications/{run}"), get(site, f"broadcasts/{id}")
    printed = status_of(site, run)
    listed = get(site, f"notifications?result={case.result}&label=notify.broadcast={id}")
    assert [
        (e["result"], e["result_cause"]) for e in (status, printed, *listed["notifications"])
    ] == [(case.result, case.cause)] * 3
    assert {name: n for name, n in whole["results"].items() if n} == {case.result: 1}
    flags = (
        status["needs_attention"],
        whole["needs_attention"],
        printed["advice"]["calls_for_action"],
    )
    assert flags == (case.attention,) * 3


def test_a_wait_and_a_failure_are_explained_whatever_their_wording(site, notify, wording):
    who = site.someone()
    notify.client().send_to(
        who.id, site.workflow(DIGEST + EMAIL), {"code": "7"}, id=f"shop:{who.run}"
    )
    for _ in ("item", "digest"):
        notify.deliver(notify.queues.waiting.pop()[1])
    status = get(site, f"notifications/{who.run}")
    assert (status["result"], status["waiting"]["reason"]) == ("pending", "digest")
    notify.archive()
    site.stores.records.purge(datetime.now(UTC) + timedelta(days=1))
    redis = site.stores.redis.client
    redis.delete(*redis.keys(f"{site.settings.redis.prefix}:digest*{status['digest']}*"))
    work(notify)
    assert site.stores.records.get(status["id"])[0].result == "missed"
    assert "repeat the items" in status_of(site, status["digest"])["advice"]["text"]


def test_an_application_pages_through_the_people_whom_it_has_missed(site, notify):
    reached, missed = site.someone(), site.someone("sms")
    workflow = site.workflow(EMAIL)
    id = broadcast(notify, workflow, [reached.id, missed.id, "stranger"])
    work(notify)
    path = f"broadcasts/{id}/missed"
    first = get(site, f"{path}?limit=1")
    second = get(site, f"{path}?limit=1&cursor={first['next']}")
    runs = first["runs"] + second["runs"]
    assert {(e["person"], e["result_cause"]) for e in runs} == {
        (missed.id, "no_address"),
        (None, "no_address"),
    }
    assert second["next"] is None
    found = site.deployment.cli("find", f"notify.broadcast={id}", "--result", "missed", "--json")
    assert {e["id"] for e in json.loads(found.stdout)["notifications"]} == {e["id"] for e in runs}

    for name, status in ("reader", 403), ("editor", 403), ("other", 404):
        assert problem(site.apps[name].call("GET", path))[0] == status
    for wrong in f"{path}?cursor=x", f"{path}?limit=0", "notifications?result=lost":
        assert problem(site.shop.call("GET", wrong))[0] == 422
    assert "no broadcast" in site.apps["reader"].call("GET", "broadcasts/calls%2Fmissed").text

    site.deployment.cli("dead", "dismiss", *(each["id"] for each in runs), "--yes")
    whole = get(site, f"broadcasts/{id}")
    assert (whole["results"]["missed"], whole["needs_attention"]) == (2, False)


@pytest.mark.parametrize("wait", ["send_at", "digest", "receipt"])
def test_lists_give_a_cancelled_run_that_waits_the_result_of_its_status(site, notify, wait):
    who, later = site.someone(), datetime.now(UTC) + timedelta(hours=4)
    workflow = site.workflow(DIGEST + EMAIL if wait == "digest" else CONFIRMED)
    id, label = f"shop:{who.run}", f"visit={who.run}"
    fields = {"id": id, "labels": {"visit": who.run}}
    if wait == "send_at":
        run = notify.client().render(
            workflow, {"code": "7"}, channel="person", recipient=who.id, **fields
        )
        notify.schedules.send_at(run, later)
    else:
        notify.client().send_to(who.id, workflow, {"code": "7"}, **fields)
        notify.deliver(notify.queues.waiting.pop()[1])
    work(notify, channel="sms")
    notify.queues.waiting.clear()
    notify.archive()

    def listed(query):
        query += "&state=scheduled&state=cancelled" if wait == "send_at" else ""
        rows = get(site, f"notifications?label={label}&{query}")["notifications"]
        return [(each["state"], each["result"]) for each in rows if each["id"] == id]

    assert (len(listed("result=pending")), listed("result=not_wanted")) == (1, [])
    assert site.shop.call("DELETE", f"notifications?label={label}").ok
    notify.archive()  # A send_at ends at once, and gets a record.
    status = get(site, f"notifications/{id}")
    expected = [("cancelled", "unknown" if wait == "receipt" else "not_wanted")]
    assert listed("channel=person") == [(status["state"], status["result"])] == expected
    assert listed("result=pending") == []
    assert listed("result=not_wanted") == ([] if wait == "receipt" else expected)
    if wait != "send_at":
        wanted = "--state=cancelled" if wait == "receipt" else "--result=not_wanted"
        for text in label, who.run, who.email, f"person:{who.id}":
            found = json.loads(site.deployment.cli("find", text, wanted, "--json").stdout)
            assert found["notifications"][0]["id"] == id


@pytest.mark.parametrize("pages", [0, 1])
def test_a_broadcast_that_stops_early_counts_its_whole_audience(site, notify, monkeypatch, pages):
    monkeypatch.setattr(fan_out, "PAGE", 1)
    id = broadcast(notify, site.workflow(EMAIL), [site.someone().id for _ in range(3)])
    if pages:
        notify.deliver(notify.queues.waiting.pop()[1])
        (rest,) = (e for e in notify.queues.waiting if e[1].notification.id == id)
        notify.queues.waiting.remove(rest)
        work(notify)
        notify.queues.waiting.append(rest)
        assert "reached 1 of at most 3" in get(site, f"broadcasts/{id}")["explanation"]
    assert site.deployment.cli("cancel", id, "--yes").returncode == 0
    work(notify)
    status = get(site, f"broadcasts/{id}")
    assert (status["audience"], status["not_started"]) == (3, 3 - pages)
    for headline in status["explanation"], site.deployment.cli("status", id).stdout:
        assert f"not started: {3 - pages}" in headline


@pytest.mark.parametrize("whole", [True, False])
def test_a_broadcasts_results_follow_a_cancellation_at_once(site, notify, monkeypatch, whole):
    now = notify.queues.time
    quiet = [f"{now:%H}:00-{now + timedelta(hours=3):%H}:00"]
    people = [site.someone(quiet=quiet).id for _ in range(3)]
    id = broadcast(notify, site.workflow(FALLBACK), people)
    while new := [
        e for e in notify.queues.waiting if e[1].attempt == 1 or e[1].notification.id == id
    ]:
        notify.queues.waiting.remove(new[0])
        notify.deliver(new[0][1])
    notify.queues.waiting.clear()
    notify.archive()
    cancelled = id if whole else run_id(id, person_key(people[0]))
    assert site.shop.call("DELETE", f"notifications/{cancelled}").ok
    listed = get(site, f"notifications?label=notify.broadcast={id}&result=not_wanted")
    results = get(site, f"broadcasts/{id}")["results"]
    assert results["not_wanted"] == len(listed["notifications"]) == (3 if whole else 1)
    assert sum(results.values()) == 3
    if whole:
        monkeypatch.setattr(broadcast_counts, "_EXAMINED", 1)
        assert broadcast_status(id, site.stores, notify.schedules).results == results


def collect(site, notify, who, names):
    """Lets runs join one digest, which stays in its queue. Each has its name as a label."""
    workflow, ids = site.workflow(DIGEST + EMAIL), [f"shop:{who.run}-{each}" for each in names]
    for id, name in zip(ids, names, strict=True):
        notify.client().send_to(who.id, workflow, {"code": "7"}, id=id, labels={name: who.run})
    queues = notify.queues
    while items := [each for each in queues.waiting if each[1].notification.id in ids]:
        queues.waiting.remove(items[0])
        notify.deliver(items[0][1])
    notify.archive()
    return ids


def test_an_erased_digest_item_is_not_wanted(site, notify):
    who = site.someone()
    (id,) = collect(site, notify, who, ["only"])
    assert site.apps["editor"].call("DELETE", f"people/{who.id}").ok
    work(notify)
    status = get(site, f"notifications/{id}")
    assert (status["state"], status["result"]) == ("cancelled", "not_wanted")
    assert not site.stores.records.get(id)


def test_a_cancelled_item_is_recorded_although_its_digest_never_closes(site, notify):
    who = site.someone()
    gone, kept = collect(site, notify, who, ["gone", "kept"])
    assert site.shop.call("DELETE", f"notifications?label=gone={who.run}").ok
    assert (
        site.deployment.cli(
            "cancel", site.stores.digests.membership(kept).digest.id, "--yes"
        ).returncode
        == 0
    )
    work(notify)
    (record,) = site.stores.records.get(gone)
    assert (record.state, record.result) == ("cancelled", "not_wanted")


def test_a_broadcast_still_counts_people_after_an_erasure(site, notify):
    reached, erased = site.someone(), site.someone()
    id = broadcast(notify, site.workflow(BACKWARDS), [reached.id, erased.id])
    work(notify, [reached.email])
    assert site.apps["editor"].call("DELETE", f"people/{erased.id}").ok
    explanation = get(site, f"broadcasts/{id}")["explanation"]
    assert "reached at least 1 of 2" in explanation and "failed" not in explanation


@pytest.mark.parametrize("limit", [1, 2, 3])
def test_waiting_runs_do_not_displace_cancelled_ones_from_a_page(site, notify, limit):
    workflow, group = site.workflow(CONFIRMED), site.someone().id

    def start(*, cancelled):
        who = site.someone()
        id, labels = f"shop:{who.run}", {"group": group, "visit": who.run}
        notify.client().send_to(who.id, workflow, {"code": "7"}, id=id, labels=labels)
        cancel = partial(site.shop.call, "DELETE", f"notifications?label=visit={who.run}")
        assert cancelled != "queued" or cancel().ok
        notify.deliver(notify.queues.waiting.pop()[1])
        notify.queues.waiting.clear()
        assert cancelled != "waiting" or cancel().ok
        return id

    ended = [start(cancelled="queued") for _ in range(2)]
    waits = start(cancelled="waiting")
    for _ in range(5 * limit + 1):
        start(cancelled=None)
    notify.archive()
    query = f"notifications?label=group={group}&state=cancelled&limit={limit}"
    pages = [get(site, query)]
    while cursor := pages[-1]["next"]:
        pages.append(get(site, f"{query}&cursor={cursor}"))
    ids = [[each["id"] for each in page["notifications"]] for page in pages]
    assert ids[0] == ended[::-1][:limit]
    assert [id for page in ids for id in page] == [*ended[::-1], waits]
