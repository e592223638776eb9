"""Steps that quiet hours, an outage or a restore have made late."""

from datetime import timedelta

import pytest

from notify.testing.sandbox import Answer
from tests.support.workflows.sequences_site import write_sequence, write_sms_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.mark.promise
def test_of_two_reminders_that_quiet_hours_have_held_only_the_later_arrives(site, stepped, id):
    now = stepped.weeks.now()
    quiet = f"{now + timedelta(minutes=30):%H:%M}-{now + timedelta(hours=5):%H:%M}"
    ada = site.someone(quiet=[quiet])
    steps = 'one workflow = "two"; after = "1h"', 'two after = "2h"'
    stepped.start(id, write_sequence(site.config, *steps), ada)
    for _ in range(7):
        stepped.work(hours=1)
    assert stepped.texts(ada) == ["two"]
    assert stepped.steps(id) == {"one": ("skipped", "expired"), "two": ("routed", None)}
    assert stepped.letters(id) == {}


@pytest.mark.promise
def test_after_an_outage_of_the_beat_each_step_is_sent_or_says_why_not(site, stepped, id):
    ada, bo = site.someone(), site.someone()
    name = write_sequence(
        site.config,
        'one workflow = "two"; after = "1h"',
        'two after = "2h"',
        'three after = "3h"; role = "b"',
        'past workflow = "one"; before = "1h"; of = "visit"; even_if_acknowledged = true',
        'all workflow = "one"; before = "1h"; of = "visit"; topic = "desk"',
    )
    visit = stepped.weeks.now() + timedelta(hours=2)
    stepped.start(id, name, ada, "--role", f"b={bo.id}", "--var", f"visit={visit.isoformat()}")
    stepped.work(days=3)
    assert (stepped.texts(ada), stepped.texts(bo)) == (["two"], ["three"])
    skipped = [name for name, state in stepped.steps(id).items() if state == ("skipped", "expired")]
    assert skipped == ["one", "past", "all"]
    assert (stepped.letters(id), stepped.show(id)["state"]) == ({}, "finished")


def test_a_step_without_an_expiry_becomes_a_dead_letter_after_seven_days(site, stepped, id):
    ada = site.someone()
    name = write_sequence(site.config, 'one after = "1h"; role = "a"', 'two after = "9d"')
    stepped.start(id, name, site.someone(), "--role", f"a={ada.id}")
    stepped.work(days=8)
    assert (stepped.texts(ada), stepped.letters(id)) == ([], {f"{id}:one": ["expired"]})


@pytest.mark.parametrize("was_asked", [False, True])
def test_an_expired_message_is_a_dead_letter_only_if_a_provider_was_asked(
    site, stepped, id, was_asked
):
    ada = site.someone()
    steps = 'one workflow = "two"; after = "0s"', 'two after = "30s"'
    stepped.start(id, write_sequence(site.config, *steps), ada)
    message = stepped.weeks.work(until=lambda each: each.notification.channel == "sms")
    if was_asked:
        site.sandbox.script(ada.sms, Answer(status=500))
        stepped.weeks.deliver(message)
    else:
        stepped.weeks.put(message)
    stepped.work(minutes=2)
    assert stepped.texts(ada) == ["two"]
    assert stepped.letters(id) == ({f"{id}:one:sms": ["expired"]} if was_asked else {})


def test_an_expired_run_outside_a_sequence_is_still_a_dead_letter(site, stepped, id):
    expires_at = stepped.weeks.now() + timedelta(hours=1)
    stepped.weeks.client.send_to(site.someone().id, "one", id=id, expires_at=expires_at)
    stepped.work(hours=2)
    assert stepped.weeks.open_letters(id) == ["expired"]


def test_a_step_with_a_digest_joins_it_however_late(site, stepped, id):
    write_sms_workflow(site.config, "news", text="{{ count }}", workflow='digest.wait = "1h"')
    ada = site.someone()
    name = write_sequence(site.config, 'news after = "1h"', 'more workflow = "news"; after = "2h"')
    assert [each["expires_at"] for each in stepped.start(id, name, ada)["steps"]] == [None, None]
    stepped.work(hours=3)
    for _ in range(3):
        stepped.work(hours=1)
    assert sum(map(int, stepped.texts(ada))) == 2


@pytest.mark.promise
def test_a_step_that_may_have_been_sent_before_a_restore_is_not_sent_again(site, stepped, id):
    ada, bo = site.someone(), site.someone()
    name = write_sequence(site.config, 'one after = "1h"', 'two after = "9h"; role = "b"')
    stepped.start(id, name, ada, "--role", f"b={bo.id}")
    stepped.schedules.record_uncovered(stepped.weeks.now() + timedelta(hours=5))
    try:
        stepped.work(hours=10)
    finally:
        stepped.schedules.redis.delete(f"{stepped.schedules.prefix}:uncovered")
    assert (stepped.texts(ada), stepped.texts(bo)) == ([], ["two"])
    assert stepped.steps(id)["one"] == ("unknown", "unknown_outcome")
