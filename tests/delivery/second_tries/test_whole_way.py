"""Second tries on a real site with the shipped settings, from the receipt to the callback."""

from datetime import UTC, datetime, timedelta

import pytest
from notify_client import CallbackEvent, Client

from tests.delivery.second_tries.site import second_try_site
from tests.delivery.second_tries.vendors import HANG_UP
from tests.support.providers.whatsapp_events import typed
from tests.support.waiting import eventually
from tests.support.workflows.people_site import sms_then_email

pytestmark = [pytest.mark.broker, pytest.mark.slow]


@pytest.fixture(scope="module")
def running(tmp_path_factory, servers):
    with second_try_site(tmp_path_factory.mktemp("second-tries"), servers) as site:
        site.people.start_worker("urgent")
        site.people.start_worker("normal")
        site.archiver = site.deployment.archiver()
        yield site


@pytest.fixture
def site(running):
    running.forget_failures()
    return running


def told(site, id, count):
    events = site.events(id, count)
    return [(each["state"], each["generation"], each.get("second_try")) for each in events]


def assert_no_second_try(site, id, first):
    site.until(id, "undelivered")
    assert site.vendors.to(first.number) == [first]
    assert not site.stores.dead_letters.get(id)


def waiting_second_try(site, channel="sms"):
    """Returns a message whose second try has failed temporarily, and waits for its retry."""
    id, first = site.send(channel)
    site.vendors.refusals[first.number].append((500, 1))
    site.vendors.report(first, "failed", 30003)
    site.people.until_state(id, "waiting")
    return id, first


@pytest.mark.promise
@pytest.mark.parametrize("code", [30005, 39999], ids=["blames the handset", "unlisted"])
def test_thirty_codes_arrive_once_while_the_first_provider_fails_each(site, code):
    ids = {}
    for _ in range(30):
        id, first = site.send()
        last = first
        if first.provider == "acme":  # otherwise its streak has moved the traffic
            site.vendors.report(first, "undelivered", code)
            last = site.request(first.number, 2)
        assert (last.provider, last.fields["Body"]) == ("backup", "Your code is 5521")
        site.vendors.report(last, "delivered")
        ids[id] = first
    assert sum(each.provider == "acme" for each in ids.values()) >= 5
    for id, first in ids.items():
        site.until(id, "delivered", 2 if first.provider == "acme" else 1)
        assert [each.provider for each in site.vendors.to(first.number)].count("backup") == 1


def test_the_status_and_the_callbacks_tell_of_both_tries(site):
    id, first = site.send()
    site.vendors.report(first, "undelivered", 30005)
    second = site.request(first.number, 2)
    site.vendors.report(first, "undelivered", 30005)
    site.vendors.report(second, "delivered")
    status = site.until(id, "delivered", 2)
    assert told(site, id, 2) == [("undelivered", 1, True), ("delivered", 2, None)]
    assert f"its second try, after {first.provider} did not deliver it" in status["headline"]
    assert [each["title"] for each in status["timeline"] if not each["callback"]][:6] == [
        "accepted",
        f"sent through {first.provider}",
        f"receipt from {first.provider}: undelivered",
        f"second try, because {first.provider} did not deliver it",
        f"sent through {second.provider}",
        f"receipt from {second.provider}: delivered",
    ]
    shown = site.over_http(id)
    assert (shown["state"], shown["provider"]) == ("delivered", second.provider)
    assert [each["provider"] for each in shown["attempts"]] == [first.provider, second.provider]
    assert len(site.vendors.to(first.number)) == 2
    assert not site.has_copy(id)


def test_there_is_no_third_try(site):
    id, first = site.send()
    site.vendors.report(first, "undelivered", 30006)
    site.vendors.report(site.request(first.number, 2), "undelivered", 30005)
    site.until(id, "undelivered", 2)
    assert told(site, id, 2) == [("undelivered", 1, True), ("undelivered", 2, None)]
    assert len(site.vendors.to(first.number)) == 2
    assert not site.has_copy(id)


def test_a_delivery_deletes_the_copy_and_a_later_failure_causes_nothing(site):
    id, first = site.send()
    eventually(lambda: site.has_copy(id), "the copy")
    site.vendors.report(first, "delivered")
    eventually(lambda: not site.has_copy(id), "the copy is deleted")
    site.vendors.report(first, "undelivered", 30005)
    eventually(lambda: len(site.status(id)["receipts"]) == 2, "both receipts")
    site.until(id, "delivered")
    assert site.vendors.to(first.number) == [first]


@pytest.mark.parametrize(
    ("channel", "word", "code"),
    [
        ("sms", "undelivered", 21610),
        ("sms", "undelivered", 30004),
        ("sms", "failed", 30450),
        ("sms", "canceled", None),
        ("whatsapp", "failed", 63014),
    ],
)
def test_no_second_try_gets_around_a_refusal(site, channel, word, code):
    id, first = site.send(channel)
    site.vendors.report(first, word, code)
    assert_no_second_try(site, id, first)
    assert told(site, id, 1) == [("undelivered", 1, None)]


def test_a_normal_message_gets_no_copy(site):
    id, first = site.send(priority="normal")
    site.deployment.until_sent(id)
    assert not site.has_copy(id)
    site.vendors.report(first, "undelivered", 30005)
    assert_no_second_try(site, id, first)


@pytest.mark.parametrize("by", ["id", "label", "suppression"])
def test_what_stops_a_message_after_its_first_try_stops_the_second(site, by):
    id, first = site.send(labels={"login": by})
    site.until(id, "sent")
    if by == "id":
        site.cli("cancel", id, "--yes")
    elif by == "label":
        assert site.cli("cancel", "--label", "login=label", "--yes").returncode == 0
    else:
        assert site.cli("suppression", "add", "sms", first.number).returncode == 0
    site.vendors.report(first, "undelivered", 30005)
    assert_no_second_try(site, id, first)


def test_a_stop_reply_stops_the_second_try(site):
    id, first = site.send("whatsapp")
    site.vendors.post_to_meta(typed(first.number, "STOP"))
    site.vendors.report(first, "failed", 63112)
    assert_no_second_try(site, id, first)


def test_an_erasure_deletes_the_copy(site):
    id, first = site.send()
    site.until(id, "sent")
    assert site.has_copy(id)
    assert site.cli("privacy", "erase", first.number, "--yes").returncode == 0
    assert not site.has_copy(id)


def test_an_expired_code_gets_no_second_try(site):
    id, first = site.send(expires_at=datetime.now(UTC) + timedelta(seconds=4))
    site.until(id, "sent")
    eventually(lambda: not site.has_copy(id), "the copy lapses with the code")
    site.vendors.report(first, "undelivered", 30005)
    assert_no_second_try(site, id, first)
    assert told(site, id, 1) == [("undelivered", 1, None)]


def test_a_refused_second_try_leaves_undelivered_and_no_dead_letter(site):
    id, first = site.send()
    site.vendors.refusals[first.number].append((400, 21617))
    site.vendors.report(first, "undelivered", 30006)
    site.request(first.number, 2)
    site.until(id, "undelivered")
    eventually(lambda: site.stores.records.get(id)[0].attempts, "the second try's attempt")
    status, shown = site.status(id), site.over_http(id)
    assert status["headline"].endswith("its second try was not sent")
    assert [(each["generation"], each["code"]) for each in status["attempts"]] == [(2, "21617")]
    assert (shown["state"], shown["code"], shown["generation"]) == ("undelivered", "30006", 1)
    assert [each["outcome"] for each in shown["attempts"]] == ["sent", "permanent"]
    assert not site.stores.dead_letters.get(id)
    assert told(site, id, 1) == [("undelivered", 1, True)]


def test_a_second_try_is_retried_at_its_own_provider(site):
    id, first = waiting_second_try(site)
    assert site.over_http(id)["second_try"] is True
    third = site.request(first.number, 3)
    assert third.accepted
    assert third.provider != first.provider
    site.until(id, "sent", 2)


def test_a_second_try_without_a_response_is_an_unknown_dead_letter(site):
    id, first = site.send()
    site.vendors.refusals[first.number].append(HANG_UP)
    site.vendors.report(first, "undelivered", 30005)
    assert site.until(id, "unknown", 2)["may_have_arrived"]
    assert [each.letter.reason for each in site.stores.dead_letters.get(id)] == ["unknown_outcome"]


def test_the_status_of_a_replayed_second_try_has_all_three_sends(site):
    id, first = site.send()
    site.vendors.refusals[first.number].append(HANG_UP)
    site.vendors.report(first, "undelivered", 30005)
    site.until(id, "unknown", 2)
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter")
    assert site.cli("dead", "replay", id, "--unknown", "--yes").returncode == 0
    site.vendors.report(site.request(first.number, 3), "undelivered", 30005)
    assert "not sent" not in site.until(id, "undelivered", 3)["headline"]
    outcomes = [each["outcome"] for each in site.over_http(id)["attempts"]]
    assert outcomes == ["sent", "unknown", "sent"]
    assert [each.is_second_try for each in site.stores.records.get(id)] == [False, True, False]


def test_lists_and_the_light_client_say_that_a_second_try_may_follow(site):
    id, first = site.send()
    site.vendors.refusals[first.number].extend([(500, 1)] * 3)
    site.vendors.report(first, "undelivered", 30005)
    site.people.until_state(id, "waiting")
    with Client(site.deployment.api_url, site.key) as client:
        assert client.status(id).second_try
        assert [each.second_try for each in client.notifications() if each.id == id] == [True]
        assert CallbackEvent.from_json(site.events(id, 1)[0]).second_try
        assert site.cli("cancel", id, "--yes").returncode == 0
        eventually(lambda: not client.status(id).second_try, "the end of the second try")


def test_a_second_try_that_waits_can_be_cancelled(site):
    id, first = waiting_second_try(site)
    assert site.cli("cancel", id, "--yes").returncode == 0
    assert site.status(id)["state"] == site.over_http(id)["state"] == "undelivered"
    site.until(id, "undelivered")
    assert [each.accepted for each in site.vendors.to(first.number)] == [True, False]
    assert not site.stores.dead_letters.get(id)


def test_a_late_delivery_stops_a_second_try_that_waits(site):
    id, first = waiting_second_try(site, "whatsapp")
    site.vendors.report(first, "delivered")
    site.deployment.until_sent(id)
    site.until(id, "delivered")
    assert [each.accepted for each in site.vendors.to(first.number)] == [True, False]


@pytest.mark.parametrize("ending", ["sent", "failed before", "failed after", "unknown"])
def test_a_late_delivery_of_the_first_try_prevails(site, ending):
    id, first = site.send("whatsapp")
    site.vendors.refusals[first.number].extend([HANG_UP] * (ending == "unknown"))
    site.vendors.report(first, "failed", 63112)
    second = site.request(first.number, 2)
    if ending == "failed before":
        site.vendors.report(second, "failed", 131026)
    site.until(id, {"failed before": "undelivered", "unknown": "unknown"}.get(ending, "sent"), 2)
    site.vendors.report(first, "delivered")
    site.until(id, "delivered", 2)
    if ending == "failed after":
        site.vendors.report(second, "failed", 131026)
        eventually(lambda: len(site.status(id)["receipts"]) == 3, "all receipts")
    assert site.status(id)["state"] == "delivered"
    count = 2 if ending in ("sent", "failed after") else 3
    assert told(site, id, count)[-1] == ("delivered", 2, None)
    assert {each.state for each in site.stores.dead_letters.get(id)} <= {"delivered"}


def test_a_template_goes_only_to_a_provider_that_lists_it(site):
    id, first = site.send("whatsapp", provider_template="only_twilio")
    site.deployment.until_sent(id)
    assert first.provider == "direct"
    assert not site.has_copy(id)


def start_run(site, steps, *addresses):
    who = site.people.someone(*addresses)
    workflow = site.people.workflow(steps, category="account")
    site.people.send(who, workflow, priority="urgent", callback="shop")
    return who, site.request(who.sms, 1)


def results(site, run, count):
    def reported():
        found = [each for each in site.stores.records.callbacks(run) if each.state != "routed"]
        return [each.state for each in found] if len(found) >= count else None

    return eventually(reported, f"{count} results of {run}", 60)


def test_a_run_has_one_result(site):
    who, first = start_run(site, sms_then_email("sent"))
    assert results(site, who.run, 1) == ["reached"]
    site.vendors.refusals[who.sms].append((500, 1))
    site.vendors.report(first, "undelivered", 30005)
    site.people.until_state(f"{who.run}:sms", "waiting")
    assert site.status(who.run)["result"] == "reached"
    site.vendors.report(site.request(who.sms, 3), "delivered")
    site.until(f"{who.run}:sms", "delivered", 2)
    assert results(site, who.run, 1) == ["reached"]
    assert not site.people.accepted(who.email)


@pytest.mark.parametrize("until", ["sent", "delivered"])
def test_a_run_is_missed_once_no_second_try_follows(site, until):
    who, first = start_run(site, sms_then_email(until), "sms")
    expected = ["reached", "missed"] if until == "sent" else ["missed"]
    if until == "sent":
        results(site, who.run, 1)
    site.vendors.refusals[who.sms].append((400, 21617))
    site.vendors.report(first, "undelivered", 30005)
    assert results(site, who.run, len(expected)) == expected
    assert len(site.vendors.to(who.sms)) == 2


def test_a_run_that_falls_back_after_the_receipt_makes_no_second_try(site):
    who, first = start_run(site, sms_then_email("delivered"))
    site.vendors.report(first, "undelivered", 30005)
    eventually(lambda: site.people.accepted(who.email), "the fallback")
    assert_no_second_try(site, f"{who.run}:sms", first)


def test_killing_the_archiver_loses_and_doubles_no_second_try(site):
    sent = [site.send() for _ in range(4)]
    for id, first in sent:
        site.vendors.report(first, "undelivered", 30005)
        eventually(lambda id=id: site.status(id)["receipts"], "the receipt")
        site.archiver.kill()
        site.archiver = site.deployment.archiver()
    for id, first in sent:
        site.until(id, "sent", 2)
        assert len(site.vendors.to(first.number)) == 2
