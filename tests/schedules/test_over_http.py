"""Applications' recurring schedules, through the API, a beat, a worker and the archiver."""

import json
from collections import Counter
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, time, timedelta
from uuid import uuid4
from zoneinfo import ZoneInfo

import pytest
from notify_client import Client, NotFound

from notify import Schedules
from notify.client import InternalClient
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.time.local_time import FIRST_ZONE
from notify.intake.fairness import ALLOWANCE
from notify.operations.api_keys import create_key
from notify.schedules.beat.by_hand import fire_now
from notify.schedules.storage.entry import QUARANTINED
from notify.schedules.storage.entry_store import CHUNK
from notify.stores.broker import Publisher
from notify.stores.broker.topology import work_queue
from tests.support.directory.tenants_site import SMS_ONLY, cli
from tests.support.intake.schedule_rig import Rig
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, NEXT_YEAR, NUMBER, TEXT, Application, problem
from tests.support.workflows.endpoints_site import KEY
from tests.support.workflows.people_site import Someone, people_site, write_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SCOPES = ["schedules", "send", "read", "people", "tenants", "topics", "broadcast"]
LONGEST = "a" * 32
KEYS = {
    "shop": {"scopes": SCOPES, "callback": "shop"},
    "limited": {"name": "shop", "templates": ["news"], "channels": ["person"]},
    "old": {"name": "shop", "scopes": SCOPES[1:]},
    "trial": {"name": "shop", "test": True, "isolated": True},
    LONGEST: {"scopes": SCOPES, "rate": "100/s"},
    "other": {},
    "leaked": {},
    "rated": {"rate": "6/h"},
    "spent": {"scopes": [*SCOPES, "endpoints"], "rate": "6/h"},
    "mailer": {"scopes": [*SCOPES, "endpoints"], "channels": ["email"]},
    "reader": {"scopes": ["read"]},
    "owner": {"scopes": [*SCOPES, "endpoints"]},
}
LIMIT = 3
WEEKLY = {"cron": "0 9 * * MON", "zone": "Europe/Berlin", "start": f"{NEXT_YEAR + 1}-01-01"}
NEWS = {"template": "news", "variables": {"code": 7.5}}
RUN = NEWS | {"channel": "person", "recipient": 42, "body": None, "channels": ["sms"]}
TOPIC = RUN | {"recipient": None, "topic": "all"}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("site"), servers, providers={}) as site:
        deployment = site.deployment
        deployment.environ["NOTIFY_API_MAX_SCHEDULES"] = str(LIMIT)
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        write_workflow(site.config, "news", SMS_ONLY)
        (site.config / "callbacks.toml").write_text(
            f'[shop]\nurl = "{site.sandbox.http_url}/hook/shop"\nevents = ["sent"]\n'
            f'secret_file = "{deployment.directory}/key"\n'
        )
        site.keys = {
            name: create_key(site.config, **{"name": name, "scopes": ["schedules"]} | each)
            for name, each in KEYS.items()
        }
        site.apps = {name: Application(deployment.api_url, k) for name, (_, k) in site.keys.items()}
        site.reload()
        api = deployment.api()
        site.start_worker()
        deployment.archiver()
        with Client(deployment.api_url, site.apps["shop"].key) as site.light:
            yield site
        assert "request failed" not in api.text(), api.text()


@pytest.fixture(autouse=True)
def schedules(site):
    with Schedules(site.settings) as opened:
        yield opened
        opened.write(replace(each, score=None) for each in opened.entries())


def put(site, app="shop", name="weekly", **fields):
    return site.apps[app].call("PUT", f"schedules/{name}", TEXT | WEEKLY | fields)


def just_now(zone=UTC):
    """A daily rule whose time has just passed."""
    return f"{datetime.now(zone):%M %H} * * *"


def fire(schedules):
    """Lets a beat tick, as if the schedules had been stored ten minutes ago."""
    earlier = datetime.now(UTC) - timedelta(minutes=10)
    entries = schedules.entries()
    schedules.write(e.evolve(e.schedule, replace(e.position, watermark=earlier)) for e in entries)
    with closing(Rig(schedules).scheduler) as beat:
        beat.tick()


def test_responses_say_what_becomes_of_an_occurrence_that_has_begun(site, schedules):
    rule = TOPIC | {"cron": just_now(FIRST_ZONE), "zone": "person", "start": None}
    assert put(site, name="early", **rule).ok
    fire(schedules)
    edited = put(site, name="early", **rule | {"cron": "59 23 * * *"}).json()
    (begun,) = edited["begun_occurrences"]
    first, second = edited["next_occurrences"][:2]
    assert first == begun["local_time"] and second[:10] > first[:10]
    assert f"DELETE /v1/notifications/{begun['id']}" in begun["explanation"]
    ending = put(site, name="early", **rule, end=first[:10]).json()
    assert (ending["state"], ending["next_occurrences"]) == ("active", [first])
    (paused,) = site.light.schedules.pause("early").begun_occurrences
    assert paused.cancelled and "is cancelled" in paused.explanation


def test_the_response_keeps_the_local_time_of_the_coming_occurrence(site):
    soon = datetime.now(UTC) + timedelta(hours=1)
    rule = TOPIC | {"cron": f"{soon:%M %H} * * *", "start": None}
    assert put(site, name="rezoned", **rule | {"zone": "UTC"}).ok
    edited = put(site, name="rezoned", **rule | {"zone": "person"}).json()
    site.light.schedules.delete("rezoned")
    assert edited["next_occurrences"][0] == f"{soon:%Y-%m-%dT%H:%M}:00"


def test_the_response_has_the_next_occurrences_and_no_content(site):
    stored = put(site, start="2035-03-19", exclude=["2035-04-02"], end="2035-04-09")
    assert stored.json()["next_occurrences"] == [
        *("2035-03-19T09:00:00+01:00", "2035-03-26T09:00:00+02:00", "2035-04-09T09:00:00+02:00")
    ]
    assert stored.json() == site.apps["shop"].call("GET", "schedules/weekly").json()
    assert NUMBER not in stored.text and TEXT["body"] not in stored.text

    timing = {"every": 60, "quiet": "00:00-07:00", "misfire": "skip", "expires_after": "8h"}
    stored = put(site, cron=None, start="2035-01-01", **timing).json()
    assert [each[11:16] for each in stored["next_occurrences"][:2]] == ["07:00", "07:01"]
    assert put(site, **{key: stored[key] for key in (*timing, *WEEKLY)}).json() == stored


@pytest.mark.parametrize(
    ("field", "fields"),
    [
        *(("cron", {"cron": each}) for each in ("61 9 * * *", "* * * * * *", "0 9 30 2 *", None)),
        ("cron", {"every": "1h"}),
        *(("every", {"cron": None, "every": each}) for each in ("59s", 1, -1, True, "soon", 1e99)),
        ("time", {"cron": None, "every_days": 2}),
        *(("zone", {"zone": each}) for each in ("Mars/Base", "", "../UTC", "person")),
        ("zone", RUN | {"zone": "person", "cron": None, "every": "1h"}),
        ("start", RUN | {"zone": "person", "start": LATER}),
        *(("start", {"start": each}) for each in ("0001-01-01", "tomorrow")),
        *(("end", {"end": each}) for each in ("2020-01-01", "9999-12-31")),
        ("expires_after", TOPIC | {"zone": "person", "expires_after": "1h"}),
        ("misfire/policy", {"misfire": "never"}),
        ("quiet", {"quiet": ["night"]}),
        ("template", RUN | {"template": "unknown"}),
        ("variables/code", RUN | {"variables": {}}),
        ("variables", {"variables": {"code": "7"}}),
        ("channels", {"channels": ["sms"]}),
        ("tenant", RUN | {"tenant": "unknown"}),
        *(("recipient", {"recipient": each}) for each in (None, "nobody")),
        ("recipient", {"topic": "all"}),
        ("topic", TOPIC | {"channel": "sms"}),
        ("topic", TOPIC | {"topic": "a b"}),
        ("channel", {"channel": None}),
        *(("body", {"body": each}) for each in (None, "\ud800")),
        ("labels", {"labels": {"schedule": "other.weekly"}}),
        *((key, {key: "a:b"}) for key in ("at", "id", "send_at", "file", "python", "origin")),
    ],
)
def test_a_bad_field_is_named_and_nothing_is_stored(site, schedules, field, fields):
    refused = put(site, **fields)
    assert problem(refused) == (422, "invalid")
    assert refused.json()["errors"][0]["pointer"] == f"#/{field}", refused.text
    assert schedules.names() == []


def test_an_error_suggests_only_what_the_api_accepts(site):
    def error(**fields):
        (found,) = put(site, **fields).json()["errors"]
        return found["pointer"], found["detail"]

    six = "must have five fields, not six; leave out the seconds"
    assert error(cron="*/10 * * * * *") == ("#/cron", six)
    allowed = "email, inbox, push, sms, webhook, whatsapp"
    for wrong in ("emial", "SMS", "", None, 7, ["sms"], {}):
        found = error(**RUN | {"channels": ["sms", wrong]})
        assert found == ("#/channels/1", f"must be one of {allowed}")
    found = error(**RUN | {"channels": ["person"]})
    assert found == ("#/channels", f"must list one or more of {allowed}")


@pytest.mark.parametrize(
    ("app", "fields"),
    [
        ("old", {}),
        ("limited", {}),
        ("limited", RUN | {"template": "other"}),
        ("limited", RUN | {"to": {"sms": NUMBER}}),
        ("limited", TOPIC),
        ("shop", {"priority": "urgent"}),
        ("shop", RUN | {"sender": "ceo@example.com"}),
        ("other", {"callback": "shop"}),
    ],
)
def test_a_key_cannot_schedule_what_it_cannot_send(site, schedules, app, fields):
    assert problem(put(site, app, **fields)) == (403, "not-allowed")
    assert schedules.names() == []


@pytest.fixture(scope="module")
def endpoint(site):
    """The path of a tenant's endpoint. The key ``spent`` has used up its rate."""
    owner = site.apps["owner"]
    assert owner.call("PUT", "tenants/acme", {"name": "Acme"}).ok
    made = owner.call("POST", "tenants/acme/endpoints", {"url": f"{site.sandbox.http_url}/hook/a"})
    assert made.ok, made.text
    assert all(site.apps["spent"].send(f"n{n}").ok for n in range(6))
    return f"endpoints/{made.json()['id']}"


@pytest.mark.parametrize("way", ["send", "schedule", "resend", "test event"])
@pytest.mark.parametrize(
    ("app", "tenant", "expected"),
    [
        ("reader", "acme", (403, "not-allowed")),
        ("mailer", "acme", (403, "not-allowed")),
        ("spent", "acme", (429, "too-fast")),
        ("owner", "unknown", (422, "invalid")),
    ],
)
def test_every_way_to_send_refuses_a_key_alike(site, endpoint, way, app, tenant, expected):
    run, path = RUN | {"tenant": tenant}, f"tenants/{tenant}/{endpoint}"
    request = {
        "send": ("POST", "notifications", run),
        "schedule": ("PUT", "schedules/weekly", run | WEEKLY),
        "resend": ("POST", f"{path}/resend", {"since": LATER}),
        "test event": ("POST", f"{path}/test"),
    }[way]
    refused = site.apps[app].call(*request)
    assert problem(refused) == ((404, "not-found") if "/unknown/" in request[1] else expected)
    if app == "spent":
        assert refused.headers["RateLimit-Remaining"] == "0" and refused.headers["Retry-After"]


def test_the_rate_is_checked_before_the_timing_is_read(site, endpoint):
    assert problem(put(site, "spent", cron="0 9 30 2 *")) == (429, "too-fast")


def nested(depth):
    data = json.loads("[" * depth + "1" + "]" * depth)
    return {"channel": "webhook", "recipient": "https://example.com/", "body": None, "data": data}


def labelled(count):
    return {"labels": {f"l{n}": "x" for n in range(count)}}


DAYS = "MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"
SPANS = [f"{day} {hour:02}:10-{hour:02}:20" for day in DAYS for hour in range(24)] + ["1:30-1:40"]
LONG = "x" * 300


@pytest.mark.parametrize(
    ("accepted", "refused", "cause"),
    [
        ({"quiet": SPANS[:168]}, {"quiet": SPANS}, "quiet: must have at most 168"),
        (RUN | {"to": {"quiet": SPANS[:14]}}, RUN | {"to": {"quiet": SPANS[:15]}}, "at most 14"),
        ({}, {"quiet": LONG}, "quiet: must have at most 64"),
        (RUN, RUN | {"to": {"quiet": [LONG]}}, "quiet: must have at most 64"),
        ({}, {"cron": "0 9 * * *" + " " * 300}, "cron: must have at most 256"),
        *(({}, {key: LONG}, "at most 256") for key in ("zone", "end", "exclude", "misfire")),
        ({"cron": "*/60 * * * *"}, {"cron": "*/90 * * * *"}, "60 minutes"),
        ({"cron": "0 */24 * * *"}, {"cron": "0 1,2-23/36 * * *"}, "use every"),
        ({"cron": "0 0 */31 */12 *"}, {"cron": "0 0 */45 * *"}, "31 days"),
        ({"cron": "0 0 * * */7"}, {"cron": "0 0 * * */14"}, "7 weekdays"),
        (labelled(18), labelled(19), "at most 18"),
        (RUN | labelled(14), RUN | labelled(15), "at most 14"),
        *((nested(199), nested(n), "data: is nested more than 199") for n in (200, 290)),
        ({}, {"body": "\ud83d"}, "body: contains an unpaired surrogate"),
    ],
)
def test_a_refusal_names_its_limit(site, accepted, refused, cause):
    response = put(site, **refused)
    assert problem(response) == (422, "invalid") and cause in response.json()["detail"]
    assert put(site, **accepted).ok


def test_a_stored_schedule_above_the_limits_can_be_repeated_and_edited(site, schedules):
    assert put(site).ok
    entry, timing = schedules.get("shop.weekly"), {"cron": "*/90 * * * *", "quiet": (*SPANS,)}
    schedules.write([entry.evolve(entry.schedule.evolve(**timing), entry.position)])
    assert put(site, **timing).ok and put(site, **timing, body="Changed").ok
    site.light.schedules.pause("weekly")
    assert site.light.schedules.resume("weekly").state == "active"


def test_schedules_are_listed_by_state_across_empty_pages(site, schedules):
    assert put(site).ok
    like = schedules.get("shop.weekly").schedule
    schedules.put(like.evolve(name=f"shop.s{n:03}") for n in range(CHUNK + 3))
    names = [f"s{CHUNK + n}" for n in range(3)]
    schedules.write(replace(schedules.get(f"shop.{e}"), score=QUARANTINED) for e in names)
    first = site.apps["shop"].call("GET", "schedules?state=quarantined").json()
    assert first == {"schedules": [], "next": f"s{CHUNK - 1}"}
    assert [e.name for e in site.light.schedules.list(state="quarantined", page_size=2)] == names
    assert problem(site.apps["shop"].call("GET", "schedules?state=broken")) == (422, "invalid")


def test_a_key_cannot_resume_what_it_cannot_send(site):
    for name, fields, status in (("text", {}, 403), ("topic", TOPIC, 403), ("run", RUN, 200)):
        assert put(site, name=name, **fields).ok
        site.light.schedules.pause(name)
        assert site.apps["limited"].call("POST", f"schedules/{name}/resume").status_code == status


def test_times_may_have_fractions_of_a_second(site):
    stored = put(site, start="2035-03-19T08:00:00.123Z", end="2035-03-20T09:00:00.999999")
    assert stored.json()["next_occurrences"] == ["2035-03-19T09:00:00+01:00"]


def test_a_misspelled_zone_gets_a_suggestion(site):
    assert "Berlin meant? Nothing" in put(site, zone="europe/berlin").json()["detail"]


def test_a_deleted_tenants_schedule_shows_as_paused_before_it_is_due(site):
    app = site.apps["shop"]
    assert app.call("PUT", "tenants/gone", {"name": "Gone"}).ok
    assert put(site, **RUN, tenant="gone").ok and app.call("DELETE", "tenants/gone").ok
    shown = app.call("GET", "schedules/weekly").json()
    assert (shown["state"], shown["next_occurrences"]) == ("paused", [])
    assert app.call("GET", "schedules").json()["schedules"] == [shown]
    assert app.call("GET", "schedules?state=paused").json()["schedules"] == [shown]
    assert app.call("GET", "schedules?state=active").json()["schedules"] == []


def test_numbers_keep_their_digits(site, schedules):
    body = json.dumps(WEEKLY | RUN).replace("7.5", "0.12345678901234567890")
    headers = {"Content-Type": "application/json"}
    assert site.apps["shop"].call("PUT", "schedules/exact", data=body, headers=headers).ok
    assert "0.12345678901234567890" in schedules.get("shop.exact").schedule.to_json()


def test_names_belong_to_one_application_and_are_no_ids(site, schedules):
    assert put(site).ok and site.apps["shop"].send("weekly", send_at=LATER).status_code == 202
    assert put(site, "trial", "tried", **RUN, zone="person").json()["next_occurrences"]
    for app in map(site.apps.get, ("other", "trial")):
        assert app.call("GET", "schedules").json() == {"schedules": [], "next": None}
        for method, path in (("GET", ""), ("POST", "/pause"), ("POST", "/resume")):
            assert problem(app.call(method, f"schedules/weekly{path}")) == (404, "not-found")
        for name in ("weekly", "shop.weekly", "shop:weekly"):
            assert app.call("DELETE", f"schedules/{name}").status_code == 204
    assert schedules.names() == ["shop.weekly", "shop:weekly"]


def test_the_limit_and_the_rate_allow_repeats(site):
    assert all(put(site, name=f"s{n}").ok for n in range(LIMIT))
    refused = put(site)
    assert problem(refused) == (422, "invalid") and "api.max_schedules" in refused.text
    assert put(site, name="s0", body="Changed").ok
    assert [put(site, "rated", body=each).status_code for each in "abcdeffg"] == [200] * 7 + [429]
    site.light.schedules.delete("s1")
    assert put(site).ok


def test_an_occurrence_is_the_applications_own(site, schedules):
    who, labels = Someone(), {"series": uuid4().hex}
    put(site, recipient=who.sms, cron=just_now(), zone=None, start=None, labels=labels)
    fire(schedules)
    (fired,) = site.light.schedules.get("weekly").last_occurrences
    site.until_archived(fired.id, "delivered")
    (listed,) = site.light.notifications(labels=labels)
    assert (listed.id, listed.labels["schedule"]) == (fired.id, "shop.weekly")
    assert len(site.accepted(who.sms)) == 1
    eventually(lambda: any(fired.id in str(e) for e in site.sandbox.received()), "the callback")


def test_a_label_cancels_an_occurrence_and_leaves_its_schedule(site, schedules):
    now = datetime.now(UTC)
    who = site.someone(quiet=[f"{now:%H}:00-{now + timedelta(hours=2):%H}:00"])
    fields = RUN | {"recipient": who.id, "labels": {"user": who.id}}
    site.light.schedules.put("held", cron=just_now(), **fields)
    fire(schedules)
    (fired,) = site.light.schedules.get("held").last_occurrences
    site.until_state(fired.id, "waiting")
    assert site.apps["shop"].call("DELETE", f"notifications?label=user={who.id}").ok
    assert site.apps["shop"].state(fired.id) == "cancelled"
    assert site.light.schedules.get("held").state == "active"


def test_a_schedule_follows_its_person_until_the_erasure(site, schedules):
    zone = ZoneInfo("Asia/Kathmandu")
    who = site.someone(zone=zone.key)
    site.light.schedules.put(
        "own",
        cron=just_now(zone),
        zone="person",
        **RUN | {"recipient": who.id, "channels": ["sms"]},
    )
    fire(schedules)
    assert "Code 7.5" in str(eventually(lambda: site.accepted(who.sms), "the SMS")[0])
    assert site.apps["shop"].call("DELETE", f"people/{who.id}").ok
    with pytest.raises(NotFound):
        site.light.schedules.get("own")


@pytest.mark.parametrize("stop", ["pause", "delete"])
def test_a_topics_runs_wait_for_their_zones_and_stop_with_the_schedule(site, schedules, stop):
    first, last = site.someone(zone="Pacific/Kiritimati"), site.someone(zone="Pacific/Honolulu")
    name, app = stop.ljust(128, "x"), site.apps[LONGEST]
    site.light.topics.add(stop, [first.id, last.id])
    # Subscriptions count up to the planned time, so the next occurrence is fired early.
    with Client(app.url, app.key) as light:
        stored = light.schedules.put(name, topic=stop, cron="0 9 1 1 *", zone="person", **NEWS)
        planned = stored.next_occurrences[1]
        assert planned.timetz() == time(9)
        instant = planned.replace(tzinfo=FIRST_ZONE)
        with InternalClient(site.settings) as client:
            id = fire_now(schedules, client, f"{LONGEST}.{name}", instant, early=True)[1].id
        runs = [run_id(id, person_key(each.id)) for each in (first, last)]
        held = [site.until_state(each, "waiting").attempts[0]["code"] for each in runs]
        assert [*map(datetime.fromisoformat, held)] == [instant, instant + timedelta(hours=24)]
        getattr(light.schedules, stop)(name)
    assert [*map(app.state, runs)] == ["cancelled"] * 2


def test_the_rest_of_a_burst_moves_to_the_bulk_queue(site, schedules, monkeypatch):
    publish, routed = Publisher.publish_many, Counter()

    def counted(self, items, **options):
        items = [*items]
        routed.update((each.key.partition(":")[0], each.message.routing_key) for each in items)
        return publish(self, items, **options)

    monkeypatch.setattr(Publisher, "publish_many", counted)
    put(site, "other", "one", cron=just_now(), zone=None, start=None)
    one = schedules.get("other.one").schedule
    schedules.put(one.evolve(name=f"crowd.{n:02}") for n in range(ALLOWANCE + 5))
    fire(schedules)
    normal, bulk = work_queue("sms", "normal"), work_queue("sms", "bulk")
    assert routed == {("crowd", normal): ALLOWANCE, ("crowd", bulk): 5, ("other", normal): 1}
    moved = schedules.get(f"crowd.{ALLOWANCE}").position.history[0].id
    assert site.until_archived(moved, "delivered").priority == "normal"


def test_revoking_with_cancel_pauses_the_applications_schedules(site, schedules):
    assert put(site, "leaked").ok and put(site).ok
    output = cli(site, "api-key", "revoke", site.keys["leaked"][0], "--cancel")
    assert "recurring schedules (1) are paused" in output
    states = {each.name: each.state for each in schedules.entries()}
    assert states == {"leaked.weekly": "paused", "shop.weekly": "active"}


@pytest.mark.parametrize(("hours", "state"), [(5, "waiting"), (50, "scheduled")])
def test_a_reminder_in_its_persons_zone_is_moved_or_restored_by_a_new_id(site, hours, state):
    app, who, now = site.apps["shop"], site.someone(zone="UTC"), datetime.now(UTC)

    def remind(revision, hours=hours):
        timing = {"send_at": f"{now + timedelta(hours=hours):%FT%R}", "zone": "person"}
        own = {"id": f"{who.run}-r{revision}", "recipient": who.id}
        return app.call("POST", "notifications", RUN | timing | own)

    id = remind(1).json()["id"]
    eventually(lambda: app.state(id) == state, "the wait")
    assert remind(1).status_code == 200
    for other in (hours + 1, 100):
        assert problem(remind(1, other)) == (422, "id-reused")
    assert app.call("DELETE", f"notifications/{id}").status_code == 204
    assert remind(1).json() == {"id": id, "state": "cancelled", "duplicate": True}
    restored = remind(2)
    assert restored.status_code == 202
    eventually(lambda: app.state(restored.json()["id"]) == state, "the new wait")
