"""``notify suppression`` on a real Redis."""

import json
from collections.abc import Callable

import pytest

from notify.stores.directory.suppressions import SuppressionList
from tests.support.cli.running import Ran
from tests.support.directory.suppression_values import DOWN, hook

pytestmark = [pytest.mark.redis, pytest.mark.essential]

PHONE = "+491701234567"
HOOK = "https://example.com/hook/token-271828"


def test_an_opt_out_is_shown_masked_and_removed_by_hand(
    offline: Callable[..., Ran], stored: SuppressionList
) -> None:
    stored.add("sms", PHONE, reason="recipient_refused", source="texts", by="HTTP 400, rule 3")
    listed = offline("suppression", "list")
    assert listed.code == 0
    assert "recipient_refused" in listed.out
    assert "HTTP 400, rule 3" in listed.out
    assert listed.out.endswith("1 of 1\n")
    assert PHONE not in listed.out
    assert PHONE in offline("suppression", "list", "--reveal").out
    (row,) = json.loads(offline("suppression", "list", "--json").out)
    assert (row["channel"], row["recipient"]) == ("sms", "+49***67")
    removed = offline("suppression", "remove", "sms", PHONE)
    assert removed.code == 0
    assert removed.out.startswith("sms +49***67: no longer suppressed\nlifted 1 cause, since ")
    assert stored.get("sms", PHONE) is None
    again = offline("suppression", "remove", "sms", PHONE)
    assert (again.code, again.err) == (1, "notify: sms +49***67 is not suppressed\n")


def test_adding_by_hand(offline: Callable[..., Ran], stored: SuppressionList) -> None:
    added = offline("suppression", "add", "email", "Ada@Example.com", "--by", "Bob: by phone")
    assert (added.code, added.out) == (0, "email A***@Example.com: suppressed\n")
    found = stored.get("email", "ada@example.com")
    assert found is not None
    assert (found.reason, found.source, found.by) == ("requested", "operator", "Bob: by phone")
    again = offline("suppression", "add", "email", "ada@example.com")
    assert (again.code, again.out) == (0, "email a***@example.com: was suppressed before\n")
    assert json.loads(offline("suppression", "list", "--channel", "sms", "--json").out) == []


def test_a_number_is_read_as_a_notification_s_is(
    offline: Callable[..., Ran], stored: SuppressionList
) -> None:
    # With the zero of calls within the country it would stand for nobody that is sent to.
    for written in ("+4901701234567", "+49 170 123 45 67"):
        assert offline("suppression", "add", "sms", written).code == 0
        assert stored.get("sms", PHONE) is not None
        assert offline("suppression", "remove", "sms", written).code == 0
        assert stored.get("sms", PHONE) is None
    # What is on the list can be taken off it, whatever the numbering plans say of it today.
    stored.add("sms", "+5215517329563", reason="requested", source="operator")
    assert offline("suppression", "remove", "sms", "+5215517329563").code == 0


def test_what_is_listed_is_text_and_no_markup(
    offline: Callable[..., Ran], stored: SuppressionList
) -> None:
    url = "https://[2001:db8::1]/hook"
    stored.add("webhook", url, reason="x", source="operator", by="[/b] [ops] :smile:")
    stored.record_failure(hook("https://[fd00::1]/a"), DOWN, "hooks")
    listed = offline("suppression", "list")
    assert "https://[2001:db8::1]/***" in listed.out
    assert "[/b] [ops] :smile:" in listed.out
    assert "https://[fd00::1]/***" in offline("suppression", "failing").out


def test_lists_have_an_end(offline: Callable[..., Ran], stored: SuppressionList) -> None:
    for n in range(4):
        stored.add("sms", f"{PHONE[:-1]}{n}", reason="requested", source="operator")
    stored.add("email", "ada@example.com", reason="requested", source="operator")
    listed = offline("suppression", "list", "--limit", "2", "--reveal")
    assert listed.out.endswith("2 of 5\n")
    assert "ada@example.com" in listed.out
    assert f"{PHONE[:-1]}3" in listed.out


def test_urls_that_only_fail_are_shown_before_they_are_given_up(
    offline: Callable[..., Ran], stored: SuppressionList
) -> None:
    stored.record_failure(hook(HOOK), DOWN, "hooks")
    table = offline("suppression", "failing")
    assert table.code == 0
    assert "token-271828" not in table.out
    assert HOOK in offline("suppression", "failing", "--reveal").out
    (row,) = json.loads(offline("suppression", "failing", "--json").out)
    assert (row["recipient"], row["failures"]) == ("https://example.com/***", 1)
    added = offline("suppression", "add", "webhook", HOOK, "--by", "Bob")
    assert (added.code, added.out) == (0, "webhook https://example.com/***: suppressed\n")
    removed = offline("suppression", "remove", "webhook", HOOK)
    assert removed.out.startswith("webhook https://example.com/***: no longer suppressed\nlifted 1")


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (("suppression", "add", "sms", "0170123"), "recipient: must be a phone number"),
        (("suppression", "add", "fax", PHONE), "'fax' is not one of"),
        (("suppression", "add", "sms", PHONE, "--reason", "x" * 33), "reason: must be printable"),
        (("suppression", "add", "sms", PHONE, "--by", "a\nb"), "by: must be printable"),
        (("suppression", "list", "--limit", "0"), "0 is not in the range"),
        (("suppression", "add", "webhook", "example.com"), "recipient: must be a URL"),
    ],
)
def test_wrong_input(
    offline: Callable[..., Ran], stored: SuppressionList, arguments: tuple[str, ...], named: str
) -> None:
    ran = offline(*arguments)
    assert ran.code == 2
    assert named in ran.err
    assert stored.count("sms") == stored.count("webhook") == 0


@pytest.mark.parametrize("arguments", [("suppression", "list"), ("suppression", "failing")])
def test_without_redis(offline: Callable[..., Ran], arguments: tuple[str, ...]) -> None:
    ran = offline(*arguments)
    assert (ran.code, ran.err) == (
        4,
        "notify: Redis: ConnectionError at 127.0.0.1:1: Connection refused\n",
    )
