"""Replies for scripted mail servers."""

from collections.abc import Callable
from typing import Any

from tests.support.providers.mail_peers import Reply

OK = b"250 ok\r\n"
NO = b"550 5.1.1 no\r\n"
MORE = b"354 go\r\n"


def once(*replies: Reply, then: bytes) -> Callable[[Any], bytes]:
    """These replies, and then always the same."""
    first = iter(replies)

    def answer(connection: Any) -> bytes:
        reply = next(first, then)
        return reply if isinstance(reply, bytes) else reply(connection)

    return answer
