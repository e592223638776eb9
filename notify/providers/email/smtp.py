"""The mail provider: sends with ``smtplib``, and tracks how far it got when something fails.

A mail reuses a pooled connection if that still responds, and opens a new one otherwise. One
deadline covers everything: name lookup, connecting, TLS, login, and a server that sends or reads
only a byte at a time.

Many servers limit what one connection may carry. If a reused connection fails in a way that such a
limit explains, and the mail cannot have been accepted, the same attempt continues on a new one.

If the server offers PIPELINING (RFC 2920), the commands before the content travel together, so a
mail takes two round trips instead of five. The content is written only after all their replies.
"""

import errno
import json
import os
import re
import smtplib
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from datetime import UTC, datetime
from threading import Lock, Thread
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

import certifi

from notify.config import AttachmentSettings
from notify.config.certificates import tls_reason, verifying_context
from notify.config.providers import SmtpProvider
from notify.config.receipts import ReceiptAddress
from notify.core.copies import LeftOut
from notify.core.notification import Notification
from notify.core.outcomes import (
    Accepted,
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
    drop_tracebacks,
)
from notify.core.time.lifetimes import has_expired
from notify.providers.email.message import Mail, MailComposer
from notify.providers.email.smtp_hints import NO_STARTTLS, connection_hint, login_hint
from notify.providers.email.smtp_replies import (
    SmtpStage,
    connection_failure,
    is_reusable_after,
    may_concern_connection,
    queue_id,
    readable,
    refusal,
)
from notify.providers.email.smtplib_internals import OwnSocketSMTP
from notify.providers.failures import login_failure
from notify.providers.redaction import excerpt, private_to

if TYPE_CHECKING:
    from notify.providers.http.tokens import TokenCache

# Servers close a connection that is idle for a few minutes.
MAX_IDLE: Final = 60.0
_MAX_REPLY: Final = 100_000
# A chunk fits one TLS record, so that Python's timeout covers all of it.
_CHUNK: Final = 16_384
_Command = tuple[SmtpStage, str]
_PROBE: Final = SmtpStage.CONNECT, "rset"
_DATA: Final = SmtpStage.DATA, "DATA"
_SENDGRID: Final = "X-SMTPAPI"
# Each vendor gets all of these, because a relay may hide which one sends the email.
_NO_CLICK_TRACKING: Final = {
    "X-Mailgun-Track-Clicks": "no",
    "X-PM-TrackLinks": "None",
    _SENDGRID: '{"filters": {"clicktrack": {"settings": {"enable": 0}}}}',
}


class MailProvider:
    """Hands mails to one server. Used by many threads at once."""

    def __init__(
        self, settings: SmtpProvider, attachments: AttachmentSettings | None = None
    ) -> None:
        self.name = settings.name
        self._profile = settings.receipts
        self._headers = {} if settings.click_tracking else _NO_CLICK_TRACKING
        self._composer = MailComposer(
            settings, attachments or AttachmentSettings(), obeys_envelope=settings.obeys_envelope
        )
        self._pool = SmtpPool(settings, self._composer.domain)

    def send(
        self,
        notification: Notification,
        *,
        deadline: float,
        receipts_to: ReceiptAddress | None = None,
    ) -> Accepted:
        """Hands one mail over. Raises ``DeliveryFailure``."""
        # A vendor that rewrites a secret link would store it.
        headers = _NO_CLICK_TRACKING if notification.is_secret else self._headers
        if receipts_to and self._profile:
            headers = _merged(headers, self._profile.headers_for(notification.id, receipts_to))
        # A reply can quote these only once the mail has been composed.
        recipient = subject = ""
        own_sender = False

        def hand_over(connection: SmtpConnection) -> Accepted:
            nonlocal recipient, subject, own_sender
            eight_bit = connection.has_extn("8bitmime")
            email = self._composer.prepare(notification, headers)
            if email.copies and not connection.takes_utf8_addresses:
                email = email.with_ascii_copies()
            mail = self._composer.write(email, datetime.now(UTC), eight_bit=eight_bit)
            recipient, subject = mail.recipient, notification.subject or ""
            own_sender = email.has_own_sender
            code, text, refused_copies = connection.deliver(mail)
            left_out = (*email.left_out, *(_left_out(*each) for each in refused_copies.items()))
            return Accepted(
                provider=self.name, provider_id=queue_id(text), code=str(code), left_out=left_out
            )

        def as_failure(refused: SmtpRefusal) -> DeliveryFailure:
            failure = refusal(
                refused.stage,
                refused.code,
                refused.text,
                recipient=recipient,
                subject=subject,
                own_sender=own_sender,
            )
            # A refusal at RCPT is the recipient's: that of a copy does not end the conversation.
            failure.about_recipient = refused.stage is SmtpStage.RCPT
            failure.offered = refused.stage is SmtpStage.DOT
            token = receipts_to.token if receipts_to else ""
            # The server got the recipient with an ASCII domain, so redact that spelling too.
            private = private_to(notification, (*refused.secrets, recipient, token))
            failure.answer = excerpt(readable(refused.text).encode(), private)
            return failure

        try:
            return self._pool.lend(hand_over, deadline)
        except SmtpRefusal as refused:
            # A variable that held the failure would form a cycle with it, and keep the mail.
            raise as_failure(refused) from None
        except DeliveryFailure as unanswered:
            unanswered.offered = isinstance(unanswered, UnknownOutcome)
            raise

    def close(self) -> None:
        """Closes the idle connections."""
        self._pool.close()


def _merged(headers: dict[str, str], more: dict[str, str]) -> dict[str, str]:
    """Joins two sets of headers. SendGrid takes all its options in one, as a JSON object."""
    merged = headers | more
    if _SENDGRID in headers and _SENDGRID in more:
        with suppress(ValueError, TypeError):
            options = json.loads(headers[_SENDGRID]) | json.loads(more[_SENDGRID])
            merged[_SENDGRID] = json.dumps(options)
    return merged


def _left_out(address: str, refused: "SmtpRefusal") -> LeftOut:
    failure = refusal(refused.stage, refused.code, refused.text, recipient=address)
    return LeftOut(
        address=address,
        reason=failure.reason,
        code=failure.code,
        suppress=failure.suppress,
        is_deferred=isinstance(failure, TemporaryFailure) and not failure.suppress,
    )


class SmtpRefusal(Exception):
    """The server replied with an unexpected code.

    ``text`` must be redacted before it is kept: it may quote the mail, or the ``secrets`` with
    which we logged in.
    """

    def __init__(
        self, stage: SmtpStage, code: int, text: bytes | str, secrets: tuple[str, ...] = ()
    ) -> None:
        super().__init__(f"{code} at {stage}")
        self.secrets = secrets
        self.stage = stage
        self.code = code
        self.text = text if isinstance(text, str) else text.decode(errors="replace")
        self.may_concern_connection = may_concern_connection(stage, code, self.text)


class _Stale(Exception):
    """A connection that has been used before is dead or used up. Nothing was handed over."""


class SmtpPool:
    """A thread-safe pool of connections to one server. It grows with the concurrent mails."""

    def __init__(self, settings: SmtpProvider, sender_domain: str) -> None:
        self._settings = settings
        hostname = socket.gethostname()
        self._helo_name = hostname if "." in hostname and hostname.isascii() else sender_domain
        if settings.security == "none":
            # Loading the authorities takes time and memory. This context trusts nobody.
            self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        else:
            self._tls = verifying_context(settings.ca_file)
            # Some mail servers have their name only in the certificate's common name.
            self._tls.hostname_checks_common_name = True
            if settings.ca_file is None:
                self._tls.load_verify_locations(certifi.where())
        self._tokens: TokenCache | None = None
        if settings.oauth2 is not None:
            # The import is lazy, because it loads libcurl, which mail does not otherwise need.
            from notify.providers.http.tokens import access_tokens

            self._tokens = access_tokens(settings.oauth2)
        self._reset()

    def _reset(self) -> None:
        """Starts with an empty pool that belongs to this process."""
        self._pid = os.getpid()
        self._lock = Lock()
        # The most recently used connection is taken first, so that surplus ones expire.
        self._idle: deque[SmtpConnection] = deque()
        # In a garbage cycle, a socket could be finalized before the connection that closes it.
        weakref.finalize(self, _close_all, self._idle).atexit = False

    def lend(self, use: Callable[["SmtpConnection"], Accepted], seconds: float) -> Accepted:
        """Calls ``use`` with an open connection. Opening and using it must end within ``seconds``.

        If the connection fails, this raises ``TemporaryFailure`` when the mail was surely not
        taken, and ``UnknownOutcome`` when it may have been. A refusal raises ``SmtpRefusal``.
        """
        ends = monotonic() + seconds
        if idle := self._take_idle():
            # With little time left, a second try could turn a refusal into an unknown outcome.
            idle.ends, idle.replaceable_until = ends, ends - seconds / 2
            with suppress(_Stale):
                return self._lend(idle, use)
        new = SmtpConnection(self._settings, self._tls, self._helo_name, ends, self._tokens)
        return self._lend(new, use)

    def close(self) -> None:
        with self._lock:
            _close_all(self._idle)

    def _lend(
        self, connection: "SmtpConnection", use: Callable[["SmtpConnection"], Accepted]
    ) -> Accepted:
        ends = connection.ends
        try:
            if connection.sock is None:
                connection.open()
            return use(connection)
        except SmtpRefusal as refused:
            if connection.idle_since and refused.may_concern_connection:
                connection.reusable = False
                if connection.is_replaceable:
                    raise _Stale from None
            raise
        except OSError as error:
            if connection.is_replaceable and connection.stage is not SmtpStage.DOT:
                raise _Stale from None
            raise connection.failure(error, timed_out=monotonic() >= ends) from None
        finally:
            if connection.reusable and not has_expired(connection.opened):
                connection.idle_since = monotonic()
                with self._lock:
                    self._idle.append(connection)
            else:
                connection.close()

    def _take_idle(self) -> "SmtpConnection | None":
        if self._pid != os.getpid():
            # After a fork, the pooled connections belong to the parent. Only our copies close.
            _close_all(self._idle)
            self._reset()
        with self._lock:
            while self._idle and monotonic() - self._idle[0].idle_since > MAX_IDLE:
                self._idle.popleft().close()
            return self._idle.pop() if self._idle else None


class SmtpConnection(OwnSocketSMTP):
    """An SMTP connection with a deadline.

    ``ends`` is that deadline (monotonic), ``stage`` is the current step of the conversation, and
    ``reusable`` says whether the connection can carry another mail.
    """

    def __init__(
        self,
        settings: SmtpProvider,
        tls: ssl.SSLContext,
        helo_name: str,
        ends: float,
        tokens: "TokenCache | None",
    ) -> None:
        super().__init__(settings.host.strip("[]"), helo_name)
        self.ends = ends
        self.opened = monotonic()
        self.idle_since = 0.0
        self.replaceable_until = 0.0
        self._connected = self._greeted = False
        self.stage = SmtpStage.CONNECT
        self.reusable = False
        self._settings = settings
        self._tokens = tokens
        password = settings.password_file
        self._secrets: tuple[str, ...] = (password.get_secret_value(),) if password else ()
        self._tls = tls
        self._refused_logins: list[Exception] = []

    def __del__(self) -> None:
        self.close()

    @property
    def is_replaceable(self) -> bool:
        """Whether the connection was used before, and there is time to try a new one."""
        return monotonic() < self.replaceable_until

    def failure(self, error: OSError, *, timed_out: bool) -> DeliveryFailure:
        """Returns the failure that an error means at the current stage."""
        # smtplib wraps the socket's error in one of its own, which may quote the server.
        cause = error.__context__ if isinstance(error.__context__, OSError) else error
        hint = connection_hint(
            self._settings, cause, connected=self._connected, greeted=self._greeted
        )
        return connection_failure(
            self.stage,
            timed_out=timed_out,
            error=_describe(cause),
            tls=tls_reason(cause),
            hint=hint,
        )

    def open(self) -> None:
        """Connects, secures and logs in."""
        self._check(self.connect(self.host, self._settings.port))
        self._greeted = True
        self._greet()
        if self._settings.security == "starttls":
            self.stage = SmtpStage.TLS
            if not self.has_extn("starttls"):
                raise TemporaryFailure(Reason.TLS_FAILED, NO_STARTTLS)
            try:
                self.starttls(context=self._tls)
            except smtplib.SMTPResponseException as error:
                raise self._refusal(error.smtp_code, error.smtp_error) from None
            self._greet()
        if self._settings.username is not None:
            self.stage = SmtpStage.LOGIN
            self._log_in(self._settings.username)
        self.reusable = True

    def _log_in(self, username: str) -> None:
        """Logs in with the password or a token. A refused token is replaced once."""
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
            raise self._refusal(error.smtp_code, error.smtp_error) from None
        except smtplib.SMTPServerDisconnected:
            raise
        except (smtplib.SMTPException, ValueError):
            hint = login_hint(self._settings, self.esmtp_features)
            detail = f"no way to log in that both sides know; {hint}"
            raise login_failure(Reason.PROVIDER_DENIED, detail) from None
        finally:
            # ``login`` keeps a mechanism's refusal in a variable, even if the next one succeeds.
            while self._refused_logins:
                drop_tracebacks(self._refused_logins.pop())
        # The library takes 503 for "logged in already".
        if code != 235:
            raise self._refusal(code, text)

    def _xoauth2(self, username: str, token: str) -> tuple[int, bytes]:
        """https://developers.google.com/workspace/gmail/imap/xoauth2-protocol"""
        login = f"user={username}\x01auth=Bearer {token}\x01\x01"
        self._secrets = (*self._secrets, token, login)

        def answer(challenge: bytes | None = None) -> str:
            # A challenge describes a bad token; the server sends its refusal after our empty line.
            return login if challenge is None else ""

        return self.auth("XOAUTH2", answer)

    @property
    def takes_utf8_addresses(self) -> bool:
        """RFC 6531 requires servers with SMTPUTF8 to offer 8BITMIME too."""
        return self.has_extn("smtputf8") and self.has_extn("8bitmime")

    def deliver(self, mail: Mail) -> tuple[int, str, dict[str, SmtpRefusal]]:
        """Sends one mail. Returns the code and text of the final reply, and the refused copies.

        Raises ``PermanentFailure`` if the server's capabilities rule the mail out, and otherwise
        ``SmtpRefusal``, ``OSError`` or ``_Stale``.
        """
        options = self._mail_parameters(mail)
        self.reusable = False
        commands = [
            *([_PROBE] if self.idle_since else []),
            (SmtpStage.MAIL, f"MAIL FROM:<{mail.sender}>{options}"),
            (SmtpStage.RCPT, f"RCPT TO:<{mail.recipient}>"),
        ]
        refused_copies = {}
        if mail.copies:
            # A retry for the recipient would repeat the copies, so they wait for that reply.
            self._ask(commands)
            refused_copies = self._add_copies(mail.copies)
            self._ask([_DATA])
        else:
            self._ask([*commands, _DATA])
        # RFC 5321, 4.5.2. The content begins with a header, and has CRLF after each line.
        self.send(mail.content.replace(b"\n.", b"\n..") + b".\r\n")
        self._check(reply := self.getreply())
        self.reusable = True
        return reply[0], reply[1].decode(errors="replace"), refused_copies

    def _ask(self, commands: list[_Command]) -> None:
        """Sends the commands, together if the server allows it. The first refusal is raised."""
        if any("\r" in line or "\n" in line for _, line in commands):
            raise ValueError("a command must be one line")
        for group in [commands] if self.has_extn("pipelining") else [[each] for each in commands]:
            unsent = "".join(f"{line}\r\n" for _, line in group)
            for position, command in enumerate(group, 1):
                self.stage = command[0]
                if command is _PROBE:
                    self._probe(unsent)
                else:
                    code, text = self._exchange(unsent)
                    if not (code == 354 if command is _DATA else code // 100 == 2):
                        raise self._refusal(code, text, unanswered=group[position:])
                unsent = ""

    def _exchange(self, unsent: str) -> tuple[int, bytes]:
        if unsent:
            self.send(unsent)
        return self.getreply()

    def _probe(self, unsent: str) -> None:
        """Raises ``_Stale`` unless RSET succeeds.

        It gets half of the time, so that a silently dead connection leaves time for a new one.
        """
        ends, self.ends = self.ends, (monotonic() + self.ends) / 2
        try:
            if self._exchange(unsent)[0] != 250:
                raise _Stale
        except OSError:
            raise _Stale from None
        self.ends = ends

    def _skip_replies(self, commands: Sequence[_Command]) -> None:
        """Reads the replies to the commands behind a refused one. They change nothing about it.

        A server may answer 354 all the same. Closing the connection then ends that mail unsent.
        """
        try:
            for stage, _ in commands:
                self.reusable = self.reusable and is_reusable_after(stage, self.getreply()[0])
        except OSError:
            self.reusable = False

    def _add_copies(self, addresses: Sequence[str]) -> dict[str, SmtpRefusal]:
        """Names each copy to the server, and returns its refusals by address.

        Even a temporary refusal leaves the copy out of this mail, so that it does not delay the
        recipient's.
        """
        refused = {}
        for address in addresses:
            code, text = self.docmd("RCPT", f"TO:<{address}>")
            if code // 100 == 2:
                continue
            if not is_reusable_after(self.stage, code):
                raise self._refusal(code, text)
            refused[address] = SmtpRefusal(self.stage, code, text)
            if refused[address].may_concern_connection and self.is_replaceable:
                raise _Stale
        return refused

    def _mail_parameters(self, mail: Mail) -> str:
        """Returns the parameters of the MAIL command, checked against the server's capabilities."""
        options = ""
        size = len(mail.content)
        if self.has_extn("size"):
            limit = self.esmtp_features["size"]
            # RFC 1870: 0 for no limit.
            if re.fullmatch("[0-9]{1,20}", limit) and 0 < int(limit) < size:
                detail = f"the mail has {size} bytes, the server takes {limit}"
                raise PermanentFailure(Reason.REFUSED, detail)
            options += f" SIZE={size}"
        # A finished email's signed parts cannot be encoded for a server that lacks 8BITMIME.
        if self.has_extn("8bitmime") and not mail.content.isascii():
            options += " BODY=8BITMIME"
        if not all(map(str.isascii, (mail.recipient, *mail.copies))):
            if not self.takes_utf8_addresses:
                detail = "the server takes no addresses outside ASCII"
                raise PermanentFailure(Reason.RECIPIENT_REFUSED, detail)
            options += " SMTPUTF8"
        return options

    def _greet(self) -> None:
        self.stage = SmtpStage.HELLO
        reply = self.ehlo()
        # After a 421 the server closes the connection, so HELO is not worth trying.
        self._check(reply if reply[0] in (250, 421) else self.helo())

    def _check(self, reply: tuple[int, bytes]) -> None:
        """Raises ``SmtpRefusal`` unless the server has done what it was asked."""
        code, text = reply
        if code // 100 != 2:
            raise self._refusal(code, text)

    def _refusal(
        self, code: int, text: bytes | str, unanswered: Sequence[_Command] = ()
    ) -> SmtpRefusal:
        self.reusable = is_reusable_after(self.stage, code)
        self._skip_replies(unanswered)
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
        try:
            return super().auth(mechanism, in_utf8, initial_response_ok=initial_response_ok)
        except smtplib.SMTPAuthenticationError as error:
            self._refused_logins.append(error)
            raise

    # The following overrides limit each step of smtplib to the remaining time.

    def open_socket(self, host: str, port: int) -> socket.socket:
        """Connects to the first address that answers, giving each an equal share of the time."""
        addresses = _resolve(host, port, _remaining(self.ends))
        for position, (family, kind, protocol, _, address) in enumerate(addresses):
            opened = socket.socket(family, kind, protocol)
            try:
                opened.settimeout(_remaining(self.ends) / (len(addresses) - position))
                opened.connect(address)
                # The end of a mail must not wait for an acknowledgement of what came before.
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                opened.settimeout(_remaining(self.ends))
                break
            except OSError:
                opened.close()
                if position == len(addresses) - 1:
                    raise
        else:
            raise OSError("the host has no address")
        self._connected = True
        if self._settings.security != "tls":
            return opened
        self.stage = SmtpStage.TLS
        secured = self._tls.wrap_socket(opened, server_hostname=host)
        self.stage = SmtpStage.CONNECT
        return secured

    def send(self, s: Any) -> None:
        """Writes a command (which smtplib passes as text) or the mail (as bytes).

        The server cannot have accepted the mail until its last byte, the end of the final dot, is
        written.
        """
        if self.file is not None and self.file.unread:
            # The unread data would be mistaken for the reply to this command.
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
        """Reads the next reply, which must be complete by the deadline."""
        if self.file is None and self.sock is not None:
            self.file = _ReplyReader(self.sock)
        if self.file is not None:
            self.file.begin(self.ends)
        reply = super().getreply()
        if self.stage is SmtpStage.TLS and self.sock is not None:
            # The TLS handshake follows, and gets the remaining time.
            self.sock.settimeout(_remaining(self.ends))
        return reply


class _Utf8(str):
    """Credentials, which ``smtplib`` encodes as ASCII (python/cpython#73936) and servers want in
    UTF-8 (RFC 4616, section 2)."""

    def encode(self, encoding: str = "utf-8", errors: str = "strict") -> bytes:
        return super().encode("utf-8", errors)


class _ReplyReader:
    """The file from which ``smtplib`` reads replies, with a deadline and a size limit.

    smtplib drops it when TLS begins, so that earlier plaintext is not read as if it had come
    through TLS (RFC 3207).
    """

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._ends = 0.0
        self._allowed = 0
        self.unread = b""

    def begin(self, ends: float) -> None:
        """Sets the deadline (monotonic) and resets the size limit for the next reply."""
        self._ends = ends
        self._allowed = _MAX_REPLY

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


def _close_all(connections: deque[SmtpConnection]) -> None:
    while connections:
        connections.pop().close()


def _remaining(ends: float) -> float:
    """Returns the seconds until the deadline. Raises ``TimeoutError`` if it has passed."""
    remaining = ends - monotonic()
    if remaining <= 0:
        raise TimeoutError("the deadline has passed")
    return remaining


def _resolve(host: str, port: int, seconds: float) -> list[Any]:
    """Resolves a host within ``seconds``.

    A lookup cannot be interrupted, so it runs in a thread, which we abandon if it takes too long.
    """
    found: Future[list[Any]] = Future()

    def look_up() -> None:
        try:
            found.set_result(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except (OSError, ValueError):
            found.set_result([])

    Thread(target=look_up, name="lookup", daemon=True).start()
    if addresses := found.result(seconds):
        return addresses
    raise socket.gaierror("the name cannot be looked up")


def _describe(error: OSError) -> str:
    """Describes a connection error without naming host or content."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate not verified ({error.verify_code})"
    if isinstance(error, ssl.SSLError):
        return str(error.reason or "handshake broken off").lower()
    if isinstance(error, socket.gaierror):
        return "name lookup failed"
    if isinstance(error, TimeoutError):
        return "timed out"
    return errno.errorcode.get(error.errno or 0, "broken off")
