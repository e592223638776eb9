"""A fault or a limit stays with its account."""

import pytest

from notify.stores.limits import ProviderRef
from tests.delivery.accounts.site import (
    CLINICS,
    ONLY_NUMBER,
    OWN,
    PLATFORM,
    SHARED,
    number_of,
    provider,
)
from tests.delivery.accounts.vendors import SILENCE

ONE, TWO = number_of("c1"), number_of("c2")
OUTAGE = 503, {}
WRONG_SENDER, WRONG_RECIPIENT = (400, {"code": 21606}), (400, {"code": 21211})


def test_a_wrong_token_stops_only_its_tenant_until_it_is_corrected(site):
    site.start(SHARED, CLINICS)
    site.onboard("c1", token="a-wrong-token")
    site.onboard("c2")
    assert site.send("c1", id="first", callback="shop") == "temporary"
    assert "a-wrong-token" not in str(site.stores.ledger.attempts("first"))
    assert {site.send("c1", callback="shop") for _ in range(20)} == {"no provider"}
    assert (len(site.vendors.calls), site.paused) == (1, 0)
    assert (site.state("c1"), site.state("c2"), site.paging()) == ("failing", "ok", [])
    assert [site.send(each) for each in ("c2", None)] == ["sent"] * 2

    site.ahead += 10
    assert [site.send("c1", callback="shop") for _ in range(2)] == ["temporary", "no provider"]
    (event,) = site.events
    assert event.data["type"] == "account.failing"
    assert event.data["data"].items() >= {
        ("tenant", "c1"),
        ("provider", "clinics"),
        ("id", "first"),
    }

    assert site.onboard("c1").state == site.state("c1") == "ok"
    assert {site.deliver(each) for each in [*site.delayed]} == {"sent"}


def test_three_failures_in_a_row_open_the_breaker_and_a_trial_closes_it(site):
    site.start(CLINICS)
    site.onboard("c1")
    for fails in (1, 1, 0, 1, 1):
        site.vendors.failures = {ONE: OUTAGE} if fails else {}
        site.send("c1")
    assert site.state("c1") == "ok"
    assert [site.send("c1") for _ in range(2)] == ["temporary", "no provider"]
    assert site.state("c1") == "failing"
    site.ahead += 10
    site.vendors.failures[ONE] = SILENCE
    assert site.send("c1") == "unknown"
    site.vendors.failures.clear()
    site.ahead += 15
    assert site.send("c1") == "no provider"  # the pause has doubled
    site.ahead += 5
    assert ([site.send("c1") for _ in range(2)], site.state("c1")) == (["sent"] * 2, "ok")


@pytest.mark.parametrize(("refusal", "state"), [(WRONG_SENDER, "failing"), (WRONG_RECIPIENT, "ok")])
def test_refusals_that_a_message_may_cause_hold_back_no_other(site, refusal, state):
    site.start(CLINICS)
    site.onboard("c1")
    site.vendors.failures[ONE] = refusal
    for n in range(5):
        site.send("c1", recipient=f"+1415555020{n}")
    assert (len(site.vendors.calls), site.state("c1")) == (5, state)


def test_an_urgent_message_passes_a_breaker_that_only_refusals_have_opened(site):
    site.start(CLINICS)
    site.onboard("c1")
    site.vendors.failures[ONE] = 400, {"code": 30002}
    assert [site.send("c1") for _ in range(2)] == ["temporary", "no provider"]
    site.vendors.failures.clear()
    assert [site.send("c1", priority=each) for each in ("urgent", "normal")] == ["sent"] * 2


def test_a_message_gives_up_behind_a_breaker_that_stays_open(site):
    site.start(CLINICS)
    site.onboard("c1", token="wrong")
    old = site.queue("c1")
    site.ahead += 4 * 3600
    site.send("c1")
    assert (site.deliver(old), site.senders, len(site.dead)) == ("permanent", [], 1)


def test_a_provider_pages_if_three_accounts_fail_and_none_succeeds(site):
    site.start(SHARED, CLINICS)
    site.onboard("c9")
    for tenant, paging in ("c1", []), ("c2", []), ("c3", ["clinics"]):
        site.onboard(tenant, token="wrong")
        for _ in range(4):
            site.ahead += 120
            assert site.send(tenant) == "temporary"
        assert site.paging() == paging
    assert (site.send("c9"), site.paging()) == ("sent", [])


@pytest.mark.parametrize(("code", "paging"), [(20003, ["numbers"]), (21660, [])])
def test_it_also_pages_if_its_shared_secret_is_denied(site, code, paging):
    site.start(SHARED, provider("numbers", ONLY_NUMBER))
    site.tenants.put("c1")
    site.accounts.set("c1", "numbers", values={"sender": ONE})
    site.vendors.failures[ONE] = 401 if code == 20003 else 400, {"code": code}
    site.send("c1")
    for _ in range(2):
        site.ahead += 60
        assert site.retry() == "temporary"
    assert site.paging() == paging


def test_the_channel_is_never_paused_but_the_shared_providers_outage_pages(site):
    site.start(SHARED, CLINICS)
    site.onboard("c1")
    site.vendors.failures[PLATFORM] = OUTAGE
    assert [site.send() for _ in range(11)][-2:] == ["temporary", "no provider"]
    assert (site.send("c1"), site.paging()) == ("sent", ["platform"])
    site.stores.limits.set_mode(ProviderRef(channel="sms", provider="clinics"), "disabled", by="")
    site.worker.providers.health.report()
    assert [site.send(each) for each in ("c1", None)] == ["no provider"] * 2


@pytest.mark.parametrize("limit", ['rate = "1/m"', 'quota = "1/d"', "daily = 1"])
def test_an_account_with_secrets_has_limits_of_its_own(site, limit):
    site.start(provider("clinics", OWN, f"limits.{limit}"))
    site.onboard("c1")
    site.onboard("c2")
    assert [site.send(each) for each in ("c1", "c1", "c2")] == ["sent", "no provider", "sent"]
    assert site.paused == 0


def test_accounts_without_secrets_share_the_providers_limits(site):
    site.start(provider("numbers", ONLY_NUMBER, 'limits.quota = "1/d"'))
    for tenant, number in ("c1", ONE), ("c2", TWO):
        site.tenants.put(tenant)
        site.accounts.set(tenant, "numbers", values={"sender": number})
    assert [site.send(each) for each in ("c1", "c2")] == ["sent", "no provider"]


def test_a_short_wait_for_the_rate_is_spent_in_the_worker(site):
    site.start(provider("clinics", OWN, 'limits.rate = "1/s"'))
    site.onboard("c1")
    assert [site.send("c1") for _ in range(3)] == ["sent"] * 3
    assert site.paused > 0


def test_a_rate_limit_of_the_vendor_slows_only_its_account(site):
    site.start(CLINICS)
    site.onboard("c1")
    site.onboard("c2")
    site.vendors.failures[ONE] = 429, {"code": 20429}
    assert (site.send("c1"), site.send("c2"), site.paused) == ("temporary", "sent", 0)
    site.vendors.failures.clear()
    site.ahead -= 0.5  # in case the machine is slow
    assert (site.send("c1"), site.state("c1")) == ("sent", "ok")
    assert site.paused > 0
