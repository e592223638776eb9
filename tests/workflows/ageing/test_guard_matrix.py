"""Each guard expires while a notification of each kind waits, or is a dead letter.

The notification must then be sent once, or reported.
The cases come from ``Kind`` and ``Guard``, so a new one fails until it has a row here.
"""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from notify import Notification
from notify.archiver.callbacks import CallbackRelay
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.lifecycle.guard_retention import GUARDS, Guard, Retentions
from notify.delivery.heartbeats import deliver_heartbeat
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.testing.sandbox import Answer

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise, pytest.mark.one_redis]


# Each sends a request that leads to its kind, and returns the last recipient to be reached.


def plain(weeks, who):
    weeks.client.send(Notification(id=who.run, channel="sms", recipient=who.sms, body="Hello"))
    return who.sms


def run(weeks, who):
    weeks.client.send_to(who.id, "steps", {"code": "7"}, id=who.run)
    return who.email


def message(weeks, who):
    weeks.client.send_to(who.id, "both", {"code": "7"}, id=who.run)
    return who.sms


def digest(weeks, who):
    weeks.client.send_to(who.id, "digest", {"code": "7"}, id=who.run)
    return who.sms


def broadcast(weeks, who):
    weeks.client.broadcast("email", {"code": "7"}, people=[who.id], id=who.run)
    return who.email


def event(weeks, who):
    endpoint = {"id": "main", "url": f"{weeks.site.sandbox.http_url}/hook/{who.id}"}
    assert weeks.site.shop.call("PUT", f"tenants/{who.id}", {}).ok
    assert weeks.site.shop.call("POST", f"tenants/{who.id}/endpoints", endpoint).ok
    weeks.client.send_event(who.id, "invoice.paid", {"invoice": 7}, id=who.run)
    return f"/hook/{who.id}"


def callback(weeks, who):
    number = weeks.site.someone().sms
    weeks.client.send(Notification(channel="sms", recipient=number, body="Hello", callback="app"))
    weeks.work()
    relay = CallbackRelay(weeks.stores.database, weeks.queues, ArchiverMetrics())
    relay.publish(weeks.site.settings.callbacks)
    return "/hook/app"


class Row(NamedTuple):
    send: Callable
    is_personal: bool = True


ROWS = {
    Kind.PLAIN: Row(plain),
    Kind.RUN: Row(run),
    Kind.MESSAGE: Row(message),
    Kind.DIGEST: Row(digest),
    Kind.BROADCAST: Row(broadcast),
    Kind.EVENT: Row(event, is_personal=False),
    Kind.DELIVERY: Row(event, is_personal=False),
    Kind.CALLBACK: Row(callback, is_personal=False),
}


# Each of these gives Redis something to remember, and returns the message that then waits.


def lose_the_acknowledgement(weeks, envelope, who, recipient):
    weeks.deliver(envelope)
    return envelope.evolve(redelivered=True)


def begin(weeks, envelope, who, recipient):
    """A run takes a step, a digest begins to wait, and a send fails once."""
    if envelope.kind in (Kind.BROADCAST, Kind.EVENT):
        return envelope
    if envelope.kind not in (Kind.RUN, Kind.DIGEST):
        weeks.site.sandbox.script(recipient, Answer(status=503))
    weeks.deliver(envelope)
    return weeks.work(lambda each: each.notification.id == envelope.notification.id)


def cancel(weeks, envelope, who, recipient):
    weeks.command("cancel", envelope.notification.id, "--yes")
    return envelope


def erase(weeks, envelope, who, recipient):
    assert weeks.site.shop.call("DELETE", f"people/{who.id}").ok
    return envelope


def leave_unclaimed(weeks, envelope, who, recipient):
    return envelope


COLUMNS = {
    Guard.CLAIMS: lose_the_acknowledgement,
    Guard.RUN_STEPS: begin,
    Guard.DIGEST_ITEMS: begin,
    Guard.CANCELLATIONS: cancel,
    Guard.ERASURE_MARKS: erase,
    Guard.ADMISSIONS: leave_unclaimed,
}


def outlast(weeks, guard):
    weeks.wait(days=1, seconds=GUARDS[guard].lasts(Retentions()))


@pytest.mark.parametrize("place", ["queue", "archive"])
@pytest.mark.parametrize("guard", Guard)
@pytest.mark.parametrize("kind", [each for each in Kind if each is not Kind.HEARTBEAT])
def test_it_is_sent_once_or_reported(weeks, kind, guard, place):
    row, remember, who = ROWS[kind], COLUMNS[guard], weeks.site.someone()
    recipient, mark = row.send(weeks, who), f"case{who.id[::-1]}"
    envelope = weeks.take(kind)
    id, stops = envelope.notification.id, remember in (cancel, erase)
    if place == "archive" and stops:
        weeks.reject(envelope, mark)
    envelope = remember(weeks, envelope, who, recipient)
    weeks.work()
    if place == "archive" and not stops:
        weeks.reject(envelope, mark)

    outlast(weeks, guard)
    if place == "archive":
        weeks.replay("--text", mark)
    else:
        weeks.put(envelope)
    if guard is Guard.ADMISSIONS:  # its request is accepted again
        weeks.put(envelope.evolve(first_queued=weeks.now()))
    weeks.work()

    assert set(weeks.arrived.values()) <= {1}, "sent twice"
    if remember is erase and row.is_personal:
        assert not weeks.arrived[recipient], "sent after its erasure"
    elif remember is cancel:
        assert not weeks.arrived[recipient], "sent after its cancellation"
        assert weeks.open_letters(id)
    elif not weeks.arrived[recipient]:
        assert weeks.open_letters(id), "neither sent nor reported"
        assert weeks.status(id)["needs_attention"]
        assert kind is not Kind.DIGEST or weeks.status(who.run)["state"] == "failed"
    if remember in (begin, leave_unclaimed) and kind not in PARENT_KINDS:
        assert weeks.arrived[recipient], "given up without need"


@pytest.mark.parametrize("guard", Guard)
def test_a_heartbeat_is_dropped(weeks, guard):
    """The exporter reports its absence, and the archiver keeps no dead letter of one."""
    envelope = heartbeat("sms", "normal", every=60, now=weeks.now())
    outlast(weeks, guard)
    pipeline = weeks.notify._pipelines["sms"].of(Kind.HEARTBEAT)
    assert deliver_heartbeat(pipeline, envelope, redelivered=True, on_trial=False) == "expired"
