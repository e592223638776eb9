"""``POST /v1/sequences``: what is refused stores nothing, and what each step inherits."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from notify import Schedules
from tests.support.web.api_client import problem
from tests.support.workflows.sequences_site import (
    application,
    sequences_site,
    write_sequence,
    write_sms_workflow,
)

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SOON = (datetime.now(UTC) + timedelta(days=30)).replace(microsecond=0)
GOOD = {"variables": {"name": "Ada", "visit": SOON.isoformat()}, "roles": {"desk": "bo"}}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with sequences_site(tmp_path_factory.mktemp("requests"), servers) as site:
        write_sequence(
            site.config,
            'one after = "1h"',
            'named before = "1d"; of = "visit"; role = "desk"',
            'two after = "1d"; time = "09:00"; priority = "urgent"',
            'three after = "2d"; topic = "desk"',
            name="visit",
        )
        write_sequence(site.config, *(f'{e} after = "1h"' for e in ("one", "two")), name="pair")
        site.keys = {
            "plain": application(site, "plain", scopes=["send", "read"]),
            "calm": application(site, "calm", priorities=["normal"]),
            "narrow": application(site, "narrow", "--template", "one"),
            "slow": application(site, "slow", "--rate", "6/h"),
            "trial": application(site, "trial", "--test"),
        }
        site.deployment.api()
        with Schedules(site.settings) as site.schedules:
            yield site


def stored(site):
    return {*site.stores.redis.client.keys(f"{site.settings.redis.prefix}:[sbn][eo][qat]*")}


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"sequence": "vist"}, "sequence: has no file in sequences/; known: pair, visit"),
        ({"sequence": "../notify"}, "sequence: has no file"),
        ({"person": ""}, "person: "),
        ({"roles": {}}, "roles/desk: is required (step named)"),
        ({"roles": {"desk": "bo", "boss": "cy"}}, "roles/boss: is used by no step; known: desk"),
        ({"roles": {"desk": ""}}, "roles/desk: "),
        ({"roles": {"bo@example.com": "desk"}}, "roles: must map the names of roles"),
        ({"variables": {"name": "Ada"}}, "variables/visit: is required (step named)"),
        ({"variables": {"visit": SOON.isoformat()}}, "variables/name: is required (step named)"),
        ({"visit": "tomorrow"}, "variables/visit: must be a date and time"),
        ({"visit": 1900000000}, "variables/visit: must be a date and time"),
        ({"visit": "0001-01-01T00:00+01:00"}, "variables/visit: is too far in the past (step"),
        ({"visit": "9999-12-31T23:59Z"}, "variables/visit: is too far in the future (step"),
        ({"visit": f"{SOON:%Y-%m-%dT%H:%M}"}, "must have a UTC offset, such as Z or +01:00 (step"),
        ({"visit": f"{SOON:%Y-%m-%d}"}, "is a date, but the step named has no time"),
        ({"visit": "2999-01-01T00:00Z"}, "makes the step named due more than 400 days from now"),
        ({"name": "www.example.com/x"}, "(step named)"),
        ({"nmae": "Ada"}, "variables/nmae: is used by no step"),
        ({"acknowledge_url": "https://a.example/"}, "variables/acknowledge_url: is set by Notify"),
        ({"labels": {f"l{n}": "x" for n in range(12)}}, "labels: must be at most 11"),
        ({"labels": {"notify.sequence": "x"}}, "labels: notify.sequence is set by Notify"),
        ({"labels": {"schedule": "x"}}, "labels: schedule is set by Notify"),
        ({"id": "x" * 129}, "id: must be at most 110 characters, less the application's prefix"),
        ({"id": "x" * 70}, "id: must be at most 74 characters, with the prefix 'shop:'"),
        ({"id": "a b"}, "id: must be 1 to"),
        ({"tenant": "nobody"}, "tenant: "),
        ({"to": {"zone": "Mars/Olympus"}}, "to/zone: "),
        ({"send_at": SOON.isoformat()}, "send_at: "),
        ({"channels": ["sms"]}, "channels: "),
    ],
)
def test_a_bad_request_names_its_cause_and_stores_nothing(site, id, changes, text):
    body, before = {"id": id, "sequence": "visit", "person": "ada", **GOOD}, stored(site)
    if changes.keys() & {"visit", "name", "nmae", "acknowledge_url"}:
        changes = {"variables": GOOD["variables"] | changes}
    answer = site.shop.call("POST", "sequences", body | changes)
    assert problem(answer) == (422, "invalid")
    assert text in answer.json()["detail"]
    assert stored(site) == before


@pytest.mark.parametrize(
    ("key", "fields", "text"),
    [
        ("plain", {}, "topic: the key needs the scope broadcast (step three)"),
        ("plain", {"to": {"sms": "+491701234567"}}, "to: the key needs the scope people"),
        ("calm", {}, "priority: the key may use only normal (step two)"),
        ("narrow", {}, "template: the key may use only one (step named)"),
    ],
)
def test_every_step_is_checked_against_the_key(site, id, key, fields, text):
    before, answer = stored(site), site.keys[key].start(id, "visit", "ada", **GOOD, **fields)
    assert problem(answer) == (403, "not-allowed")
    assert text in answer.json()["detail"]
    assert stored(site) == before


def test_only_the_first_persons_steps_get_their_addresses_language_and_name(site, id):
    to = {"sms": "+491701234567", "zone": "Asia/Tokyo"}
    labels = {f"l{n}": "x" for n in range(11)}
    fields = {"to": to, "language": "de", "recipient_name": "Ada L", "labels": labels}
    answer = site.shop.start(id, "visit", "ada", **GOOD, **fields)
    assert answer.status_code == 202, answer.text
    assert answer.headers["Location"] == f"/v1/sequences/shop:{id}"
    assert answer.json()["steps"][2]["at"].endswith("T09:00:00+09:00")
    one, named, two, three = (site.schedules.get(e["id"]).schedule for e in answer.json()["steps"])
    assert (one.to, one.recipient_name, one.data) == (to | {"language": "de"}, "Ada L", {})
    assert (named.recipient, named.to, named.recipient_name) == ("bo", {}, None)
    assert (named.data, three.to, three.broadcast["topics"]) == ({"name": "Ada"}, {}, ["desk"])
    assert [each.priority for each in (one, two)] == ["normal", "urgent"]
    assert all(labels.items() < each.labels.items() for each in (one, named, two, three))


def test_a_time_of_day_is_in_each_recipients_stored_zone(site, id):
    ada, bo = site.someone(zone="America/Lima"), site.someone(zone="Asia/Kolkata")
    day = 'after = "2d"; time = "09:00"'
    name = write_sequence(site.config, f"one {day}", f'two {day}; role = "b"')
    steps = site.shop.start(id, name, ada.id, roles={"b": bo.id}).json()["steps"]
    assert [each["at"][10:] for each in steps] == ["T09:00:00-05:00", "T09:00:00+05:30"]


def test_the_response_says_which_steps_were_too_late(site, id):
    visit = (datetime.now(UTC) + timedelta(hours=3)).isoformat()
    answer = site.shop.start(
        id, "visit", "ada", **GOOD | {"variables": {"name": "A", "visit": visit}}
    )
    assert [each["reason"] for each in answer.json()["steps"]] == [None, "overdue", None, None]
    assert site.shop.steps(id)["named"] == ("skipped", "overdue")
    assert site.shop.get(f"{id}:named").status_code == 404


def test_intake_fills_the_variables_that_a_workflow_declares(site, id):
    variables = {
        "acknowledge_url": 'type = "url"\nhosts = ["*"]\nsample = "https://example.com/"',
        "acknowledge_code": 'type = "line"\nsample = "1234"',
        "occurrence_time": 'type = "line"\nsample = "09:00"',
    }
    write_sms_workflow(site.config, id, variables)
    name = write_sequence(site.config, f'{id} after = "1d"; time = "7:15"')
    site.shop.start(id, name, "ada", to={"zone": "Asia/Tokyo"})
    data = site.schedules.get(f"shop:{id}:{id}").schedule.data
    assert data["acknowledge_url"].startswith(site.settings.links.url)
    assert (len(data["acknowledge_code"]), data["occurrence_time"]) == (4, "07:15")


@pytest.mark.parametrize(
    "changes",
    [{"person": "cy"}, {"sequence": "pair"}, {"roles": {"desk": "cy"}}, {"language": "de"}],
)
def test_the_same_id_with_another_request_is_refused(site, id, changes):
    body = {"id": id, "sequence": "visit", "person": "ada", **GOOD}
    assert site.shop.call("POST", "sequences", body).status_code == 202
    assert problem(site.shop.call("POST", "sequences", body | changes)) == (422, "id-reused")


def test_an_id_that_a_step_needs_may_not_be_taken(site, id):
    assert site.shop.send(f"{id}:two", send_at=SOON.isoformat()).status_code == 202
    before, answer = stored(site), site.shop.start(id, "pair", "ada")
    assert problem(answer) == (422, "id-reused")
    assert f"shop:{id}:two" in answer.json()["detail"]
    assert stored(site) == before


def test_simultaneous_requests_share_one_start(site, id):
    with ThreadPoolExecutor(8) as pool:
        answers = [*pool.map(lambda _: site.shop.start(id, "visit", "ada", **GOOD), range(8))]
    assert {each.status_code for each in answers} <= {200, 202}
    assert len({each.json()["started_at"] for each in answers}) == 1
    assert {state for state, _ in site.shop.steps(id).values()} == {"scheduled"}


def test_the_rate_grants_all_steps_or_none_and_a_repeat_is_free(site):
    slow = site.keys["slow"]
    assert slow.start("a", "visit", "ada", **GOOD).headers["RateLimit-Remaining"] == "2"
    assert slow.start("b", "visit", "ada", **GOOD).status_code == 202
    before = stored(site)
    assert problem(slow.start("c", "pair", "ada")) == (429, "too-fast")
    assert stored(site) == before
    assert slow.start("a", "visit", "ada", **GOOD).status_code == 200


def test_a_test_key_checks_the_request_and_stores_nothing(site, id):
    trial, before = site.keys["trial"], stored(site)
    assert trial.start(id, "visit", "ada", **GOOD).status_code == 202
    assert problem(trial.start(id, "visit", "ada")) == (422, "invalid")
    assert stored(site) == before


def test_an_application_sees_and_ends_only_its_own_sequences(site, id):
    assert site.shop.start(id, "pair", "ada").status_code == 202
    other = site.keys["plain"]
    for call in (other.sequence, other.acknowledge, other.cancel_sequence):
        assert problem(call(id)) == problem(call(f"shop:{id}")) == (404, "not-found")
    assert site.shop.sequence(f"shop:{id}").json()["state"] == "running"


def test_a_broken_file_is_the_sites_fault_and_its_repair_needs_no_reload(site, id):
    name = write_sequence(site.config, 'one after = "soon"')
    assert problem(site.shop.start(id, name, "ada")) == (503, "misconfigured")
    write_sequence(site.config, 'one after = "1h"', name=name)
    assert site.shop.start(id, name, "ada").status_code == 202


def test_no_sequence_starts_while_redis_may_have_lost_its_plan(site, id):
    assert site.shop.start(id, "pair", "ada").status_code == 202
    site.stores.change_sync.mark_lost()
    try:
        assert problem(site.shop.start(f"{id}-2", "pair", "ada")) == (503, "ledger-unavailable")
        assert problem(site.shop.acknowledge(f"{id}-2")) == (503, "ledger-unavailable")
        assert site.shop.start(id, "pair", "ada").status_code == 200
    finally:
        site.stores.redis.client.hdel(site.ledger.restore.key, "lost")


def test_the_start_warns_of_a_role_that_names_nobody(site):
    ada, bo = site.someone(), site.someone()

    def warnings(id, desk):
        values = GOOD | {"roles": {"desk": desk}}
        return site.shop.start(f"{id}-{ada.id}", "visit", ada.id, **values).json()["warnings"]

    assert warnings("known", bo.id) == []
    expected = ["roles.desk: names no stored person; store them before their step is due"]
    assert warnings("unknown", "nobody") == warnings("unknown", "nobody") == expected
