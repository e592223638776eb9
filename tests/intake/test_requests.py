"""The request hash, and what an API key may ask for. No server is needed."""

from dataclasses import replace
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pytest

from notify import Attachment, InvalidNotification, Settings, Templates
from notify.config.api_keys import ApiKey
from notify.core.message import REQUEST_HASH, Envelope, decode_published, encode_parts
from notify.errors import NotAllowed
from notify.intake import SendRequest, build
from notify.intake.permissions import authorize

pytestmark = pytest.mark.essential

TEMPLATES = Templates(Path(__file__).parents[2] / "config/templates")
PHONE = "+491701234567"
CODE = SendRequest(id="7", channel="sms", recipient=PHONE, template="code", variables={"code": "1"})
KEY = ApiKey(name="shop", scopes=["send"], sha256="0" * 64)
FILE = Attachment(folder="a", file="b.txt", sha256="0" * 64, size=1, type="text/plain")


def test_the_request_hash_is_a_stored_format():
    assert build(CODE, TEMPLATES).request_hash == "5e4451af63e325ce"


@pytest.mark.parametrize(
    ("changes", "same"),
    [
        ({"id": "8", "priority": "urgent", "labels": {"a": "b"}, "callback": "shop"}, True),
        ({"expires_at": datetime(2199, 1, 1, tzinfo=UTC)}, True),
        ({"variables": {"code": "2"}}, False),
        ({"variables": {"code": "1", "day": date(2027, 3, 1), "sum": Decimal("1.5")}}, False),
        ({"template": "other"}, False),
        ({"channel": "email"}, False),
        ({"recipient": "+491701234568"}, False),
        ({"unsubscribe": "https://example.com/u"}, False),
        ({"attachments": (FILE,)}, False),
    ],
)
def test_the_request_hash_covers_what_the_recipient_gets(changes, same):
    other = replace(CODE, **changes)
    assert len(other.hash(other.recipient)) == 16
    assert (other.hash(other.recipient) == CODE.hash(PHONE)) == same


def test_variables_without_a_stable_form_have_no_hash():
    assert replace(CODE, variables={"code": iter("ab")}).hash(PHONE) == ""


def test_a_copy_with_other_content_loses_the_request_hash():
    made = build(CODE, TEMPLATES)
    assert made.evolve(id="8", priority="bulk").request_hash == made.request_hash
    assert made.evolve(body="Other").request_hash == ""
    assert made.evolve(recipient="+491701234568").request_hash == ""


def test_the_hash_travels_in_a_header_that_earlier_workers_ignore():
    made = build(CODE, TEMPLATES)
    headers, values = encode_parts(Envelope(notification=made))
    assert made.request_hash not in str(values)
    assert decode_published(headers, values, None).notification.request_hash == made.request_hash
    for wrong in ("a|b", "%s", 7, made.request_hash + "\n"):
        envelope = decode_published(headers | {REQUEST_HASH: wrong}, values, None)
        assert envelope.notification.request_hash == ""


def test_a_key_cannot_name_files_or_pass_its_own_content_off_as_a_template():
    with pytest.raises(NotAllowed, match=r"^attachments: "):
        authorize(replace(CODE, attachments=(FILE,)), KEY, Settings())
    restricted = KEY.model_copy(update={"templates": ("code",)})
    with pytest.raises(NotAllowed, match=r"^template: "):
        authorize(replace(CODE, body="Mine", prerendered=True), restricted, Settings())


def test_the_error_for_a_long_id_explains_the_prefix():
    assert len(authorize(replace(CODE, id="x" * 123), KEY, Settings()).id) == 128
    with pytest.raises(InvalidNotification, match=r"1 to 123 letters.*128 with the prefix 'shop:'"):
        authorize(replace(CODE, id="x" * 124), KEY, Settings())
