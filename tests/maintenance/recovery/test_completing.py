"""A repeat sends the lost descendants of its family, and ``recover`` resumes open digests."""

import json
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from notify import Notification, Topics
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.kinds import Kind
from notify.testing.sandbox import Answer
from notify.workflows.fan_out import PAGE
from tests.maintenance.recovery.losing_site import running_site, site
from tests.support.waiting import eventually
from tests.support.workflows.digests import listed, send_item, until_all_listed, write_digest
from tests.support.workflows.kind_rows import ROWS
from tests.support.workflows.people_site import CONTENT, Someone, sms_then_email
from tests.support.workflows.waiting_places import make_due

__all__ = ["running_site", "site"]
pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

BOTH = 'steps = [{ send = ["sms", "email"] }]'
EMAIL = "notify.email.normal"


def status(site, id):
    return json.loads(site.deployment.cli("status", id, "--json").stdout)


def command(site, *arguments):
    done = site.deployment.cli(*arguments)
    assert done.returncode == 0, done.stderr


def lose(site, queue, count):
    """Purges a queue that has no worker, once it has so many messages. The other workers run on."""
    site.deployment.until_depth(queue, count)
    with site.losses.channel() as channel:
        channel.queue_purge(queue)
    return site.losses.recover("--lost-before", "now", "--queue", queue, "--yes")


def start_serial_router(site):
    """Starts a worker for runs that handles one message at a time.

    A repeat that arrives during its run's evaluation waits for the lease to end, and this site's
    only delay that is long enough takes an hour.
    """
    path = site.config / "channels/person.toml"
    original = path.read_text()
    path.write_text("[queues.normal]\nnice = 0\nconcurrency = 1\n")
    try:
        site.deployment.worker("person")
    finally:
        path.write_text(original)


def received(site, who):
    return len(site.accepted(who.sms)), len(site.accepted(who.email))


def test_a_broadcast_is_completed_for_those_who_still_want_it(site):
    stays, leaves, cancelled, erased, moves, joins = people = [site.someone() for _ in range(6)]
    workflow, id = site.workflow(BOTH), stays.run
    runs = {who: run_id(id, person_key(who.id)) for who in people[:-1]}
    send = partial(site.client.broadcast, workflow, {"code": "7"}, id=id, topics=[id])
    site.deployment.worker("person")
    site.deployment.worker("sms")
    with Topics(site.settings) as topics:
        topics.change(id, add=[who.id for who in runs])
        send()
        for run in runs.values():
            site.until_archived(run, "routed")
            site.until_archived(f"{run}:sms", "sent")
        assert lose(site, EMAIL, 5) == {f"{run}:email": "end_lost" for run in runs.values()}
        assert f"request {id}," in status(site, f"{runs[stays]}:email")["advice"]["text"]
        assert site.shop.call("DELETE", f"people/{erased.id}").ok
        site.people.put(erased.id, email=erased.email)
        topics.change(id, add=[joins.id, erased.id], remove=[leaves.id])
    command(site, "cancel", runs[cancelled], "--yes")
    moves.email = Someone().email
    site.people.put(moves.id, email=moves.email)
    (site.config / f"templates/{workflow}/text.txt").write_text("Edited {{ code }}")
    site.losses.stop_workers()

    for _ in range(3):
        send()
    site.start_worker()
    site.start_worker()
    for who, state in {
        stays: "sent",
        moves: "sent",
        leaves: "skipped",
        cancelled: "cancelled",
    }.items():
        site.until_archived(f"{runs[who]}:email", state)
    site.losses.drain("person", "email", "sms")
    assert [received(site, who) for who in people] == [(1, 1), *[(1, 0)] * 3, (1, 1), (0, 0)]
    assert "Edited" in site.accepted(stays.email)[0].body
    assert not status(site, id)["needs_attention"]


def test_pages_of_lost_messages_survive_a_second_loss_and_a_mark_of_an_earlier_release(site):
    people = [site.someone("email") for _ in range(PAGE + 3)]
    id, workflow = people[0].run, site.workflow('steps = [{ send = ["email"] }]')
    send = partial(
        site.client.broadcast, workflow, {"code": "7"}, id=id, people=[e.id for e in people]
    )
    runs = [run_id(id, person_key(who.id)) for who in people]
    queue = "notify.email.bulk"  # fairness moves so many runs, and their copies follow them
    site.deployment.worker("person")
    for _ in range(2):
        send()
        for run in runs:
            site.until_archived(run, "routed")
        assert lose(site, queue, len(runs)) == {f"{run}:email": "end_lost" for run in runs}
    assert site.stores.redis.client.delete(f"{site.deployment.prefix}:incomplete-members:{id}")
    send()
    site.deployment.until_depth(queue, len(runs))


def test_a_routed_broadcast_sends_the_runs_that_were_lost_while_they_waited(site):
    who, id = site.someone(), Someone().run
    workflow, run = site.workflow(sms_then_email("delivered")), run_id(id, person_key(who.id))
    send = partial(site.client.broadcast, workflow, {"code": "7"}, id=id, people=[who.id])
    site.start_worker()
    send()
    site.until_archived(f"{run}:sms", "sent")
    site.until_archived(run, "waiting")
    assert site.losses.lose_and_recover() == {run: "end_lost"}
    site.stores.runs.remember_receipts([(run, f"{run}:sms", False)])
    send()
    site.start_worker()
    site.until_archived(f"{run}:email", "sent")
    assert received(site, who) == (1, 1)


def test_an_event_is_completed_only_for_its_lost_deliveries(site):
    event = ROWS[Kind.EVENT](site, "waiting")
    hooks = {name: f"{event.recipient}-{name}" for name in ("served", "deleted", "added")}
    path = f"tenants/{event.name}/endpoints"

    def add(name):
        event.call("POST", path, {"id": name, "url": site.sandbox.http_url + hooks[name]})

    add("served")
    add("deleted")
    site.sandbox.script(hooks["deleted"], Answer(status=400))
    site.start_worker()
    event.send()
    event.settle()
    site.until_archived(f"{event.id}:served", "sent")
    site.until_archived(f"{event.id}:deleted", "waiting")
    assert site.losses.lose_and_recover().keys() == {event.leaf, f"{event.id}:deleted"}
    add("added")
    event.call("DELETE", f"{path}/deleted")
    event.respond("sent")
    event.send()
    event.send()
    site.start_worker()
    site.until_archived(event.leaf, "sent")
    site.until_archived(f"{event.id}:deleted", "skipped")
    site.losses.drain("webhook")
    assert [len(site.accepted(e)) for e in (event.recipient, *hooks.values())] == [1, 1, 0, 0]
    assert not event.status(event.id)["needs_attention"]


def test_a_command_and_a_file_complete_their_runs(site, tmp_path):
    single, row, workflow = site.someone(), site.someone(), site.workflow(BOTH)
    (file := tmp_path / "rows.csv").write_text(f"channel,recipient,var.code\nperson,{row.id},7\n")
    send = "send", "person", single.id, "--template", workflow, "--var=code=7", "--id", single.run
    site.deployment.worker("person")
    site.deployment.worker("sms")
    command(site, *send)
    command(site, "send", "--file", str(file), "--template", workflow, "--name", "runs", "--yes")
    for id in (single.run, "runs:2"):
        site.until_archived(f"{id}:sms", "sent")
    assert site.losses.lose_and_recover().keys() >= {f"{single.run}:email", "runs:2:email"}
    command(site, *send)
    command(site, "batch", "resume", "runs", "--from-start")
    site.start_worker()
    for id in (single.run, "runs:2"):
        site.until_archived(f"{id}:email", "sent")
    assert received(site, single) == received(site, row) == (1, 1)


def test_a_step_is_completed_while_its_run_waits_and_not_after_the_fallback(site):
    waits, fell_back = site.someone(), site.someone()
    workflows = {
        waits: site.workflow(sms_then_email()),
        fell_back: site.workflow(sms_then_email(wait="2s")),
    }

    def send():
        for who, workflow in workflows.items():
            body = {"id": who.run, "channel": "person", "recipient": who.id, "template": workflow}
            assert site.shop.call("POST", "notifications", body | {"variables": {"code": "7"}}).ok

    start_serial_router(site)
    site.deployment.worker("email")
    send()
    site.until_archived(f"shop:{fell_back.run}:email", "sent")
    assert len(lose(site, "notify.sms.normal", 2)) == 2
    send()
    site.deployment.worker("sms")
    site.until_archived(f"shop:{waits.run}:sms", "sent")
    site.until_archived(f"shop:{fell_back.run}:sms", "skipped")
    assert [received(site, who) for who in workflows] == [(1, 0), (0, 1)]


def test_a_repeat_does_not_renew_its_templates_expiry(site):
    plain, run, member, raw, own = people = [site.someone() for _ in range(5)]
    files = {"template.toml": f'expires_after = "1h"\n{CONTENT["template.toml"]}'}
    name, code = site.workflow('steps = [{ send = ["email"] }]', files=files), {"code": "7"}
    chosen = datetime.now(UTC) + timedelta(days=1)

    def send():
        body = {"id": plain.run, "channel": "email", "recipient": plain.email, "template": name}
        assert site.shop.call("POST", "notifications", body | {"variables": code}).ok
        site.client.send_to(run.id, name, code, id=run.run)
        site.client.send_to(own.id, name, code, id=own.run, expires_at=chosen)
        site.client.broadcast(name, code, id=member.run, people=[member.id])
        site.client.send(
            Notification(id=raw.run, channel="person", recipient=raw.id, template=name, data=code)
        )

    site.deployment.worker("person")
    send()
    runs = run.run, run_id(member.run, person_key(member.id)), raw.run, own.run
    for id in runs:
        site.until_archived(id, "routed")
    latest = datetime.now(UTC) + timedelta(hours=1)
    assert len(lose(site, EMAIL, len(people))) == len(people)
    send()
    site.deployment.until_depth(EMAIL, len(people))
    # Their dead letters show when they would have expired.
    command(site, "cancel", "--template", name, "--yes")
    site.deployment.worker("email")
    ids = f"shop:{plain.run}", *(f"{id}:email" for id in runs)
    for id in ids:
        eventually(partial(site.stores.dead_letters.get, id), f"the dead letter of {id}")
    letters = [site.stores.dead_letters.get(id)[0].letter for id in ids]
    *defaults, kept = (Notification.from_dict(each.notification).expires_at for each in letters)
    assert [each <= latest for each in defaults] == [True] * 4
    assert kept == chosen


def test_a_descendant_that_may_have_been_sent_becomes_a_dead_letter(site):
    site.start_worker()
    families = [ROWS[kind](site, "waiting") for kind in (Kind.RUN, Kind.BROADCAST, Kind.EVENT)]
    for each in families:
        each.send()
        each.settle()
        each.respond("sent")
    found = site.losses.lose_and_recover("--redis-restored")
    assert {found[each.leaf] for each in families} == {"end_unknown"}
    site.start_worker()
    for each in families:
        each.send()
        assert (each.letter(each.leaf).letter.reason, each.arrivals()) == ("unknown_outcome", 0)
        each.command("dead", "replay", each.leaf, "--unknown", "--yes")
        site.until_archived(each.leaf, "sent")


def test_the_repeat_of_a_healthy_family_publishes_nothing(site):
    site.start_worker()
    families = [ROWS[kind](site, "sent") for kind in (Kind.RUN, Kind.BROADCAST, Kind.EVENT)]
    for each in families:
        each.send()
        each.settle()
    site.losses.stop_workers()
    for each in families:
        each.send()
    assert not any(map(site.deployment.depth, site.losses.queues))


def test_a_broadcast_completes_a_digests_message_without_its_cancelled_item(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "2s"')
    send = partial(site.client.broadcast, workflow, {"number": 1}, id=who.run, people=[who.id])
    send()
    items = [send_item(site, who, workflow, n, labels={"item": f"{who.run}-{n}"}) for n in (2, 3)]
    site.deployment.worker("person")
    digest = eventually(lambda: site.stores.digests.membership(items[0]), "its digest").digest
    site.until_archived(digest.id, "routed")
    assert lose(site, EMAIL, 1) == {f"{digest.id}:email": "end_lost"}
    command(site, "cancel", "--label", f"item={who.run}-3", "--yes")
    send()
    site.deployment.worker("email")
    until_all_listed(site, who, [1, 2])


def open_digests(site, requests):
    """Sends each person an item with these fields, and returns the ids of their digests."""
    workflow = write_digest(site, 'wait = "2h"')
    site.start_worker()
    items = [send_item(site, who, workflow, 1, id=who.run, **e) for who, e in requests.items()]
    for id in items:
        site.until_state(id, "routed")
    ids = [site.stores.digests.membership(id).digest.id for id in items]
    for id in ids:
        site.until_archived(id, "waiting")
    return workflow, ids


def test_open_digests_are_resumed_or_else_completed_by_an_items_repeat(site):
    inline, old, old_inline = Someone(), site.someone(), Someone()
    to = {who: {"to": {"email": who.email}} for who in (inline, old_inline)}
    workflow, ids = open_digests(site, {inline: to[inline], old: {}, old_inline: to[old_inline]})
    for id in ids[1:]:  # as release 0.5 stores them
        site.stores.redis.client.hdel(f"{site.deployment.prefix}:digest:{id}", "route")
    resumed = dict.fromkeys(ids[:2], "republish_digest")
    assert site.losses.lose_and_recover() == resumed | {ids[2]: "end_lost"}
    assert lose(site, "notify.person.normal", 2) == resumed
    send_item(site, old_inline, workflow, 1, id=old_inline.run, **to[old_inline])
    for id in ids:
        make_due(site, id)
    site.start_worker()
    for who in (inline, old, old_inline):
        until_all_listed(site, who, [1])
        assert not status(site, who.run)["needs_attention"]


@pytest.mark.parametrize("flag", ["at once", "in a second run"])
def test_after_a_restore_only_a_digest_that_was_not_due_is_resumed(site, flag):
    early, late = site.someone(), site.someone()
    _, (due, not_due) = open_digests(site, {early: {}, late: {}})
    make_due(site, due)
    if flag == "at once":
        found = site.losses.lose_and_recover("--redis-restored")
    else:
        found = site.losses.lose_and_recover() | site.losses.recover("--redis-restored", "--yes")
    assert (found[due], found[not_due]) == ("end_unknown", "republish_digest")
    make_due(site, not_due)
    site.start_worker()
    until_all_listed(site, late, [1])
    assert not listed(site, early)


def test_the_items_of_a_digest_that_failed_without_them_keep_their_ids(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "30m"')
    site.start_worker()
    site.until_archived(send_item(site, who, workflow, 1, id=who.run), "routed")
    emptied = site.stores.digests.membership(who.run).digest
    site.until_archived(emptied.id, "waiting")
    site.stores.digests.erase(emptied.person)
    site.until_archived(emptied.id, "failed")
    assert "new id" not in status(site, who.run)["advice"]["text"]
    assert site.losses.recover("--redis-restored", "--yes")[who.run] == "end_lost"
    send_item(site, who, workflow, 1, id=who.run)
    make_due(
        site, eventually(lambda: site.stores.digests.membership(who.run), "a digest").digest.id
    )
    until_all_listed(site, who, [1])
