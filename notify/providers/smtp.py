"""Hands mails to a mail server, with ``smtplib``, and knows how far it got when something fails.

A mail goes over a connection that was used before, if it still answers, else over a new one.
Everything together ends at the deadline: looking the name up, connecting, TLS, logging in, and a
server that sends or takes a byte now and then.
"""

import errno
import os
import re
import smtplib
import socket
import ssl
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from datetime import UTC, datetime
from threading import Lock, Thread
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

import certifi

from notify.config import AttachmentSettings
from notify.config.certificates import tls_reason, verifying
from notify.config.providers import SmtpProvider
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Receipt, TemporaryFailure
from notify.providers.mail_message import Mail, MailComposer
from notify.providers.redaction import excerpt, private_to
from notify.providers.smtp_replies import (
    SmtpStage,
    connection_failure,
    is_reusable_after,
    queue_id,
    readable,
    refusal,
)

if TYPE_CHECKING:
    from notify.providers.tokens import TokenCache

# Servers hang up on a connection that rests for some minutes.
MAX_IDLE: Final = 60.0
_LONGEST_REPLY: Final = 100_000
# What fits in one record of TLS, so that Python's timeout is for all of it.
_CHUNK: Final = 16_384


class MailProvider:
    """Hands mails to one server. Used by many threads at once."""

    def __init__(
        self, settings: SmtpProvider, attachments: AttachmentSettings | None = None
    ) -> None:
        self.name = settings.name
        self._composer = MailComposer(settings, attachments or AttachmentSettings())
        self._pool = SmtpPool(settings, self._composer.domain)

    def send(self, notification: Notification, *, deadline: float) -> Receipt:
        """Hand one mail over. Raises ``DeliveryFailure``."""
        # What a reply may quote.
        recipient = subject = ""
        try:
            with self._pool.connection(deadline) as connection:
                eight_bit = connection.has_extn("8bitmime")
                mail = self._composer.compose(notification, datetime.now(UTC), eight_bit=eight_bit)
                recipient, subject = mail.recipient, notification.subject or ""
                code, text = connection.deliver(mail)
        except SmtpRefusal as refused:
            failure = refusal(
                refused.stage, refused.code, refused.text, recipient=recipient, subject=subject
            )
            # The server was told the recipient with the domain in ASCII.
            private = private_to(notification, (*refused.secrets, recipient))
            failure.answer = excerpt(readable(refused.text).encode(), private)
            raise failure from None
        return Receipt(provider=self.name, provider_id=queue_id(text), code=str(code))


class SmtpRefusal(Exception):
    """The server answered with another code than the one hoped for.

    ``text`` is what it said, which may quote the mail: it must not be kept as it is, nor may
    ``secrets``, with which we logged in.
    """

    def __init__(
        self, stage: SmtpStage, code: int, text: bytes | str, secrets: tuple[str, ...] = ()
    ) -> None:
        super().__init__(f"{code} at {stage}")
        self.secrets = secrets
        self.stage = stage
        self.code = code
        self.text = text if isinstance(text, str) else text.decode(errors="replace")


class SmtpPool:
    """One server, and the connections to it that rest between two mails.

    There are as many as there were mails under way at once. Used by many threads.
    """

    def __init__(self, settings: SmtpProvider, sender_domain: str) -> None:
        self._settings = settings
        own = socket.gethostname()
        self._own_name = own if "." in own and own.isascii() else sender_domain
        self._tls = verifying(settings.ca_file)
        # Other people's servers may have their name as the common name only.
        self._tls.hostname_checks_common_name = True
        if settings.ca_file is None:
            self._tls.load_verify_locations(certifi.where())
        self._tokens: TokenCache | None = None
        if settings.oauth2 is not None:
            # It loads libcurl, which nobody else needs for mail.
            from notify.providers.tokens import access_tokens

            self._tokens = access_tokens(settings.oauth2)
        self._begin()

    def _begin(self) -> None:
        """No connection rests in this process yet."""
        self._process = os.getpid()
        self._lock = Lock()
        # The one used last is at the end, and taken first: the others may grow old.
        self._resting: deque[SmtpConnection] = deque()

    @contextmanager
    def connection(self, seconds: float) -> Iterator["SmtpConnection"]:
        """A connection that takes a mail; it and what is done with it end after ``seconds``.

        Raises ``TemporaryFailure`` where the connection failed and the mail was surely not taken,
        ``UnknownOutcome`` where it may have been, and ``SmtpRefusal``.
        """
        ends = monotonic() + seconds
        connection = self._take(ends)
        try:
            if connection.sock is None:
                connection.open()
            yield connection
        except OSError as error:
            # smtplib raises errors of its own, which quote the server, while it handles another.
            cause = error.__context__ if isinstance(error.__context__, OSError) else error
            raise connection_failure(
                connection.stage,
                passed=monotonic() >= ends,
                error=_described(cause),
                tls=tls_reason(cause),
            ) from None
        finally:
            if connection.reusable:
                connection.rests_since = monotonic()
                with self._lock:
                    self._resting.append(connection)
            else:
                connection.close()

    def _take(self, ends: float) -> "SmtpConnection":
        """A connection that rested and still answers, else one that is not open yet."""
        if self._process != os.getpid():
            # A fork: those are our parent's.
            self._begin()
        with self._lock:
            while self._resting and monotonic() - self._resting[0].rests_since > MAX_IDLE:
                self._resting.popleft().close()
            rested = self._resting.pop() if self._resting else None
        if rested is not None and rested.answers(ends):
            return rested
        if rested is not None:
            rested.close()
        return SmtpConnection(self._settings, self._tls, self._own_name, ends, self._tokens)


class SmtpConnection(smtplib.SMTP):
    """One connection.

    ``ends`` is when everything is over (monotonic), ``stage`` what is being done when something is
    raised, and ``reusable`` whether the connection is good for another mail.
    """

    def __init__(
        self,
        settings: SmtpProvider,
        tls: ssl.SSLContext,
        own_name: str,
        ends: float,
        tokens: "TokenCache | None" = None,
    ) -> None:
        # Without a name of ours the library would ask the resolver, and wait for it.
        super().__init__(local_hostname=own_name)
        self.ends = ends
        self.rests_since = 0.0
        self.stage = SmtpStage.CONNECT
        self.reusable = False
        self._settings = settings
        self._tokens = tokens
        password = settings.password_file
        self._secrets: tuple[str, ...] = (password.get_secret_value(),) if password else ()
        self._tls = tls
        # Whom TLS verifies: ``connect`` does not say it (python/cpython#80275).
        self._host = settings.host.strip("[]")

    def __del__(self) -> None:
        self.close()

    def open(self) -> None:
        """Connect, secure and log in."""
        self._check(self.connect(self._host, self._settings.port))
        self._greet()
        if self._settings.security == "starttls":
            self.stage = SmtpStage.TLS
            if not self.has_extn("starttls"):
                raise TemporaryFailure(Reason.TLS_FAILED, "STARTTLS not offered")
            try:
                self.starttls(context=self._tls)
            except smtplib.SMTPResponseException as error:
                raise self._refused(error.smtp_code, error.smtp_error) from None
            self._greet()
        if self._settings.username is not None:
            self.stage = SmtpStage.LOGIN
            self._log_in(self._settings.username)
        self.reusable = True

    def _log_in(self, username: str) -> None:
        """With the password, or with a token and, where that is refused, with a newer one."""
        try:
            if self._tokens is None:
                code, text = self.login(_Utf8(username), _Utf8(self._secrets[0]))
            elif "XOAUTH2" in self.esmtp_features.get("auth", "").upper().split():
                token = self._tokens.get(self.ends)
                try:
                    code, text = self._xoauth2(username, token.text)
                except smtplib.SMTPAuthenticationError as error:
                    if error.smtp_code != 535:
                        raise
                    token = self._tokens.get(self.ends, refused=token)
                    code, text = self._xoauth2(username, token.text)
            else:
                raise smtplib.SMTPNotSupportedError("XOAUTH2")
        except smtplib.SMTPResponseException as error:
            raise self._refused(error.smtp_code, error.smtp_error) from None
        except smtplib.SMTPServerDisconnected:
            raise
        except (smtplib.SMTPException, ValueError):
            detail = "no way to log in that both sides know"
            raise TemporaryFailure(Reason.PROVIDER_DENIED, detail) from None
        # The library takes 503 for "logged in already".
        if code != 235:
            raise self._refused(code, text)

    def _xoauth2(self, username: str, token: str) -> tuple[int, bytes]:
        """https://developers.google.com/workspace/gmail/imap/xoauth2-protocol"""
        login = f"user={username}\x01auth=Bearer {token}\x01\x01"
        self._secrets = (*self._secrets, token, login)

        def answer(challenge: bytes | None = None) -> str:
            # The server says what is wrong with a token, and refuses it when it got an empty line.
            return login if challenge is None else ""

        return self.auth("XOAUTH2", answer)

    def answers(self, ends: float) -> bool:
        """Whether a connection that rested is good for another mail, which ends then.

        One that died silently leaves half of the time for another.
        """
        self.ends = (monotonic() + ends) / 2
        self.stage = SmtpStage.CONNECT
        try:
            good = self.rset()[0] == 250
        except OSError:
            return False
        self.ends = ends
        return good

    def deliver(self, mail: Mail) -> tuple[int, str]:
        """Hand one mail over; the code and the text of the last reply.

        Raises ``PermanentFailure`` for a mail that the server has said it does not take,
        ``SmtpRefusal`` and ``OSError``.
        """
        options = self._options(mail)
        self.reusable = False
        self.stage = SmtpStage.MAIL
        self._check(self.docmd("MAIL", f"FROM:<{mail.sender}>{options}"))
        self.stage = SmtpStage.RCPT
        self._check(self.docmd("RCPT", f"TO:<{mail.recipient}>"))
        self.stage = SmtpStage.DATA
        try:
            reply = self.data(mail.content)
        except smtplib.SMTPDataError as error:
            raise self._refused(error.smtp_code, error.smtp_error) from None
        self._check(reply)
        self.reusable = True
        return reply[0], reply[1].decode(errors="replace")

    def _options(self, mail: Mail) -> str:
        """What is said of the mail with MAIL."""
        options = ""
        size = len(mail.content)
        if self.has_extn("size"):
            limit = self.esmtp_features["size"]
            # RFC 1870: 0 for no limit.
            if re.fullmatch("[0-9]{1,20}", limit) and 0 < int(limit) < size:
                detail = f"the mail has {size} bytes, the server takes {limit}"
                raise PermanentFailure(Reason.REFUSED, detail)
            options += f" SIZE={size}"
        if not mail.content.isascii():
            options += " BODY=8BITMIME"
        if not mail.recipient.isascii():
            # RFC 6531 has servers with SMTPUTF8 offer 8BITMIME too.
            if not (self.has_extn("smtputf8") and self.has_extn("8bitmime")):
                detail = "the server takes no addresses outside ASCII"
                raise PermanentFailure(Reason.RECIPIENT_REFUSED, detail)
            options += " SMTPUTF8"
        return options

    def _greet(self) -> None:
        self.stage = SmtpStage.HELLO
        reply = self.ehlo()
        # 421: it closes the connection, and has said why.
        self._check(reply if reply[0] in (250, 421) else self.helo())

    def _check(self, reply: tuple[int, bytes]) -> None:
        """Raises ``SmtpRefusal`` unless the server has done what it was asked."""
        code, text = reply
        if code // 100 != 2:
            raise self._refused(code, text)

    def _refused(self, code: int, text: bytes | str) -> SmtpRefusal:
        self.reusable = is_reusable_after(self.stage, code)
        return SmtpRefusal(self.stage, code, text, self._secrets)

    def auth(
        self,
        mechanism: str,
        authobject: Callable[..., Any],
        *,
        initial_response_ok: bool = True,
    ) -> tuple[int, bytes]:
        def answer(*challenge: bytes) -> str | None:
            text = authobject(*challenge)
            return None if text is None else _Utf8(text)

        in_utf8: Any = answer
        return super().auth(mechanism, in_utf8, initial_response_ok=initial_response_ok)

    # What follows gives the library's own steps the time that is left, and no more.

    def _get_socket(self, host: str, port: int, timeout: float | None) -> socket.socket:
        """A connection to the first address that answers; each has its share of the time."""
        addresses = _look_up(host, port, _remaining(self.ends))
        failure = OSError("the host has no address")
        for position, (family, kind, protocol, _, address) in enumerate(addresses):
            opened = socket.socket(family, kind, protocol)
            try:
                opened.settimeout(_remaining(self.ends) / (len(addresses) - position))
                opened.connect(address)
                # The end of a mail must not wait for an acknowledgement of what came before.
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                opened.settimeout(_remaining(self.ends))
                break
            except OSError as error:
                opened.close()
                failure = error
        else:
            raise failure
        if self._settings.security != "tls":
            return opened
        self.stage = SmtpStage.TLS
        secured = self._tls.wrap_socket(opened, server_hostname=host)
        self.stage = SmtpStage.CONNECT
        return secured

    def send(self, s: Any) -> None:
        """The library sends commands as text, and nothing but a mail as bytes.

        Nobody can have taken the mail before its last byte, which ends the final dot, has left.
        """
        if self.file is not None and self.file.unread:
            # It would be taken for the reply to what is sent now.
            raise smtplib.SMTPServerDisconnected("more replies than commands")
        data = memoryview(s.encode() if isinstance(s, str) else s)
        if not isinstance(s, str):
            self.stage = SmtpStage.CONTENT
        for start in range(0, len(data), _CHUNK):
            if self.sock is not None:
                self.sock.settimeout(_remaining(self.ends))
            super().send(data[start : start + _CHUNK])
        if not isinstance(s, str):
            self.stage = SmtpStage.DOT

    def getreply(self) -> tuple[int, bytes]:
        """The next reply, whose end is there in time."""
        if self.file is None and self.sock is not None:
            self.file = _Replies(self.sock)
        if self.file is not None:
            self.file.begin(self.ends)
        reply = super().getreply()
        if self.stage is SmtpStage.TLS and self.sock is not None:
            # For the handshake.
            self.sock.settimeout(_remaining(self.ends))
        return reply


class _Utf8(str):
    """Credentials, which ``smtplib`` encodes as ASCII (python/cpython#73936) and servers want in
    UTF-8 (RFC 4616, section 2)."""

    def encode(self, encoding: str = "utf-8", errors: str = "strict") -> bytes:
        return super().encode("utf-8", errors)


class _Replies:
    """What ``smtplib`` reads replies from.

    It drops this when TLS begins, so that what came before is not read as if it came through TLS
    (RFC 3207).
    """

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._ends = 0.0
        self._allowed = 0
        self.unread = b""

    def begin(self, ends: float) -> None:
        """The next reply must be there by then (monotonic), and have an end."""
        self._ends = ends
        self._allowed = _LONGEST_REPLY

    def readline(self, limit: int) -> bytes:
        while b"\n" not in self.unread and len(self.unread) < limit:
            self._connection.settimeout(_remaining(self._ends))
            received = self._connection.recv(8192)
            if not received:
                break
            self.unread += received
        line, newline, self.unread = self.unread.partition(b"\n")
        self._allowed -= len(line)
        if self._allowed < 0:
            raise OSError("the reply does not end")
        return line + newline

    def close(self) -> None:
        """The connection is closed by whoever opened it."""


def _remaining(ends: float) -> float:
    """Seconds until then. Raises ``TimeoutError`` if there are none."""
    remaining = ends - monotonic()
    if remaining <= 0:
        raise TimeoutError("the deadline has passed")
    return remaining


def _look_up(host: str, port: int, seconds: float) -> list[Any]:
    """The addresses of a host.

    A lookup cannot be interrupted: one that takes longer goes on in its own thread until the
    resolver gives up, and nobody waits for it.
    """
    found: Future[list[Any]] = Future()

    def look_up() -> None:
        try:
            found.set_result(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except Exception as error:
            found.set_exception(error)

    Thread(target=look_up, name="lookup", daemon=True).start()
    try:
        return found.result(seconds)
    except ValueError:
        raise socket.gaierror("the name cannot be looked up") from None


def _described(error: OSError) -> str:
    """What went wrong, in words that name neither host nor content."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate not verified ({error.verify_code})"
    if isinstance(error, ssl.SSLError):
        return str(error.reason or "handshake broken off").lower()
    if isinstance(error, socket.gaierror):
        return "name lookup failed"
    if isinstance(error, TimeoutError):
        return "timed out"
    return errno.errorcode.get(error.errno or 0, "broken off")
