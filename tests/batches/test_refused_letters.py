"""A message of Notify's own that an earlier release has refused can be replayed."""

from contextlib import closing
from datetime import UTC, datetime

import pytest

from notify import Notification
from notify.batches.replay_rules import ReplayRequest, read_letter
from notify.core import deadletter
from notify.core.message import Envelope, encode
from notify.stores.archive import DeadLetterStore
from notify.stores.broker.topology import direct_to_queue
from tests.support.configs import load
from tests.support.deployment import new_archive

pytestmark = pytest.mark.essential

SMS = Notification(id="a", channel="sms", recipient="+491701234567", body="Hello")


def test_its_letter_has_the_channel_of_its_queue():
    now = datetime.now(UTC)
    _, message = direct_to_queue(encode(Envelope(notification=SMS), now=now))
    letter = deadletter.read(
        body=message.body.replace(b'"body"', b'"newer"'),
        headers=message.headers,
        content_type="application/json",
        routing_key=message.routing_key,
        now=now,
    )
    assert "newer" in letter.detail
    assert (letter.channel, letter.priority) == ("sms", "normal")


def test_a_letter_that_was_stored_without_a_channel_is_read(tmp_path):
    now = datetime.now(UTC)
    letter = deadletter.DeadLetter(
        id="a", reason="invalid", dead_at=now, notification=SMS.to_dict()
    )
    with closing(DeadLetterStore(new_archive(tmp_path))) as archive:
        archive.add([letter])
        (row,) = archive.get("a")
    request = ReplayRequest(wanted=(row.seq,), actor="test")
    assert read_letter(row, request, load(tmp_path, {}), now).notification == SMS
