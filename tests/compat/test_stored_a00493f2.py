"""What 0.9.0 was the first to store: sequences, second tries and the mark of a secret template.

``test_stored_with_tenants.py`` tests the rest of its sample.
"""

import json
import re
from dataclasses import replace

import pytest
import requests

from tests.support.release_data import given, load, missing
from tests.support.waiting import eventually

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

RELEASE = "a00493f2"
GIVEN = given(RELEASE)
VISITS = GIVEN["visits"]
DAY = 24 * 3600


@pytest.fixture
def site(request):
    """The sample as it was taken, or as many seconds later as the parameter says."""
    now = GIVEN["made"] + getattr(request, "param", 0)
    with load(request, RELEASE, "sqlite", now=now) as loaded:
        yield loaded


@pytest.fixture
def tries(request):
    with load(request, RELEASE, "second-tries", now=GIVEN["second_tries"]["made"]) as loaded:
        yield loaded


def sequence(site, name):
    return site.call("GET", f"/v1/sequences/{name}", "planner").json()


def steps(site, name):
    return {each["name"]: each["state"] for each in sequence(site, name)["steps"]}


def acknowledgements(site):
    """The sequence and the manner of each acknowledgement that the application was told of."""
    events = (json.loads(each.body) for each in site.deployment.sandbox.received("/hook/planner"))
    own = (each["data"] for each in events if each["type"] == "sequence.acknowledged")
    return sorted((each["id"], each["how"]) for each in own)


def test_sequences_are_shown_as_before(site):
    site.deployment.api()
    shown = json.loads(site.read("expected.json"))
    shown = shown["sequences that are running, acknowledged and cancelled"]
    names = [asked.split()[1] for asked in shown if asked.startswith("sequence ")]
    assert len(names) == 8
    for name in names:
        assert not [*missing(shown[f"sequence {name}"], sequence(site, name), name)]


def test_without_a_shift_the_remade_links_and_codes_are_those_that_the_release_sent(site):
    unshifted = replace(site, shift=0)
    for name, sent in VISITS.items():
        assert unshifted.acknowledge_link(sent["link"]) == sent["link"]
        assert unshifted.acknowledge_code(f"planner:visit-{name}", sent["link"]) == sent["code"]


@pytest.mark.parametrize("site", [0, 199 * DAY], indirect=True)
def test_a_link_acknowledges_its_sequence_and_no_other(site):
    site.deployment.api()
    link = site.acknowledge_link(VISITS["link"]["link"])
    assert site.call("GET", link).status_code == 200
    assert sequence(site, "visit-link")["state"] == "running"
    assert site.call("POST", link).status_code == 200
    assert sequence(site, "visit-link")["acknowledged"]["how"] == "link"
    expected = {"confirm": "routed", "desk": "cancelled", "reminder": "scheduled"}
    assert steps(site, "visit-link") == expected
    assert sequence(site, "visit-reply")["state"] == "running"


def test_a_reply_with_the_code_acknowledges_its_sequence(site):
    site.deployment.api()
    site.deployment.archiver()
    code = site.acknowledge_code("planner:visit-reply", VISITS["reply"]["link"])
    reply = {"type": "reply", "id": "new", "from": "+491701230112", "text": f"ACK {code}"}
    assert site.call("POST", GIVEN["links"]["receipts"], json=reply).status_code == 200
    ending = eventually(lambda: sequence(site, "visit-reply").get("acknowledged"), "its ending")
    assert (ending["how"], ending["step"]) == ("reply", "confirm")
    assert steps(site, "visit-reply")["desk"] == "cancelled"


def test_a_link_changes_no_ending(site):
    site.deployment.api()
    for name in ("acknowledged", "cancelled"):
        before = sequence(site, f"visit-{name}")
        assert before["state"] == name
        site.call("POST", site.acknowledge_link(VISITS[name]["link"]))
        assert sequence(site, f"visit-{name}") == before


def test_only_the_acknowledgement_that_was_not_reported_is_reported(site):
    site.deployment.archiver()
    site.start_worker()
    eventually(lambda: acknowledgements(site), "the callback")
    assert acknowledgements(site) == [("planner:visit-unreported", "api")]


@pytest.mark.parametrize(
    ("site", "due"),
    [
        (300, ["series-due:soon", "series-queued:soon"]),
        (200 * DAY, ["visit-link:desk", "visit-reply:desk"]),
        (
            201 * DAY,
            [f"visit-{each}:desk" for each in ("link", "reply")]
            + [f"visit-{each}:reminder" for each in VISITS if each != "cancelled"],
        ),
    ],
    indirect=["site"],
)
def test_the_steps_that_are_due_arrive_once_unless_an_ending_covers_them(site, due):
    for name in ("monthly", "weekly", "standup"):  # They follow the real calendar.
        site.run(f"schedule pause {name}")
    site.start_worker()
    site.deployment.start("beat")
    expected = {f"planner:{each}:email": 1 for each in due}
    eventually(lambda: site.received().keys() >= expected.keys(), "the steps", 60)
    own = re.compile(r"planner:(visit-\w+:\w+|series-\w+:soon):email")
    assert {id: n for id, n in site.received().items() if own.fullmatch(id)} == expected


@pytest.mark.parametrize("site", [600], indirect=True)  # A 429 has paused SMS for five minutes.
def test_a_dead_letter_stays_secret_although_its_template_is_no_longer_marked(site):
    site.deployment.api(console=True)
    url = site.deployment.console_url
    user = {"name": "otto", "password": GIVEN["console_users"]["otto"]}
    options = {"headers": {"Origin": url}, "timeout": 30}
    login = requests.post(f"{url}/login", user, allow_redirects=False, **options)
    page = requests.post(f"{url}/dead/1", cookies=login.cookies.get_dict(), **options).text
    assert "+491701230122" in page
    assert "661 207" not in page
    site.start_worker()
    site.run("dead replay courier:secret-dead --yes")
    site.until_state("courier:secret-dead", "sent")
    assert site.arrived("courier:secret-dead").body == "Reset with 661 207"


def test_second_tries_are_shown_as_before_and_told_from_replays(tries):
    tries.compare(json.loads(tries.read("expected.json")))
    remarks = {
        "queued": "a second try through another provider may follow",
        "unsent": "its second try was not sent",
        **dict.fromkeys(
            ("retrying", "streamed", "unknown", "unknown-queued"),
            "this is its second try, after first-try did not deliver it",
        ),
    }
    for name, remark in remarks.items():
        assert remark in tries.run(f"status twice:{name}")
    for name in ("replayed", "replayed-sent"):
        assert "second try" not in tries.run(f"status twice:{name}")


def test_each_pending_second_try_arrives_once_through_the_other_provider(tries):
    site = tries
    site.deployment.api()
    # Every message comes twice, as after the crash of its publisher.
    site.publish(*site.messages(), *site.messages())
    site.deployment.archiver()
    receipt = {"id": "sms-000001", "status": "undelivered", "code": "unreachable"}
    assert site.call("POST", GIVEN["second_tries"]["receipts"], json=receipt).status_code == 200
    # The new sandbox gives out the same ids again, so it sends nothing until the receipts are used.
    site.until_state("twice:kept", "undelivered")
    site.start_worker("urgent")

    def records(name):
        shown = site.json(f"status twice:{name}")
        found = [(each["state"], each["provider"]) for each in shown["records"]]
        return None if shown["second_try"] else found

    first, pending = ("undelivered", "first-try"), ("kept", "reported", "queued", "retrying")
    for name, expected in {
        **{each: [first, ("sent", "second-try")] for each in (*pending, "streamed")},
        **{each: [first, ("unknown", "second-try")] for each in ("unknown", "unknown-queued")},
        **{each: [first] for each in ("unsent", "unsent-streamed")},
    }.items():
        eventually(lambda n=name, e=expected: records(n) == e, f"{name} has {expected}", 60)
        assert "second try, because first-try" in site.run(f"status twice:{name}")
    site.until_state("twice:replayed", "sent")
    site.deployment.until_depth("notify.sms.urgent", 0)
    assert site.received() == {f"twice:{each}": 1 for each in (*pending, "replayed")}
    assert site.arrived("twice:queued").body == "Code for queued"
    marked = site.execute("SELECT id, generation FROM notifications WHERE is_second_try")
    assert sorted(marked) == sorted((f"twice:{each}", 2) for each in pending)
