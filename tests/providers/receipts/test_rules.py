"""What receipts mean, what callbacks say, and how both are configured. No server is needed."""

import json
import threading
from collections.abc import Callable
from dataclasses import replace
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from notify.config import Settings, load_settings
from notify.core.lifecycle.callbacks import callback_for, is_reported
from notify.core.lifecycle.receipts import decode_receipt, encode_receipt
from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import is_second_try
from notify.core.lifecycle.settlement import generation_of, settle, suppresses, whom_to_suppress
from notify.core.message import check_id
from notify.core.notification import Notification
from notify.errors import InvalidNotification, MessageError
from notify.intake import prepare
from notify.providers.routing import candidates
from notify.runtime.telemetry.jobs import Jobs
from notify.schedules.schedule import notification, read_schedule
from notify.templates import Templates
from tests.support.archive.dead_letters import NOW, sms
from tests.support.archive.records import sent
from tests.support.providers.receipt_values import receipt

pytestmark = pytest.mark.essential

SHOP = '[shop]\nurl = "http://10.0.0.7:8000/hook"\nsecret_file = "key"\n'


@pytest.mark.parametrize(
    ("channel", "before", "events", "after"),
    [
        ("sms", "sent", "pending opted_out unlisted", "sent"),
        ("sms", "sent", "pending delivered pending", "delivered"),
        ("sms", "sent", "delivered undelivered opted_out", "delivered"),
        ("sms", "sent", "undelivered delivered pending", "undelivered"),
        ("email", "sent", "delivered undelivered", "undelivered"),
        ("email", "sent", "undelivered delivered", "undelivered"),
        ("sms", "unknown", "pending", "unknown"),
        ("sms", "unknown", "pending delivered", "delivered"),
        ("sms", "unknown", "undelivered", "undelivered"),
        ("sms", "failed", "undelivered", "failed"),
        ("sms", "failed", "delivered", "delivered"),
        ("sms", "cancelled", "delivered", "delivered"),
    ],
)
def test_the_state_follows_from_the_receipts_whatever_their_order_and_repeats(
    channel: str, before: str, events: str, after: str
) -> None:
    record = sent(channel=channel, state=State(before))
    receipts = [receipt(state, 10 + n) for n, state in enumerate(events.split())]
    expected = settle(record, receipts)
    assert expected.state == after
    for order in permutations([*receipts, receipts[0]]):
        assert settle(record, order) == settle(expected, order) == expected
    for each in receipts:
        record = settle(record, [each])
    assert record == expected


@pytest.mark.parametrize(
    ("parts", "events", "states"),
    [
        (2, "delivered:a delivered:b", "sent delivered"),
        (3, "delivered:a delivered:a delivered:b", "sent sent sent"),
        (2, "delivered:a undelivered:b", "sent undelivered"),
        (2, "undelivered:a delivered:b", "undelivered undelivered"),
        (1, "delivered:a undelivered:copy", "delivered delivered"),
        (None, "delivered:a undelivered:b", "delivered undelivered"),
        (None, "delivered:a undelivered:a", "delivered delivered"),
        (2, "delivered:", "delivered"),
    ],
)
def test_a_long_sms_is_delivered_only_if_every_part_is(parts, events, states) -> None:
    record, receipts = sent(parts=parts), []
    for event, expected in zip(events.split(), states.split(), strict=True):
        state, _, part = event.partition(":")
        receipts.append(receipt(state, 10 + len(receipts), part=part))
        record = settle(record, receipts)
        assert record.state == expected
    assert {settle(sent(parts=parts), each).state for each in permutations(receipts)} == {expected}


def test_the_receipts_may_give_the_number_of_parts() -> None:
    first, second = (receipt(part=part, parts=2) for part in "12")
    assert settle(sent(), [first]).state == "sent"
    assert settle(sent(), [first, second]).state == "delivered"


def test_a_later_receipt_does_not_erase_the_reason() -> None:
    first = receipt("undelivered", code="21", reason="recipient_refused")
    record = settle(sent(), [first, receipt("undelivered", 20)])
    assert (record.reason, record.code) == ("recipient_refused", "21")


def test_a_provider_that_failed_cannot_deny_what_the_next_one_took() -> None:
    record = sent(provider="second", attempts=({"provider": "acme"},))
    assert generation_of(receipt("undelivered"), [record]) == record
    assert settle(record, [receipt("undelivered")]) == record


@pytest.mark.parametrize(
    ("said", "generation"),
    [
        ({"generation": 1, "second": 90_000}, 1),
        ({"provider_id": "first", "second": 90_000}, 1),
        ({"second": 90_000}, 2),
        ({}, 1),
        ({"generation": 3}, None),
        ({"provider": "other"}, None),
        ({"channel": "email"}, None),
    ],
)
def test_a_receipt_finds_its_generation(said: dict[str, Any], generation: int | None) -> None:
    found = generation_of(receipt(**said), [sent(provider_id="first"), sent(day=1, generation=2)])
    assert (found and found.generation) == generation


@pytest.mark.parametrize(
    ("later", "first", "expected"),
    [
        ({"generation": 2, "is_second_try": True}, None, True),
        ({"generation": 2, "is_second_try": True}, {}, True),
        ({"generation": 2}, {"second_try_until": NOW}, True),  # as 0.9 has stored it
        ({"generation": 2}, {"state": State.FAILED}, False),
        ({"generation": 2}, None, False),
        ({"generation": 3}, {"second_try_until": NOW}, False),
        ({"generation": 1}, {"second_try_until": NOW}, False),
    ],
)
def test_a_second_try_is_told_from_a_replay(later, first, expected) -> None:
    assert is_second_try(sent(**later), None if first is None else sent(**first)) is expected


def test_a_failure_at_a_shared_url_waits_for_the_record_of_the_second_try() -> None:
    """Meta's receipts name only the id, and two numbers of one account post to the same URL."""
    first = sent(state=State.UNDELIVERED, second_try_until=NOW)
    second, failed, shared = sent(generation=2, provider="other"), receipt("undelivered"), ["other"]
    assert generation_of(failed, [first], shared) is None
    assert generation_of(failed, [first, second], shared) == second
    assert generation_of(failed, [first]) == first
    for said in ({"generation": 1}, {"provider_id": first.provider_id}, {"unwanted": True}):
        assert generation_of(receipt("undelivered", **said), [first], shared) == first
    assert generation_of(receipt("delivered"), [first], shared) == first


def test_an_address_that_was_reached_is_not_dead_but_may_opt_out() -> None:
    dead_number = receipt("undelivered", suppress=True)
    assert suppresses(dead_number, State.UNDELIVERED)
    assert not suppresses(dead_number, State.DELIVERED)
    assert not suppresses(receipt("undelivered"), State.UNDELIVERED)
    assert suppresses(receipt("opted_out"), State.DELIVERED)


def test_a_redacted_complaint_suppresses_the_only_recipient_but_a_strangers_bounce_nobody() -> None:
    record = sent(channel="email", state=State.UNDELIVERED)
    assert whom_to_suppress(receipt("opted_out", recipient_key="redacted"), record) == record
    bounce = receipt("undelivered", suppress=True, recipient_key="forwarded")
    assert whom_to_suppress(bounce, record) is None


def test_a_receipt_travels_as_versioned_json() -> None:
    whole = receipt(generation=2, provider_id="p", code="ü", suppress=True)
    values = json.loads(encode_receipt(whole).body)
    assert decode_receipt(json.dumps(values | {"newer": 1}).encode()) == whole
    assert not values.keys() & {"recipient_key", "part", "parts"}
    detailed = replace(whole, recipient_key="k", part="a", parts=2)
    assert decode_receipt(encode_receipt(detailed).body) == detailed
    wrong = {
        "parts": 2**40,
        "v": 2,
        "state": "read",
        "at": 7,
        "id": [],
        "generation": 2**40,
        "code": None,
    }
    bodies = [json.dumps(values | {name: value}).encode() for name, value in wrong.items()]
    bodies.append(json.dumps(values | {"generation": True}).encode())
    for body in (*bodies, b"\xff", b"[]", b"null", b'{"v": 1}', b"[" * 5000):
        with pytest.raises(MessageError):
            decode_receipt(body)


def test_the_sequence_of_callbacks_rises_with_every_change() -> None:
    states = ("failed", "cancelled", "unknown", "sent", "delivered", "undelivered")
    changes = [sent(callback="shop", generation=n, state=State(s)) for n in (1, 2) for s in states]
    webhooks = [*map(callback_for, changes)]
    numbers = [each.data["data"]["sequence"] for each in webhooks]
    assert numbers == sorted(set(numbers))
    assert len({each.id for each in webhooks}) == len(changes)
    assert webhooks == [*map(callback_for, changes)]
    assert not is_reported(replace(changes[0], id=webhooks[0].id))


def test_the_name_of_a_callback_is_no_content() -> None:
    assert sms(callback="shop").content_hash == sms().content_hash
    assert "callback" not in sms().to_dict()
    assert Notification.from_dict(sms(callback="shop").to_dict()).callback == "shop"
    with pytest.raises(InvalidNotification, match="callback: must be a name"):
        sms(callback="https://example.com/")


def configured(root: Path, callbacks: str) -> Settings:
    files = {"notify.toml": "", "channels/webhook.toml": "", "callbacks.toml": callbacks}
    for name, text in (files | {"secrets/key": "k" * 44, "secrets/short": "abcd"}).items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    return load_settings(root, {})


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('[shop]\nurl = "https://shop.example"', "shop.secret_file: is required"),
        (SHOP.replace("key", "short"), "shop.secret_file: must be a key of 24 to 64 bytes"),
        (SHOP.replace("http:", "ftp:"), "shop.url: must be a URL"),
        (SHOP.replace("hook", "{id}"), "shop.url: must not"),
        (SHOP.replace("shop", "Shop"), "Shop: a name must be"),
        (SHOP + 'events = ["read"]', "shop.events.0: must be 'sent'"),
        ('url = "https://shop.example"', "url: belongs below a name"),
    ],
)
def test_a_wrong_callback_is_named_and_stops_nothing(
    tmp_path: Path, text: str, problem: str
) -> None:
    settings = configured(tmp_path, text)
    (found,) = settings.problems
    assert f"callbacks.toml: {problem}" in found
    webhook = sms(channel="webhook", recipient="https://example.com/", callback="shop")
    assert prepare(webhook, settings, NOW) == webhook


def test_a_schedule_passes_its_callback_on(tmp_path: Path) -> None:
    settings, templates = configured(tmp_path, SHOP), Templates(tmp_path)
    values = {"channel": "webhook", "recipient": "https://example.com/", "body": "Hello"}
    values |= {"every": "1h", "callback": "shop"}
    schedule = read_schedule(settings, templates, "hourly", values)
    assert notification(schedule, NOW, templates).callback == "shop"


def test_no_publisher_gets_the_signature_of_a_callback(tmp_path: Path) -> None:
    providers = configured(tmp_path, SHOP).channel("webhook").providers
    real = callback_for(sent(callback="shop"))
    assert [each.name for each in candidates(providers, real)] == ["callback-shop"]
    assert [each.name for each in candidates(providers, real.evolve(id="forged"))] == ["webhook"]
    with pytest.raises(InvalidNotification):
        check_id(real.id)


def test_a_job_that_dies_stops_the_archiver_and_one_that_hangs_is_noticed() -> None:
    stop, crash, clock = threading.Event(), threading.Event(), [0.0]

    def job(on_alive: Callable[[], None]) -> None:
        crash.wait()
        raise KeyError

    with pytest.raises(KeyError), Jobs({"job": job}, stop, lambda: clock[0]) as jobs:
        seen = [jobs.alive()]
        clock[0] = 121
        seen.append(jobs.alive())
        crash.set()
        seen.append(stop.wait(30))
    assert seen == [True, False, True]
