"""Cancelling reaches a ``send_at`` that an earlier release has stored without indexing it."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.schedules.store import Schedules
from tests.support.deployment import sms

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def test_a_label_cancels_what_the_index_lacks(deployment):
    with Schedules(deployment.settings) as schedules:
        schedules.send_at(sms(id="far", labels={"trial": "7"}), datetime.now(UTC) + timedelta(60))
        schedules.redis.delete(f"{schedules.prefix}:recipients")
        schedules.redis.hdel(schedules.prefix + "far", "recipients", "indexed")
        deployment.cli("cancel", "--label", "trial=7", "--yes")
        assert schedules.read(["far"])[0].state == "cancelled"
