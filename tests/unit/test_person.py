"""A person's id, and the fields that a run gives in ``to``."""

import pytest

from notify.core.person import Person, check_to
from notify.core.recipient_syntax import person_id_problem
from notify.errors import InvalidNotification


@pytest.mark.parametrize("id", ["u42", "7", "auth0|5f7c", "ada+x@example.com", "a" * 128])
def test_usual_ids_are_accepted(id):
    assert person_id_problem(id) is None


@pytest.mark.parametrize("id", ["", "a" * 129, "a/b", "..", "=1", "u 42", "u42\n", "jürgen"])
def test_other_ids_are_refused(id):
    assert person_id_problem(id)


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
