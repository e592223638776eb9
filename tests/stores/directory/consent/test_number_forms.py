"""STOP, START, removal and erasure cover both forms of a mobile number, and nobody else."""

from datetime import UTC, datetime, timedelta
from functools import partial
from uuid import uuid4

import pytest

from notify.core.directory.changes import ERASED
from notify.core.directory.replies import Reply
from notify.formats.recipients import hash_recipient, other_forms
from notify.operations.privacy.personal_data import PersonalData
from notify.operations.privacy.subject import parse_person
from notify.operations.suppressions.removal import lift_causes, remove_recipient
from notify.stores.directory.people import PersonUpdate
from tests.support.archive.databases import postgresql_in_release
from tests.support.archive.dead_letters import record_sent, sms

pytestmark = [pytest.mark.redis, pytest.mark.essential]

PAIRS = [
    ("+525512345678", "+5215512345678"),
    ("+529981234567", "+5219981234567"),
    ("+5491123456789", "+541123456789"),
    ("+5493514567890", "+543514567890"),
    ("+5511987654321", "+551187654321"),
    ("+5521999654321", "+552199654321"),
    ("+5511961234567", "+551161234567"),
]
BOTH_WAYS = [*PAIRS, *(each[::-1] for each in PAIRS)]


def reply(site, sender, keyword, minute):
    at = datetime.now(UTC) + timedelta(minutes=minute)
    fields = {"keyword": keyword, "stop": keyword == "STOP", "at": at, "identity": uuid4().hex}
    made = Reply(channel="sms", provider="texts", sender=sender, **fields)
    site.suppressions.apply_reply(made)
    return made


def lift_widest(site, number):
    found = site.suppressions.get("sms", number)
    return lift_causes(site, found, [found.causes[0].name], by="ann")


def store(site, id, number):
    key = hash_recipient("person", id)
    site.people.update(PersonUpdate(key=key, id=id, fields={"sms": number}), by="ann")
    return key


def erase(site, recipient):
    with PersonalData(site.settings) as data:
        return data.erase(data.find(parse_person(recipient), search=False), actor="ann").counts


def test_landlines_service_numbers_and_other_countries_have_one_form():
    landlines = [f"+5511{nine}{first}2654321" for first in "2345" for nine in ("", "9")]
    services = ["+528001234567", "+548001234567", "+546001234567", "+558001234567"]
    for each in (*landlines, *services, "+52551234567", "+56912345678", "+491701234567", ""):
        assert other_forms("sms", each) == ()
    assert other_forms("person", PAIRS[0][0]) == ()


def test_stop_start_and_removal(site):
    listed = site.suppressions
    for hour, (one, other) in enumerate(BOTH_WAYS):
        minute = hour * 60
        reply(site, one, "STOP", minute)
        assert listed.stopping(sms("1", recipient=other))
        assert listed.get("sms", other).protected
        assert listed.count("sms") == 2
        reply(site, other, "START", minute + 20)
        reply(site, one, "STOP", minute + 10)
        assert listed.count("sms") == 0

        stop = reply(site, one, "STOP", minute + 30)
        assert remove_recipient(site, "sms", other, (), by="eve").causes
        assert not listed.apply_reply(stop)
        assert listed.count("sms") == 0
        reply(site, one, "STOP", minute + 40)
        assert lift_widest(site, other) == []
        assert listed.count("sms") == 0


@pytest.mark.parametrize(("reason", "left"), [("manual", 0), ("opted_out", 1)])
def test_an_application_removes_no_stop_through_the_other_form(site, reason, left):
    listed, (one, other) = site.suppressions, PAIRS[0]
    listed.add("sms", one, reason="manual", source="api")
    listed.add("sms", other, reason=reason, source="api")
    assert lift_widest(site, one) == []
    assert listed.count("sms") == left


def test_removing_a_failure_keeps_the_other_forms_opt_out(site):
    listed, (one, other) = site.suppressions, PAIRS[4]
    listed.add("sms", one, reason="opted_out", source="texts")
    by_command = partial(remove_recipient, site, "sms", opt_outs=(), by="eve")
    for remove in (by_command, partial(lift_widest, site)):
        listed.add("sms", other, reason="invalid_number", source="texts")
        remove(other)
        assert [each.recipient for each in listed.page("sms")] == [one]


@pytest.mark.parametrize("named", [*PAIRS[0], "person:ada"])
@postgresql_in_release
def test_erasure(site, named):
    forms = PAIRS[0]
    key = store(site, "ada", forms[0])
    reply(site, forms[1], "STOP", 0)
    for id, each in zip("ab", forms, strict=True):
        record_sent(site.ledger, sms(id, recipient=each))
    assert erase(site, named)["notifications"] == 2
    assert not site.people.get_whole(key).addresses
    assert [each.recipient for each in site.suppressions.page("sms")] == [ERASED] * 2
    assert len(site.erasures.times({hash_recipient("sms", each) for each in forms})) == 2


@postgresql_in_release
def test_people_with_different_forms_share_the_number(site):
    one, other = PAIRS[2]
    store(site, "ada", one)
    key = store(site, "bo", other)
    record_sent(site.ledger, sms("a", recipient=other))
    assert erase(site, "person:ada")["notifications"] == 0
    assert site.people.get_whole(key).addresses == {"sms": other}
