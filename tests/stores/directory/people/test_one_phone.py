"""A person's WhatsApp number: when a change removes it, and which files store it."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from notify_client.testing import FakeClient

from notify.core.directory.changes import Change, fold
from notify.core.directory.one_phone import WHATSAPP_IF_LEFT
from notify.core.directory.person import person_key
from notify.formats.recipients import hash_recipient
from tests.stores.directory.people.values import CHANGES_OF_PHONE, EMAIL, NEW_NUMBER, NUMBER

pytestmark = pytest.mark.redis

EXTRA = "--ignore-extra-columns"
ONE_PHONE, OTHER = {"sms": NUMBER, "whatsapp": NUMBER}, "+4915112345670"
LOGGED = {"entry": "1-0", "at": datetime.now(UTC), "action": "updated", "by": "test"}


def import_(run, text, *options):
    Path("people").write_text(text, encoding="utf-8")
    return run("person", "import", "people", *options)


@pytest.mark.parametrize(("stored_fields", "given", "whatsapp"), CHANGES_OF_PHONE)
def test_what_a_change_leaves(people, stores, stored_fields, given, whatsapp):
    old = stored_fields["whatsapp"]
    for change in (people.put, people.update):
        people.put("u1", **stored_fields)
        changed = change("u1", **given)
        assert changed.addresses.get("whatsapp") == whatsapp
        assert changed.whatsapp_removed == (whatsapp is None and "whatsapp" not in given)
        assert not change("u1", **given).whatsapp_removed
        owners = [*stores.people.index.candidates("whatsapp", hash_recipient("whatsapp", old))]
        assert owners == ([[person_key("u1")]] if whatsapp == old else [])


def test_the_command_says_that_it_has_removed_the_number(run, people):
    people.put("u1", sms=NUMBER, whatsapp=NUMBER)
    assert run("person", "set", "u1", "--sms", NUMBER).err == ""
    ran = run("person", "set", "u1", "--sms", NEW_NUMBER, "--json")
    facts = json.loads(ran.out)
    assert (ran.code, facts["whatsapp"], facts["whatsapp_removed"]) == (0, None, True)
    assert "the WhatsApp number was removed" in ran.err


@pytest.mark.parametrize(
    ("changes", "whatsapp"),
    [
        ([{"sms": None}, {"sms": NEW_NUMBER}], None),
        ([{"sms": None}, {"email": EMAIL}, {"sms": None}, {"sms": NEW_NUMBER}], None),
        ([{"sms": None}, {"sms": NUMBER}], NUMBER),
        ([{"sms": None}, {"sms": NEW_NUMBER, "whatsapp": NUMBER}, {"sms": OTHER}], NUMBER),
        ([{"sms": None}, {"whatsapp": OTHER}, {"sms": NEW_NUMBER}], OTHER),
        ([{"sms": None, "whatsapp": None}, {"whatsapp": NUMBER}, {"sms": NEW_NUMBER}], NUMBER),
    ],
)
def test_a_removed_number_for_sms_was_still_the_same_phone(people, changes, whatsapp):
    fake, logged = FakeClient(), [Change(subject="person:u1", set=ONE_PHONE, **LOGGED)]
    people.put("u1", **ONE_PHONE)
    fake.put_person("u1", **ONE_PHONE)
    for fields in changes:
        people.update("u1", **fields)
        fake.update_person("u1", **fields)
        logged.append(logged_during_a_restore(fields))
    assert people.get("u1").addresses.get("whatsapp") == whatsapp
    assert fake.person("u1", reveal=True).whatsapp == whatsapp
    assert fold(logged).get("whatsapp") == whatsapp


def logged_during_a_restore(fields):
    unset = [name for name, value in fields.items() if not value]
    if fields.get("sms") and "whatsapp" not in fields:
        unset.append(WHATSAPP_IF_LEFT)
    given = {name: value for name, value in fields.items() if value}
    return Change(subject="person:u1", set=given, unset=tuple(unset), **LOGGED)


def test_an_import_counts_the_numbers_that_it_removes(run, people):
    for id in ("u1", "u2", "u3", "u4"):
        people.put(id, sms=NUMBER, whatsapp=NUMBER)
    text = f"id,phone,whatsapp\nu1,{NEW_NUMBER},\nu2,{NUMBER},\nu3,,\nu4,{NEW_NUMBER},{NUMBER}\n"
    assert "1 with a new number for SMS: the former one will be removed" in import_(run, text).out
    assert people.get("u1").addresses == {"sms": NUMBER, "whatsapp": NUMBER}
    assert json.loads(import_(run, text, "--yes", "--json").out)["whatsapp_removed"] == 1
    left = [people.get(id).addresses.get("whatsapp") for id in ("u1", "u2", "u3", "u4")]
    assert left == [None, NUMBER, NUMBER, NUMBER]


@pytest.mark.parametrize(
    "text",
    [
        *(
            f"id,email,WhatsApp\nu1,{EMAIL},{first}\nu2,,{second}\nu3,,\n"
            for first, second in (
                *(("yes", "no"), ("Y", "N"), ("TRUE", "FALSE"), ("1", "0"), ("ja", "#N/A")),
                *(("x", ""), ("", "no"), ("2026-01-05", "NULL"), ("@ada", "ask first")),
            )
        ),
        json.dumps([{"id": "u2"}, {"id": "u1", "email": EMAIL, "WhatsApp": True}]),
        json.dumps({"id": "u1", "email": EMAIL, "WhatsApp": {"wanted": False}}),
    ],
)
def test_a_column_whatsapp_without_numbers_is_an_extra_one(run, people, text):
    people.put("u1", whatsapp=NUMBER)
    refused = import_(run, text, "--yes")
    assert (refused.code, "--skip-column WhatsApp" in refused.err) == (2, True)
    assert import_(run, text, EXTRA, "--column", "whatsapp=WhatsApp", "--yes").code == 2
    ran = import_(run, text, EXTRA, "--yes")
    assert (ran.code, "ignored columns: 'WhatsApp'" in ran.out) == (0, True)
    assert "opt-in" not in ran.out
    assert people.get("u1").addresses == {"email": EMAIL, "whatsapp": NUMBER}


@pytest.mark.parametrize("options", [(), (EXTRA,)])
def test_numbers_in_that_column_are_opt_ins(run, people, options):
    text = "id,WhatsApp\nu0,\nu1,+49 151 12345678\n"
    assert "1 with a WhatsApp number, which counts as an opt-in" in import_(run, text, *options).out
    assert json.loads(import_(run, text, *options, "--yes", "--json").out)["opt_ins"] == 1
    assert people.get("u1").addresses == {"whatsapp": NUMBER}


def test_a_word_among_numbers_is_refused(run):
    ran = import_(run, f"id,WhatsApp\nu0,yes\nu1,{NUMBER}\n", EXTRA, "--yes")
    assert (ran.code, "--skip-column WhatsApp" in ran.err) == (2, True)
