"""A series loses no step, and keeps its order."""

from datetime import timedelta

import pytest

from notify.testing.sandbox import Answer
from tests.support.workflows.sequences_site import write_sequence, write_sms_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LESSONS = 'one after = "1h"', 'two after = "2h"', 'three after = "3h"'


def work_backwards(stepped):
    """Delivers whatever is due with the latest first, as the most unlucky workers would."""
    for _ in range(40):
        stepped.work(seconds=2, backwards=True)


def hold(stepped, id):
    """Takes a notification from its queue before any worker has had it."""
    return stepped.weeks.work(until=lambda each: each.notification.id == id)


@pytest.mark.promise
def test_lessons_that_quiet_hours_have_held_all_arrive_in_order(site, stepped, id):
    now = stepped.weeks.now()
    end = (now + timedelta(hours=5)).replace(second=0, microsecond=0)
    ada = site.someone(quiet=[f"{now + timedelta(minutes=30):%H:%M}-{end:%H:%M}"])
    stepped.start(id, write_sequence(site.config, *LESSONS), ada)
    for _ in range(4):
        stepped.work(hours=1)
    stepped.weeks.wait(hours=2)
    work_backwards(stepped)
    assert (stepped.texts(ada), stepped.letters(id)) == (["one", "two", "three"], {})


@pytest.mark.parametrize("to", ["", '; topic = "{id}"'])
def test_steps_that_an_outage_has_held_arrive_in_order(site, stepped, id, to):
    ada = site.someone()
    stepped.command("topic", "add", id, ada.id)
    stepped.start(id, write_sequence(site.config, *(e + to.format(id=id) for e in LESSONS)), ada)
    stepped.weeks.wait(days=1)
    work_backwards(stepped)
    assert stepped.texts(ada) == ["one", "two", "three"]


def test_a_step_follows_the_last_one_that_can_still_be_sent(site, stepped, id):
    ada = site.someone()
    stepped.start(id, write_sequence(site.config, *LESSONS), ada)
    stepped.command("cancel", f"{id}:two", "--yes")
    stepped.weeks.wait(days=1)
    work_backwards(stepped)
    assert stepped.texts(ada) == ["one", "three"]


@pytest.mark.parametrize("ending", ["sequence acknowledge {id}", "cancel {id}:held"])
def test_a_step_does_not_wait_for_a_cancelled_one_that_has_yet_to_notice(site, stepped, id, ending):
    now, ada = stepped.weeks.now(), site.someone()
    span = f"{now - timedelta(minutes=1):%H:%M}-{now + timedelta(hours=5):%H:%M}"
    write_sms_workflow(site.config, id, workflow=f'quiet = "{span}"')
    steps = f'held workflow = "{id}"', 'two after = "10s"; even_if_acknowledged = true'
    stepped.start(id, write_sequence(site.config, *steps), ada)
    stepped.work(seconds=1)
    stepped.command(*ending.format(id=id).split(), "--yes")
    stepped.work(seconds=10)
    assert stepped.texts(ada) == ["two"]


@pytest.mark.parametrize(
    ("keys", "waits"),
    [
        ('after = "1h"', True),
        ('after = "1h"; priority = "urgent"', False),
        ('before = "1h"; of = "visit"', False),
        ('after = "1h"; role = "b"', False),
    ],
)
def test_which_steps_wait_for_a_message_that_is_still_queued(site, stepped, id, keys, waits):
    ada, bo = site.someone(), site.someone()
    visit = stepped.weeks.now() + timedelta(hours=2)
    options = {"role": ("--role", f"b={bo.id}"), "of": ("--var", f"visit={visit.isoformat()}")}
    given = (part for key, each in options.items() if f"{key} =" in keys for part in each)
    stepped.start(id, write_sequence(site.config, "one", f"two {keys}"), ada, *given)
    message = hold(stepped, f"{id}:one:sms")
    stepped.work(minutes=61)
    assert stepped.texts(ada) + stepped.texts(bo) == ([] if waits else ["two"])
    assert ("earlier step one" in stepped.command("status", f"{id}:two")) is waits
    stepped.weeks.put(message)
    work_backwards(stepped)
    assert sorted(stepped.texts(ada) + stepped.texts(bo)) == ["one", "two"]


def test_a_step_does_not_wait_for_the_retries_of_the_earlier_one(site, stepped, id):
    ada = site.someone()
    site.sandbox.script(ada.sms, *[Answer(status=500)] * 2)
    stepped.start(id, write_sequence(site.config, "one", 'two after = "10m"'), ada)
    for _ in range(4):
        stepped.work(minutes=3)
    assert stepped.steps(id)["two"] == ("routed", None)


def test_a_step_is_sent_out_of_order_before_it_would_expire(site, stepped, id):
    write_sms_workflow(site.config, id, declaration='expires_after = "10m"')
    ada = site.someone()
    stepped.start(id, write_sequence(site.config, "one", f'{id} after = "1h"'), ada)
    hold(stepped, f"{id}:one:sms")
    stepped.work(hours=1)
    for _ in range(17):
        stepped.work(seconds=30)
    assert stepped.texts(ada) == []
    for _ in range(2):
        stepped.work(seconds=30)
    assert stepped.texts(ada) == [id]
