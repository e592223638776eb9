"""Keeps all use of the private parts of py-amqp, Celery's AMQP client, in one module.

py-amqp has no public way to pass a TLS context, to read or write several frames with one system
call, or to survive a message property that it cannot decode. Workers need these for security, speed
and robustness, so the code here uses py-amqp's TLS socket, read buffer, frames and property
decoders directly. The module ``kombu_internals`` plugs this code into Celery's connections.
"""

import ssl
import struct
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import amqp.transport
from amqp.exceptions import AccessRefused, NotFound, RecoverableConnectionError
from amqp.serialization import PROPERTY_CLASSES, _read_item, decode_properties_basic
from amqp.spec import Basic

from notify.config.certificates import certificate_problem, verifying_context

# Bytes per read: about thirty short messages, and more than a TLS record.
_READ_SIZE: Final = 32768
# A whole Basic.Ack frame (AMQP 0-9-1, 4.2.3): the frame's type, channel and size; then the class,
# method, delivery tag and "multiple" flag; then the end marker.
_ACK_FRAME: Final = struct.Struct(">BHI HHQ? B")
_METHOD_FRAME, _HEADER_FRAME, _BODY_FRAME = 1, 2, 3
_ACK_PAYLOAD_SIZE: Final = 13
_FRAME_END: Final = 0xCE
# Property flags (AMQP 0-9-1, 4.2.6.1). The first three properties are two short strings (content
# type and encoding) and the headers.
_FIRST_PROPERTIES, _HEADERS = 0xE0, 0x20
_LONG_STRING, _NO_VALUE = b"SV"
# The encoded start of the header "id", Celery's task id. The headers before it are the same in all
# messages from Notify, so their decoded form is cached.
_FIRST_OWN_HEADER: Final = b"\x02idS"
_MAX_COMMON_SIZE: Final = 512
_read_size: Final = struct.Struct(">I").unpack_from
# A delivered message has a method frame, a header frame and a body frame. These functions unpack
# the start of each. The second and the third also read the end marker of the previous frame.
_read_method_start: Final = struct.Struct(">BHI HH B").unpack_from
_read_header_start: Final = struct.Struct(">B BHI H 2x Q").unpack_from
_read_body_start: Final = struct.Struct(">B BHI").unpack_from
_read_delivery_tag: Final = struct.Struct(">Q B B").unpack_from

LoginRefused: Final = AccessRefused


class UntrustedServer(OSError):
    """The server's certificate was refused; the message names the server and the reason."""


class TlsSocket(amqp.transport.SSLTransport):
    """py-amqp's TLS transport, changed to verify the server's certificate and host name.

    Its ``ssl`` option holds the arguments of ``_wrap_socket``. Connecting raises
    ``UntrustedServer`` if the verification fails.
    """

    def _setup_transport(self) -> None:
        try:
            super()._setup_transport()
        except ssl.SSLCertVerificationError as error:
            name = self.sslopts["name"]
            host = f"[{name}]" if ":" in name else name
            raise UntrustedServer(certificate_problem(error, f"{host}:{self.port}")) from error

    def _wrap_socket(self, sock: Any, name: str, trusted: str | None) -> ssl.SSLSocket:
        return verifying_context(trusted).wrap_socket(
            sock, server_hostname=name, do_handshake_on_connect=False
        )


def read_arrived(connection: Any) -> bool:
    """Reads the waiting bytes with one system call, and processes the frames in them.

    Returns False if nothing could be read. By itself, py-amqp makes fifteen system calls for each
    message, and each call lets the event loop's thread take the GIL.
    """
    transport, arrived = connection.connected and connection.transport, b""
    if transport:
        with suppress(OSError), transport.having_timeout(0) as sock:
            arrived = sock.recv(_READ_SIZE)
    if not arrived:
        return False
    transport._read_buffer += arrived
    # Also process the bytes that TLS has already decrypted: they would not make the socket readable
    # again.
    decrypted = getattr(transport.sock, "pending", lambda: 0)
    while connection.connected and (transport._read_buffer or decrypted()):
        if not _deliver_whole(connection, transport):
            connection.on_inbound_frame(transport.read_frame())
    return True


def _deliver_whole(connection: Any, transport: Any) -> bool:
    """Passes a message to its consumer, if the buffer begins with all three of its frames.

    Otherwise returns False and leaves the buffer for py-amqp to parse. This shortcut saves thirty
    calls in py-amqp, which take a twentieth of the time that a worker spends on a message.
    """
    data = transport._read_buffer
    try:
        kind, number, size, *method, tag_length = _read_method_start(data)
        if kind != _METHOD_FRAME or tuple(method) != Basic.Deliver:
            return False
        # A frame has a start of 7 bytes, its payload, and an end marker. ``header`` and ``body``
        # are the offsets of the end markers before those frames, and ``end`` that of the last one.
        # Check that the three frames are whole, and belong to the same channel.
        header = size + 7
        last, kind, same, size, class_id, body_size = _read_header_start(data, header)
        body = header + size + 8
        end = body + body_size + 8
        found = last, kind, same, class_id, _read_body_start(data, body), data[end]
        body_start = _FRAME_END, _BODY_FRAME, number, body_size
        if found != (_FRAME_END, _HEADER_FRAME, number, Basic.CLASS_ID, body_start, _FRAME_END):
            return False
        # Read the method's arguments. The consumer tag begins at offset 12.
        at = 12 + tag_length
        tag, flags, length = _read_delivery_tag(data, at)
        key = at + 10 + length
        consumer, exchange = data[12:at].decode(), data[at + 10 : key].decode()
        routing_key = data[key + 1 : header].decode()
    except (struct.error, IndexError, UnicodeDecodeError):
        return False
    channel = connection.channels.get(number)
    if channel is None or channel.is_closing:
        return False
    message = amqp.Message(data[body + 8 : end])
    message.properties = read_properties(data[header + 8 : body], 12)[0]
    if channel.auto_decode and "content_encoding" in message.properties:
        with suppress(Exception):  # as in py-amqp
            message.body = message.body.decode(message.properties["content_encoding"])
    transport._read_buffer = data[end + 1 :]
    connection.bytes_recv += 3
    channel._on_basic_deliver(consumer, tag, bool(flags & 1), exchange, routing_key, message)
    return True


def write_acks(channel: Any, acks: Iterable[tuple[int, bool]]) -> None:
    """Like ``basic_ack`` for each pair of tag and ``multiple``, but with one system call.

    A worker with several queues finishes its messages out of order, so most need a frame each.
    """
    connection = channel.connection
    if connection is None or not connection.connected:
        raise RecoverableConnectionError("connection already closed")
    start = _METHOD_FRAME, channel.channel_id, _ACK_PAYLOAD_SIZE, *Basic.Ack
    frames = (_ACK_FRAME.pack(*start, tag, multiple, _FRAME_END) for tag, multiple in acks)
    connection.transport.write(b"".join(frames))


def read_properties(content: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """Decodes a message's properties as py-amqp does, but treats unreadable ones as empty.

    Returns the properties and the offset of their end. py-amqp raises in the middle of reading from
    the socket if a property is not UTF-8, a time lies beyond the year 9999, or tables are nested a
    thousand levels deep. The worker would lose its connection each time it got such a message, and
    each loss would count against the delivery limit of the messages behind it.
    """
    try:
        if content[offset] >= _FIRST_PROPERTIES:
            with suppress(UnicodeDecodeError):  # py-amqp keeps such a header as bytes
                return _read_with_headers(content, offset)
        properties, end = decode_properties_basic(content, offset)
    except Exception:
        return {}, len(content)
    return properties, end


def _read_with_headers(content: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """Decodes properties that include headers, with a faster decoder for the text headers.

    py-amqp's own decoder would take a tenth of the time that a worker spends on a message.
    """
    # Skip the two bytes of flags and the two short strings, to reach the table of headers.
    table = offset + 3 + content[offset + 2]
    table += 1 + content[table]
    at = table + 4
    end = at + _read_size(content, table)[0]
    own = content.find(_FIRST_OWN_HEADER, at, min(end, at + _MAX_COMMON_SIZE))
    common = _read_common_headers(content[at:own]) if own > at else None
    headers, at = _read_headers(content, at if common is None else own, end)
    # Let py-amqp decode the other properties, from a copy without the headers and their flag.
    others = bytes([content[offset] ^ _HEADERS]) + content[offset + 1 : table] + content[at:]
    properties, length = decode_properties_basic(others, 0)
    properties["application_headers"] = common | headers if common else headers
    return properties, offset + length + at - table


@lru_cache(maxsize=8)
def _read_common_headers(content: bytes) -> dict[str, Any] | None:
    """Decodes the headers that all messages share. Returns None if the last one is cut off."""
    with suppress(Exception):
        headers, end = _read_headers(content, 0, len(content))
        return headers if end == len(content) else None
    return None


def _read_headers(content: bytes, at: int, end: int) -> tuple[dict[str, Any], int]:
    headers: dict[str, Any] = {}
    while at < end:
        value = at + 1 + content[at]
        name, kind = content[at + 1 : value].decode(), content[value]
        if kind == _LONG_STRING:
            at = value + 5 + _read_size(content, value + 1)[0]
            headers[name] = content[value + 5 : at].decode()
        elif kind == _NO_VALUE:
            headers[name], at = None, value + 1
        else:
            headers[name], at = _read_item(content, value)
    return headers, at


def tolerate_unreadable_properties() -> None:
    """Makes py-amqp use ``read_properties`` in this process."""
    PROPERTY_CLASSES[Basic.CLASS_ID] = read_properties


def is_missing_queue(error: Exception) -> bool:
    """Whether the error says that a queue does not exist.

    RabbitMQ uses the same code for a queue whose node is down, so the text has to be checked.
    """
    return isinstance(error, NotFound) and "no queue" in str(error.reply_text)
