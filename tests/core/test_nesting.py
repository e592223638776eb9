"""What is nested too deep is refused before anything goes through it by recursion."""

import json
import sys
import threading
from struct import pack
from typing import Any

import pytest

from notify.core import deadletter
from notify.core.message import TASK, decode
from notify.core.notification import Notification
from notify.core.text.untrusted_json import MAX_JSON_DEPTH, TooDeep, read_json
from notify.errors import InvalidNotification
from notify.stores.broker.amqp_internals import read_properties
from tests.support.notifications import CREATED

HOOK: dict[str, Any] = {"channel": "webhook", "recipient": "https://example.com/hook"}


def nested(levels: int, kind: type = dict) -> Any:
    value: Any = 1
    for _ in range(levels):
        value = {"a": value} if kind is dict else kind([value])
    return value


def in_a_circle() -> Any:
    value: list[Any] = []
    value += [value, value]
    return value


@pytest.mark.parametrize(
    "data",
    [nested(301), nested(9_500), nested(9_500, list), nested(9_500, tuple), in_a_circle()],
    ids=["one more", "objects", "lists", "tuples", "circle"],
)
def test_a_notification_whose_data_is_nested_too_deep(data: Any) -> None:
    """In a thread like those of a worker: Python 3.13 would end the process."""
    problems: list[str] = []

    def make() -> None:
        with pytest.raises(InvalidNotification) as refused:
            Notification(**HOOK, data=data)
        problems.append(str(refused.value))

    usual = threading.stack_size(2 * 1024 * 1024)
    try:
        thread = threading.Thread(target=make)
        thread.start()
        thread.join()
    finally:
        threading.stack_size(usual)
    assert problems == ["data: is nested more than 300 levels deep"]


def test_data_that_is_nested_as_deep_as_it_may_be_travels() -> None:
    sent = Notification(**HOOK, data=nested(300), id="deep")
    body = json.dumps([[], {"notification": sent.to_dict()}, {}]).encode()
    assert decode({}, read_json(body)[1]["notification"]).notification == sent


@pytest.mark.parametrize(
    "text",
    [
        "[" * (MAX_JSON_DEPTH + 1),
        '{"a":' * 9_500 + "1" + "}" * 9_500,
        '["\\"", ' * 9_500 + "1" + "]" * 9_500,
        "[]," * 500 + "[" * 9_500,
        ("[" * 9_500 + "]" * 9_500).encode("utf-16"),
    ],
    ids=["not closed", "objects", "quotes", "late", "utf-16"],
)
def test_json_that_is_not_parsed(text: str | bytes) -> None:
    with pytest.raises(TooDeep, match="nested more than 400 levels deep"):
        read_json(text)


@pytest.mark.parametrize(
    "value",
    [
        nested(MAX_JSON_DEPTH),
        [[]] * 5_000,
        "[" * 5_000,
        ['"[{\\', "{" * 500, "\\" * 501],
        {"[" * 500: 1},
    ],
    ids=["deepest", "many", "text", "quotes", "name"],
)
def test_json_that_only_looks_deep(value: Any) -> None:
    assert read_json(json.dumps(value)) == value


def test_a_message_that_is_nested_too_deep_is_none() -> None:
    body = b'[[],{"notification":' + b"[" * 9_500 + b"]" * 9_500 + b"},{}]"
    letter = deadletter.read(
        body=body, headers={"task": TASK}, content_type=None, routing_key="sms.normal", now=CREATED
    )
    assert letter.reason == "unparseable"
    assert letter.detail == "body is nested more than 400 levels deep"


def test_headers_that_are_nested_too_deep_cost_a_message_its_headers_only() -> None:
    table = pack(">I", 0)
    for _ in range(max(3_000, sys.getrecursionlimit())):  # A library may have raised the limit.
        inner = b"\x01aF" + table
        table = pack(">I", len(inner)) + inner
    assert read_properties(b"\x20\x00" + table, 0)[0] == {}
