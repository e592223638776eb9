"""Stored people and their records, for tests that find or erase them."""

from datetime import UTC, datetime

import pytest

from notify import People
from notify.core.lifecycle.record import NotificationRecord, State
from notify.formats.recipients import hash_recipient, mask
from notify.operations.privacy.subject import parse_person
from notify.stores import Stores

NUMBER, EMAIL, DEVICE = "+4915112345678", "ada@example.com", "android:ada-0123456789abcdef"
OTHER = "+4917099999999"


@pytest.fixture
def stores(settings, store):
    with Stores(settings) as opened:
        yield opened


@pytest.fixture
def people(stores):
    return People.on(stores, by="shop")


def record(id, channel, recipient, labels=None):
    now = datetime.now(UTC)
    return NotificationRecord(
        id=id,
        generation=1,
        state=State.SENT,
        channel=channel,
        priority="normal",
        recipient=mask(recipient),
        recipient_key=hash_recipient(channel, recipient),
        labels=labels or {},
        created_at=now,
        changed_at=now,
    )


def erase(data, recipient):
    return data.erase(data.find(parse_person(recipient)), actor="operator")
