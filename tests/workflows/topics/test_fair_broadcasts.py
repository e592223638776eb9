"""Which queues a broadcast's runs, messages and callbacks use."""

from collections import Counter
from contextlib import contextmanager
from datetime import UTC, datetime
from unittest.mock import Mock, patch
from uuid import uuid4

import pytest

from notify.archiver.callbacks import CallbackRelay
from notify.core.kinds import Kind
from notify.intake.fairness import ALLOWANCE, Fairness
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.broker.topology import work_queue
from tests.support.workflows.kind_rows import kinds_site
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

MANY = ALLOWANCE + 1


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with kinds_site(tmp_path_factory.mktemp("fair"), servers) as site:
        site.audience = [site.someone().id for _ in range(MANY)]
        yield site


@contextmanager
def stepped(site):
    """Its queues are as deep as its list says, plus ``backlog``."""

    def ready(names):
        waiting = Counter(work_queue(*each.queue) for _, each in notify.queues.waiting)
        return [waiting[name] + notify.backlog.get(name, 0) for name in names]

    with (
        patch("notify.stores.stores.SharedDepths", lambda _: Mock(ready=ready)),
        stepped_notify(site) as notify,
        patch("notify.workflows.fan_out.PAGE", 25),
        patch("notify.intake.fairness._FRESH", 0),
    ):
        notify.backlog, notify.application = {}, uuid4().hex
        yield notify


@pytest.fixture
def notify(site):
    with stepped(site) as notify:
        yield notify


def send(notify, size, workflow="single-email", **fields):
    fields = {"id": f"{notify.application}:{uuid4().hex}", **fields}
    people = notify.site.audience[:size]
    return notify.client().broadcast(workflow, {"code": "7"}, people=people, **fields)


def take(notify, *kinds):
    """Removes and returns the first message of these kinds that is due."""
    for position, (due, envelope) in enumerate(notify.queues.waiting):
        if envelope.kind in kinds and due <= notify.queues.time:
            return notify.queues.waiting.pop(position)[1]
    return None


def work(notify, *kinds):
    """Delivers all messages of these kinds, and counts the rest by their queues."""
    while envelope := take(notify, *kinds):
        notify.deliver(envelope)
    return Counter(each.routing_key for _, each in notify.queues.waiting)


@pytest.mark.parametrize(
    ("size", "fields", "backlog", "queue"),
    [
        (ALLOWANCE, {}, 0, "normal"),
        (MANY, {}, 0, "bulk"),
        (MANY, {"id": "no-prefix"}, 0, "bulk"),
        (MANY, {"priority": "urgent"}, 0, "urgent"),
        (MANY, {}, 5000, "normal"),  # it would wait for another sender's whole batch
    ],
)
def test_a_broadcast_counts_as_its_audience(notify, size, fields, backlog, queue):
    notify.backlog["notify.email.bulk"] = backlog
    send(notify, size, **fields)
    assert work(notify, Kind.BROADCAST) == {f"person.{queue}": size}
    assert work(notify, Kind.RUN) == {f"email.{queue}": size}
    priorities = {each.notification.priority for _, each in notify.queues.waiting}
    assert priorities == {fields.get("priority", "normal")}


def test_the_setting_switches_it_off(site):
    api = site.settings.api.model_copy(update={"fairness": False})
    settings = site.settings.model_copy(update={"api": api})
    with patch.object(site, "settings", settings), stepped(site) as notify:
        send(notify, MANY)
        assert work(notify, Kind.BROADCAST) == {"person.normal": MANY}


def test_small_broadcasts_add_up_for_their_sender_while_they_wait(notify):
    for _ in range(10):
        send(notify, 20)
    send(notify, 3, id="other:1")
    assert work(notify, Kind.BROADCAST) == {"person.normal": 43, "person.bulk": 160}
    notify.queues.waiting.clear()
    send(notify, 20)
    assert work(notify, Kind.BROADCAST) == {"person.normal": 20}


def test_runs_count_before_they_have_reached_their_queue(notify):
    fairness, route = Fairness(notify.stores), ("person", "email")
    assert [fairness.admit_audience("shop:", route, 30) for _ in range(2)] == [True, False]
    fairness.mark_counted(route, 30)
    assert fairness.admit_audience("shop:", route, 30)


def test_a_senders_large_broadcast_does_not_keep_its_small_one_in_normal(notify):
    with patch("notify.workflows.fan_out.LARGE_AUDIENCE", 10):
        send(notify, MANY)
        work(notify, Kind.BROADCAST)
    send(notify, MANY)
    assert work(notify, Kind.BROADCAST) == {"person.bulk": 2 * MANY}


def test_a_later_page_keeps_the_decision_in_whichever_queue_it_arrives(notify):
    send(notify, MANY)
    notify.deliver(take(notify, Kind.BROADCAST))
    rest = take(notify, Kind.BROADCAST)
    assert rest.moved
    notify.backlog["notify.email.bulk"] = 250
    notify.deliver(rest.evolve(moved=False))
    assert work(notify) == {"person.bulk": MANY}
    assert notify.stores.queue_losses.read().any_moved


def test_the_digests_that_moved_runs_open_are_moved(notify):
    send(notify, MANY, "digest-email")
    assert work(notify, Kind.BROADCAST, Kind.RUN) == {"person.bulk": MANY}


@pytest.mark.parametrize(
    ("size", "priority", "queue"),
    [
        (2, "normal", "normal"),
        (2, "urgent", "normal"),
        (2, "bulk", "bulk"),
        (MANY, "normal", "bulk"),
    ],
)
def test_callbacks_use_bulk_if_their_messages_did(site, notify, size, priority, queue):
    send(notify, size, priority=priority, callback="app0")
    work(notify, Kind.BROADCAST, Kind.RUN, Kind.MESSAGE)
    notify.archive()
    noted = Mock()
    relay = CallbackRelay(notify.stores.database, notify.queues, ArchiverMetrics(), noted)
    relay.publish(site.settings.callbacks)
    assert work(notify) == {f"webhook.{queue}": size}
    assert noted.called == (queue == "bulk")


@pytest.mark.parametrize(
    ("workflow", "deep", "is_held"),
    [
        ("single-email", "email", True),
        ("single-email", "sms", False),
        ("digest-email", "email", False),
        ("fallback", "sms", True),
        ("fallback", "email", False),
    ],
)
def test_a_page_waits_only_for_channels_that_its_runs_have_used(
    site, notify, workflow, deep, is_held
):
    if workflow == "fallback":
        first = '{ send = ["sms"], until = "delivered", wait = "1h" }'
        workflow = site.workflow(f'steps = [{first}, {{ send = ["email"] }}]')
    notify.queues.time = datetime.now(UTC)
    send(notify, MANY, workflow, priority="bulk")
    notify.deliver(take(notify, Kind.BROADCAST))
    work(notify, Kind.RUN)
    notify.backlog[f"notify.{deep}.bulk"] = 5000
    notify.deliver(take(notify, Kind.BROADCAST))
    assert (take(notify, Kind.RUN) is None) == is_held
