"""The order of the verdict's checks, for every kind."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import combinations

import pytest

from notify.config.categories import Category
from notify.core.directory.endpoints import StoredEndpoint
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.core.kinds import Kind
from notify.core.labels import (
    CATEGORY_LABEL,
    CONDITIONS_LABEL,
    PERSON_LABEL,
    REPLY_FROM_LABEL,
    UNTIL_LABEL,
    InternalLabels,
)
from notify.core.lifecycle.guard_retention import Retentions
from notify.core.message import Envelope
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.workflows.conditions import Conditions, ends_with_step
from notify.delivery.verdict import FLOODED, ClaimFacts, judge
from notify.stores.directory.endpoints import EndpointTarget
from notify.stores.directory.suppressions import RecipientStatus, Suppression
from tests.support.deployment import sms
from tests.support.providers.values import mail

NOW = datetime(2026, 12, 1, 12, tzinfo=UTC)
ACCEPTED = NOW - timedelta(minutes=1)
NUMBER = "+491701234567"
SUPPRESSION = Suppression(
    channel="sms", recipient="", recipient_key="", reason="requested", source="", by="", since=NOW
)
ENDPOINT = StoredEndpoint(
    tenant="t", id="e", events=(), profile="", created_at=ACCEPTED, url_key="", sealed=""
)

STOPS = ["cancelled", "expired", "not_on_allowlist", "capped", "suppressed"]
OF_RUNS = ["erased", "cancelled", "capped", "tenant_deleted", "left_topic", "too_old"]
ORDER = {
    Kind.PLAIN: ["address_erased", *STOPS, "tenant_deleted", "too_old"],
    Kind.MESSAGE: [
        *("erased", "address_erased", "opted_out", *STOPS),
        *("left_topic", "tenant_deleted", "emptied", "unreachable", "too_old", "quiet"),
    ],
    Kind.RUN: OF_RUNS,
    Kind.DIGEST: OF_RUNS,
    Kind.BROADCAST: ["cancelled", "tenant_deleted", "too_old"],
    Kind.EVENT: ["cancelled", "restoring", "tenant_deleted", "expired", "too_old"],
    Kind.DELIVERY: ["restoring", "endpoint_deleted", *STOPS, "endpoint_disabled", "too_old"],
    Kind.CALLBACK: [*STOPS, "too_old"],
    Kind.HEARTBEAT: ["cancelled", "expired", "too_old"],
}
"""Each circumstance outranks the later ones. Most have the name of the reason that they give."""
VERDICTS = {
    "address_erased": "erased",
    "emptied": "cancelled",
    "quiet": "QuietWait",
    "restoring": "AwaitRestore",
}


def facts_with(*given):
    conditions = Conditions(stored=("sms",), waits="quiet" in given, quiet=("11:00-13:00",))
    message = sms(
        recipient=NUMBER,
        created_at=ACCEPTED,
        expires_at=NOW if "expired" in given else None,
        labels={PERSON_LABEL: "p", CATEGORY_LABEL: "news", CONDITIONS_LABEL: conditions.to_label()},
        via={"due": ACCEPTED.isoformat(), "topics": ["news"]},
    )
    queued = NOW - timedelta(days=400) if "too_old" in given else ACCEPTED
    addresses = {} if {"unreachable", "address_erased"} & {*given} else {"sms": NUMBER}
    target = EndpointTarget(ENDPOINT, "requested" if "endpoint_disabled" in given else None)
    return ClaimFacts(
        envelope=Envelope(notification=message, first_queued=queued),
        now=NOW,
        retentions=Retentions(),
        recipient=RecipientStatus(
            SUPPRESSION if "suppressed" in given else None, "address_erased" in given
        ),
        unreserved=FLOODED if "capped" in given else None,
        allowed="not_on_allowlist" not in given,
        cancelled="by a test" if "cancelled" in given else "",
        restoring="restoring" in given,
        person=Person(key="p", addresses=addresses, erased_at=NOW if "erased" in given else None),
        tenant=Tenant(id="t", stored=True, deleted_at=NOW if "tenant_deleted" in given else None),
        category=Category(title="News", default="opted_out" not in given),
        subscriptions={} if "left_topic" in given else None,
        endpoint=None if "endpoint_deleted" in given else target,
        emptied=Reason.CANCELLED if "emptied" in given else None,
    )


@pytest.fixture
def verdict(monkeypatch):
    """Judges the same facts as any kind, and names the verdict."""

    def named(kind, *given, **changes):
        facts = replace(facts_with(*given), **changes)
        with monkeypatch.context() as patch:
            patch.setattr(Envelope, "kind", kind)
            found = judge(facts)
        if not isinstance(found, PermanentFailure):
            return type(found).__name__
        return "too_old" if found.reason == Reason.EXPIRED and found.code else found.reason

    return named


@pytest.mark.parametrize("kind", Kind)
def test_of_any_two_circumstances_the_earlier_one_decides(verdict, kind):
    assert verdict(kind) == "Proceed"
    for given in (*combinations(ORDER[kind], 1), *combinations(ORDER[kind], 2)):
        assert verdict(kind, *given) == VERDICTS.get(given[0], given[0]), given


@pytest.mark.parametrize("kind", [Kind.PLAIN, Kind.MESSAGE, Kind.RUN, Kind.DIGEST, Kind.BROADCAST])
def test_during_a_restore_only_something_missing_is_awaited(verdict, kind):
    assert verdict(kind, "restoring") == "Proceed"
    for each in ORDER[kind]:
        may_return = each in ("left_topic", "tenant_deleted", "emptied", "unreachable")
        expected = "AwaitRestore" if may_return else verdict(kind, each)
        assert verdict(kind, each, "restoring") == expected, each


@pytest.mark.parametrize("kind", [Kind.RUN, Kind.DIGEST, Kind.BROADCAST])
def test_the_router_judges_an_expired_run(verdict, kind):
    assert verdict(kind, "expired") == "Proceed"
    assert verdict(kind, "expired", "cancelled") == "cancelled"


def test_an_erased_address_can_belong_to_another_person(verdict):
    assert verdict(Kind.MESSAGE, recipient=RecipientStatus(erased=True)) == "Proceed"
    assert verdict(Kind.MESSAGE, "address_erased", "cancelled", person=None) == "erased"


@pytest.mark.parametrize(("stated", "ends"), [(True, True), (False, False), (None, True)])
def test_the_router_says_whether_a_watched_message_ends_with_its_step(stated, ends):
    label = Conditions(with_step=stated).to_label()
    assert ends_with_step({PERSON_LABEL: "p", UNTIL_LABEL: "sent", CONDITIONS_LABEL: label}) is ends


@pytest.mark.parametrize(
    ("opted_out_at", "required", "code"),
    [(NOW, False, "opted_out"), (NOW, True, ""), (None, False, "")],
)
def test_a_suppression_says_whether_the_message_was_unwanted(opted_out_at, required, code):
    found = replace(SUPPRESSION, reason="bounced", opted_out_at=opted_out_at)
    category = Category(title="News", required=required)
    for unreserved in (None, found.failure):
        facts = replace(facts_with(), recipient=RecipientStatus(found), category=category)
        assert judge(replace(facts, unreserved=unreserved)).code == code


def aged(days, labels=None):
    at = NOW - timedelta(days=days)
    return Envelope(notification=sms(created_at=at, labels=labels or {}), first_queued=at)


@pytest.mark.parametrize(
    ("days", "facts", "expected"),
    [
        (6, {"interrupted": True}, "Proceed"),
        (7, {"interrupted": True}, "Proceed"),
        (8, {"interrupted": True}, "unknown_outcome"),
        (8, {"interrupted": True, "may_resend": True}, "Proceed"),
        (8, {}, "Proceed"),
        (31, {"has_items": True}, "too_old"),
    ],
)
def test_a_send_whose_claim_may_have_expired_is_not_repeated(verdict, days, facts, expected):
    assert verdict(Kind.PLAIN, envelope=aged(days), **facts) == expected


@pytest.mark.parametrize(
    ("kind", "facts", "code"),
    [
        (Kind.RUN, {"has_items": True}, "run_steps"),
        (Kind.RUN, {"interrupted": True}, "claims"),
        (Kind.DIGEST, {"interrupted": True}, "digest_items"),
        (Kind.DIGEST, {"has_items": True}, None),
    ],
)
def test_an_old_run_names_the_memory_that_has_expired(monkeypatch, kind, facts, code):
    facts = replace(facts_with(), envelope=aged(8), **facts)
    monkeypatch.setattr(Envelope, "kind", kind)
    monkeypatch.setattr(InternalLabels, "of_digest", kind is Kind.DIGEST)
    assert getattr(judge(facts), "code", None) == code


@pytest.mark.parametrize("kind", [Kind.CALLBACK, Kind.MESSAGE])
def test_a_reply_and_a_message_without_a_person_can_be_erased_and_cancelled(verdict, kind):
    facts = {"envelope": aged(0, {REPLY_FROM_LABEL: "a" * 32}), "person": None}
    assert verdict(kind, **facts) == "Proceed"
    assert verdict(kind, "cancelled", **facts) == "cancelled"
    assert verdict(kind, "address_erased", "cancelled", **facts) == "erased"


def test_a_delivery_never_goes_to_a_later_endpoint_with_the_same_id(verdict):
    assert verdict(Kind.DELIVERY, envelope=aged(0)) == "Proceed"
    assert verdict(Kind.DELIVERY, envelope=aged(1)) == "endpoint_deleted"


def test_an_email_gets_its_tenants_new_sender_unless_it_is_stopped(verdict):
    labels = {PERSON_LABEL: "p", CONDITIONS_LABEL: Conditions(of_tenant=("sender",)).to_label()}
    envelope = Envelope(notification=mail(labels=labels), first_queued=NOW)
    tenant = Tenant(id="t", stored=True, sender="new@example.com")
    assert verdict(Kind.MESSAGE, envelope=envelope, tenant=tenant) == "NewSender"
    assert verdict(Kind.MESSAGE, "cancelled", envelope=envelope, tenant=tenant) == "cancelled"
    assert verdict(Kind.MESSAGE, envelope=envelope, tenant=None) == "Proceed"


def test_a_message_that_an_optional_suppression_stops_was_unwanted():
    found = replace(SUPPRESSION, reason="bounced", scope="optional")
    assert judge(replace(facts_with(), recipient=RecipientStatus(found))).code == "opted_out"
