"""A ``send_at`` is repeated with an API key after its time zone has got new rules."""

from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify import Schedules, load_settings
from notify.errors import IdReused
from notify.intake.accepting import accept, submit
from notify.intake.request import SendRequest
from notify.operations.api_keys import create_key
from notify.stores import Stores
from notify.templates import Templates
from notify.web.api.accepting import read_timing
from tests.support.intake.zone_rules import ZONE, install_rules

__all__ = ["install_rules"]
pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.mark.parametrize("offset", ["-8", "-6:30"])
def test_it_is_a_duplicate_and_keeps_its_instant(site, install_rules, offset):
    name, _ = create_key(site.directory / "config", name=f"a{uuid4().hex[:8]}", scopes=["send"])
    key = load_settings(environ=site.environ).api_keys[name]
    day, templates = (
        datetime.now(UTC).date() + timedelta(days=30),
        Templates(site.settings.templates),
    )
    with Stores(site.settings) as stores, Schedules(site.settings) as schedules:

        def post(time, body="Hello"):
            timing = read_timing(f"{day}T{time}", ZONE)
            request = SendRequest(
                id="1", channel="sms", recipient="+491701234567", body=body, **timing
            )
            submission = submit(request, key, site.settings, templates, schedules)
            accept([submission], key, stores.admissions, pytest.fail, schedules)
            return submission.state(), submission.is_duplicate, schedules.get(submission.id).score

        install_rules("-7")
        instant = post("09:00")[2]
        install_rules(offset)
        assert post("09:00") == ("scheduled", True, instant)
        for changed in ({"time": "11:00"}, {"time": "09:00", "body": "Other"}):
            with pytest.raises(IdReused):
                post(**changed)
