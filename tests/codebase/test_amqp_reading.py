"""The worker's own reading of deliveries gives what py-amqp's gives, for any stream of frames."""

import socket
from contextlib import contextmanager
from datetime import UTC, datetime
from unittest.mock import Mock, patch

import amqp
import pika
import pytest
from amqp.serialization import PROPERTY_CLASSES, decode_properties_basic
from hypothesis import example, given
from hypothesis import strategies as st
from pika.frame import Body, Header, Heartbeat, Method

from notify import Notification
from notify.core.message import Envelope, encode
from notify.stores.broker.amqp_internals import read_arrived, read_properties
from notify.stores.broker.pika_internals import MessageProperties

CHANNELS = (1, 7)
CONSUMERS = ("", "tag", "größer")
# Among them is the text by which the reader finds the end of the common headers.
TEXTS = st.text(max_size=12) | st.sampled_from(["id", "\x02idS", "a\x02idS\x00\x00\x00\x00"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**62), 2**62) | TEXTS | st.binary(max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=5,
)
PROPERTIES = st.builds(
    pika.BasicProperties,
    content_type=st.sampled_from([None, "application/json", "application/json"]),
    content_encoding=st.sampled_from([None, "utf-8", "utf-8", "binary", "latin-1"]),
    headers=st.none() | st.dictionaries(TEXTS, VALUES, max_size=6),
    delivery_mode=st.sampled_from([None, 2]),
    message_id=st.none() | TEXTS,
    timestamp=st.none() | st.integers(0, 2**40),
)


def frames_of(channel, method, properties, body, frame_size=10_000):
    parts = [body[at : at + frame_size] for at in range(0, len(body), frame_size)]
    frames = [Method(channel, method), Header(channel, len(body), properties)]
    return [each.marshal() for each in (*frames, *(Body(channel, part) for part in parts))]


DELIVERIES = st.builds(
    frames_of,
    st.sampled_from(CHANNELS),
    st.builds(
        pika.spec.Basic.Deliver,
        st.sampled_from(CONSUMERS),
        st.integers(0, 2**64 - 1),
        st.booleans(),
        TEXTS,
        TEXTS,
    ),
    PROPERTIES,
    st.binary(max_size=40) | TEXTS.map(str.encode),
    st.sampled_from([10_000, 10_000, 16]),
)
STREAMS = st.lists(DELIVERIES | st.just([Heartbeat().marshal()]), min_size=1, max_size=4)


def on_channel(number, frames):
    return [each[:1] + number.to_bytes(2) + each[3:] for each in frames]


def own_message():
    sms = Notification(channel="sms", recipient="+491701234567", body="Hello")
    message = encode(Envelope(notification=sms), now=datetime.now(UTC))
    method = pika.spec.Basic.Deliver("tag", 1, False, "notify", "sms.normal")
    return frames_of(1, method, MessageProperties(message), message.body)


@contextmanager
def consumer():
    """Yields a connection of py-amqp, the server's socket, and the messages that were delivered."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.settimeout(5)
        connection, found = amqp.Connection(), []
        connection.transport = amqp.transport.TCPTransport("localhost")
        connection.transport.sock, connection.transport.connected = ours, True
        connection.transport._setup_transport()
        handle = amqp.method_framing.frame_handler(connection, connection.on_inbound_method)
        connection.on_inbound_frame = Mock(wraps=handle)
        for number in CHANNELS:
            amqp.Channel(connection, number).callbacks |= dict.fromkeys(CONSUMERS, found.append)
        yield connection, theirs, found


def described(connection, messages):
    values = [(m.channel.channel_id, m.delivery_info, m.properties, m.body) for m in messages]
    return values, connection.bytes_recv


def read_by_py_amqp(frames):
    with consumer() as (connection, server, found):
        server.sendall(b"".join(frames))
        for _ in frames:
            connection.on_inbound_frame(connection.transport.read_frame())
        return described(connection, found)


def read_by_us(frames, read_size):
    with (
        consumer() as (connection, server, found),
        patch.dict(PROPERTY_CLASSES, {60: read_properties}),
        patch("notify.stores.broker.amqp_internals._READ_SIZE", read_size),
    ):
        server.sendall(b"".join(frames))
        while read_arrived(connection):
            pass
        return described(connection, found)


@given(STREAMS, st.integers(1, 400) | st.just(32768))
@example([own_message(), own_message()], 32768)
def test_deliveries_are_read_as_py_amqp_does_wherever_a_read_ends(stream, read_size):
    frames = [frame for each in stream for frame in each]
    assert read_by_us(frames, read_size) == read_by_py_amqp(frames)


@given(DELIVERIES, DELIVERIES)
def test_frames_of_two_channels_may_alternate(first, second):
    first, second = on_channel(1, first), on_channel(7, second)
    frames = [first[0], *second, *first[1:]]
    assert read_by_us(frames, 32768) == read_by_py_amqp(frames)


@given(st.dictionaries(TEXTS, VALUES, max_size=4), st.dictionaries(TEXTS, VALUES, max_size=4))
def test_headers_around_an_id_are_read_as_py_amqp_does(before, after):
    properties = pika.BasicProperties("a/b", "utf-8", {**before, "id": "x", **after}, 2)
    content = b"".join(properties.encode())
    for _ in range(2):  # The second time, the headers before the id are known.
        found = read_properties(content, 0)
        assert found == decode_properties_basic(content, 0)
        found[0]["application_headers"].clear()


def test_a_whole_message_does_not_pass_py_amqps_parser():
    with consumer() as (connection, server, found):
        server.sendall(b"".join(own_message()))
        assert read_arrived(connection)
        assert len(found) == 1
        connection.on_inbound_frame.assert_not_called()


def test_a_closing_channel_gets_no_message():
    with consumer() as (connection, server, found):
        connection.channels[1].is_closing = True
        server.sendall(b"".join(own_message()))
        assert read_arrived(connection)
        assert found == []


@pytest.mark.parametrize("broken", range(3))
def test_a_frame_without_its_end_is_refused(broken):
    frames = own_message()
    frames[broken] = frames[broken][:-1] + b"\x00"
    with pytest.raises(amqp.UnexpectedFrame):
        read_by_us(frames, 32768)
