"""Every change against every place in which a notification can wait.

This is the table in the guarantees. All cells share one deployment: each is brought to its place,
the workers stop, the changes are made, and new workers finish what waits.
"""

import shutil
from datetime import UTC, datetime
from typing import NamedTuple

import pytest

from notify import Inbox, Tenants, Topics
from notify.core.directory.replies import Reply
from tests.support.waiting import eventually
from tests.support.workflows import waiting_places
from tests.support.workflows.people_site import CATEGORIES, people_site
from tests.support.workflows.waiting_places import (
    SMS_ONLY,
    UNREAD_DIGEST,
    Cell,
    ItemCell,
    if_paid,
    quiet_now,
    wake,
)

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.promise]

PLACES = waiting_places.PLACES | {
    "unread digest": waiting_places.PLACES["digest"]._replace(rule=UNREAD_DIGEST)
}
NOTHING, OLD = [], [("former", "Old 7")]


class Change(NamedTuple):
    """What arrives, if the SMS is rendered ``later`` than the change or was rendered ``before``.

    ``reason`` is why nothing arrives, as the last record states it.
    """

    make: callable
    later: list = OLD
    before: list = OLD
    reason: str = ""
    uses: str = ""


def cli(cell, *arguments):
    ran = cell.site.deployment.cli(*arguments)
    assert ran.returncode == 0, ran.stderr


def cancel(cell):
    what = ("--batch", cell.name) if cell.place is PLACES["paused batch"] else (cell.id,)
    cli(cell, "cancel", *what, "--yes")


def reply_stop(cell):
    stop = {"keyword": "STOP", "stop": True, "at": datetime.now(UTC), "identity": cell.name}
    reply = Reply(channel="sms", provider="texts", sender=cell.who.sms, **stop)
    cell.site.stores.suppressions.apply_reply(reply)


def require_a_variable(cell):
    with (cell.folder / "template.toml").open("a") as file:
        file.write('[variables.who]\ntype = "line"\nsample = "Bo"\n')
    (cell.folder / "sms.txt").write_text("New {{ code }} for {{ who }}")


def use_a_providers_template(cell):
    """The sandbox's provider has no templates, so it refuses an SMS that is rendered from this."""
    shutil.rmtree(cell.folder / "de")
    (cell.folder / "sms.txt").unlink()
    (cell.folder / "sms.json").write_text('{"provider_template": "code"}')


def edit_categories(cell, remove="", add=""):
    path = cell.site.config / "categories.toml"
    path.write_text(path.read_text().replace(category(remove), "") + (add and category(add)))


def move_to_a_new_category(cell):
    edit_categories(cell, add=f"new-{cell.name}")
    cell.write(cell.place.steps, f"new-{cell.name}")


def opt_in_and_remove_category(cell):
    cell.site.people.set_preferences(cell.who.id, {cell.name: {"*": True}})
    edit_categories(cell, remove=cell.name)


def tenants(cell):
    return Tenants.on(cell.site.stores, by="test")


def leave_topic(cell):
    Topics.on(cell.site.stores, by="test").change(cell.name, remove=[cell.who.id])


def end_the_plan(cell):
    cell.site.people.update(cell.who.id, properties={"paid": False})


def category(name):
    return f'[{name}]\ntitle = "Test"\n'


CHANGES = {
    "number replaced": Change(
        lambda cell: cell.site.people.update(cell.who.id, sms=cell.other.sms),
        later=[("new", "Old 7")],
        before=NOTHING,
        reason="unreachable",
    ),
    "number removed": Change(
        lambda cell: cell.site.people.update(cell.who.id, sms=None), NOTHING, NOTHING, "unreachable"
    ),
    "quiet hours begin": Change(lambda c: c.site.people.update(c.who.id, quiet=quiet_now())),
    "opt-out": Change(
        lambda cell: cell.site.people.set_preferences(cell.who.id, {cell.name: {"*": False}}),
        *(NOTHING, NOTHING, "opted_out"),
    ),
    "suppression": Change(
        lambda cell: cli(cell, "suppression", "add", "sms", cell.who.sms),
        *(NOTHING, NOTHING, "suppressed"),
    ),
    "STOP": Change(reply_stop, NOTHING, NOTHING, "opted_out or suppressed"),
    "erasure": Change(lambda cell: cell.site.people.erase(cell.who.id), NOTHING, NOTHING),
    "cancellation": Change(cancel, NOTHING, NOTHING, "cancelled"),
    "wording edited": Change(
        lambda cell: (cell.folder / "sms.txt").write_text("New {{ code }}"),
        later=[("former", "New 7")],
    ),
    "sms.json replaces sms.txt": Change(use_a_providers_template, NOTHING, reason="unsupported"),
    "variable added": Change(require_a_variable),
    "template removed": Change(lambda cell: shutil.rmtree(cell.folder)),
    "template broken": Change(lambda cell: (cell.folder / "sms.txt").write_text("New {{ code")),
    "first step removed": Change(lambda cell: cell.write(SMS_ONLY)),
    "steps swapped": Change(
        lambda c: c.write('steps = [{ send = ["sms"], wait = "1h" }, { send = ["email"] }]')
    ),
    "condition added": Change(
        lambda cell: cell.write(if_paid(cell.place.steps)), NOTHING, reason="excluded"
    ),
    "condition becomes false": Change(end_the_plan, NOTHING, reason="excluded", uses="condition"),
    "category added": Change(move_to_a_new_category),
    "category removed": Change(
        lambda cell: edit_categories(cell, remove=cell.name), NOTHING, NOTHING, "invalid"
    ),
    "category removed after an opt-in": Change(opt_in_and_remove_category),
    "topic left": Change(leave_topic, NOTHING, NOTHING, "left_topic or cancelled", "topic"),
    "tenant renamed": Change(
        lambda cell: tenants(cell).update(cell.name, name="B"),
        [("former", "Old 7B")],
        uses="tenant",
    ),
    "tenant switches the category off": Change(
        lambda cell: tenants(cell).put(cell.name, preferences={cell.name: {"*": False}}),
        *(NOTHING, NOTHING, "opted_out", "tenant"),
    ),
    "tenant deleted": Change(
        lambda cell: tenants(cell).delete(cell.name), NOTHING, NOTHING, "tenant_deleted", "tenant"
    ),
}
DOES_NOT_APPLY = {
    ("quiet hours begin", "quiet hours"): "they have begun already",
    ("cancellation", "dead letter"): "it has ended; a later replay is a new decision to send it",
    ("topic left", "paused batch"): "a batch has no broadcasts",
}
# These never reach a worker again, so no record gives the change as its reason.
NEVER_PUBLISHED = {
    ("topic left", "run in a queue"): "the broadcast finds no subscriber",
    ("topic left", "send_at"): "the broadcast finds no subscriber",
    ("cancellation", "paused batch"): "a cancelled batch publishes no further row",
    ("erasure", "send_at"): "the schedule is deleted",
    ("erasure", "dead letter"): "the letter has lost its content",
    ("suppression", "dead letter"): "a replay skips suppressed recipients",
    ("STOP", "dead letter"): "a replay skips suppressed recipients",
}
CELLS = [(change, place) for change in CHANGES for place in PLACES]
APPLYING = [each for each in CELLS if each not in DOES_NOT_APPLY]
# A plain inbox item has no workflow, and meets no provider.
ITEM_STATES = {
    "tenant renamed": "sent",
    "tenant switches the category off": "sent",
    "tenant deleted": "skipped",
    "erasure": "skipped",
    "cancellation": "dead",
}
ITEM_CELLS = [
    (change, place)
    for change in ITEM_STATES
    for place in ("run in a queue", "send_at", "paused batch")
]


@pytest.fixture(scope="module")
def matrix(tmp_path_factory, servers):
    """Runs all cells to their end. Returns them, the arrivals in quiet hours, and the items."""
    directory = tmp_path_factory.mktemp("matrix")
    with people_site(directory, servers, {"inbox": "\n"}, give_up_after="1h") as site:
        cells = {key: Cell(site, PLACES[key[1]], CHANGES[key[0]].uses) for key in APPLYING}
        items = {key: ItemCell(site, PLACES[key[1]]) for key in ITEM_CELLS}
        every = [*cells.items(), *items.items()]
        tables = "".join(category(cell.name) for _, cell in every)
        (site.config / "categories.toml").write_text(CATEGORIES + tables)
        site.reload()
        deployment = site.deployment
        deployment.archiver()
        email, sms, router = (deployment.worker(each) for each in ("email", "sms", "person"))
        for stage, ending in enumerate(([email, sms], [router], [])):
            entering = [cell for _, cell in every if cell.place.stage == stage]
            for cell in entering:
                cell.place.enter(cell)
            for cell in entering:
                cell.place.arrive(cell)
            for worker in ending:
                assert worker.stop() == 0
        assert [key for key, cell in cells.items() if cell.received()] == []

        for (change, _), cell in every:
            CHANGES[change].make(cell)
        for _, cell in every:
            cell.place.leave(cell)
        site.start_worker()
        deployment.start("beat")

        asleep = [cell for (change, _), cell in cells.items() if change == "quiet hours begin"]
        for cell in asleep:
            cell.until_event(cell.message if cell.place.rendered else cell.run, "quiet hours")
        at_night = [each for cell in asleep for each in cell.received()]
        for cell in asleep:
            wake(cell)
        for key, cell in cells.items():
            if cell.uses == "topic":
                site.until_state(cell.who.run, "routed")
            if key in NEVER_PUBLISHED:
                continue
            if key[0] == "erasure":  # it has deleted the records, so only the ledger knows
                site.until_state(cell.message if cell.place.rendered else cell.run, "skipped")
            else:
                eventually(lambda cell=cell: last_record(cell), f"{key} ends", 60)
        yield cells, at_night, items


def last_record(cell):
    """The archive's record of the SMS, or else of its run, once nothing more can happen."""
    ledger = cell.site.ledger
    run = ledger.record(cell.run)
    if run is None or run.state in ("waiting", "sending"):
        return None
    id = cell.message if cell.message in ledger.run_messages(cell.run) else cell.run
    live, archived = ledger.record(id), cell.site.stores.records.get(id)
    if live is None or live.state in ("waiting", "sending") or not archived:
        return None
    last = archived[-1]
    return last if last.generation == live.generation and last.state != "waiting" else None


@pytest.mark.parametrize(("change", "place"), APPLYING)
@pytest.mark.essential
def test_a_change_has_one_result_wherever_the_notification_waits(change, place, matrix):
    cell, rule = matrix[0][change, place], CHANGES[change]
    is_answered = rule.uses == "condition" and place == "between steps"  # with the first step
    expected = rule.before if cell.place.rendered or is_answered else rule.later
    assert cell.received() == expected
    assert len(cell.site.accepted(cell.who.email)) == (place == "between steps")
    if expected == NOTHING and rule.reason and (change, place) not in NEVER_PUBLISHED:
        record = last_record(cell)
        if place == "between steps" and record.state == "routed":
            # The email has a record of its own, and the history says why no SMS followed.
            assert any("sms skipped" in each["detail"] for each in record.attempts)
        else:
            assert record.reason in rule.reason.split(" or ")


@pytest.mark.parametrize(("change", "place"), ITEM_CELLS)
def test_a_change_reaches_a_tenants_plain_inbox_item(change, place, matrix):
    cell, state = matrix[2][change, place], ITEM_STATES[change]
    if (change, place) not in NEVER_PUBLISHED:
        cell.site.until_state(cell.id, state)
    with Inbox(cell.site.settings) as inbox:
        count = int(state == "sent")
        eventually(lambda: inbox.unread_count(cell.who.id, tenant=cell.name) == count, "the inbox")


def test_nothing_arrives_during_quiet_hours(matrix):
    assert matrix[1] == []


def test_no_dead_letter_keeps_the_content_of_an_erased_person(matrix):
    for (change, _), cell in matrix[0].items():
        if change == "erasure":
            for id in {cell.id, cell.run, cell.message}:
                shown = cell.site.deployment.cli("dead", "show", id, "--reveal", "--json")
                assert cell.who.sms not in shown.stdout
                assert "code" not in shown.stdout.partition('"attempts"')[0]


def test_every_exception_names_a_cell():
    assert {*DOES_NOT_APPLY, *NEVER_PUBLISHED} <= set(CELLS)
