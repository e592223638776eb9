"""Combines the messages that a worker's concurrent tasks publish into shared batches.

A worker runs its tasks as greenlets on one event loop. ``Publisher.publish_many`` blocks, so each
call needs a thread and a connection of its own. If each greenlet made its own call, a busy worker
would need more connections than ``Publisher`` keeps idle, and would open a new one for most calls.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from notify.core.message import Message
from notify.runtime.loop import Batcher, in_thread, on_loop
from notify.stores.broker.publisher import Outgoing, Publisher


@dataclass(slots=True)
class _Share:
    """One caller's part of a batch, and the error that the caller is to get."""

    messages: Iterable[tuple[str, Message]]
    error: Exception | None = None


class GroupPublisher:
    """Publishes the messages of concurrent callers with one ``publish_many``. Thread-safe.

    A caller that is not on the event loop gets a call of its own.
    """

    def __init__(self, publisher: Publisher) -> None:
        self._publisher = publisher
        self._batches = Batcher[_Share](lambda shares: in_thread(self._publish, shares))

    def publish(self, messages: Iterable[tuple[str, Message]]) -> None:
        """Publishes each (exchange, message) pair, and returns when all are confirmed.

        ``messages`` is iterated in a thread, not on the event loop. Raises any error from that
        iteration or from ``Publisher``.
        """
        share = _Share(messages)
        if on_loop():
            self._batches.submit(share)
        else:
            self._publish([share])
        if share.error is not None:
            raise share.error

    def _publish(self, shares: list[_Share]) -> None:
        try:
            for result in self._publisher.publish_many(_outgoing(shares)):
                result.key.error = result.key.error or result.error
        except Exception as error:
            for share in shares:
                share.error = error


def _outgoing(shares: list[_Share]) -> Iterator[Outgoing]:
    for share in shares:
        try:
            for exchange, message in share.messages:
                yield Outgoing(key=share, exchange=exchange, message=message)
        except Exception as error:  # one caller's error must not fail the other callers
            share.error = error
