"""``People`` and ``notify person``."""

import json

import pytest

from notify import InvalidNotification
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason
from notify.errors import NotFound
from tests.stores.directory.people.values import EMAIL, NUMBER, PHONE, TABLET

pytestmark = [pytest.mark.redis, pytest.mark.essential]


def test_put_normalises_and_replaces_the_fields_but_keeps_preferences_and_devices(people):
    first = people.put("u42", sms="+49 151 1234-5678", language="pt_br", quiet="sat 22:00–7:00")
    assert (first.addresses, first.language) == ({"sms": NUMBER}, "pt-BR")
    assert first.quiet == ("SAT 22:00-7:00",)
    people.set_preferences("u42", {"news": {"email": False}})
    people.add_device("u42", PHONE)

    people.put("u42", email=f" {EMAIL}\n")
    people.update("u42", zone="Asia/Tokyo")

    person = people.get("u42")
    assert (person.addresses, person.language, person.quiet) == ({"email": EMAIL}, None, ())
    assert (person.zone, person.recipients("push")) == ("Asia/Tokyo", (PHONE,))
    assert person.preference("news", "email").by == "shop"
    assert EMAIL not in repr(person)
    assert PHONE not in repr(person)


def test_invalid_input_names_its_field_and_stores_nothing(people):
    for field, call in [
        ("id", lambda: people.put("..")),
        ("id", lambda: people.get(4.2)),
        ("email", lambda: people.put("u42", email="ada")),
        ("email", lambda: people.put("u42", email="a***@example.com")),
        ("sms", lambda: people.put("u42", email=EMAIL, sms="0151 12345678")),
        ("sms", lambda: people.put("u42", sms=4915112345678)),
        ("webhook", lambda: people.put("u42", webhook="ftp://example.com")),
        ("language", lambda: people.put("u42", language="German")),
        ("zone", lambda: people.put("u42", zone="GMT+8")),
        ("quiet", lambda: people.put("u42", quiet="at night")),
        ("quiet", lambda: people.put("u42", quiet="00:00-24:00")),
        ("phone", lambda: people.update("u42", phone=NUMBER)),
        ("preferences", lambda: people.set_preferences("u42", {"news": False})),
        ("preferences", lambda: people.set_preferences("u42", {"news": {"email": "no"}})),
        ("preferences", lambda: people.set_preferences("u42", {"news": {"fax": False}})),
        ("preferences", lambda: people.set_preferences("u42", {"gossip": {"email": False}})),
        ("preferences", lambda: people.set_preferences("u42", {"account": {"*": False}})),
        ("address", lambda: people.add_device("u42", "0123456789abcdef")),
        ("address", lambda: people.add_device("u42", "")),
        ("address", lambda: people.remove_device("u42", None)),
    ]:
        with pytest.raises(InvalidNotification) as caught:
            call()
        assert caught.value.field == field, caught.value
    with pytest.raises(NotFound):
        people.get("u42")


def test_a_dead_token_is_hidden_until_it_is_registered_again(people, stores):
    people.add_device("u42", PHONE)
    people.add_device("u42", TABLET)
    push = Notification(channel="push", recipient=PHONE, body="Hello")
    dead = PermanentFailure(Reason.RECIPIENT_REFUSED, "UNREGISTERED", suppress=True)
    stores.suppressions.record_failure(push, dead, "android")

    assert people.get("u42").recipients("push") == (TABLET,)
    assert [each.recipients("push") for each in people] == [(TABLET,)]

    assert people.add_device("u43", PHONE).recipients("push") == (PHONE,)
    assert stores.suppressions.get("push", PHONE) is None
    assert people.get("u42").recipients("push") == (TABLET,)


def test_only_the_owner_removes_a_device(people):
    people.add_device("u42", PHONE)
    assert not people.remove_device("u43", PHONE)
    assert people.remove_device("u42", PHONE)
    assert people.get("u42").devices == ()
    with pytest.raises(NotFound):
        people.get("u43")


def test_each_change_is_in_the_history_with_its_author(people, stores, run):
    key = people.put("u42", email=EMAIL).key
    people.put("u42", email=EMAIL)
    run("person", "preference", "u42", "news", "off", "--by", "support")
    people.add_device("u42", PHONE)

    found = [
        (each.action, each.by.split()[0])
        for each in stores.changes
        if each.subject == f"person:{key}"
    ]
    assert found == [("set", "shop"), ("preference", "support"), ("device added", "shop")]


def test_the_commands_change_a_person_and_mask_addresses(run, stores):
    stores.dead_letters.create()
    run("person", "set", "ada-42", "--email", EMAIL, "--sms", NUMBER, "--zone", "Asia/Tokyo")
    run("person", "set", "ada-42", "--unset", "zone", "--quiet", "22:00-07:00")
    run("person", "preference", "ada-42", "news", "off", "--channel", "sms")
    run("person", "device", "ada-42", PHONE)

    shown = run("person", "show", "ada-42")
    assert "a***@example.com" in shown.out
    assert [each for each in (EMAIL, NUMBER, PHONE) if each in shown.out] == []
    facts = json.loads(run("person", "show", "ada-42", "--reveal", "--json").out)
    assert (facts["email"], facts["zone"], facts["quiet"]) == (EMAIL, None, ["22:00-07:00"])
    assert [(each["channel"], each["enabled"]) for each in facts["preferences"]] == [("sms", False)]
    assert [each["address"] for each in facts["devices"]] == [PHONE]

    remove = "person", "device", "ada-42", facts["devices"][0]["key"], "--remove"
    assert (run(*remove).code, run(*remove).code) == (0, 1)
    run("person", "preference", "ada-42", "news", "default")
    facts = json.loads(run("person", "show", "ada-42", "--json").out)
    assert (facts["devices"], facts["preferences"]) == ([], [])

    with stores.database.reading() as connection:
        audit = str(
            [
                connection.exec_driver_sql(f"SELECT * FROM {table}").all()
                for table in ("actions", "reveals")
            ]
        )
    assert "person set" in audit
    assert "person show" in audit
    assert [each for each in ("ada-42", EMAIL, NUMBER, PHONE) if each in audit] == []


def test_the_commands_refuse_invalid_input(run):
    for arguments, code, message in [
        (("show", "u42"), 1, "no person is stored"),
        (("set", "u42", "--zone", "Berlin"), 2, "zone: is not a known time zone"),
        (("set", "u42", "--email", ""), 2, "use --unset email"),
        (("set", "u42", "--email", EMAIL, "--unset", "email"), 2, "cannot be combined"),
        (("preference", "u42", "gossip", "off"), 2, "is not a category"),
        (("device", "u42", "token"), 2, "address: must be PROVIDER:TOKEN"),
    ]:
        ran = run("person", *arguments)
        assert (ran.code, message in ran.err) == (code, True), ran.err
