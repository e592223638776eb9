"""Ids that are Notify's own, and what of a publisher's message counts."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.batches import check_name
from notify.client import Client
from notify.config import Settings
from notify.core.message import Envelope, check_id, decode_published, encode_parts
from notify.errors import InvalidNotification, MessageError
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.schedules.schedule import batch_name, occurrence_id
from tests.support.deployment import sms

pytestmark = pytest.mark.essential

NOW = datetime(2026, 5, 1, 12, 30, tzinfo=UTC)
ODD = NOW.replace(microsecond=5)
OWN = [
    *(occurrence_id("stand-up", at) for at in (NOW, ODD)),
    *(f"{batch_name('stand-up', at)}:17" for at in (NOW, ODD)),
    heartbeat("sms", "urgent", NOW, 60.0).notification.id,
    "endpoint-disabled:0123456789abcdef:2026-12-17:endpoint_gone",
]


@pytest.mark.parametrize("id", OWN)
def test_an_id_of_notifys_own_is_refused_from_a_publisher(id: str) -> None:
    with pytest.raises(InvalidNotification, match=r"^id: must not begin with "):
        check_id(id)
    with pytest.raises(MessageError, match=r"^id: must not begin with "):
        decode_published({}, sms(id=id).to_dict(), None)


@pytest.mark.parametrize(
    "id", ["order-7", "schedule-7", "schedules:1", "x:schedule:1", "heartbeat"]
)
def test_others_are_free(id: str) -> None:
    check_id(id)


def test_the_client_refuses_it_before_it_connects() -> None:
    with Client(Settings()) as client:
        with pytest.raises(InvalidNotification, match=r"^id: must not begin with schedule:"):
            client.send(sms(id=OWN[0]))
        (sent,) = client.send_many([sms(id=OWN[0])])
    assert isinstance(sent.error, InvalidNotification)


def test_a_batch_cannot_be_named_like_a_firing() -> None:
    with pytest.raises(InvalidNotification):
        check_name(batch_name("stand-up", NOW))


def test_what_only_notify_may_say_is_ignored() -> None:
    notification = sms(created_at=NOW - timedelta(hours=2))
    forged = Envelope(
        notification=notification,
        attempt=9,
        generation=3,
        first_queued=NOW - timedelta(days=9),
        trace="00-1-2-01",
        alone=True,
        provider="second",
    )
    headers, values = encode_parts(forged)
    plain = Envelope(notification=notification, trace="00-1-2-01")
    for published, first in (
        (None, notification.created_at),
        (NOW - timedelta(hours=1), NOW - timedelta(hours=1)),
        (NOW - timedelta(hours=3), notification.created_at),
        (datetime.now(UTC) + timedelta(hours=1), notification.created_at),
    ):
        at = None if published is None else int(published.timestamp())
        assert decode_published(headers, values, at) == plain.evolve(first_queued=first)
