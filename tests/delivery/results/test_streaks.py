"""What begins and ends a streak, whose messages it moves, and whom it alarms."""

import phonenumbers
import pytest

from notify import Notification
from notify.config import BreakerSettings
from notify.delivery.routes import find_route
from notify.formats.recipients.routes import Route, calling_code
from notify.lookup.advice import advise
from notify.stores.limits import ProviderRef
from notify.stores.limits.evidence import FailureKind
from notify.stores.limits.provider_health import conditions_of
from notify.stores.limits.streak_lines import MOST_FAILURES, Failure, Results, Success, keys_of
from tests.delivery.results.vendors import CLOSED_PORT, Accept, Http, Smtp

pytestmark = pytest.mark.redis

HOME, ABROAD, CHINA = "+49170123", "+3361234", "+861390000"
REFUSED, BLAMED = Http(400, 99001), Accept(30034)


def send(site, count=1, to=HOME, priority="urgent", apart=2, **fields):
    """Returns the providers that were asked meanwhile."""
    before = len(site.vendors.requests)
    for _ in range(count):
        number = len(site.submitted)
        address = f"a{number}@{to}" if site.channel == "email" else f"{to}{number:04d}"
        site.submit(f"n{number}", address, priority, **fields)
        site.run(apart)
    site.run(4)
    return [each.provider for each in site.vendors.requests[before:]]


def fail(site, behavior, providers=("main",), where=lambda notification: True):
    site.vendors.behave = lambda name, each: (
        behavior if name in providers and where(each) else Accept()
    )


def to(prefix):
    return lambda each: each.recipient.startswith(prefix) or each.recipient.endswith(prefix)


def condition(site, name="main"):
    providers = site.settings.channel(site.channel).providers
    states = site.stores.limits.states(site.channel, [each.name for each in providers])
    return conditions_of(site.channel, providers, states)[name]


def flags(site, name="main"):
    found = condition(site, name)
    return found.is_failing, found.is_down


def test_calling_codes_are_those_of_libphonenumber():
    codes = [f"+{code}" for code in phonenumbers.COUNTRY_CODE_TO_REGION_CODE]
    assert [calling_code(f"{code}2345678") for code in codes] == codes


@pytest.mark.parametrize(
    ("number", "destination"),
    [
        ("+12125550123", "+1 US"),
        ("+18762101234", "+1 JM"),
        ("+77012345678", "+7 KZ"),
        ("+1999", "+1"),
    ],
)
def test_countries_that_share_a_calling_code_are_different_destinations(number, destination):
    text = Notification(channel="sms", recipient=number.ljust(11, "0"), body="Hi")
    assert find_route(text) == Route("", destination)


def test_one_message_that_keeps_failing_is_no_streak(start):
    site = start()
    fail(site, REFUSED)
    assert len(send(site, 2, apart=100)) > 8
    assert flags(site) == (False, False)


def test_retries_from_before_a_success_do_not_begin_a_page(start):
    site = start()
    fail(site, Http(500), where=lambda each: each.priority == "normal")
    send(site, 4, priority="normal")
    assert flags(site) == (True, True)
    send(site)
    site.run(600)
    assert flags(site) == (False, False)


def test_a_refused_sender_moves_no_other_and_redis_has_no_address(start):
    site = start("email", main="", standby="", senders='allowed = ["*@shop.example"]')
    send(site, to="mail.example")
    fail(site, Smtp("final dot", 550, "5.7.26 DMARC"), where=lambda each: each.sender)
    for domain in ("a.example", "b.example", "c.example", "d.example"):
        send(site, to=domain, sender="Ada <ada.lovelace@shop.example>")
        assert send(site, to="mail.example") == ["main"]
    assert send(site, 3, "e.example", apart=0, sender="ada.lovelace@shop.example").count("main") < 2
    (streak,) = condition(site).streaks
    assert streak.scope.sender.startswith("a sender at shop.example")
    key = f"{site.settings.redis.prefix}:a:email:main:streaks"
    assert "lovelace" not in str(site.stores.redis.client.hgetall(key))


def test_failed_receipts_of_new_countries_move_only_new_countries(start):
    site = start(main="", standby="")
    send(site)
    fail(site, BLAMED, where=to(ABROAD))
    assert send(site, 5, ABROAD) == ["main"] * 5
    assert (send(site, 1, ABROAD), send(site, 1, CHINA)) == (["standby"], ["standby"])
    assert send(site) == ["main"]
    assert (send(site, 1, ABROAD), send(site, 1, CHINA)) == (["standby"], ["main"])


@pytest.mark.parametrize(
    ("behavior", "to_where", "moves"),
    [
        (Accept(30450), HOME, False),
        (Accept(30450), ABROAD, False),
        (Http(400, 30450), HOME, False),
        (Accept(30008), HOME, True),
    ],
    ids=["by a receipt", "to a new country", "by the response", "failed, not blocked"],
)
def test_an_attack_that_the_provider_blocks_does_not_move_to_the_standby(
    start, behavior, moves, to_where
):
    site = start(main="", standby="")
    send(site)
    fail(site, behavior)
    assert ("standby" in send(site, 40, to_where)) is moves


def test_a_probe_that_may_be_lost_is_one_normal_message_in_twenty(start):
    site = start(main="", standby="")
    fail(site, BLAMED)
    send(site, 5)
    assert set(send(site, 25, apart=11)) == {"standby"}
    assert send(site, 40, priority="normal", apart=11) == (["standby"] * 19 + ["main"]) * 2
    fail(site, Accept())
    send(site, 20, priority="normal")
    assert (send(site), flags(site)) == (["main"], (False, False))


def test_a_normal_message_uses_a_provider_whose_receipts_fail_only_if_no_other_works(start):
    site = start(main="", standby="")
    fail(site, BLAMED)
    send(site, 5)
    site.vendors.behave = lambda name, _: BLAMED if name == "main" else CLOSED_PORT
    assert set(send(site, 2, priority="normal", apart=10)) == {"standby"}
    assert "main" in send(site, 2, priority="normal", apart=10)
    assert flags(site) == (True, True)


def test_a_login_code_falls_back_to_such_a_provider_from_its_first_retry(start):
    site = start(main="", standby="")
    fail(site, BLAMED)
    send(site, 5)
    site.vendors.behave = lambda name, _: BLAMED if name == "main" else CLOSED_PORT
    assert send(site, apart=0) == ["standby"]
    assert send(site, 0) + send(site, 0) == ["standby", "main"]


def test_all_workers_share_one_probe_in_ten_seconds(start):
    site = start(main="", standby="")
    fail(site, REFUSED)
    send(site, 4)
    site.run(20)
    before = len(site.vendors.requests)
    for number in range(58):
        site.submit(f"p{number}", f"{HOME}9{number:03}", ("urgent", "normal")[number % 2])
        site.run(0.5)
    assert [each.provider for each in site.vendors.requests[before:]].count("main") == 3


def test_without_a_breaker_streaks_only_report(start):
    site = start(main="breaker.enabled = false", standby="")
    fail(site, REFUSED)
    assert send(site, 6) == ["main", "standby"] * 6
    assert flags(site) == (True, False)


def test_a_configured_country_without_a_working_provider_pages(start):
    site = start(main='countries = ["+86"]', standby="")
    send(site, 1, CHINA)
    fail(site, REFUSED, ("main", "standby"), to(CHINA))
    send(site, 3, CHINA)
    send(site)
    assert condition(site).strands_purpose
    assert not condition(site).strands_channel


def test_the_other_countries_page_although_one_countrys_provider_works(start):
    site = start(main="", china='countries = ["+86"]')
    fail(site, CLOSED_PORT)
    send(site, 3)
    assert (flags(site), flags(site, "china")) == ((True, True), (False, False))


def test_the_page_ends_after_a_quiet_hour_and_the_ticket_after_a_day(start):
    site = start()
    send(site)
    fail(site, Http(400, 21408))
    send(site, 3)
    for seconds, expected in ((3500, (True, True)), (200, (True, False)), (83000, (False, False))):
        site.elapsed += seconds
        assert flags(site) == expected


def test_a_recovery_also_ends_the_streaks_of_the_routes_that_are_not_tried_again(start):
    site = start(main="", standby="")
    fail(site, REFUSED)
    send(site, 4, ABROAD, apart=11), send(site, 4, apart=11)
    fail(site, Accept())
    assert send(site, apart=11) == ["main"]
    assert flags(site) == (False, False)


def test_greylisting_keeps_its_retry_if_the_standby_refuses(start):
    site = start("email", main="", standby="")
    replies = {"main": Smtp("RCPT", 450, "4.2.0 Greylisted"), "standby": Smtp("RCPT", 550, "No")}
    site.vendors.behave = lambda name, _: replies[name]
    assert send(site, to="mail.example", apart=0) == ["main", "standby"]
    fail(site, Accept())
    site.run(15)
    assert site.vendors.requests[-1][1:] == ("main", "n0", True)


@pytest.mark.parametrize(("response", "passes"), [(Http(500), True), (Http(504), False)])
def test_a_login_code_passes_a_breaker_that_server_errors_have_opened(start, response, passes):
    site = start()
    fail(site, response, where=lambda each: each.priority == "normal")
    send(site, 12, priority="normal", apart=0)
    assert send(site, apart=0)[:1] == ["main"] * passes


@pytest.mark.parametrize(
    ("error", "count", "advice"),
    [
        (30034, 1, "fix the account or the sender at main"),
        (39999, 1, "check the recipient"),
        (30007, 1, "a spam filter may have stopped"),
        (
            39999,
            20,
            "check the provider (main: at least 20 notifications in a row were undelivered",
        ),
        (30005, 19, "check the recipient"),
        (30005, 20, "check the provider"),
    ],
)
def test_the_advice_for_an_undelivered_sms(start, error, count, advice):
    site = start()
    send(site)
    fail(site, Accept(error))
    send(site, count)
    assert advice in advise(site.story("n1"), site.now()).text


@pytest.mark.parametrize("outage", [0, 4])
@pytest.mark.parametrize(("trouble", "lost"), [(BLAMED, 5), (Http(504), 3)])
def test_an_earlier_outage_of_both_does_not_keep_traffic_from_the_standby(
    start, outage, trouble, lost
):
    site = start(main="", standby="")
    fail(site, CLOSED_PORT, ("main", "standby"))
    send(site, 3)
    site.run(60 * outage)
    fail(site, Accept())
    send(site, apart=90)
    fail(site, trouble)
    assert send(site, 20, apart=15).count("main") == lost


def test_a_standby_gets_no_probe_and_is_failing_until_it_sends(start):
    site = start(main="", standby="")
    fail(site, CLOSED_PORT, ("main", "standby"))
    send(site, 4, apart=60)
    fail(site, Accept())
    site.run(90)
    assert send(site, 3, priority="normal", apart=120) == ["main"] * 3
    assert flags(site, "standby") == (True, False)
    fail(site, CLOSED_PORT)
    assert (send(site), flags(site, "standby")) == (["main", "standby"], (False, False))


def test_foreign_numbers_page_nobody_although_the_standby_has_never_sent(start):
    site = start(main="", standby="")
    send(site)
    fail(site, Http(400, 21408), ("main", "standby"))
    send(site, 25, CHINA)
    assert (flags(site), flags(site, "standby")) == ((True, False), (True, False))
    send(site, 3)
    assert flags(site) == (True, True)


def test_a_standby_whose_quota_is_used_up_holds_nothing_back_and_hides_no_page(start):
    site = start(main="", standby='limits.quota = "2/d"')
    fail(site, BLAMED)
    assert (send(site, 5), send(site, 2)) == (["main"] * 5, ["standby"] * 2)
    assert flags(site) == (True, False)
    assert send(site, apart=10) == ["main"]
    assert flags(site) == (True, True)


def test_failed_receipts_of_one_new_country_leave_the_fallback_for_another(start):
    site = start(main="", standby="")
    send(site)
    fail(site, BLAMED)
    send(site, 5, CHINA)
    fail(site, Http(400, 21408), ("standby",))
    assert send(site, 1, ABROAD) == ["standby", "main"]


def test_late_deliveries_of_old_messages_hide_no_trouble(start):
    site = start(main="", standby="")
    for number in range(8):
        fail(site, Accept(receipt_after=240 * (number + 1)))
        send(site)
    fail(site, BLAMED)
    assert send(site, 30, apart=60).count("main") <= 10


def test_one_persons_refused_codes_count_once(start):
    site = start()
    send(site)
    fail(site, REFUSED)
    for number in range(10):
        site.submit(f"again{number}", f"{HOME}9999", "urgent")
        site.run(20)
    send(site)
    assert flags(site) == (False, False)
    send(site)
    assert flags(site) == (True, True)


def test_a_route_that_did_not_succeed_last_pages_at_twenty_recipients(start):
    site = start()
    send(site, 1, ABROAD), send(site)
    fail(site, REFUSED)
    send(site, 19, ABROAD)
    assert flags(site) == (True, False)
    send(site, 2, ABROAD)
    assert flags(site) == (True, True)


def test_a_few_timeouts_at_night_page_nobody(start):
    site = start()
    send(site)
    fail(site, Http(504))
    send(site, 3)
    site.run(60)
    assert flags(site) == (True, False)


def send_second_tries(site, count, undelivered_by):
    """Returns the providers that were asked."""
    before = len(site.vendors.requests)
    for _ in range(count):
        number = len(site.submitted)
        text = Notification(channel="sms", recipient=f"{HOME}{number:04}", body="Hi")
        site.submit_second_try(text, undelivered_by)
    site.run(4)
    return [each.provider for each in site.vendors.requests[before:]]


@pytest.mark.parametrize("trouble", [Http(400, 21612), BLAMED])
def test_failed_second_tries_are_no_streak_of_the_standby(start, trouble):
    site = start(main="", standby="", second_try=True)
    fail(site, trouble, ["standby"])
    assert send_second_tries(site, 6, "main") == ["standby"] * 6
    site.run(20)
    assert flags(site, "standby") == (False, False)


def test_a_second_try_uses_a_provider_whose_receipts_fail(start):
    site = start(main="", standby="", third="", second_try=True)
    fail(site, BLAMED)
    send(site, 5)
    fail(site, CLOSED_PORT, ["third"])
    assert send_second_tries(site, 1, "standby") == ["third", "main"]


def test_a_possible_second_try_is_no_reason_to_risk_a_silent_provider(start):
    site = start(main="", standby="", second_try=True)
    send(site)
    fail(site, Accept(interim=True, receipt_after=None))
    send(site, 30, apart=10)
    fail(site, CLOSED_PORT, ["standby"])
    assert send(site, apart=0) == ["standby"]


def test_the_streaks_that_0_8_0_stored_are_read_and_ended(start):
    site = start(main="", standby="")
    now, keys = site.stores.limits.instant(), keys_of(Route("", "+49"), True)
    failures = (
        f"{keys.route}\t{number:012x}\t{now - 9}\t{now}\t{now}\tblamed\t30034\t|+49\t{number}"
        for number in range(5)
    )
    stored = {
        "failures": "\n".join(failures),
        "successes": "\n".join(f"{key}\t{now - 99}\t{now - 90}" for key in keys),
        "latest": now,
    }
    site.stores.redis.client.hset(
        f"{site.settings.redis.prefix}:a:sms:main:streaks", mapping=stored
    )
    site.run(10)
    assert (send(site), condition(site).fails_all) == (["standby"], True)
    send(site, 20, priority="normal")
    assert (send(site), flags(site)) == (["main"], (False, False))


@pytest.mark.parametrize(("stage", "pages"), [("final dot", True), ("RCPT", False)])
def test_errors_for_new_domains_page_once_the_server_has_accepted_the_recipient(
    start, stage, pages
):
    site = start("email")
    send(site, to="mail.example")
    fail(site, Smtp(stage, 451, "4.3.0 Try later"))
    for number in range(4):
        send(site, to=f"{number}.example", apart=60)
    assert flags(site) == (True, pages)


@pytest.mark.parametrize("response", [REFUSED, Http(500)])
def test_a_campaign_that_fails_beside_working_login_codes_is_a_ticket(start, response):
    site = start()
    fail(site, response, where=lambda each: each.priority == "normal")
    send(site, 60, priority="normal", apart=0)
    send(site, 20, apart=60)
    alerts = site.alerts()
    assert 20 in alerts["ticket", "NotifyProviderDown/refusals"]
    assert not any(20 in minutes for (severity, _), minutes in alerts.items() if severity == "page")


def report(site, *failures, successes=()):
    results, now = Results(), site.stores.limits.instant()
    for number, (route, kind, age) in enumerate(failures):
        id, recipient = f"{now}-{number}", f"{(number + round(site.elapsed)) % 4096:03x}"
        results.fail(Failure(id, now - age, now, now, kind, "a\tb\nc", route, recipient))
    for route, age in successes:
        results.succeed(route, Success(now - age, now - age), of_receipts=True)
    account = ProviderRef(channel=site.channel, provider="main")
    site.stores.limits.add_results(account, results)


def test_bounces_count_only_once_the_account_has_reported_a_delivery(start):
    site, route = start("email", main='receipts = "postmark"'), Route("", "mail.example")
    report(site, *[(route, FailureKind.BLAMED, 10)] * 5)
    assert flags(site) == (False, False)
    report(site, successes=[(route, 1000)])
    assert flags(site) == (True, True)


def test_late_receipts_from_before_enabling_begin_no_streak(start):
    site, route = start(), Route("", "+49")
    report(site, *[(route, FailureKind.BLAMED, 10)] * 5)
    site.stores.limits.set_mode(ProviderRef(channel="sms", provider="main"), "enabled", by="")
    report(site, *[(route, FailureKind.BLAMED, 10_000)] * 5)
    assert flags(site) == (False, False)


def test_what_is_stored_has_a_limit_and_an_end(start):
    site = start()
    routes = [Route("", f"{number}.example") for number in range(3000)]
    failures = [(each, FailureKind.REFUSAL, 0) for each in routes]
    report(site, *failures, successes=[(each, 0) for each in routes])
    client, key = site.stores.redis.client, f"{site.settings.redis.prefix}:a:sms:main:streaks"
    assert len(client.hget(key, "failures").splitlines()) == MOST_FAILURES
    assert len(client.hget(key, "successes").splitlines()) == 50 + 2
    assert 0 < client.ttl(key) <= 30 * 86400
    assert flags(site) == (True, True)


def test_many_failed_routes_hide_neither_the_receipts_nor_the_start_of_a_streak(start):
    site, large = start(), Route("", "+49")
    report(site, *[(large, FailureKind.BLAMED, 0)] * 5)
    for minute in range(17):
        routes = [*(Route("", f"{minute}-{number}") for number in range(150)), large]
        report(site, *((each, FailureKind.DEFERRED, 0) for each in routes))
        site.elapsed += 60
    wide = {each.evidence for each in condition(site).streaks if each.is_of_provider}
    assert wide == {FailureKind.BLAMED, FailureKind.DEFERRED}


def test_a_clock_that_is_put_back_hides_no_failure(start):
    site = start()
    site.elapsed += 7200
    account, now = ProviderRef(channel="sms", provider="main"), site.stores.limits.instant()
    site.stores.limits.add_results(account, Results({(Route("", "+49"), False): Success(now, now)}))
    site.elapsed -= 7200
    fail(site, Http(403, 10001))
    send(site, 3)
    assert flags(site) == (True, True)


def test_a_failed_domain_is_deleted_with_its_streak_although_nothing_more_is_sent(start):
    site = start("email", main="")
    fail(site, Smtp("final dot", 550, "5.7.26 DMARC"))
    send(site, 3, to="lovelace.example")
    key = f"{site.settings.redis.prefix}:a:email:main:streaks"
    for seconds, is_kept in ((86000, True), (500, False)):
        site.elapsed += seconds
        site.stores.limits.report("email", {}, {"main": BreakerSettings()})
        assert ("lovelace" in str(site.stores.redis.client.hgetall(key))) == is_kept
