"""A person's id, and the fields that a run gives in ``to``."""

import pytest

from notify.core.directory.person import Person, check_to, person_key
from notify.core.fields.recipient_syntax import person_id_problem
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.testing import FakeClient
from tests.support.directory.person_ids import IDS, NOT_IDS, PADDED


@pytest.mark.parametrize("id", IDS, ids=ascii)
def test_an_id_is_accepted_as_it_is(id):
    assert person_id_problem(id) is None
    assert Notification(channel="inbox", recipient=id, body="Hello").recipient == id


@pytest.mark.parametrize("id", [*PADDED, "u1\u200b", "u1\ufe0f", "\ufeffu1"], ids=ascii)
def test_a_plain_id_may_be_padded_as_a_recipient(id):
    assert person_id_problem(id)
    assert Notification(channel="inbox", recipient=id, body="Hello").recipient == "u1"


@pytest.mark.parametrize("id", [*NOT_IDS, " _u1", "org/7 ", "j\u00fc\u200b", " "], ids=ascii)
def test_other_ids_are_refused(id):
    with pytest.raises(InvalidNotification) as refused:
        Notification(channel="inbox", recipient=id, body="Hello")
    assert refused.value.field == "recipient"


def test_the_key_of_an_id_is_a_stored_format():
    assert person_key("auth0|123") == "0f274917f208714545ac3b6bee87c931"


def test_an_integer_is_an_id_but_no_phone_number():
    client = FakeClient()
    client.send(Notification(channel="inbox", recipient=43, body="Hello"))
    assert client.sent[0].recipient == "43"
    with pytest.raises(InvalidNotification):
        Notification(channel="sms", recipient=491701234567, body="Hello")


def test_a_notifications_id_with_a_persons_id_is_refused_with_a_remedy():
    with pytest.raises(InvalidNotification, match="use its SHA-256 hash"):
        Notification(id="welcome-auth0|123", channel="inbox", recipient="auth0|123", body="Hello")


@pytest.mark.parametrize(
    ("to", "field"),
    [
        ("ada@example.com", "to"),
        ({"mail": "ada@example.com"}, "to.mail"),
        ({"ada@example.com": "email"}, "to"),
        ({"email": "ada"}, "to.email"),
        ({"email": "\ud800@example.com"}, "to.email"),
        ({"email": ["ada@example.com"]}, "to.email"),
        ({"sms": 491701234567}, "to.sms"),
        ({"push": ["android:0123456789abcdef", 7]}, "to.push"),
        ({"push": [f"android:0123456789abcdef-{n}" for n in range(26)]}, "to.push"),
        ({"zone": "Europe/Berlin\n"}, "to.zone"),
    ],
)
def test_an_error_in_to_names_its_field(to, field):
    with pytest.raises(InvalidNotification) as caught:
        check_to(to)
    assert caught.value.field == field


def test_to_replaces_only_the_fields_that_it_sets():
    addresses = {"email": "ada@example.com", "sms": "+491701234567"}
    stored = Person(key="k", id="ada", addresses=addresses, language="de", zone="Asia/Tokyo")
    to = check_to(
        {"email": "bo@example.com", "sms": None, "zone": "UTC", "push": "android:0123456789abcdef"}
    )

    person = stored.overlaid(to)

    assert [person.recipients(channel) for channel in ("email", "sms", "push", "inbox")] == [
        ("bo@example.com",),
        ("+491701234567",),
        ("android:0123456789abcdef",),
        ("ada",),
    ]
    assert (person.language, person.zone, person.recipients("webhook")) == ("de", "UTC", ())
