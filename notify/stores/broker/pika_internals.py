"""Keeps all use of the private parts of pika, an AMQP client library, in one module.

pika has no public way to run its event loop for one step, to drop a connection whose peer is
silent, to write several frames at once, or to receive a message with a header that it cannot
decode. The subclasses here add these abilities, and encode headers faster. The module
``connection`` is built on them.
"""

import struct
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

import pika
from pika.adapters.select_connection import IOLoop
from pika.data import decode_short_string, decode_value, encode_short_string, encode_value

from notify.core.deadletter import UNDECODABLE
from notify.core.message import Message

# The size at which buffered frames are written. It must be small, because pika copies the rest of a
# buffer after each partial write.
_MAX_JOINED_BYTES: Final = 65_536
# The size that precedes a table, an array or a long string.
_SIZE: Final = struct.Struct(">I")
_NO_HEADERS: Final = _SIZE.pack(0)
# How many levels of nesting are decoded in a header that pika cannot decode whole. This is more
# than the archive, Notify's SQL database, keeps of a failed message's headers.
_SALVAGED_LEVELS: Final = 8


class SteppedLoop(IOLoop):
    """An event loop that its owner runs one step at a time, instead of calling ``start``."""

    def __init__(self) -> None:
        super().__init__()
        self.activate_poller()

    def step(self) -> None:
        """Waits for I/O, a timer or a callback, for at most five seconds, and handles it."""
        self.poll()
        self.process_timeouts()


class JoiningConnection(pika.SelectConnection):
    """A pika connection that can buffer outgoing frames, and write them together.

    Frames are buffered while ``joining`` is set, until ``flush`` or until the buffer is full.

    Without the buffer, pika makes three system calls for each message, and each call lets another
    thread take the GIL.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.joining = False
        self._joined = bytearray()
        super().__init__(*arguments, **options)

    def _adapter_emit_data(self, data: bytes) -> None:
        self._joined += data
        if not self.joining or len(self._joined) >= _MAX_JOINED_BYTES:
            self.flush()

    def flush(self) -> None:
        if self._joined:
            data, self._joined = bytes(self._joined), bytearray()
            super()._adapter_emit_data(data)

    def cut(self) -> None:
        """Closes the socket at once.

        pika's ``close`` waits for the peer's reply: github.com/pika/pika/issues/1706.
        """
        self._terminate_stream(ConnectionAbortedError())
        self.ioloop.process_timeouts()


class MessageProperties(pika.BasicProperties):
    """The AMQP properties of an outgoing message.

    The headers that many messages share (``Message.common``) are encoded once and reused.
    """

    _last_common: tuple[Mapping[str, Any], bytes] = {}, b""

    def __init__(self, message: Message) -> None:
        super().__init__(headers={}, **message.properties)
        self._message = message

    def encode(self) -> list[bytes]:
        headers = self._message.headers
        common, encoded = self._last_common
        if common is not self._message.common:
            common = self._message.common
            encoded = self._table(common)
            MessageProperties._last_common = common, encoded
        encoded += self._table({key: headers[key] for key in headers if key not in common})
        # pika encodes the properties with an empty table of headers, which is then replaced.
        pieces: list[bytes] = super().encode()
        pieces[pieces.index(_NO_HEADERS)] = _SIZE.pack(len(encoded)) + encoded
        return pieces

    def _table(self, headers: Mapping[str, Any]) -> bytes:
        pieces: list[bytes] = []
        for name, value in headers.items():
            if type(value) is str:  # the usual case, for which pika would make four calls
                text = value.encode()
                pieces += _encoded_name(name), b"S", _SIZE.pack(len(text)), text
            else:
                pieces.append(_encoded_name(name))
                encode_value(pieces, value)
        return b"".join(pieces)


@lru_cache(maxsize=128)
def _encoded_name(name: str) -> bytes:
    pieces: list[bytes] = []
    encode_short_string(pieces, name)
    return b"".join(pieces)


class TolerantProperties(pika.BasicProperties):
    """The AMQP properties of a received message, decoded even if a header is unreadable.

    Such a header's value becomes ``{UNDECODABLE: bytes}``. RabbitMQ accepts a table nested a
    thousand levels deep, while pika reads only 32. pika would discard such a message, which would
    then never be stored in the archive.
    """

    def decode(self, encoded: bytes, offset: int = 0) -> Any:
        try:
            return super().decode(encoded, offset)
        except Exception:
            flags, start = int.from_bytes(encoded[offset : offset + 2], "big"), offset + 2
            if not flags & self.FLAG_HEADERS:
                raise
        # Skip the two properties that precede the headers. Then let pika decode the properties
        # without the headers, and salvage the headers separately.
        for flag in (self.FLAG_CONTENT_TYPE, self.FLAG_CONTENT_ENCODING):
            if flags & flag:
                _, start = decode_short_string(encoded, start)
        table, end = _sized(encoded, start)
        super().decode(encoded[:start] + _NO_HEADERS + encoded[end:], offset)
        self.headers = _salvage_table(table, _SALVAGED_LEVELS)
        return self


def tolerate_undecodable_headers() -> None:
    """Makes pika use ``TolerantProperties`` in the whole process, as it has no narrower setting."""
    pika.spec.props[pika.BasicProperties.INDEX] = TolerantProperties


def _sized(encoded: bytes, offset: int) -> tuple[bytes, int]:
    """Reads a value that is prefixed with its length. Returns its bytes and their end offset."""
    start = offset + _SIZE.size
    end = start + _SIZE.unpack_from(encoded, offset)[0]
    return encoded[start:end], end


def _salvage_table(content: bytes, levels: int) -> dict[Any, Any]:
    """Decodes an AMQP table as far as possible, to a depth of ``levels``."""
    table, offset = {}, 0
    try:
        while offset < len(content):
            name, start = decode_short_string(content, offset)
            table[name], offset = _salvage_value(content, start, levels)
    except Exception:
        # Where a value has no known size, the next one cannot be found.
        table[UNDECODABLE] = content[offset:]
    return table


def _salvage_value(encoded: bytes, offset: int, levels: int) -> tuple[Any, int]:
    kind, start = encoded[offset : offset + 1], offset + 1
    # "F" is a table and "A" an array, the only types that can be nested.
    if kind not in (b"F", b"A"):
        return decode_value(encoded, offset)
    content, end = _sized(encoded, start)
    if not levels:
        return {UNDECODABLE: content}, end
    if kind == b"F":
        return _salvage_table(content, levels - 1), end
    items, position = [], 0
    while position < len(content):
        item, position = _salvage_value(content, position, levels - 1)
        items.append(item)
    return items, end
