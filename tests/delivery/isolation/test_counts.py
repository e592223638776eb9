"""Limits count only what a provider may have got, and stop only the messages that they cover."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.message import Envelope
from notify.core.outcomes import (
    PARTLY_ACCEPTED,
    CannotSend,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.delivery.health import Consuming
from notify.stores.limits import ProviderRef
from tests.delivery.isolation.site import (
    CLOSED_PORT,
    NEWS,
    NO_CREDIT,
    SERVER_ERROR,
    WRONG_COUNTRY,
    WRONG_LOGIN,
    provider,
)
from tests.support.deployment import sms

pytestmark = [pytest.mark.redis, pytest.mark.promise]

NO_TOKEN = TemporaryFailure(Reason.PROVIDER_ERROR)
NO_TOKEN.offered = False
LOST = UnknownOutcome(Reason.CONNECTION_LOST)
FOR_NEWS = 'categories = ["news"]'


@pytest.mark.parametrize(
    ("failure", "counted"),
    [
        *((each, 0) for each in (CLOSED_PORT, WRONG_LOGIN, NO_CREDIT, WRONG_COUNTRY, NO_TOKEN)),
        (TemporaryFailure(Reason.TLS_EXPIRED), 0),
        (SERVER_ERROR, 0),
        (TemporaryFailure(Reason.PROVIDER_BUSY, code="429"), 0),
        (CannotSend(Reason.UNSUPPORTED, code="21408"), 0),
        (PermanentFailure(Reason.RECIPIENT_REFUSED), 0),
        (PermanentFailure(Reason.REFUSED), 0),
        (PermanentFailure(Reason.REFUSED, code=PARTLY_ACCEPTED), 4),
        *((each, 4) for each in (None, LOST, RuntimeError("a bug after the request"))),
        (UnknownOutcome(Reason.TLS_FAILED), 4),
    ],
)
def test_an_attempt_keeps_its_share_only_if_the_provider_may_have_accepted_it(
    site, failure, counted
):
    limits = 'quota = ["9/h", "15/d"], daily = 15, rate = "2/s", concurrency = 5, unit = "segments"'
    site.start(provider("a", f"limits = {{ {limits} }}"))
    began = site.now
    for priority in ("normal", "urgent"):
        site.send(priority, fails=failure, body="x" * 200)
    account = ProviderRef(channel="sms", provider="a")
    used = site.stores.limits.quotas_used(account, site.settings.channel("sms").providers[0].limits)
    assert [*used.values(), site.state().daily_used] == [counted] * 3
    assert site.state().in_flight == 0
    assert site.now - began == 1, "the slot of the rate stays used"


def test_a_daily_cap_ends_when_it_is_raised(site):
    site.start(provider("a", "limits.daily = 2"))
    assert [site.send(), site.send(), site.send("urgent")] == ["sent", "paused", "sent"]
    assert site.send("urgent") == "paused"
    site.reload(provider("a", "limits.daily = 10"))
    assert site.consuming("normal") is Consuming.EVERYTHING
    assert site.send() == "sent"


@pytest.mark.parametrize("days", [1, -7], ids=["midnight", "a clock that was put back"])
def test_a_daily_cap_ends_with_its_day(site, days):
    site.start(provider("a", "limits.daily = 2"))
    assert [site.send(), site.send()] == ["sent", "paused"]
    site.wait(days * 86400)
    assert site.send() == "sent"


def test_a_message_that_exceeds_the_rest_of_a_daily_cap_stops_no_smaller_one(site):
    site.start(provider("a", 'limits = { daily = 3, urgent_share = 0, unit = "segments" }'))
    assert [site.send(body="x" * 200) for _ in range(2)] == ["sent", "no provider"]
    assert site.send() == "sent"


@pytest.mark.parametrize(
    ("table", "stopped"),
    [
        ('[[caps]]\nmessages = 1\nper = "1d"\n', "permanent"),
        ('[throttle]\nper_recipient = [{ messages = 1, per = "1d" }]\n', "throttled"),
    ],
    ids=["cap", "throttle"],
)
@pytest.mark.parametrize("failure", [CLOSED_PORT, LOST], ids=["unsent", "unknown"])
@pytest.mark.parametrize("expires", [True, False], ids=["expired", "given up"])
def test_a_code_that_ends_unsent_leaves_room_for_the_next(site, table, stopped, failure, expires):
    site.start(provider("a", "takes_idempotency_key = true"), table, '[send]\nunknown = "resend"')
    expires_at = datetime.now(UTC) + timedelta(minutes=5) if expires else None
    site.send("urgent", id="first", fails=failure, expires_at=expires_at)
    retry = site.delayed.pop()
    assert site.send("urgent") == stopped, "a message that is still retried keeps its place"
    site.age_by(timedelta(minutes=20))
    site.deliver(retry, CLOSED_PORT)
    assert site.stores.ledger.record("first").state == "dead"
    assert site.send("urgent") == (stopped if failure is LOST else "sent")


@pytest.mark.parametrize(
    ("quota", "retry_after", "delay"),
    [("1/10s", 0, 10), ("1/m", 0, 40), ("1/d", 0, 320), ("9/d", 30, 20)],
)
def test_an_old_campaign_returns_when_its_provider_has_room(site, quota, retry_after, delay):
    site.start(provider("a", FOR_NEWS, f'limits.quota = "{quota}"'), provider("b"))
    busy = TemporaryFailure(Reason.PROVIDER_BUSY, retry_after=retry_after, slow_down=True)
    site.send(labels=NEWS, fails=busy if retry_after else None)
    queued = datetime.now(UTC) - timedelta(hours=1)
    envelope = Envelope(notification=sms(priority="bulk", labels=NEWS), first_queued=queued)
    assert (site.deliver(envelope), site.last_delay) == ("no provider", delay)


def test_a_providers_long_pause_occupies_no_worker_that_others_need(site):
    site.start(provider("a", FOR_NEWS), provider("b"))
    busy, began = TemporaryFailure(Reason.PROVIDER_BUSY, retry_after=60, slow_down=True), site.now
    assert site.send(labels=NEWS, fails=busy) == "temporary"
    assert (site.send(labels=NEWS), site.send(), site.now) == ("no provider", "sent", began)
    site.wait(60)
    assert site.retry() == "sent"


@pytest.mark.parametrize(
    ("lists", "second"), [(FOR_NEWS, "no provider"), ("", "sent")], ids=["shared", "not shared"]
)
def test_only_half_of_a_shared_queue_waits_for_one_providers_rate(site, lists, second):
    site.start(provider("a", lists, 'limits.rate = "6/m"'), provider("b"))
    site.send(labels=NEWS)
    began, results = site.now, []

    def send_second():
        if site.now - began > 3:
            site.on_pause = lambda: None
            # The waiting delivery has the provider's lock, and would pass it on within a second.
            site.workers["normal"].providers._slots["a"].lock.release()
            with ThreadPoolExecutor() as pool:
                results.append(pool.submit(site.send, labels=NEWS).result())
            site.workers["normal"].providers._slots["a"].lock.acquire()

    site.on_pause = send_second
    assert (site.send(labels=NEWS), results) == ("sent", [second])
    site.on_pause = lambda: None
    assert site.send(labels=NEWS) == "sent", "the first delivery has left its place"
