"""aiosmtpd's protocol, with another way to read DATA and to end a connection.

aiosmtpd has one limit for the lines of commands and of messages, and programs write lines of
megabytes. It also keeps each line as an object, and closes an idle connection without a reply.
It refuses commands that Postfix accepts, and on which programs rely. No hook changes that.
"""

import asyncio
import logging
import math
import re
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any, AnyStr, Final

import aiosmtpd.smtp
from aiosmtpd.smtp import SMTP, AuthResult, TLSSetupException, syntax

__all__ = ["AuthResult", "SubmissionProtocol", "unstuffed"]

# It logs addresses and commands, and warns of its own deprecated attribute at each login.
logging.getLogger("mail.log").disabled = True
# It would still prepare each command for that log, twice.
aiosmtpd.smtp.sanitized_log = lambda *_, **__: None

_END: Final = b"\r\n.\r\n"
# No group is possessive: before Python 3.11.5, such a group keeps a part of a failed repetition.
_DOTTED: Final = r"[\w+-]++(?:\.[\w+-]++)*"
_PLAIN_PATH: Final = re.compile(rf"<({_DOTTED}@{_DOTTED})> *+(\w.*)?", re.ASCII)
_NAMED_PATH: Final = re.compile(r'\A<(?:"[^"]*+"|[^<>"@,])*(<[^<>]*+>) *+>')
_FINAL_DOT: Final = re.compile(r"\A(<[^<>]+)\.>")
# A server that offers AUTH must accept the first (RFC 4954). The others ask for delivery reports
# (RFC 3461), and some clients send them although the server has not offered DSN.
_IGNORED_PARAMETERS: Final = ("AUTH", "RET", "ENVID", "NOTIFY", "ORCPT")
_MAX_COMMAND: Final = 4096
# Seconds for which a client may read the last reply.
_LINGER: Final = 2.0


class SubmissionProtocol(SMTP):
    """A subclass implements ``take_message`` and ``on_reply``."""

    line_length_limit = 16_384
    command_size_limit = _MAX_COMMAND
    # Some clients, such as Alertmanager, know no other prompts.
    AuthLoginUsernameChallenge = "Username:"
    AuthLoginPasswordChallenge = "Password:"

    def __init__(self, handler: object, **options: Any) -> None:
        super().__init__(handler, **options)
        self.command_size_limits = defaultdict(lambda: _MAX_COMMAND)
        self.closed: asyncio.Future[None] = self.loop.create_future()
        self._socket_transport: Any = None
        self._is_ending = False
        self._times_out_at = math.inf

    async def take_message(self, pieces: AsyncIterator[bytes]) -> str:
        """Reads all pieces of a message, and returns the reply. See ``unstuffed``."""
        raise NotImplementedError

    def on_reply(self, reply: str) -> None:
        raise NotImplementedError

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """It is called again after STARTTLS."""
        self._socket_transport = self._socket_transport or transport
        super().connection_made(transport)

    def connection_lost(self, error: Exception | None) -> None:
        if not self.closed.done():
            self.closed.set_result(None)
            super().connection_lost(error)

    def end(self, reply: str) -> None:
        """Sends a last reply, and closes the connection even if the client does not read."""
        if self._is_ending or self.closed.done() or self._socket_transport is None:
            return
        self._is_ending = True
        self.loop.call_later(_LINGER, self._abort)
        # Neither works in the middle of a TLS handshake.
        with suppress(OSError, RuntimeError):
            self._writer.write(f"{reply}\r\n".encode())
            self._writer.close()
        if self._handler_coroutine is not None:
            self._handler_coroutine.cancel()

    def _abort(self) -> None:
        self._socket_transport.abort()
        self.connection_lost(None)

    def _reset_timeout(self, duration: float | None = None) -> None:
        """Only moves the deadline. aiosmtpd would replace its timer for each command."""
        self._times_out_at = self.loop.time() + self._timeout_duration
        if self._timeout_handle is None:
            self._timeout_cb()

    def _timeout_cb(self) -> None:
        if (left := min(self._times_out_at - self.loop.time(), self._timeout_duration)) > 0:
            self._timeout_handle = self.loop.call_later(left, self._timeout_cb)
        else:
            self.end("421 4.4.2 The connection was idle or too slow")

    def pause_timeout(self) -> None:
        """Until the next reply, it is not the client for whom the connection waits."""
        self._times_out_at = math.inf

    def restart_timeout(self) -> None:
        self._reset_timeout()

    async def push(self, status: AnyStr) -> None:
        if self._is_ending or self.closed.done():
            return
        if isinstance(status, str):
            self.on_reply(status)
        try:
            await super().push(status)
        except OSError:
            self._abort()

    async def handle_exception(self, error: Exception) -> str:
        """aiosmtpd would reply with 500, on which a relay gives the message up."""
        if isinstance(error, TLSSetupException):
            self.on_reply("454 4.7.0 The TLS handshake failed")
        elif isinstance(error, OSError | asyncio.IncompleteReadError):
            self._abort()
        else:
            return str(await super().handle_exception(error))
        return ""

    def _getaddr(self, arg: str) -> tuple[str | None, str | None]:
        """Returns the address of MAIL or RCPT, and the parameters that are not ignored.

        aiosmtpd's parser takes a tenth of a message's CPU time, so plain addresses skip it.
        """
        plain = _PLAIN_PATH.fullmatch(arg)
        address, rest = (plain[1], plain[2]) if plain else self._unusual_address(arg)
        given = (rest or "").split()
        kept = (each for each in given if each.partition("=")[0].upper() not in _IGNORED_PARAMETERS)
        return address, " ".join(kept)

    def _unusual_address(self, arg: str) -> tuple[str | None, str | None]:
        """Also reads ``<Ada <ada@example.com>>`` and ``<ada@example.com.>``."""
        try:
            return super()._getaddr(_FINAL_DOT.sub(r"\1>", _NAMED_PATH.sub(r"\1", arg)))
        except (IndexError, AttributeError, RecursionError):  # from the standard library's parser
            return None, None

    async def check_helo_needed(self, helo: str = "HELO") -> bool:
        """A login and parameters also work after HELO, and without a greeting after STARTTLS."""
        assert self.session is not None
        self.session.extended_smtp = True
        return False

    @syntax("AUTH <mechanism>")
    async def smtp_AUTH(self, arg: str | None) -> None:
        """Keywords ignore case (RFC 5321, section 2.4), and .NET sends ``AUTH login``."""
        mechanism, *response = (arg or "").split() or [""]
        await super().smtp_AUTH(" ".join([mechanism.upper(), *response]))

    @syntax("DATA")
    async def smtp_DATA(self, arg: str | None) -> None:
        if not (self.envelope and self.envelope.rcpt_tos):
            await self.push("503 5.5.1 No recipient was accepted")
            return
        await self.push("354 End data with <CR><LF>.<CR><LF>")
        try:
            reply = await self.take_message(self._pieces())
        finally:
            self._set_post_data_state()
        self._reset_timeout()
        await self.push(reply)

    async def _pieces(self) -> AsyncIterator[bytes]:
        """Only CRLF, a dot and CRLF end a message, so no content can pass for a command."""
        tail = b"\r\n"
        while tail != _END:
            try:
                piece = await self._reader.readuntil(b".\r\n")
            except asyncio.LimitOverrunError as error:
                piece = await self._reader.read(error.consumed)
            tail = (tail + piece[-len(_END) :])[-len(_END) :]
            yield piece


def unstuffed(data: bytearray) -> bytes:
    """Returns the message in these pieces, without the dots that its client has added."""
    del data[-len(b".\r\n") :]
    return bytes(data).removeprefix(b".").replace(b"\n.", b"\n")
