"""More sequences, steps or rows of a page cost no more round trips to the stores."""

from types import SimpleNamespace
from unittest.mock import patch
from uuid import uuid4

import pytest
from sqlalchemy import Engine, event
from starlette.datastructures import State
from starlette.requests import Request

from notify.core.directory.person import person_key
from notify.core.workflows.sequences import AcknowledgedBy, sequence_key
from notify.errors import InvalidNotification, LedgerUnavailable
from notify.intake.sequences.request import SequenceRequest, normalize
from notify.intake.sequences.starting import SequenceStart, store_sequences
from notify.intake.sequences.steps import StepBuilder
from notify.lookup.sequence_status import sequence_status
from notify.lookup.status import look_up_many
from notify.operations.sequences.ending import acknowledge
from notify.stores.sequences import SequencePlans
from notify.web.console.person_paths import person_link, person_path
from tests.support.redis.round_trips import PERIODIC, round_trips
from tests.support.workflows.sequences_site import write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.one_redis]


def starts(stepped, count, steps=2, **fields):
    days = (f'day-{n} workflow = "one"; after = "{n + 1}d"' for n in range(steps))
    fields = {"sequence": write_sequence(stepped.site.config, *days)} | fields
    settings, schedules = stepped.stores.settings, stepped.schedules
    requests = (SequenceRequest(id=uuid4().hex, person=f"p{n}", **fields) for n in range(count))
    builders = (
        StepBuilder(
            request=normalize(each, None, settings),
            key=None,
            settings=settings,
            templates=schedules.templates,
            scheduler=schedules,
        )
        for each in requests
    )
    stores = stepped.stores
    return [SequenceStart(builder=e, stores=stores, publish=None, check=len) for e in builders]


def test_the_starts_of_a_batch_share_their_round_trips(stepped):
    def cost(count):
        with round_trips() as trips:
            results = store_sequences(starts(stepped, count))
        assert [each.is_duplicate for each in results] == [False] * count
        return len(trips)

    cost(1)  # Redis learns the scripts.
    assert cost(20) <= cost(2) + PERIODIC


def test_the_steps_share_the_round_trips_of_a_status_and_an_acknowledgement(stepped):
    stores, schedules = stepped.stores, stepped.schedules

    def cost(steps):
        (started,) = store_sequences(starts(stepped, 1, steps))
        with round_trips() as trips:
            plan = acknowledge(started.plan, stores, schedules, how=AcknowledgedBy.API)
            status = sequence_status(plan, stores, schedules)
        assert [each.reason for each in status.steps] == ["acknowledged"] * steps
        return len(trips)

    cost(1)
    assert cost(20) <= cost(2) + PERIODIC


def test_a_fault_of_one_start_fails_no_other_in_its_batch(stepped):
    damaged, good = starts(stepped, 2)
    key = (
        f"{stepped.site.settings.redis.prefix}:sequence:{sequence_key(damaged.builder.request.id)}"
    )
    stepped.stores.redis.client.hset(key, mapping={"plan": "{", "kept_until": 2**40})

    unread, unknown, started = store_sequences([damaged, *starts(stepped, 1, sequence="no"), good])

    stepped.stores.redis.client.delete(key)
    assert isinstance(unread, ValueError) and isinstance(unknown, InvalidNotification)
    assert stepped.schedules.names() == [f"{started.plan.id}:day-{n}" for n in range(2)]


def test_a_batch_meets_an_outage_once_and_stores_no_step(stepped):
    down = LedgerUnavailable("Redis: down")
    with patch.object(SequencePlans, "add", side_effect=down) as add:
        assert store_sequences(starts(stepped, 3)) == [down] * 3
    assert (add.call_count, stepped.schedules.names()) == (1, [])


def test_the_stories_of_a_page_share_their_round_trips_and_queries(stepped):
    stores, schedules, queries = stepped.stores, stepped.schedules, []

    def cost(steps):
        (started,) = store_sequences(starts(stepped, 1, steps))
        ids = [*map(started.plan.step_id, started.plan.steps)]
        queries.clear()
        with round_trips() as trips:
            stories = look_up_many(ids, stores, schedules)
        assert [(each.id, each.state) for each in stories] == [(id, "scheduled") for id in ids]
        return len(trips) + len(queries)

    def note(*_):
        queries.append(None)

    event.listen(Engine, "before_cursor_execute", note)
    try:
        cost(1)
        assert cost(20) <= cost(2) + PERIODIC
    finally:
        event.remove(Engine, "before_cursor_execute", note)


def test_a_page_reads_the_secret_once_for_all_its_links_to_people(stepped):
    services = SimpleNamespace(stores=stepped.stores)
    request = Request({"type": "http", "app": SimpleNamespace(state=State({"services": services}))})
    keys = [person_key(f"p{n}") for n in range(20)]
    paths = [person_path(stepped.stores, each) for each in keys]
    with round_trips() as trips:
        assert [person_link(request, each) for each in keys] == paths
    assert len(trips) <= 1 + PERIODIC
