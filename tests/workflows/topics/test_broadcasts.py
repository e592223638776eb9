"""Topics and broadcasts on a running site, through every way in."""

import json
import re
from datetime import UTC, datetime, timedelta

import pytest
import requests
from notify_client import InvalidRequest, NotFound

from notify import InvalidNotification, Schedules, Topics
from notify.core.directory.person import person_key
from notify.intake import SendRequest, build
from notify.intake.broadcasts import addressed_to
from notify.operations.restore import restore
from notify.templates import Templates
from tests.support.directory.tenants_site import EMAIL_ONLY, SMS_ONLY, cli, emails
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, problem
from tests.support.workflows.waiting_places import DIGEST, make_due, quiet_now
from tests.workflows.topics.broadcasts import CODE, finished, run_of

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("topics")]


def texts(site, who):
    return [each.body for each in site.accepted(who.sms)]


@pytest.mark.essential
def test_each_person_gets_one_run_with_their_own_settings(site, topic):
    both, german, muted, author, listed = (site.someone() for _ in range(5))
    site.people.update(german.id, language="de")
    site.people.set_preferences(muted.id, {"news": {"*": False}})
    assert site.light.topics.add(topic, [both.id, german.id, muted.id, author.id]) == 4
    site.light.topics.add(f"{topic}:b", both.id)
    fields = {"topics": [topic, f"{topic}:b"], "people": [listed.id], "exclude": [author.id]}
    workflow = site.workflow(SMS_ONLY)
    sent = site.light.broadcast(workflow, CODE, id=topic, labels={"doc": "7"}, **fields)

    finished(site, topic, 4)

    def recorded():  # as sent, or already as delivered
        return sum(site.light.broadcast_status(topic).messages.get("sms", {}).values())

    eventually(lambda: recorded() == 3, "three SMS have records", 60)
    status = site.light.broadcast_status(topic)
    assert (status.audience, status.published, status.excluded) == (6, 4, 1)
    assert status.not_started == 0
    assert status.runs == {"routed": 3, "skipped": 1}
    assert [texts(site, who) for who in (both, german, muted, author, listed)] == [
        *(["Code 7"], ["Ihr Code 7"], [], [], ["Code 7"])
    ]
    assert site.light.status(run_of(sent.id, both.id)).labels["doc"] == "7"
    assert site.light.broadcast(workflow, CODE, id=topic, **fields).duplicate
    assert "published: 4; excluded: 1" in cli(site, "status", sent.id)
    for app, id in (("other", sent.id), ("shop", run_of(sent.id, both.id))):
        assert problem(site.apps[app].call("GET", f"broadcasts/{id}")) == (404, "not-found")

    site.stores.redis.client.delete(f"{site.settings.redis.prefix}:fan-out:{sent.id}")
    assert json.loads(cli(site, "broadcast", "show", sent.id, "--json"))["published"] == 4


def test_a_large_broadcast_takes_several_pages_on_the_bulk_queues(site, topic):
    people, tenant = [f"{topic}-{n}" for n in range(520)], topic.replace(":", ".")
    site.light.topics.add(topic, people)
    site.light.tenants.put(tenant)
    workflow = site.workflow(SMS_ONLY, category="offers")
    id = site.light.broadcast(workflow, CODE, topics=topic, tenant=tenant).id
    assert finished(site, id, 520).tenant == tenant
    assert site.light.status(run_of(id, people[0])).priority == "bulk"
    assert sorted(site.light.topics.subscribers(topic, page_size=200)) == sorted(people)


def test_cancelling_stops_what_waits_or_is_scheduled(site, topic):
    who, workflow = site.someone(quiet=quiet_now()), site.workflow(SMS_ONLY)
    site.light.topics.add(topic, who.id)
    id = site.light.broadcast(workflow, CODE, topics=topic).id
    site.until_state(run_of(id, who.id), "waiting")
    site.light.cancel_broadcast(id)
    site.until_archived(run_of(id, who.id), "cancelled")
    assert site.light.broadcast_status(id).state == "cancelled"

    later = site.light.broadcast(
        workflow, CODE, topics=topic, send_at=datetime.fromisoformat(LATER)
    )
    assert site.light.broadcast_status(later.id).state == "scheduled"
    site.light.cancel_broadcast(later.id)
    assert site.light.broadcast_status(later.id).state == "cancelled"
    with pytest.raises(NotFound):
        site.light.cancel_broadcast("unknown")


def test_a_routed_broadcast_can_be_cancelled_like_a_notification(site, topic):
    who = site.someone(quiet=quiet_now())
    id = site.light.broadcast(site.workflow(SMS_ONLY), CODE, people=[who.id]).id
    site.until_state(id, "routed")
    assert site.apps["shop"].call("DELETE", f"notifications/{id}").status_code == 204
    site.until_archived(run_of(id, who.id), "cancelled")


def test_leaving_drops_only_what_came_through_that_topic_alone(site, topic):
    files = {"text.txt": "{% for item in items %}{{ item.code }} {% endfor %}"}
    who, workflow = site.someone(), site.workflow(f"{DIGEST}\n{EMAIL_ONLY}", files=files)
    for name in (topic, f"{topic}:b"):
        site.light.topics.add(name, who.id)
    audiences = {
        "only": {"topics": [topic]},
        "both": {"topics": [topic, f"{topic}:b"]},
        "listed": {"topics": [topic], "people": [who.id]},
    }
    ids = [site.client.broadcast(workflow, {"code": k}, **each) for k, each in audiences.items()]
    for id in ids:
        site.until_state(run_of(id, who.id), "routed")
    site.light.topics.remove(topic, who.id)
    site.light.topics.add(topic, who.id)  # a new subscription revives nothing
    make_due(site, site.stores.digests.membership(run_of(ids[0], who.id)).digest.id)
    assert sorted(emails(site, who)[0].get_content().split()) == ["both", "listed"]


def test_a_schedule_and_send_at_reach_those_who_follow_when_they_are_due(site, topic):
    who, workflow, name = site.someone(), site.workflow(SMS_ONLY), topic.replace(":", "-")
    soon = datetime.now(UTC) + timedelta(hours=1)
    id = site.light.broadcast(workflow, CODE, topics=topic, send_at=soon).id
    content = "person", "--topic", topic, "--template", workflow, "--var", "code=8"
    cli(site, "schedule", "add", name, *content, "--at", soon.isoformat())
    assert f"topic {topic}" in cli(site, "schedule", "list")
    site.light.topics.add(topic, who.id)
    with Schedules(site.settings) as schedules:
        for each in (id, name):
            schedules.edit(each, {"at": datetime.now(UTC) + timedelta(seconds=3)})
    beat = site.deployment.start("beat")
    eventually(lambda: sorted(texts(site, who)) == ["Code 7", "Code 8"], "both texts", 60)
    assert finished(site, id, 1).published == 1
    beat.stop()


def test_a_failed_broadcast_is_replayed_only_to_earlier_subscribers(site, topic):
    early, late, erased, tenant = *(site.someone() for _ in range(3)), topic.replace(":", ".")
    site.light.topics.add(topic, early.id)
    fields = {"topics": [topic], "people": [erased.id], "tenant": tenant}
    id = site.client.broadcast(site.workflow(SMS_ONLY), CODE, **fields)
    site.until_archived(id, "failed")
    eventually(lambda: site.stores.dead_letters.get(id), "its dead letter")
    site.light.topics.add(topic, late.id)
    site.light.tenants.put(tenant)
    site.light.erase_person(erased.id)
    assert erased.id not in cli(site, "dead", "show", id, "--reveal", "--json")
    cli(site, "dead", "replay", id, "--yes")
    site.until_state(id, "routed")
    site.until_state(f"{run_of(id, early.id)}:sms", "sent")
    assert site.stores.fan_outs.get(id).published == 1


def test_a_broadcast_that_fails_after_an_erasure_does_not_keep_the_id(site, topic):
    erased, other, tenant = site.someone(), site.someone(), topic.replace(":", ".")
    listing = addressed_to(people=[erased.id, other.id])
    request = SendRequest(
        template=site.workflow(SMS_ONLY), variables=CODE, tenant=tenant, **listing
    )
    accepted = build(request, Templates(site.settings.templates), site.settings)
    site.light.erase_person(erased.id)
    id = site.client.send(accepted)

    def listed():
        rows = site.stores.dead_letters.get(id)
        return [each.letter.notification["broadcast"]["people"] for each in rows]

    eventually(lambda: listed() == [[other.id]], "its dead letter lists only the other person")


def test_subscriptions_are_restored_exported_and_erased(site, topic, tmp_path):
    who, other, prefix = site.someone(), site.someone(), site.settings.redis.prefix
    (tmp_path / "in.csv").write_text(f"user_id\n{who.id}\n{other.id}\n007\n")
    assert "3 added" in cli(
        site, "topic", "import", f"{tmp_path}/in.csv", "--topic", topic, "--yes"
    )
    cli(site, "topic", "remove", topic, other.id)
    eventually(lambda: len(site.stores.changes) == 0, "the changes are archived")
    key = person_key(who.id)
    site.stores.redis.client.delete(
        *(f"{prefix}:{each}" for each in (f"topic:{topic}", f"following:{key}", f"topics-of:{key}"))
    )
    restore(site.stores)
    assert sorted(site.light.topics.subscribers(topic)) == ["007", who.id]
    assert [*site.light.topics.of_person(who.id)] == [topic]

    cli(site, "topic", "export", f"{tmp_path}/out.csv")
    assert "2 removed" in cli(site, "topic", "delete", topic, "--yes")
    assert "2 added" in cli(site, "topic", "import", f"{tmp_path}/out.csv", "--yes")
    later = {"people": [who.id, other.id], "send_at": datetime.fromisoformat(LATER)}
    id = site.light.broadcast(site.workflow(SMS_ONLY), CODE, **later).id
    theirs = json.loads(cli(site, "privacy", "show", f"person:{who.id}", "--reveal"))
    assert [each["topic"] for each in theirs["subscriptions"]] == [topic]

    site.light.erase_person(who.id)
    restore(site.stores)
    assert [*site.light.topics.subscribers(topic)] == ["007"]
    assert not site.stores.redis.client.exists(f"{prefix}:following:{key}")
    with Schedules(site.settings) as schedules:
        assert schedules.get(id).schedule.broadcast["people"] == [other.id]


def test_the_command_line_and_python_send_broadcasts(site, topic):
    who, author, workflow = site.someone(), site.someone(), site.workflow(SMS_ONLY)
    with Topics(site.settings) as topics:
        assert topics.change(topic, add=[who.id, author.id]) == (2, 0)
        assert topics.change(topic, add=[who.id]) == (0, 0)
    audience = "--topic", topic, "--exclude", author.id
    id = cli(site, "broadcast", "send", workflow, *audience, "--var", "code=8").strip()
    site.until_state(f"{run_of(id, who.id)}:sms", "sent")
    assert (texts(site, who), texts(site, author)) == (["Code 8"], [])
    assert "2 of 2" in cli(site, "topic", "show", topic)
    assert topic in cli(site, "topic", "list", who.id)
    assert "published" in cli(site, "broadcast", "show", id)
    assert "would be cancelled" in cli(site, "broadcast", "cancel", id)
    for field, value in {"to": {"sms": who.sms}, "recipient_name": "Ada"}.items():
        with pytest.raises(InvalidNotification, match=f"{field}: cannot be used in a broadcast"):
            site.client.broadcast(workflow, CODE, topics=[topic], **{field: value})


def test_requests_have_scopes_and_limits(site, topic):
    shop, path = site.apps["shop"], f"topics/{topic}/subscribers"
    new = {"template": site.workflow(SMS_ONLY), "variables": CODE, "topics": [topic]}
    assert problem(site.apps["old"].call("POST", path, {"add": ["u1"]})) == (403, "not-allowed")
    assert problem(site.apps["old"].call("POST", "broadcasts", new)) == (403, "not-allowed")
    for refused in ({"sender": "a@example.com"}, {"priority": "urgent"}):
        assert site.apps["rated"].call("POST", "broadcasts", new | refused).status_code == 403
    assert site.apps["trial"].call("POST", path, {"add": ["u1"]}).status_code == 200
    assert site.apps["trial"].call("POST", "broadcasts", new).status_code == 202
    assert shop.call("GET", path).json() == {"subscribers": [], "total": 0, "next": None}
    many = [*range(1001)]
    for changes in ({"add": many}, {"add": many[:600], "remove": many[600:]}, {"add": [""]}):
        assert shop.call("POST", path, changes).status_code in (413, 422)
    assert shop.call("POST", path, {"add": [1], "remove": ["1"]}).status_code == 422
    assert shop.call("GET", "topics/a b/subscribers").status_code == 422
    for wrong in (
        *({"topics": []}, {"topics": ["a b"]}, {"people": many}, {"id": "x" * 76}),
        *({"to": {"language": "de"}}, {"variables": {}}, {"labels": {"notify.broadcast": "x"}}),
    ):
        assert shop.call("POST", "broadcasts", new | wrong).status_code in (413, 422), wrong
    assert shop.send(broadcast={"topics": [topic]}).status_code == 422


def test_a_broadcast_cannot_exceed_its_keys_rate(site, topic):
    site.light.topics.add(topic, [f"{topic}-{n}" for n in range(30)])
    new = {"template": site.workflow(SMS_ONLY, "offers"), "variables": CODE, "topics": [topic]}
    id = site.apps["rated"].call("POST", "broadcasts", new).json()["id"]
    eventually(lambda: (found := site.ledger.record(id)) and found.attempt > 1, "a second page")
    status = site.apps["rated"].call("GET", f"broadcasts/{id}").json()
    assert (status["state"], status["published"]) == ("sending", 7)
    assert site.apps["rated"].call("DELETE", f"broadcasts/{id}").status_code == 204
    site.until_archived(id, "cancelled")


def test_an_application_cancels_its_own_notifications_by_label(site, topic):
    who, workflow = site.someone(quiet=quiet_now()), site.workflow(SMS_ONLY)
    shop, other, labels = site.apps["shop"], site.apps["other"], {"trial": topic}
    own, foreign = (app.send(send_at=LATER, labels=labels).json()["id"] for app in (shop, other))
    waiting = site.light.send_to(who.id, workflow, CODE, labels=labels).id
    site.until_state(waiting, "waiting")
    site.apps["trial"].call("DELETE", f"notifications?label=trial={topic}")
    for query in (
        "",
        "?label=trial",
        "?label=a=1&label=b=2",
        "?label=a=1&channel=sms",
        "?label=batch=1",
    ):
        assert shop.call("DELETE", f"notifications{query}").status_code in (400, 422)

    site.light.cancel_labelled("trial", topic)
    assert (shop.state(own), other.state(foreign)) == ("cancelled", "scheduled")
    site.until_archived(waiting, "cancelled")
    site.people.update(who.id, quiet=None)
    later = site.light.send_to(who.id, workflow, CODE, labels=labels).id
    site.until_state(f"{later}:sms", "sent")
    cli(site, "cancel", "--label", f"shop:trial={topic}", "--lift", "--yes")
    assert shop.state(own) == "scheduled"


def test_the_console_shows_progress_topics_and_a_tenants_activity(site, topic):
    who, tenant = site.someone(name="Ada Lovelace"), topic.replace(":", "x")
    site.light.tenants.put(tenant)
    site.light.topics.add(topic, who.id)
    site.light.set_preferences(who.id, {"offers": {"*": False}}, tenant=tenant)
    id = site.light.broadcast(site.workflow(SMS_ONLY), CODE, topics=topic, tenant=tenant).id
    finished(site, id, 1)
    url = site.deployment.console_url

    def page(path):
        response = requests.get(url + path, timeout=30)
        assert response.status_code == 200, response.text
        return response.text

    shown = page(f"/notifications/{id}")
    assert "<dt>Runs published</dt><dd>1</dd>" in shown and "notify.invalid" not in shown
    person = page(
        re.search(r'href="(/people/[^"]+)', page(f"/notifications/{run_of(id, who.id)}"))[1]
    )
    assert topic in person and f"tenant={tenant}" in person and "Lovelace" not in person
    assert id[-12:] in page(f"/activity?tenant={tenant}")
    assert "No notification matches" in page("/activity?tenant=nobody")
    cancelled = requests.post(
        f"{url}/notifications/{id}/cancel", headers={"Origin": url}, timeout=30
    )
    assert cancelled.status_code == 200
    assert site.light.broadcast_status(id).state == "cancelled"


def test_an_urgent_broadcast_on_the_bulk_queues_passes_an_optional_suppression(site, topic):
    who, others = site.someone(), [f"{topic}:{n}" for n in range(500)]
    site.stores.suppressions.add("email", who.email, reason="asked", source="api", scope="optional")
    audience = {"people": [who.id, *others], "exclude": others}
    worker = site.start_worker("urgent")
    sent = site.light.broadcast(site.workflow(EMAIL_ONLY), CODE, priority="urgent", **audience)
    assert len(emails(site, who)) == 1
    assert site.light.status(f"{run_of(sent.id, who.id)}:email").priority == "bulk"
    worker.stop()


def test_a_person_whose_id_is_the_placeholder_stops_no_broadcast(site):
    who, namesake = site.someone(), "broadcast.notify.invalid"
    workflow = site.workflow(SMS_ONLY)
    request = SendRequest(template=workflow, variables=CODE, **addressed_to(people=[who.id]))
    accepted = build(request, Templates(site.config / "templates"))
    site.people.put(namesake, email="namesake@example.com")
    site.light.erase_person(namesake)
    site.stores.suppressions.add("person", namesake, reason="asked", source="api")
    site.client.send(accepted)
    assert eventually(lambda: texts(site, who), "the SMS", 60) == ["Code 7"]


@pytest.mark.parametrize("host", ["endpoint.notify.invalid", "ENDPOINT.notify.invalid:443"])
def test_an_endpoints_placeholder_is_nobodys_address(site, host):
    with pytest.raises(InvalidRequest, match="reserved for tenants' endpoints"):
        site.light.put_person("somebody", webhook=f"https://{host}/acme/billing")
