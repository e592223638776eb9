"""Fills a queue with a baseline's own messages, with up to 500 confirms outstanding."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

import amqp

from benching.brokers import connect
from benching.values import Broken

WINDOW: Final = 500


@dataclass(frozen=True, kw_only=True, slots=True)
class Raw:
    """A message, and where it goes."""

    exchange: str
    routing_key: str
    body: bytes
    headers: dict[str, Any]
    properties: dict[str, Any]


def with_amqp(url: str, messages: Iterable[Raw]) -> None:
    """py-amqp. Raises ``Broken`` for a message that comes back or is not confirmed."""
    connection = connect(url)
    channel = connection.channel()
    channel.confirm_select()
    outstanding: dict[int, None] = {}
    problems: list[str] = []

    def confirmed(tag: int, multiple: bool) -> None:
        if not multiple:
            outstanding.pop(tag, None)
            return
        for known in [each for each in outstanding if each <= tag]:
            del outstanding[known]

    channel.events["basic_ack"].add(confirmed)
    channel.events["basic_nack"].add(lambda tag, _: problems.append(f"{tag} was refused"))
    channel.events["basic_return"].add(lambda *_: problems.append("one was returned"))
    for tag, raw in enumerate(messages, 1):
        message = amqp.Message(raw.body, application_headers=raw.headers, **raw.properties)
        channel.basic_publish(message, raw.exchange, raw.routing_key, mandatory=True)
        outstanding[tag] = None
        while len(outstanding) >= WINDOW and not problems:
            connection.drain_events(timeout=30)
    while outstanding and not problems:
        connection.drain_events(timeout=30)
    connection.close()
    if problems:
        raise Broken(problems[0])
