"""Which outcomes suppress a recipient, and how a disabled endpoint is reported."""

from collections.abc import Callable
from typing import Any

import pytest

from notify.config import EndpointSettings
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, PermanentFailure, Reason, UnknownOutcome
from notify.errors import LedgerUnavailable
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.redis.connection import SharedRedis
from tests.support.directory.suppression_values import DAY, DOWN, HOOK, MAIL, PHONE, Clock, hook

OPS = "ops@example.com"
SETTINGS = EndpointSettings(minimum_failures=2, report_channel="email", report_recipient=OPS)
GONE = PermanentFailure(Reason.ENDPOINT_GONE, "HTTP 410", code="410", suppress=True)
OPTED_OUT = PermanentFailure(
    Reason.RECIPIENT_REFUSED, "HTTP 400, rule 3", code="400", suppress=True
)


def sms(**values: Any) -> Notification:
    return Notification(channel="sms", recipient=PHONE, body="Hello", **values)


@pytest.fixture
def suppressions(shared: SharedRedis, prefix: str, clock: Clock) -> SuppressionList:
    return SuppressionList(shared, SETTINGS, prefix=prefix, clock=clock)


def fail(
    suppressions: SuppressionList,
    notification: Notification,
    failure: DeliveryFailure,
    provider: str = "",
) -> Notification | None:
    """Records a failure, and returns the report that is due because of it."""
    new = suppressions.record_failure(notification, failure, provider)
    return suppressions.report(new) if new else None


@pytest.mark.redis
def test_who_opted_out_gets_nothing_more_by_that_channel(suppressions: SuppressionList) -> None:
    assert suppressions.get("sms", PHONE) is None
    assert fail(suppressions, sms(), OPTED_OUT, "texts") is None
    assert suppressions.get("email", MAIL) is None
    found = suppressions.get("sms", PHONE)
    assert found is not None
    assert found.failure.reason is Reason.SUPPRESSED
    assert found.failure.detail == "since 2027-01-15: recipient_refused (texts)"
    assert found.by == "HTTP 400, rule 3"


@pytest.mark.redis
@pytest.mark.parametrize("outcome", [DOWN, PermanentFailure(Reason.RECIPIENT_REFUSED)])
def test_whatever_else_comes_of_a_text_says_nothing(
    suppressions: SuppressionList, outcome: Any
) -> None:
    for _ in range(3):
        assert fail(suppressions, sms(), outcome) is None
    assert suppressions.get("sms", PHONE) is None
    assert not suppressions.success_commands(sms())
    assert suppressions.failing("sms") == []


@pytest.mark.redis
def test_an_endpoint_that_is_gone_is_disabled_and_reported(
    suppressions: SuppressionList,
) -> None:
    report = fail(suppressions, hook(), GONE, "hooks")
    assert report is not None
    assert (report.channel, report.recipient) == ("email", OPS)
    assert report.subject == "Webhook endpoint disabled: https://example.com/***"
    found = suppressions.get("webhook", HOOK)
    assert found is not None
    assert found.failure.reason is Reason.ENDPOINT_DISABLED
    assert found.failure.detail == "since 2027-01-15: endpoint_gone (hooks)"
    # Whoever disabled it may have died before it could report that; the report is the same.
    again = suppressions.report(found)
    assert again is not None
    assert (again.id, again.content_hash) == (report.id, report.content_hash)
    suppressions.mark_reported("webhook", HOOK)
    found = suppressions.get("webhook", HOOK)
    assert found is not None
    assert suppressions.report(found) is None
    assert fail(suppressions, hook(), GONE, "hooks") is None


@pytest.mark.redis
def test_an_endpoint_that_only_fails_is_given_up(
    shared: SharedRedis, suppressions: SuppressionList, clock: Clock
) -> None:
    late = UnknownOutcome(Reason.DEADLINE_PASSED)
    refused = PermanentFailure(Reason.REFUSED, "HTTP 404")
    assert fail(suppressions, hook(), DOWN) is None
    shared.execute(*suppressions.success_commands(hook()))
    for outcome in (late, refused):
        assert fail(suppressions, hook(), outcome) is None
    clock.pass_(5 * DAY)
    report = fail(suppressions, hook(), DOWN, "hooks")
    assert report is not None
    assert "endpoint_failing" in (report.body or "")
    found = suppressions.get("webhook", HOOK)
    assert found is not None
    assert found.failure.detail == "since 2027-01-20: endpoint_failing (notify)"


@pytest.mark.redis
@pytest.mark.parametrize("reason", [Reason.INTERNAL_ERROR, Reason.ADDRESS_FORBIDDEN])
def test_what_is_our_own_fault_does_not_count(
    suppressions: SuppressionList, reason: Reason
) -> None:
    assert fail(suppressions, hook(), PermanentFailure(reason)) is None
    assert suppressions.failing("webhook") == []


@pytest.mark.redis
def test_without_anybody_to_tell_nothing_is_reported(shared: SharedRedis, prefix: str) -> None:
    suppressions = SuppressionList(shared, EndpointSettings(), prefix=prefix)
    assert fail(suppressions, hook(), GONE) is None
    found = suppressions.get("webhook", HOOK)
    assert found is not None
    assert suppressions.report(found) is None


@pytest.mark.redis
def test_a_report_is_one_a_day_and_tells_no_secret(
    suppressions: SuppressionList, clock: Clock
) -> None:
    reports = []
    for hours in (0, 1, 23):
        clock.pass_(hours * 3600)
        reports.append(fail(suppressions, hook(), GONE, "hooks"))
        suppressions.remove("webhook", HOOK)
    first, again, next_day = reports
    assert first is not None and again is not None and next_day is not None
    assert (first.id, first.content_hash) == (again.id, again.content_hash)
    assert first.id != next_day.id
    assert first.id.startswith("endpoint-disabled:")
    assert "token-271828" not in f"{first.subject}{first.body}{first.id}"


@pytest.mark.redis
def test_a_report_by_text_is_short(shared: SharedRedis, suppressions: SuppressionList) -> None:
    settings = EndpointSettings(report_channel="sms", report_recipient=PHONE)
    added = suppressions.add("webhook", HOOK, reason="endpoint_gone", source="a", unreported=True)
    assert added is not None
    report = SuppressionList(shared, settings).report(added)
    assert report is not None
    assert report.body == (
        "Webhook endpoint disabled: https://example.com/*** (endpoint_gone, 2027-01-15)"
    )
    assert SuppressionList(shared, EndpointSettings()).report(added) is None


@pytest.mark.redis
@pytest.mark.parametrize("detail", ["", "x" * 500, "a\nb\x1b[31m", "é" * 70])
def test_whatever_a_failure_says_can_be_stored(suppressions: SuppressionList, detail: str) -> None:
    failure = PermanentFailure(Reason.RECIPIENT_UNAVAILABLE, detail, suppress=True)
    fail(suppressions, sms(), failure, "p" * 32)
    assert suppressions.get("sms", PHONE)


@pytest.mark.parametrize("outcome", [DOWN, GONE])
def test_without_redis_it_raises_that_alone(outcome: DeliveryFailure) -> None:
    nowhere = SuppressionList(SharedRedis("redis://127.0.0.1:1/0", 0.5), SETTINGS)
    calls: list[Callable[[], object]] = [
        lambda: nowhere.get("webhook", HOOK),
        lambda: fail(nowhere, hook(), outcome),
        lambda: nowhere.mark_reported("webhook", HOOK),
    ]
    for call in calls:
        with pytest.raises(LedgerUnavailable):
            call()
    nowhere.close()
