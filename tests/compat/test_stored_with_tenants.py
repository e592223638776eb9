"""Everything that the releases since 0.4 have stored is still read, and means the same.

Each of their samples has the contents of the one before it, and what its release added.
"""

import json
import re
from datetime import UTC, datetime, timedelta

import pytest
from notify_client import InvalidRequest
from notify_client.testing import FakeClient

from tests.support.deployment import sms
from tests.support.release_data import RELEASES, given, load, missing
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import verifies

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

DIGESTS = {
    "f73721ff": "digest-bb9ee91f74db8e4af8ca0f19",
    "e0a0585f": "digest-c8d3eb42c481b9235edff3d6",
    "0d6b91f8": "digest-543164bb377c8048b1d29559",
    "5bfd6457": "digest-1a4eaeb275f54819a7158501",
    "bf9d42e9": "digest-71b3ae4ee9384be160ef374c",
    "a00493f2": "digest-d293edc48da2468f434e2d5e",
    "bf9b1040": "digest-9666838cbe03e3351b8bb1c7",
}
COMMANDS = dict(zip(DIGESTS, (84, 86, 89, 99, 136, 153, 154), strict=True))
DAY = 24 * 3600


def since(first):
    """This release and all later ones."""
    return [*DIGESTS][[*DIGESTS].index(first) :]


@pytest.fixture(params=DIGESTS)
def release(request):
    return request.param


@pytest.fixture
def site(request, release):
    """The sample as it was taken, or as many seconds later as the parameter says."""
    now = given(release)["made"] + getattr(request, "param", 0)
    with load(request, release, "sqlite", now=now) as loaded:
        yield loaded


@pytest.fixture
def due_site(request, release):
    """All waits are over, including the five minutes for which a 429 has paused SMS."""
    with load(request, release, "sqlite", now=given(release)["due"] + 300) as loaded:
        yield loaded


def publish(site, *ids):
    messages = {each["headers"].get("notify-id"): each for each in site.messages()}
    site.publish(*(messages[id] for id in ids))


def until_received(site, ids):
    eventually(lambda: site.received().keys() >= {*ids}, f"all have arrived: {ids}", 60)


def messages(site):
    """What the sandbox has received, without the callbacks and the steps of sequences."""
    others = ("status:", "planner:series-")
    return [each for each in site.deployment.sandbox.received() if not each.id.startswith(others)]


def signers(request, release):
    """The names of the secrets with which the Standard Webhooks library accepts a request."""
    return {name for name, secret in given(release)["secrets"].items() if verifies(request, secret)}


def shown_by_release(site):
    """The id of a begun occurrence is derived from its time, so it moves with the sample."""

    def moved(found):
        planned = datetime.fromisoformat(found[2]) + timedelta(seconds=site.shift)
        return f"{found[1]}{planned:%Y%m%dT%H%M%SZ}"

    begun = r'("begun\w*": \[\{"id": "[^"]+:)(\d{8}T\d{6}Z)'
    groups = json.loads(re.sub(begun, moved, json.dumps(json.loads(site.read("expected.json")))))
    return {asked: shown for group in groups.values() for asked, shown in group.items()}


def test_every_command_and_route_shows_what_the_release_showed(site, release):
    site.deployment.api()
    expected = shown_by_release(site)
    # The first word of a route says which API key asked, and what its path leaves out.
    callers = {"GET": ("shop", ""), "portal": ("portal", "/v1")}
    routes = [asked for asked in expected if asked.split()[0] in callers]
    # What the releases since 0.8 have added in other forms has its own tests.
    others = (*callers, "content", "wait", "usage", "planner", "sequence", "clinic")
    commands = {asked: shown for asked, shown in expected.items() if asked.split()[0] not in others}
    assert len(commands) == COMMANDS[release]
    assert len(routes) == (32 if release in since("a00493f2") else 31)
    site.compare(commands)
    for route in routes:
        word, path = route.split()
        key, prefix = callers[word]
        answer = site.call("GET", prefix + path, key)
        assert answer.status_code == 200, f"{route}: {answer.text}"
        assert not [*missing(expected[route], answer.json(), route)]


def test_the_runs_and_notifications_that_waited_finish_once(due_site, release):
    site = due_site
    # Broadcasts and events have their own tests, and quiet hours follow the real clock.
    left_out = re.compile(r"notify\.broadcast|portal:quiet-")
    site.publish(*(each for each in site.messages() if not left_out.search(each["body"])))
    site.execute("UPDATE batches SET rate = 0")
    site.run("batch resume winter")
    site.deployment.archiver()
    site.start_worker("normal")
    site.start_worker("urgent")
    # The workflow of retired-1 is no longer in the configuration, only in Redis.
    runs = ("parcel-waiting", DIGESTS[release], "queued-run", "portal:retired-1")
    sent = [f"{each}:email" for each in runs]
    sent += ["delayed-sms", "queued-mail", "queued-push", "shop:order-2"]
    sent += [f"winter:{line}" for line in range(3, 42)]
    skipped = ["queued-unwanted", "portal:queued-erased", "portal:queued-closed"]
    cancelled = ["queued-cancelled", "portal:queued-labelled"]
    failed = ["queued-stopped"]
    if release != "f73721ff":
        sent += ["portal:queued-thread"]
        cancelled += ["portal:queued-flooded", "leaked:queued-leak"]
    if release not in ("f73721ff", "e0a0585f"):
        sent += ["planner:chosen-1:email"]
    if release in since("bf9d42e9"):
        sent += [f"courier:queued-{each}" for each in ("code", "incident", "offer", "text")]
        sent += ["courier:hurried-1:sms", given(release)["resent"]["courier:segments-1"]["id"]]
        sent += ["wiki:letter-queued", "wiki:letter-queued:2", "former:former-2"]
        sent += ["wiki:smtp-21d571309f73dfebf7568fc45db7ae02"]
        cancelled += ["wiki:letter-cancelled", "wiki:letter-cancelled:2", "portal:queued-concealed"]
        failed += ["courier:queued-stopped", "courier:queued-marketing"]
    if release in since("a00493f2"):
        sent += ["planner:series-queued:first:email", "tracker:queued-listed"]
        failed += ["wiki:smtp-e51e9e0450ac8ae6a137cc6d1fdab189"]
        skipped += ["courier:queued-promo"]
    if release in since("bf9b1040"):
        sent += ["clinic:queued-lakeside", "clinic:queued-hillside", "clinic:recall:sms"]
        sent += ["twice:pending"]  # Its second try follows a queued receipt.
    until_received(site, sent)
    for id, state in {
        **dict.fromkeys(runs, "routed"),
        "queued-mail": "sent",
        **dict.fromkeys(skipped, "skipped"),
        **dict.fromkeys(failed, "failed"),
        **dict.fromkeys(cancelled, "cancelled"),
        "in-stream-1": "delivered",
    }.items():
        site.until_state(id, state)
    others = {id: n for id, n in site.received().items() if not id.startswith("status:")}
    assert others == dict.fromkeys(sent, 1) | {"queued-mail": 3}
    assert site.arrived(f"{DIGESTS[release]}:email").subject == "3 new comments on Our new office"
    assert site.arrived("portal:retired-1:email").recipient == "gus@example.com"
    eventually(lambda: site.json("dead list --id dead-on-wire")["dead_letters"], "it is archived")


def test_a_queued_a_scheduled_and_a_failed_broadcast_are_delivered(due_site, release):
    site = due_site
    for name in ("monthly", "weekly", "standup"):  # They follow the real calendar.
        site.run(f"schedule pause {name}")
    if "kept" in given(release).get("planned", ()):  # It has its own test.
        site.run("schedule pause planner.kept")
    publish(site, "portal:cast-queued")
    site.run("tenant set initech --name Initech")
    site.run("dead replay cast-dead --yes")
    site.deployment.archiver()
    site.start_worker()
    site.deployment.start("beat")
    runs = {
        # Gus is excluded, Hal has opted out for this tenant, and Di subscribed too late.
        "portal:cast-queued": {"routed": 1, "skipped": 1},
        "portal:cast-soon": {"routed": 2},
        "cast-dead": {"routed": 1},
    }

    def finished():
        shown = {id: site.json(f"broadcast show {id}") for id in runs}
        return all((shown[id]["state"], shown[id]["runs"]) == ("routed", runs[id]) for id in runs)

    eventually(lambda: len(messages(site)) >= 4, "the emails have arrived", 60)
    eventually(finished, "all runs have finished", 60)
    mails = messages(site)
    assert sorted((each.subject, each.recipient) for each in mails) == [
        ("update: cast-dead", "gus@example.com"),
        ("update: cast-queued", "fay@example.com"),
        ("update: cast-soon", "fay@example.com"),
        ("update: cast-soon", "gus@example.com"),
    ]
    for mail in site.deployment.sandbox.received("fay@example.com"):
        assert "Fay Ørsted (pro) at Acme & Söhne (12)" in mail.body
        assert given(release)["links"]["acme"] in mail.body
    assert site.json("broadcast show portal:cast-later")["state"] == "scheduled"


def test_events_are_delivered_and_signed_with_the_secrets_of_the_release(due_site, release):
    site, retried = due_site, "portal:event-delayed:slow"
    publish(site, "portal:event-queued", "portal:event-chat", retried, given(release)["delivery"])
    site.deployment.archiver()
    site.start_worker()
    site.until_state("portal:event-queued", "routed")
    # This endpoint was disabled, so it has missed that event, and one had failed before.
    missed = "portal:event-queued:gone"
    eventually(lambda: missed in str(site.json("endpoints deliveries acme gone")), "listed", 60)
    site.run("endpoints set acme gone --enable")
    assert site.json("endpoints resend acme gone --since 2020-01-01T00:00:00Z")["resent"] == 2
    signed = {
        "portal:event-queued:billing": {"billing"},
        "portal:event-queued:crm": {"crm", "crm, before"},
        "portal:event-done:gone": {"gone"},
        missed: {"gone"},
        retried: {"slow"},
        given(release)["delivery"]: {"billing"},
    }
    sent = [*signed, "portal:event-chat:chat"]
    for id in sent:
        site.until_state(id, "sent")
    assert len(messages(site)) == len(sent)
    assert {id: signers(site.arrived(id), release) for id in signed} == signed
    for id in signed:
        assert site.arrived(id).recipient == f"/hook/acme.example/{id.rpartition(':')[2]}"
    event = json.loads(site.arrived("portal:event-queued:billing").body)
    assert (event["type"], event["data"]) == ("invoice.paid", {"invoice": 8, "to": "Söhne"})
    assert site.json(f"status {retried}")["ledger"]["attempt"] == 2
    (post,) = (each for each in messages(site) if each.id not in signed)
    assert "globex.example" in post.recipient
    assert json.loads(post.body)["text"] == "Queued post"


@pytest.mark.parametrize(
    ("site", "expected"), [(DAY - 3600, {"crm", "crm, before"}), (DAY, {"crm"})], indirect=["site"]
)
def test_a_rotated_secret_signs_for_a_day(site, release, expected):
    site.start_worker()
    site.run("endpoints send acme invoice.paid --id new")
    until_received(site, ["new:crm"])
    assert signers(site.arrived("new:crm"), release) == expected


@pytest.mark.parametrize(("site", "sent"), [(364 * DAY, 0), (365 * DAY, 1)], indirect=["site"])
def test_a_compacted_id_is_not_sent_again_until_its_retention_ends(site, sent):
    site.deployment.send(sms(id="portal:compacted-1"))
    site.work_off()
    assert site.received()["portal:compacted-1"] == sent


@pytest.mark.parametrize("site", [0, 3000 * DAY], indirect=True)
def test_a_tenants_link_changes_only_that_tenants_preferences_and_never_expires(site, release):
    site.deployment.api()
    acme, globex = given(release)["links"]["acme"], given(release)["links"]["globex"]

    def news():
        """Whether Fay gets news by email from Acme, from Globex, and without a tenant."""
        return [
            category["channels"]["email"]["enabled"]
            for option in ("--tenant acme", "--tenant globex", "")
            for category in site.json(f"person effective u-fay {option}")["categories"]
            if category["name"] == "news"
        ]

    assert "Acme &amp; Söhne" in site.call("GET", acme).text
    assert news() == [True, True, True]
    assert site.call("POST", acme, data={"List-Unsubscribe": "One-Click"}).status_code == 200
    assert news() == [False, True, True]

    page = site.call("GET", globex).text
    assert "Globex" in page
    unticked = dict(re.findall(r'name="(news\.\w+\.was)" value="(\w+)"', page))
    assert site.call("POST", globex, data=unticked | {"action": "save"}).status_code == 200
    assert news() == [False, False, True]

    assert site.call("GET", acme.replace(".acme.", ".globex.")).status_code == 404
    for without_tenant in ("preferences", "unsubscribe"):
        assert site.call("GET", given(release)["links"][without_tenant]).status_code == 200


@pytest.mark.parametrize("release", since("e0a0585f"))
def test_threads_digits_headers_and_missed_events_are_kept(due_site, release):
    site = due_site
    publish(site, "portal:queued-thread", "portal:event-digits")
    site.start_worker()
    site.run("endpoints set hooli asleep --enable")
    # The endpoint has missed two events, and one of them was cancelled afterwards.
    assert site.json("endpoints resend hooli asleep --since 2020-01-01T00:00:00Z")["resent"] == 1
    until_received(
        site, ["portal:queued-thread", "portal:event-digits:login", "portal:missed:asleep"]
    )
    event = site.arrived("portal:event-digits:login")
    assert '{"z":19.90,"a":0.1234567890123456789}' in event.body
    assert event.headers["authorization"] == "Bearer sample-login"
    assert site.arrived("portal:queued-thread").headers["in-reply-to"] == "<7@example.org>"


@pytest.mark.parametrize("release", since("0d6b91f8"))
def test_conditions_chosen_channels_and_result_callbacks_are_kept(due_site, release):
    site, runs = due_site, ("planner:chosen-1", "planner:narrow-1")
    publish(site, *runs)
    site.deployment.archiver()
    site.start_worker()
    # Lin's plan is no longer "pro", but the run has stored the condition's answer.
    until_received(site, ["planner:chosen-1:email"])
    site.until_state("planner:narrow-1:inbox", "sent", "delivered")

    def reported():
        bodies = [each.body for each in site.deployment.sandbox.received("/hook/planner")]
        events = [json.loads(each)["data"] for each in bodies]
        return {each["id"] for each in events if each.get("result") == "reached"} >= {*runs}

    eventually(reported, "both results are reported")
    assert not site.redis.exists(site.key("n:planner:narrow-1:email"))


@pytest.mark.parametrize("release", since("5bfd6457"))
def test_an_exported_site_still_checks_a_fake_clients_requests(release):
    client = FakeClient(site=RELEASES / release / "application/notify-site.json")
    client.send("sms", "+491701230001", template="changed", variables={"seats": 2, "plan": "pro"})
    with pytest.raises(InvalidRequest, match="plan"):
        client.send("sms", "+491701230001", template="changed", variables={"seats": 2})
    assert len(client.sent) == 1


@pytest.mark.parametrize("release", since("5bfd6457"))
def test_a_kept_occurrence_is_sent_and_a_given_up_one_is_recorded(due_site, release):
    site = due_site
    site.deployment.archiver()
    site.start_worker()
    site.deployment.start("beat")
    eventually(lambda: site.deployment.sandbox.received("+491701230053"), "the kept occurrence", 60)

    def states():
        found = site.deployment.cli("find", "schedule=planner.unrecorded", "--json")
        return [each["state"] for each in json.loads(found.stdout)["notifications"]]

    assert eventually(states, "the other has its record", 60) == ["failed"]
    assert len(site.deployment.sandbox.received("+491701230053")) == 1
    assert not site.deployment.sandbox.received("+491701230054")


@pytest.mark.parametrize("release", since("bf9d42e9"))
def test_kept_content_waits_usage_and_begun_occurrences_are_shown_as_before(site, release):
    site.deployment.api()
    month = f"{datetime.fromtimestamp(given(release)['day'] + site.shift, UTC):%Y-%m}"

    def content(id):
        application, _, own = id.partition(":")
        return site.call("GET", f"/v1/notifications/{own}/content", application).json()

    def wait(id):
        shown = site.json(f"status {id}")["waiting"]
        return shown | {"until": str(datetime.fromisoformat(shown["until"]))}

    def usage():
        per = "--per application --per tenant --per provider --per country"
        shown = site.json(f"usage --month {month} {per}")
        return shown | {"gaps": [each["cause"] for each in shown["notes"]]}

    readers = {
        "content": lambda id: {"data": content(id)},
        "wait": lambda id: {"data": wait(id)},
        "usage": lambda: {"data": usage()},
        "planner": lambda path: site.call("GET", f"/v1{path}", "planner").json(),
    }
    compared = 0
    for asked, shown in shown_by_release(site).items():
        word, *arguments = asked.split()
        if word in readers and asked != "content courier:chat-code":
            assert not [*missing(shown, readers[word](*arguments), asked)]
            compared += 1
    assert compared == 13
    # 0.8 has kept this login code, which is secret by its authentication template.
    assert "552104" not in str(content("courier:chat-code"))
    resent = site.deployment.cli("resend", "courier:chat-code")
    assert resent.returncode == 2
    assert "authentication template" in resent.stdout + resent.stderr
