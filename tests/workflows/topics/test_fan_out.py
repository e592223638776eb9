"""Pages of a broadcast, on a real Redis. A list takes the place of RabbitMQ."""

import json
import random
from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from uuid import uuid4

import pytest

from notify.core.message import Envelope, decode
from notify.core.notification import Notification
from notify.core.outcomes import Routed
from notify.core.workflows.broadcasts import TOO_OLD
from notify.intake.broadcasts import addressed_to
from notify.stores.directory.topics import TopicStore
from notify.stores.ledger.admissions import Admissions
from notify.stores.ledger.fan_outs import FanOuts
from notify.stores.redis.connection import SharedRedis
from notify.workflows.audiences import PeopleAudience
from notify.workflows.children import Continuing
from notify.workflows.fan_out import PAGE, FanOut
from tests.workflows.topics.broadcasts import run_of

pytestmark = [pytest.mark.redis, pytest.mark.essential]


class Walk:
    def __init__(self, redis):
        prefix, self.runs = uuid4().hex, []
        self.topics = TopicStore(redis, prefix=prefix)
        self.stores = SimpleNamespace(
            ledger=SimpleNamespace(
                restore=SimpleNamespace(waiting=False), messages_so_far=lambda _: {}
            ),
            fan_outs=FanOuts(redis, prefix=prefix),
            admissions=Admissions(redis, prefix=prefix),
            publisher=self,
            settings=SimpleNamespace(channels={"sms": None}, api=SimpleNamespace(fairness=False)),
        )

    def publish_many(self, messages):
        for each in messages:
            body = json.loads(each.message.body)[1]["notification"]
            self.runs.append(decode(each.message.headers, body).notification)
        return ()

    def subscribe(self, topic, ids, *, on=True):
        self.topics.change(((topic, id, on) for id in ids), by="test")

    def step(self, parent, now=None, rate=None):
        audience, envelope = PeopleAudience(parent, self.topics), Envelope(notification=parent)
        now = now or datetime.now(UTC)
        return FanOut(self.stores).step(envelope, audience, now, retention=600, rate=rate)


@pytest.fixture
def walk(servers):
    with closing(SharedRedis(servers.redis_url)) as redis:
        yield Walk(redis)


def broadcast(topics=(), people=(), exclude=(), **fields):
    return Notification(id="b", template="w", **addressed_to(topics, people, exclude), **fields)


@pytest.mark.parametrize("seed", range(4))
def test_everybody_gets_one_run_while_others_come_and_go(walk, seed):
    rng, everybody = random.Random(seed), [f"u{n}" for n in range(1500)]
    topics = {f"t{n}": rng.sample(everybody, size) for n, size in enumerate((900, 400, 30, 1, 0))}
    for name, ids in topics.items():
        walk.subscribe(name, ids)
    listed, excluded = rng.sample(everybody, 300), rng.sample(everybody, 100)
    outcome, left = Continuing(broadcast([*topics], listed, excluded)), set()
    while isinstance(outcome, Continuing):
        before, outcome = len(walk.runs), walk.step(outcome.notification)
        assert len(walk.runs) - before <= PAGE
        left.update(leaving := rng.sample(everybody, 20))
        walk.subscribe("t0", leaving, on=False)
        walk.subscribe("t0", [*leaving[:5], f"late{before}"])

    reached = [each.recipient for each in walk.runs]
    wanted = {*listed, *(id for ids in topics.values() for id in ids)} - {*excluded}
    assert len(reached) == len({*reached}) == walk.stores.fan_outs.get("b").published
    assert wanted - left <= {*reached} <= wanted
    for run in walk.runs:
        assert run.id == run_of("b", run.recipient)
        assert bool(run.origin.topics) == (run.recipient not in listed)


def test_a_repeat_resumes_at_the_later_cursor_and_ends_after_the_retention(walk):
    walk.subscribe("t", map(str, range(PAGE + 50)))
    second = walk.step(broadcast(["t"])).notification
    walk.subscribe("t", (f"late{n}" for n in range(50)))
    assert isinstance(walk.step(broadcast(["t"])), Routed)  # the copy of a repeated request
    assert len({each.id for each in walk.runs}) == len(walk.runs) == PAGE + 50
    assert walk.step(second, datetime.now(UTC) + timedelta(seconds=601)).detail == TOO_OLD


@pytest.mark.parametrize(("size", "priority"), [(500, "urgent"), (501, "bulk")])
def test_a_large_broadcast_is_bulk_and_stays_exempt_from_quiet_hours(walk, size, priority):
    walk.subscribe("t", map(str, range(size)))
    parent = broadcast(["t"], priority="urgent")
    following = walk.step(parent).notification
    assert (following.priority, following.content_hash) == (priority, parent.content_hash)
    assert {(e.priority, e.is_urgent, e.created_at) for e in walk.runs} == {
        (priority, True, parent.created_at)
    }
    # An earlier release refuses a field that it does not know.
    assert all("via" in each.to_dict() for each in (following, *walk.runs))


@pytest.mark.parametrize("topics", [0, 1, 100])
def test_the_cheap_bound_of_a_runs_size_holds(topics):
    names = [f"{n:x>128}" for n in range(topics)]
    via = {"due": "2027-03-01T09:00:00.123456+00:00", "topics": names, "urgent": True}
    run = Notification(channel="person", recipient="u", template="w", via=via)
    assert run.size < run.size_at_most


def test_runs_are_published_no_faster_than_the_keys_rate(walk):
    walk.subscribe("t", map(str, range(100)))
    outcome = Continuing(broadcast(["t"]))
    for _ in range(3):
        outcome = walk.step(outcome.notification, rate="shop:10/h")
        assert (outcome.slowly, len(walk.runs)) == (True, 8)
    assert walk.stores.admissions.take_from_key("shop:10/h", 5).granted == 2


def test_a_rate_per_second_is_waited_for_until_its_bucket_has_half_refilled(walk):
    walk.subscribe("t", map(str, range(100)))
    outcome = walk.step(broadcast(["t"]), rate="shop:10/s")
    assert (outcome.slowly, outcome.pause, len(walk.runs)) == (False, pytest.approx(0.4, 0.01), 8)


@pytest.mark.parametrize(
    ("depth", "seconds", "result"),
    [
        (299, 0, "page"),
        (500, 1, "pause"),
        (500, 8, "page"),
        (600, 30, "delay"),
        (9999, 61, "page"),
    ],
)
def test_the_next_page_is_held_while_a_bulk_queue_is_deep(walk, depth, seconds, result):
    walk.subscribe("t", map(str, range(3 * PAGE)))
    parent = walk.step(broadcast(["t"])).notification
    depths = {"notify.sms.bulk": depth}
    walk.stores.queue_depths = SimpleNamespace(ready=lambda names: [depths[e] for e in names])
    outcome = FanOut(walk.stores).step(
        Envelope(notification=parent, attempt=2),
        PeopleAudience(parent, walk.topics),
        walk.stores.fan_outs.recent("b").at + timedelta(seconds=seconds),
        retention=600,
        channels=["sms", "push"],
    )
    assert ("delay" if outcome.slowly else "pause" if outcome.pause else "page") == result
    assert len(walk.runs) == PAGE * (2 if result == "page" else 1)


def test_an_urgent_broadcast_is_never_held(walk):
    walk.subscribe("t", map(str, range(3 * PAGE)))
    parent = walk.step(broadcast(["t"], priority="urgent")).notification
    walk.stores.queue_depths = SimpleNamespace(ready=lambda _: [9999])
    envelope, audience = (
        Envelope(notification=parent, attempt=2),
        PeopleAudience(parent, walk.topics),
    )
    FanOut(walk.stores).step(envelope, audience, datetime.now(UTC), retention=600, channels=["sms"])
    assert len(walk.runs) == 2 * PAGE
