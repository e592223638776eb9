"""One SMTP connection: its login, its envelope, and the reply to each message."""

import asyncio
import logging
import ssl
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from datetime import UTC, datetime
from socket import gethostname
from typing import Any, Final

from notify import errors
from notify.config.api_keys import ApiKey, find_key
from notify.core.labels import REQUIRED_LABEL
from notify.core.lifecycle.record import State
from notify.intake.accepting import Submission
from notify.intake.finished import FinishedEmail, MailLoop
from notify.intake.finished_limits import MAX_EMAIL_BYTES, MAX_RECIPIENTS, too_large
from notify.intake.permissions import checked_recipient
from notify.runtime.telemetry.logs import recurring
from notify.web.api.grouping import GroupCommit
from notify.web.finished import accept_relayed
from notify.web.services import Services
from notify.web.smtp.aiosmtpd_internals import AuthResult, SubmissionProtocol, unstuffed

log = logging.getLogger(__name__)

LOGIN_SECONDS: Final = 30.0
IDLE_SECONDS: Final = 300.0
"""For each command, and for the whole of a message."""
MAX_FAILED_LOGINS: Final = 3
LARGE_BYTES: Final = 262_144
"""A connection reads more of a message only while it has one of the server's places for that."""
SHUTTING_DOWN: Final = "421 4.3.2 Notify is shutting down; try again"
_LOG_IN: Final = "530 5.7.0 Log in with an API key as the password"
# The texts of outages name servers and files, so they are only logged.
_OUTAGES: Final = {
    errors.ConfigError: "451 4.3.5 The email channel is misconfigured; see notify config check",
    errors.Unroutable: "451 4.3.5 The queue does not exist; see notify queues declare",
    errors.QueueDown: "451 4.3.0 The queue is down",
    errors.QueueFull: "451 4.3.1 The queue is full",
    errors.NotifyError: "451 4.3.0 RabbitMQ has not confirmed the message",
}
_SUBJECTS: Final = {
    "mime": "The message",
    "notification": "The message",
    "recipients": "The envelope",
    "sender": "From",
}
_NOT_ARRIVING: Final = frozenset(
    (State.FAILED, State.UNDELIVERED, State.UNKNOWN, State.CANCELLED, State.SKIPPED)
)


class SmtpSession(SubmissionProtocol):
    """``starttls`` is offered if given. With ``needs_starttls``, no login comes before it."""

    def __init__(
        self,
        services: Services,
        large_places: asyncio.Semaphore,
        groups: GroupCommit,
        *,
        starttls: ssl.SSLContext | None,
        needs_starttls: bool,
    ) -> None:
        super().__init__(
            _Hooks(self),
            hostname=gethostname(),
            ident="ESMTP Notify",
            data_size_limit=MAX_EMAIL_BYTES,
            enable_SMTPUTF8=True,
            tls_context=starttls,
            auth_require_tls=needs_starttls,
            authenticator=self._log_in,
            timeout=IDLE_SECONDS,
            loop=asyncio.get_running_loop(),
        )
        self._services, self._large_places, self._groups = services, large_places, groups
        self._failed_logins, self._application = 0, ""
        self._opened_at = self._replied_at = time.monotonic()
        self._is_accepting = False

    @property
    def idle_for(self) -> float:
        """For how many seconds the connection has been of no use; 0 during a message."""
        if not self._application:
            return time.monotonic() - self._opened_at
        is_sending = self._is_accepting or (self.envelope and self.envelope.mail_from)
        return 0.0 if is_sending else time.monotonic() - self._replied_at

    def end_unless_logged_in(self) -> None:
        if not self._application and self.idle_for > LOGIN_SECONDS:
            self.end(f"421 4.7.0 There was no login within {LOGIN_SECONDS:.0f} seconds")

    def stop(self, *, at_once: bool) -> None:
        """Ends the connection, but lets a message finish unless ``at_once``.

        One that is being published always gets its reply, or its client would send it again.
        """
        if not self._is_accepting and (at_once or self.idle_for):
            self.end(SHUTTING_DOWN)

    @property
    def _token(self) -> str:
        """STARTTLS begins a new session, and so forgets a login before it."""
        return (self.session and self.session.auth_data) or ""

    def _key(self) -> ApiKey | None:
        """Looks the key up for each message, because a connection can outlive it."""
        key = find_key(self._services.settings.api_keys, self._token)
        return key if key and not _key_problem(key) else None

    def _log_in(self, _: Any, __: Any, ___: Any, mechanism: str, login: Any) -> AuthResult:
        token = login.password.decode("latin-1").strip()
        keys = self._services.settings.api_keys
        key = find_key(keys, token)
        problem = _key_problem(key) if key else "The password is no API key, or a revoked one"
        if key and not problem:
            self._application = key.name
            return AuthResult(success=True, auth_data=token)
        if not key and find_key(keys, login.login.decode("latin-1").strip()):
            problem = "The API key must be the password, not the user name"
        return AuthResult(success=False, handled=False, message=f"535 5.7.8 {problem}")

    def on_reply(self, reply: str) -> None:
        """Many programs hide errors, so each refusal leaves a trace here."""
        self._replied_at = time.monotonic()
        if reply[:1] not in ("4", "5"):
            return
        self._services.metrics.smtp_replies.labels(self._application, reply[:3]).inc()
        peer = self.session and self.session.peer
        fields = recurring(
            application=self._application,
            client=peer[0] if isinstance(peer, tuple) else "",
            # aiosmtpd quotes an unknown command, which may be a password.
            reply=reply.partition(' command "')[0],
        )
        log.log(
            logging.WARNING if self._application else logging.INFO, "SMTP refusal", extra=fields
        )
        if reply.startswith("535"):
            self._failed_logins += 1
            if self._failed_logins >= MAX_FAILED_LOGINS:
                self.loop.call_soon(self.end, "421 4.7.0 Too many failed logins")

    def begin_message(self, address: str) -> str:
        """The address is ignored: bounces go to the provider's, and failures are dead letters."""
        if not self._key():
            return self._without_key()
        assert self.envelope is not None
        self.envelope.mail_from = address
        return "250 2.1.0 OK"

    def add_recipient(self, address: str) -> str:
        assert self.envelope is not None
        try:
            checked = checked_recipient("email", address, self._services.settings)
        except errors.InvalidNotification as error:
            return f"553 5.1.3 The recipient {error.problem}"
        # Libraries ignore a 452 for the surplus and report success, so DATA refuses them all.
        if len(self.envelope.rcpt_tos) <= MAX_RECIPIENTS:
            self.envelope.rcpt_tos.append(checked)
        return "250 2.1.5 OK"

    def _without_key(self) -> str:
        if self._token:
            return "530 5.7.0 The API key has expired, or was revoked"
        return _LOG_IN

    async def take_message(self, pieces: AsyncIterator[bytes]) -> str:
        async with AsyncExitStack() as held:
            try:
                content = await self._read(pieces, held)
                if not (key := self._key()):
                    return self._without_key()
                self._is_accepting = True
                self.pause_timeout()
                return await self._accept(content, key)
            except errors.NotifyError as error:
                return _reply_to(error)
            finally:
                self._is_accepting = False

    async def _read(self, pieces: AsyncIterator[bytes], held: AsyncExitStack) -> bytes:
        """Reads to the end even of a message that is too large, so that the reply is heard."""
        data, size = bytearray(), 0
        async for piece in pieces:
            if size <= LARGE_BYTES < size + len(piece):
                await held.enter_async_context(self._large_places)
                self.restart_timeout()
            size += len(piece)
            # A dot that the client has added does not count, and may be one of four bytes.
            if size <= MAX_EMAIL_BYTES * 4 // 3:
                data += piece
        if size > len(data):
            raise too_large(f"has more than {MAX_EMAIL_BYTES} bytes")
        return unstuffed(data)

    async def _accept(self, content: bytes, key: ApiKey) -> str:
        assert self.envelope is not None
        services = self._services
        if services.key_uses.is_due(id := self._token.split("_")[2]):
            self.loop.run_in_executor(None, services.key_uses.write, id, key.name)
        # A program that speaks SMTP rarely names categories, so its headers decide.
        labels = {REQUIRED_LABEL: "true"}
        email = FinishedEmail(content=content, recipients=self.envelope.rcpt_tos, labels=labels)
        submissions = await accept_relayed(services, key, email, self._groups)
        for each in submissions:
            each.state()
        services.metrics.smtp_replies.labels(key.name, "250").inc()
        if key.test:
            return "250 2.0.0 OK: not sent, because this is a test key"
        if any(each.was_stored for each in submissions):
            await self.loop.run_in_executor(None, services.repeats.look_up, submissions)
        return f"250 2.0.0 OK: queued as {submissions[0].id}{_remark_on_repeats(submissions)}"


class _Hooks:
    """aiosmtpd calls the methods of a handler that is not the protocol itself."""

    def __init__(self, session: SmtpSession) -> None:
        self._session = session

    async def handle_MAIL(self, _: Any, __: Any, ___: Any, address: str, options: Any) -> str:
        return self._session.begin_message(address)

    async def handle_RCPT(self, _: Any, __: Any, ___: Any, address: str, options: Any) -> str:
        return self._session.add_recipient(address)

    async def handle_exception(self, error: Exception) -> str:
        log.error("SMTP session failed", extra=recurring(), exc_info=error)
        return "451 4.3.0 Internal error; try again"


def _remark_on_repeats(submissions: Sequence[Submission]) -> str:
    """Names the states of the earlier copies if one has not arrived, since no new one is sent."""
    states = Counter(each.state() for each in submissions if each.was_stored)
    is_whole = states.total() == len(submissions)
    if _NOT_ARRIVING.isdisjoint(states):
        return " (a repeat)" if is_whole else ""
    share = "" if is_whole else f" for {states.total()} of {len(submissions)} recipients"
    named = [f"{n} {state}" if submissions[1:] else state for state, n in sorted(states.items())]
    return f" (a repeat{share}, not sent again; state: {', '.join(named)})"


def _key_problem(key: ApiKey) -> str | None:
    if key.expired(datetime.now(UTC)):
        return "The API key has expired"
    return None if "send" in key.scopes else "The API key lacks the scope send"


def _reply_to(error: errors.NotifyError) -> str:
    """Returns a temporary reply unless the same message would certainly be refused again."""
    match error:
        case errors.InvalidNotification():
            code = "552 5.3.4" if error.too_large else "554 5.6.0"
            code = "554 5.4.6" if isinstance(error, MailLoop) else code
            code = "554 5.5.3" if error.field == "recipients" else code
            subject = _SUBJECTS.get(error.field, f"{error.field}:")
            text = f"{subject} {error.problem}. Nobody got it"
        case errors.IdReused():
            code = "554 5.6.0"
            text = "This X-Notify-Id was used for another message, so this one was not sent"
        case errors.NotAllowed():
            code, text = "550 5.7.1", str(error)
        case errors.RateExceeded():
            code, text = "451 4.7.1", f"{error}; try again later"
        case _:
            log.warning("message not accepted", extra=recurring(problem=str(error)))
            reply = next(each for kind, each in _OUTAGES.items() if isinstance(error, kind))
            return f"{reply}; try again later"
    one_line = " ".join(text.split()).encode("ascii", "replace").decode()
    return f"{code} {one_line[:480]}"
