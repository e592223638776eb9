"""A repeated start completes a sequence, moves no time, sends nothing twice and escapes nothing."""

from contextlib import contextmanager
from itertools import takewhile
from unittest.mock import patch

import pytest

from notify.errors import LedgerUnavailable
from notify.schedules.store import Schedules
from tests.support.workflows.sequences_site import write_sequence, write_sms_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]

STEPS = "one", 'two after = "3d"', 'three after = "25d"'


@contextmanager
def interrupted_before(step):
    put = Schedules.put_all_once

    def put_some(self, planned):
        put(self, [*takewhile(lambda each: not each[0].name.endswith(f":{step}"), planned)])
        raise LedgerUnavailable("Redis: down")

    with patch.object(Schedules, "put_all_once", put_some):
        yield


def half_stored(stepped, id, name, who):
    with interrupted_before("three"):
        stepped.start(id, name, who, codes=(4,))
    assert stepped.steps(id)["three"] == (None, "not_stored")


def times(answer):
    return [each["at"] for each in answer["steps"]]


@pytest.mark.promise
@pytest.mark.essential
def test_a_repeat_on_any_day_sends_no_step_twice_and_moves_none(site, stepped, id):
    ada, name = site.someone(), write_sequence(site.config, *STEPS)
    first = stepped.start(id, name, ada)
    for days in (0, 1, 2, 4, 1, 12, 5, 1):
        stepped.work(days=days)
        repeat = stepped.start(id, name, ada)
        assert (repeat["duplicate"], times(repeat)) == (True, times(first))
    stepped.work()
    assert (stepped.texts(ada), stepped.letters(id)) == (["one", "two", "three"], {})


@pytest.mark.promise
@pytest.mark.parametrize("days", [0, 20, 26])
def test_a_repeat_completes_an_interrupted_start_from_its_plan(site, stepped, id, days):
    ada, name = site.someone(), write_sequence(site.config, *STEPS)
    half_stored(stepped, id, name, ada)
    planned = times(stepped.show(id))
    stepped.work()
    stepped.work(days=min(days, 3))
    (site.config / "sequences" / f"{name}.toml").unlink()
    stepped.work(days=max(0, days - 3))
    assert times(stepped.start(id, name, ada)) == planned
    for _ in range(9):
        stepped.work(days=3)
    assert stepped.texts(ada) == ["one", "two", "three"]


@pytest.mark.promise
@pytest.mark.parametrize(
    "ending",
    [
        "sequence cancel {id}",
        "sequence acknowledge {id}",
        "cancel --template three",
        "cancel --recipient person:{person}",
        "privacy erase person:{person}",
    ],
)
def test_a_repeat_escapes_no_ending(site, stepped, id, ending):
    ada, name = site.someone(), write_sequence(site.config, *STEPS)
    half_stored(stepped, id, name, ada)
    stepped.work()
    stepped.command(*ending.format(id=id, person=ada.id).split(), "--yes")
    site.people.put(ada.id, sms=ada.sms)
    stepped.start(id, name, ada)
    if ending.startswith(("sequence", "privacy")):
        assert stepped.schedules.names() == []
    for _ in range(9):
        stepped.work(days=3)
    assert "three" not in stepped.texts(ada)
    assert stepped.show(id)["state"] == ("acknowledged" if "ack" in ending else "cancelled")


@pytest.mark.promise
@pytest.mark.parametrize("is_lifted", [False, True])
def test_a_cancellation_stops_a_repeated_step_that_is_due_after_its_expiry(
    site, stepped, id, is_lifted
):
    ada, name = site.someone(), write_sequence(site.config, "one", 'three after = "40d"')
    half_stored(stepped, id, name, ada)
    stepped.work()
    cancel = "cancel", "--recipient", f"person:{ada.id}", "--yes"
    stepped.command(*cancel)
    stepped.start(id, name, ada)
    if is_lifted:
        stepped.command(*cancel, "--lift")
    for _ in range(7):
        stepped.work(days=6)
    assert stepped.texts(ada) == (["one", "three"] if is_lifted else ["one"])


@pytest.mark.promise
def test_a_step_that_has_expired_before_the_repeat_is_reported_as_missed(site, stepped, id):
    write_sms_workflow(site.config, id, declaration='expires_after = "1h"')
    name = write_sequence(site.config, "one", f'three workflow = "{id}"; after = "1h"')
    half_stored(stepped, id, name, ada := site.someone())
    stepped.work(hours=3)
    last = stepped.start(id, name, ada)["steps"][-1]
    assert (last["state"], last["reason"], last["result"]) == ("skipped", "expired", "missed")
    assert "before the interrupted start was repeated" in stepped.command("status", id)


@pytest.mark.parametrize("ending", ["acknowledge", "cancel"])
@pytest.mark.parametrize("place", ["put_all_once", "read"])
def test_a_repeat_that_an_ending_overtakes_is_a_duplicate(site, stepped, id, ending, place):
    """The repeat stores a step again if the step's note is missing."""
    ada, name = site.someone(), write_sequence(site.config, *STEPS)
    stepped.start(id, name, ada)
    stepped.stores.ledger.forget_admission(f"{id}:two")
    original, endings = getattr(Schedules, place), [ending]

    def after_the_ending(*arguments):
        if endings:
            stepped.command("sequence", endings.pop(), id, "--yes")
        return original(*arguments)

    with patch.object(Schedules, place, after_the_ending):
        assert stepped.start(id, name, ada)["duplicate"]
    stepped.work(days=4)
    assert (endings, stepped.texts(ada), stepped.schedules.names()) == ([], [], [])


def test_a_repeat_is_a_duplicate_although_a_template_no_longer_fits(site, stepped, id):
    write_sms_workflow(site.config, id)
    ada, name = site.someone(), write_sequence(site.config, f'{id} after = "1h"')
    stepped.start(id, name, ada)
    write_sms_workflow(site.config, id, {"new": 'type = "line"\nsample = "x"'})
    assert stepped.start(id, name, ada)["duplicate"]
    stepped.work(hours=1)
    assert stepped.texts(ada) == [id]


def test_a_repeat_finds_the_start_in_the_steps_if_only_the_plan_was_lost(site, stepped, id):
    ada, name = site.someone(), write_sequence(site.config, *STEPS)
    first = stepped.start(id, name, ada)
    redis = stepped.stores.redis.client
    redis.delete(*redis.keys(f"{site.settings.redis.prefix}:sequence:*"))
    stepped.weeks.wait(minutes=5)
    assert times(stepped.start(id, name, ada)) == times(first)


def test_an_id_is_free_one_retention_after_the_last_step(site, stepped, id):
    ada, name = site.someone(), write_sequence(site.config, "one", 'two after = "1d"')
    stepped.start(id, name, ada)
    stepped.work()
    stepped.work(days=1)
    stepped.work(days=6)
    assert stepped.start(id, name, ada)["duplicate"]
    stepped.work(days=2)
    assert not stepped.start(id, name, ada)["duplicate"]
    assert stepped.steps(id) == {"one": ("queued", None), "two": ("scheduled", None)}
    stepped.work()
    assert stepped.texts(ada) == ["one", "two", "one"]


def test_the_timeline_blames_no_interrupted_start_for_a_removed_step(site, stepped, id):
    stepped.start(id, write_sequence(site.config, *STEPS), site.someone())
    stepped.schedules.remove(f"{id}:three")
    assert "step three: not known: it was removed, lost or" in stepped.command("status", id)
