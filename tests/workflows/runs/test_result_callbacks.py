"""The callbacks ``reached`` and ``missed``, with a real worker, archiver and API."""

import json

import pytest
from sqlalchemy import delete

from notify.maintenance.upgrade.leftovers import delete_orphans
from notify.stores.archive.schema import NOTIFICATIONS
from notify.testing.sandbox import Answer
from notify.web.api.callback_schema import ResultChangeBody
from tests.support.waiting import eventually
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import sms_then_email

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

EMAIL = 'steps = [{ send = ["email"] }]'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with families_site(tmp_path_factory.mktemp("results"), servers, ["app", "plain"]) as site:
        path, wanted = site.config / "callbacks.toml", '["reached", "missed"]\nchannels = ["sms"]'
        path.write_text(path.read_text().replace('["sent"]', wanted, 1))
        site.start_worker()
        site.deployment.archiver()
        site.deployment.api()
        yield site


def posted(site):
    return [json.loads(each.body) for each in site.accepted("/hook/app")]


def until_events(site, who, count=1):
    def own():
        return [each for each in posted(site) if each["data"]["id"] == who.run]

    eventually(lambda: len(own()) >= count, "the callback", 60)
    return [ResultChangeBody.model_validate(each).data for each in own()]


@pytest.mark.parametrize("rule", ["", 'digest = { wait = "1s" }\n'])
def test_a_fallback_that_works_gives_one_event(site, rule):
    who = site.someone()
    site.sandbox.script(who.sms, then=Answer(status=400))
    site.send(who, site.workflow(rule + sms_then_email()), callback="app", labels={"visit": "7"})
    (event,) = until_events(site, who)
    assert (event.result, event.result_cause, event.labels["visit"]) == ("reached", None, "7")
    assert "callback to app: reached" in site.deployment.cli("status", who.run).stdout


def test_a_replay_of_its_message_changes_the_result(site):
    who = site.someone()
    site.sandbox.script(who.email, then=Answer(smtp_stage="dot", smtp_reply="554 5.6.0 Refused"))
    site.send(who, site.workflow(EMAIL), callback="app")
    until_events(site, who)
    site.sandbox.script(who.email, then=Answer())
    site.deployment.cli("dead", "replay", f"{who.run}:email", "--yes")
    missed, reached = until_events(site, who, 2)
    assert (missed.result, bool(missed.result_cause), reached.result) == ("missed", True, "reached")
    assert missed.result_sequence < reached.result_sequence


def test_nothing_is_stored_without_a_subscription(site):
    who, records = site.someone(), site.stores.records
    site.send(who, site.workflow(EMAIL), callback="plain")
    eventually(lambda: [e.result for e in records.get(who.run)] == ["reached"], "the result")
    assert records.callbacks(who.run) == []


def test_an_event_is_deleted_with_its_record_even_by_an_earlier_release(site):
    erased, pruned, _ = people = [site.someone() for _ in range(3)]
    for who in people:
        site.send(who, site.workflow(EMAIL), callback="app")
    assert all(until_events(site, who) for who in people)
    assert site.shop.call("DELETE", f"people/{erased.id}").ok
    assert site.stores.records.callbacks(erased.run) == []
    with site.stores.database.writing() as connection:
        connection.execute(delete(NOTIFICATIONS).where(NOTIFICATIONS.c.id == pruned.run))
    delete_orphans(site.stores.database)
    assert [len(site.stores.records.callbacks(who.run)) for who in people] == [0, 0, 1]


@pytest.mark.parametrize("kind", ["run.missed", "recipient.opted_out"])
def test_the_command_posts_an_example(site, kind):
    done = site.deployment.cli("callback", "test", "app", "--state", kind.partition(".")[2])
    assert done.returncode == 0, done.stderr
    assert kind in [each["type"] for each in posted(site) if "test" in each["data"]["labels"]]
