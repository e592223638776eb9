"""The parts of a chat's own JSON are measured before the vendor can refuse them."""

import pytest
from slack_sdk.errors import SlackObjectFormationError
from slack_sdk.models.blocks import Block

from notify.config.profiles import shipped
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.providers.http.content import check_fits
from notify.providers.http.parts import CHATS_WITH_PARTS
from notify.providers.webhooks.chats import OPEN_CHATS
from tests.support.providers.contracts import contract, settings_of

pytestmark = pytest.mark.unit


def problem(name, data):
    sample = contract(name)
    provider = settings_of(name, sample)
    recipient = sample["notification"]["recipient"]
    try:
        check_fits([provider], Notification(channel="webhook", recipient=recipient, data=data))
    except InvalidNotification as error:
        assert error.too_large  # which makes a digest show fewer items
        return error.problem
    return None


def text(length, kind="plain_text"):
    return {"type": kind, "text": "ä" * length}


def button(length=1):
    return {"type": "button", "text": text(length), "action_id": "a"}


BLOCKS = {
    "section": (3000, lambda n: {"type": "section", "text": text(n, "mrkdwn")}),
    "header": (150, lambda n: {"type": "header", "text": text(n)}),
    "fields": (10, lambda n: {"type": "section", "fields": [text(1)] * n}),
    "context": (10, lambda n: {"type": "context", "elements": [text(1)] * n}),
    "actions": (25, lambda n: {"type": "actions", "elements": [button()] * n}),
    "markdown": (12_000, lambda n: {"type": "markdown", "text": "a" * n}),
}


@pytest.mark.parametrize("name", ["slack", "slack-bot"])
@pytest.mark.parametrize(("limit", "make"), BLOCKS.values(), ids=BLOCKS)
def test_a_block_has_the_limit_of_slacks_sdk(name, limit, make):
    Block.parse(make(limit)).validate_json()
    assert problem(name, {"blocks": [make(limit)]}) is None
    with pytest.raises(SlackObjectFormationError):
        Block.parse(make(limit + 1)).validate_json()
    assert problem(name, {"blocks": [make(limit + 1)]}).endswith(f"{name} takes {limit}")


DIVIDER = {"type": "divider"}


@pytest.mark.parametrize(
    ("name", "data", "expected"),
    [
        ("slack-bot", {"blocks": [DIVIDER] * 50}, None),
        ("slack-bot", {"blocks": [DIVIDER] * 51}, "blocks has 51 items; slack-bot takes 50"),
        (
            "slack",
            {"attachments": [{"blocks": [DIVIDER, {"type": "header", "text": text(160)}]}]},
            "attachments.0.blocks.1.text.text has 160 characters; slack takes 150",
        ),
        ("slack", {"blocks": [7, None, {"type": "header", "text": "x"}], "attachments": 1}, None),
        ("slack", ["not", "an", "object"], None),
        ("discord", {"embeds": [{"description": "a" * 3000}] * 2}, None),
        (
            "discord",
            {"embeds": [{"title": "a", "description": "a" * 3000}] * 2},
            "the text of embeds has 6002 characters; discord takes 6000",
        ),
        (
            "wecom",
            {"msgtype": "markdown", "markdown": {"content": "好" * 1366}},
            "markdown.content has 4098 bytes; wecom takes 4096",
        ),
    ],
)
def test_the_error_names_the_part_and_its_limit(name, data, expected):
    assert problem(name, data) == expected


def test_a_general_provider_has_the_limits_of_the_chat_that_it_posts_to():
    plain, data = settings_of("plain", contract("plain")), {"blocks": [DIVIDER] * 51}
    hook = Notification(channel="webhook", recipient="https://example.com/hook", data=data)
    check_fits([plain], hook)
    with pytest.raises(InvalidNotification, match="slack takes 50"):
        check_fits([plain], hook.evolve(recipient="https://hooks.slack.com/services/T/B/x"))
    profiles = (each for each in map(shipped, OPEN_CHATS) if each.text.parts)
    assert {match.host: each.name for each in profiles for match in each.match} == CHATS_WITH_PARTS
