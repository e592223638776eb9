"""Which notifications a cancellation covers, as a table. No server is needed."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.labels import BROADCAST_LABEL, PERSON_LABEL, RUN_LABEL
from notify.stores.ledger.cancellations import AcceptedAs, Cancellation


def at(minute):
    return datetime(2027, 3, 1, tzinfo=UTC) + timedelta(minutes=minute)


def cancellation(before=10, kind="label", **more):
    made = Cancellation(kind=kind, value="name=Ada", before=at(before), **more)
    return Cancellation.from_json(made.to_json())


def accepted(created, queued, generation=1, id="n", **labels):
    return AcceptedAs(id, labels, at(created), at(queued), generation)


def send_at(stored, queued):
    return AcceptedAs.of_send_at("n", at(stored), at(queued))


MESSAGE = {"id": "r:sms", RUN_LABEL: "r", PERSON_LABEL: "p"}
PLAIN, OF_SCHEDULE = cancellation(), cancellation(kind="schedule")
SPARING = cancellation(40, keep_scheduled=True, made_at=at(10))
LATER_SPARING = cancellation(20, keep_scheduled=True).added_to(PLAIN, at(20))
DECIDING_TIMES = {
    "queued": (PLAIN, lambda t: accepted(0, t)),
    "replayed": (PLAIN, lambda t: accepted(0, t, 2, **MESSAGE)),
    "replayed again": (PLAIN, lambda t: accepted(0, t, 3, schedule="n")),
    "a message's run was accepted": (PLAIN, lambda t: accepted(t, 30, **MESSAGE)),
    "a send_at was stored": (PLAIN, lambda t: send_at(t, 30)),
    "a decoded send_at was stored": (
        PLAIN,
        lambda t: accepted(t, 30, **json.loads('{"id": "n-1", "schedule": "n-1"}')),
    ),
    "a scheduled broadcast's run was queued": (
        PLAIN,
        lambda t: accepted(0, t, schedule="b", **{BROADCAST_LABEL: "b"}),
    ),
    "a spared send_at was queued": (SPARING, lambda t: send_at(0, t)),
    "stored, and spared only later": (LATER_SPARING, lambda t: send_at(t, 30)),
    "an occurrence was planned": (
        OF_SCHEDULE,
        lambda t: accepted(30, 30, planned=at(t).isoformat()),
    ),
}


@pytest.mark.parametrize(("made", "notification"), DECIDING_TIMES.values(), ids=DECIDING_TIMES)
def test_only_an_earlier_notification_is_covered(made, notification):
    assert [made.covers_accepted(notification(t)) for t in (9, 10, 11)] == [True, False, False]


@pytest.mark.parametrize("kind", ["label", "template"])
def test_the_planned_time_counts_only_if_the_schedule_was_cancelled(kind):
    assert not cancellation(kind=kind).covers_accepted(accepted(30, 30, planned=at(0).isoformat()))


def test_a_revocation_outlasts_a_later_cancellation():
    revoked = cancellation(revoked_before=at(10), revoked_by="ada")
    part = cancellation(20, by="bo").added_to(revoked, at(20)).revocation
    assert (part.before, part.by) == (at(10), "ada")
    assert revoked.added_to(cancellation(5), at(10)).revocation.before == at(10)
    assert LATER_SPARING.revocation is None


def test_the_text_has_no_personal_value():
    assert str(cancellation(by="bo")) == "label name was cancelled by bo"
    assert str(cancellation(kind="template")) == "template name was cancelled"
    assert str(cancellation(kind="recipient")) == "recipient was cancelled"


def test_a_stored_cancellation_gets_its_value_from_the_selector():
    assert Cancellation.from_json(PLAIN.to_json(), "label a=b c").value == "a=b c"


def test_two_sparing_cancellations_spare_a_send_at_that_was_queued_after_both():
    both = SPARING.added_to(SPARING, at(20))
    assert [both.covers_accepted(send_at(0, t)) for t in (9, 11)] == [True, False]
