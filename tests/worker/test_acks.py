"""One frame acknowledges many messages, but never one that is unfinished."""

from functools import partial
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.worker.acks import Acknowledger


class Channel:
    """Settles delivery tags as RabbitMQ does, which closes the channel on an unknown tag."""

    def __init__(self, acks, count):
        self.connection = SimpleNamespace(connected=True)
        self.unsettled, self.acked, self.frames = set(range(1, count + 1)), set(), 0
        self.messages = [
            SimpleNamespace(channel=self, delivery_tag=tag, reject=partial(self.reject, tag))
            for tag in range(1, count + 1)
        ]
        for message in self.messages:
            acks.begin(message)

    def write_acks(self, acks):
        for tag, multiple in acks:
            assert tag in self.unsettled
            self.acked |= {n for n in self.unsettled if n == tag or (multiple and n < tag)}
            self.unsettled -= self.acked
            self.frames += 1

    def reject(self, tag, requeue):
        self.unsettled.remove(tag)


@given(
    st.permutations(range(8)),
    st.lists(st.tuples(st.booleans(), st.booleans()), min_size=8, max_size=8),
)
def test_exactly_the_finished_messages_are_acknowledged(order, steps):
    acks, finished = Acknowledger(()), set()
    channel = Channel(acks, 8)
    for position, (rejected, flushed) in zip(order, steps, strict=True):
        message = channel.messages[position]
        if rejected:
            acks.reject(message, None, (), True)
        else:
            acks.ack(message)
            finished.add(message.delivery_tag)
        if flushed:
            acks.flush()
            assert channel.acked == finished


def test_messages_that_finish_together_take_one_frame():
    acks = Acknowledger(())
    channel = Channel(acks, 10)
    for message in reversed(channel.messages[:9]):
        acks.ack(message)
    acks.flush()
    assert (channel.frames, channel.unsettled) == (1, {10})


def test_a_message_of_a_lost_channel_acknowledges_nothing_on_the_new_one():
    acks = Acknowledger(())
    old = Channel(acks, 3)
    acks.ack(old.messages[0])
    new = Channel(acks, 3)
    acks.ack(old.messages[1])
    acks.reject(old.messages[2], None, (), True)
    acks.flush()
    assert new.unsettled == {1, 2, 3}


def test_a_failed_write_raises_only_while_the_connection_is_up():
    def fail(*_):
        raise TimeoutError

    acks = Acknowledger((OSError,))
    channel = Channel(acks, 2)
    channel.write_acks = fail
    acks.ack(channel.messages[0])
    with pytest.raises(TimeoutError):
        acks.flush()
    channel.connection.connected = False
    acks.ack(channel.messages[1])
    acks.flush()
