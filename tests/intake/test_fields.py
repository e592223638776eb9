"""Each field of a request reaches every way in. ``test_ways_in.py`` sends them through servers."""

import json
import subprocess
import sys

import pytest
from notify_client.request import Notification

from notify.cli.send import send
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.intake import SendRequest, build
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
    "the fields with Trait.TEXT, or to _CELLS in notify/schedules/audience.py": (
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
    remedy = "declare the new field in MessageFields; if it has Trait.SHOWN, add it to SHOWN here"
    assert {*REQUEST_FIELDS} - {*_PRIVATE} == SHOWN, remedy


# Modules derive their lists when they are imported, so the field is added in a new process.
WITH_A_NEW_FIELD = """
import json
from dataclasses import dataclass

from notify.core import message_fields

@dataclass(frozen=True, kw_only=True, slots=True)
class Extended(message_fields.MessageFields):
    reference: str | None = None

message_fields.MessageFields = Extended

from notify.core.notification import Notification
from notify.intake import SendRequest, build
from notify.providers.redaction import private_to
from notify.schedules.schedule import Schedule

class ExtendedSchedule(Schedule):
    reference: str | None = None

sms = {"channel": "sms", "recipient": "+491701234567", "body": "Hi"}
plain, marked = (build(SendRequest(**sms, reference=each), None) for each in (None, "case A-7"))
schedule = ExtendedSchedule(name="daily", cron="0 9 * * *", **sms, reference="case A-7")
print(json.dumps({
    "stored": Notification.from_dict(marked.to_dict()).reference,
    "redacted": private_to(marked).texts,
    "shown": schedule.to_dict(reveal=False)["reference"],
    "plain keys": [*plain.to_dict()],
    "hashes": [plain.content_hash, marked.content_hash],
}))
"""


def test_a_new_field_without_traits_is_private_and_changes_no_stored_data():
    done = subprocess.run([sys.executable, "-c", WITH_A_NEW_FIELD], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert found["stored"] == "case A-7"
    assert "case A-7" in found["redacted"]
    assert found["shown"] == "8 characters"

    today = build(SendRequest(channel="sms", recipient="+491701234567", body="Hi"), None)
    assert found["plain keys"] == [*today.to_dict()]
    assert found["hashes"][0] == today.content_hash != found["hashes"][1]
