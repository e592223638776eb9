"""Each field of a request reaches every way in. ``test_ways_in.py`` sends them through servers."""

import pytest
from notify_client.request import Notification

from notify.cli.send import send
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.intake.request import FIELDS
from notify.schedules.audience import _CELLS
from notify.schedules.schedule import _PRIVATE, REQUEST_FIELDS, Schedule
from notify.web.api.models import NewNotification

pytestmark = pytest.mark.unit

SET_BY_NOTIFY = {"created_at", "template_version"}
# Where to add a field, the fields that are there, and those that get there in another way.
WAYS = {
    "NewNotification in notify/web/api/models.py": (
        NewNotification.model_fields,
        {"broadcast", "local_time"},
    ),
    "ContentFields in ops/client/notify_client/request.py": (
        Notification.__annotations__,
        {"broadcast", "local_time"},
    ),
    "the options in notify/cli/send.py": (
        [each.name for each in send.params],
        {"broadcast", "local_time", "send_at", "attachments"},
    ),
    "Schedule in notify/schedules/schedule.py": (
        Schedule.model_fields,
        {"id", "send_at", "expires_at"},
    ),
    "_CELLS in notify/schedules/audience.py": (
        _CELLS,
        {
            *(*EMAIL_FIELDS, *PROVIDER_TEMPLATE_FIELDS, "to", "channels", "data", "attachments"),
            *("id", "recipient", "broadcast", "variables", "labels"),
            *("send_at", "expires_at", "zone", "local_time"),
        },
    ),
}
# A schedule shows these without --reveal, or masks them as addresses.
SHOWN = {
    *("channel", "channels", "priority", "template", "language", "callback", "tenant", "labels"),
    *("provider_template", "provider_language", "zone", "local_time", "sender", "attachments"),
    *("recipient", "cc", "bcc"),
}


@pytest.mark.parametrize("place", WAYS)
def test_each_way_in_has_every_field(place):
    present, otherwise = WAYS[place]
    assert {*FIELDS} - {*present} == SET_BY_NOTIFY | otherwise, f"add the new field to {place}"


def test_a_schedule_hides_each_field_that_can_be_personal():
    remedy = "add the new field to _PRIVATE in notify/schedules/schedule.py, or else to SHOWN here"
    assert {*REQUEST_FIELDS} - {*_PRIVATE} == SHOWN, remedy
