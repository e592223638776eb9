"""Acknowledging, cancelling and erasing, and what the commands show of them."""

import json
import time
from unittest.mock import patch

import pytest

from notify.archiver.erasures import LateLetters
from notify.errors import LedgerUnavailable
from notify.stores.sequences import SequencePlans
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.sequences_site import write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis]

VISIT = "one", 'two after = "1h"', 'three after = "2h"; even_if_acknowledged = true'


def end(stepped, action, id, **options):
    return stepped.command("sequence", action, id, "--yes", **options)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("actions", "sent", "state"),
    [
        ([], ["one", "two", "three"], "finished"),
        (["acknowledge"], ["one", "three"], "acknowledged"),
        (["acknowledge", "acknowledge"], ["one", "three"], "acknowledged"),
        (["cancel"], ["one"], "cancelled"),
        (["acknowledge", "cancel", "cancel"], ["one"], "cancelled"),
    ],
)
def test_an_ending_stops_what_it_covers_and_frees_its_content(
    site, stepped, id, actions, sent, state
):
    ada = site.someone()
    stepped.start(id, write_sequence(site.config, *VISIT), ada)
    stepped.work()
    assert "would be" in stepped.command("sequence", "cancel", id)
    for each in actions:
        end(stepped, each, id)
    assert stepped.schedules.names() == sorted(f"{id}:{each}" for each in sent[1:])
    stepped.work(hours=1)
    stepped.work(hours=1)
    assert (stepped.texts(ada), stepped.show(id)["state"]) == (sent, state)
    assert None not in [each for each, _ in stepped.steps(id).values()]


def test_an_acknowledgement_stops_the_fallback_of_a_step_that_has_begun(site, stepped, id):
    steps = '[{ send = ["inbox"], until = "read", wait = "1h" }, { send = ["sms"] }]'
    write_workflow(site.config, "page", f"steps = {steps}", files={"inbox.txt": "Down"})
    ada = site.someone()
    stepped.start(id, write_sequence(site.config, "page"), ada, "--var", "code=7")
    stepped.work()
    end(stepped, "acknowledge", id)
    stepped.work(hours=2)
    assert stepped.texts(ada) == []


def test_an_interrupted_acknowledgement_can_be_repeated(site, stepped, id):
    stepped.start(id, write_sequence(site.config, *VISIT[:2]), site.someone())
    with patch.object(SequencePlans, "end", side_effect=LedgerUnavailable("Redis: down")):
        end(stepped, "acknowledge", id, codes=(4,))
    end(stepped, "acknowledge", id)
    assert stepped.show(id)["state"] == "acknowledged"


def test_an_acknowledgement_during_a_cancellation_counts_once_that_is_lifted(site, stepped, id):
    ada, label = site.someone(), ("--label", f"visit={id}")
    stepped.start(id, write_sequence(site.config, *VISIT), ada, *label)
    stepped.work()
    stepped.command("cancel", *label, "--yes")
    assert stepped.show(id)["state"] == "cancelled"
    end(stepped, "acknowledge", id)
    assert stepped.show(id)["state"] == "cancelled"
    stepped.command("cancel", *label, "--lift", "--yes")
    assert stepped.show(id)["state"] == "acknowledged"
    stepped.work(hours=2)
    assert (stepped.texts(ada), stepped.show(id)["state"]) == (["one", "three"], "acknowledged")


@pytest.mark.parametrize("acknowledged_first", [False, True])
def test_cancelling_only_the_last_step_does_not_cancel_the_sequence(
    site, stepped, id, acknowledged_first
):
    ada = site.someone()
    stepped.start(id, write_sequence(site.config, VISIT[0], VISIT[2]), ada)
    stepped.work()
    if acknowledged_first:
        end(stepped, "acknowledge", id)
    stepped.command("cancel", f"{id}:three", "--yes")
    assert stepped.show(id)["state"] == ("acknowledged" if acknowledged_first else "finished")
    end(stepped, "acknowledge", id)
    stepped.work(hours=2)
    assert (stepped.texts(ada), stepped.show(id)["state"]) == (["one"], "acknowledged")


def test_a_label_cancels_a_sequence_whose_last_step_was_cancelled_before(site, stepped, id):
    label = "--label", f"visit={id}"
    stepped.start(id, write_sequence(site.config, *VISIT), site.someone(), *label)
    stepped.work()
    stepped.command("cancel", f"{id}:three", "--yes")
    stepped.command("cancel", *label, "--yes")
    assert stepped.show(id)["state"] == "cancelled"


def test_lifting_a_label_brings_back_no_step_of_a_cancelled_sequence(site, stepped, id):
    ada, label = site.someone(), ("--label", f"visit={id}")
    stepped.start(id, write_sequence(site.config, *VISIT[1:]), ada, *label)
    stepped.command("cancel", *label, "--yes")
    end(stepped, "cancel", id)
    stepped.command("cancel", *label, "--lift", "--yes")
    stepped.work(hours=2)
    assert (stepped.texts(ada), stepped.schedules.names()) == ([], [])


def test_cancel_takes_the_full_id_of_a_sequence(site, stepped, id):
    full, ada = f"shop:{id}", site.someone()
    stepped.start(full, write_sequence(site.config, *VISIT), ada)
    assert f"for that: notify cancel {full}" in stepped.command("cancel", id)
    assert "would be cancelled" in stepped.command("cancel", full)
    stepped.command("cancel", full, "--for", "1h", "--yes", codes=(2,))
    assert stepped.show(full)["state"] == "running"
    stepped.command("cancel", full, "--yes")
    stepped.work(days=1)
    assert (stepped.show(full)["state"], stepped.texts(ada)) == ("cancelled", [])


def start_escalation(site, stepped, id, step):
    ada, bo = site.someone(), site.someone()
    stepped.command("topic", "add", id, bo.id)
    name = write_sequence(site.config, "one", f'named after = "2s"; {step.format(id=id)}')
    role = ("--role", f"b={bo.id}") if "role" in step else ()
    stepped.start(id, name, ada, "--var", "name=Lovelace", *role)
    stepped.work()
    return ada, bo


@pytest.mark.promise
@pytest.mark.parametrize("place", ["scheduled", "published", "message", "dead"])
@pytest.mark.parametrize("step", ['role = "b"', 'topic = "{id}"'])
def test_erasing_the_first_person_covers_the_steps_for_others(site, stepped, id, step, place):
    ada, bo = start_escalation(site, stepped, id, step)
    weeks = stepped.weeks
    if place != "scheduled":
        time.sleep(2)  # Redis dates an erasure, and its clock cannot be advanced.
        stepped.fire()
    if place in ("message", "dead"):
        message = weeks.work(until=lambda each: each.notification.channel == "sms")
        weeks.put(message) if place == "message" else weeks.reject(message, "broken")
    stepped.command("privacy", "erase", f"person:{ada.id}", "--yes")
    stepped.work(hours=1)
    while LateLetters(stepped.stores).step():
        pass
    assert (stepped.texts(bo), stepped.schedules.names()) == ([], [])
    assert stepped.show(id)["state"] == "cancelled"
    assert json.loads(stepped.command("dead", "list", "--text", "Lovelace", "--json"))["total"] == 0


def test_erasing_somebody_with_a_role_stops_only_their_step(site, stepped, id):
    ada, bo = site.someone(), site.someone()
    name = write_sequence(site.config, 'one after = "1h"; role = "b"', 'two after = "1h"')
    stepped.start(id, name, ada, "--role", f"b={bo.id}")
    stepped.command("privacy", "erase", f"person:{bo.id}", "--yes")
    stepped.work(hours=1)
    assert (stepped.texts(ada), stepped.texts(bo)) == (["two"], [])
    assert (stepped.steps(id)["one"][1], stepped.show(id)["state"]) == ("erased", "finished")


def test_status_and_find_show_one_timeline_with_the_coming_steps(site, stepped, id):
    ada, bo = site.someone(), site.someone()
    name = write_sequence(site.config, *VISIT, 'desk workflow = "one"; after = "3h"; role = "b"')
    stepped.start(f"shop:{id}", name, ada, "--role", f"b={bo.id}", "--label", f"visit={id}")
    stepped.work()
    stepped.weeks.wait(minutes=5)
    stepped.command("sequence", "acknowledge", id, "--yes", "--by", "Kim")
    stepped.weeks.notify.archive()
    asked = [("status", id), ("sequence", "show", f"shop:{id}")]
    asked += [("find", each) for each in (id, f"person:{ada.id}", ada.sms, f"visit={id}")]
    for command in asked:
        lines = stepped.command(*command).splitlines()
        first = lines.index(f"shop:{id}: the sequence {name} is acknowledged")
        assert [each[23:].split(": ")[:2] for each in lines[first + 1 : first + 7]] == [
            ["started"],
            ["step one", "reached"],
            ["acknowledged by Kim"],
            ["step two", "cancelled"],
            ["step three", "scheduled"],
            ["step desk for the role b", "cancelled"],
        ], command
    assert f"notify status shop:{id}\n" in stepped.command("status", f"{id}:one:sms")
    found = json.loads(stepped.command("find", f"person:{ada.id}", "--json"))
    assert [each["id"] for each in found["sequences"]] == [f"shop:{id}"]


def test_a_step_for_somebody_else_is_not_listed_as_scheduled_for_the_first_person(
    site, stepped, id
):
    ada, bo = site.someone(), site.someone()
    name = write_sequence(site.config, 'one after = "1h"; role = "b"')
    stepped.start(id, name, ada, "--role", f"b={bo.id}")
    found = json.loads(stepped.command("find", f"person:{ada.id}", "--json"))
    assert (found["unrecorded"], [each["id"] for each in found["sequences"]]) == ([], [id])
