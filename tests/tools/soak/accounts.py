"""A mail server and an SMS gateway that check a secret, which can be rotated."""

import asyncio
import secrets
from collections import Counter
from contextlib import contextmanager

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from notify.local.servers.ports import choose
from tests.support.providers.contracts import answer_of
from tests.support.providers.peers import read_request


class Secret:
    def __init__(self, path):
        self.path = path
        self.rotate()

    def rotate(self):
        """Replaces the file, and at the same moment the only value that the server accepts."""
        new, value = self.path.with_suffix(".new"), secrets.token_hex(16)
        new.write_text(value)
        new.replace(self.path)
        self.value = value.encode()


class MailAccount:
    """The start of an address says how it fails: "full", "gone", "drop", or "slow"."""

    def __init__(self, password):
        self.password = password
        self.port = choose(["smtp"])["smtp"]
        self.accepted = Counter()
        self.emails_per_connection = 10

    @contextmanager
    def running(self, tls):
        options = {"tls_context": tls, "authenticator": self._log_in, "auth_required": True}
        controller = Controller(self, "127.0.0.1", self.port, ready_timeout=30, **options)
        controller.start()
        try:
            yield
        finally:
            controller.stop()

    def _log_in(self, server, session, envelope, mechanism, login):
        session.emails = 0
        return AuthResult(success=login.password == self.password.value, handled=False)

    async def handle_MAIL(self, server, session, envelope, address, options):
        session.emails += 1
        if session.emails > self.emails_per_connection:
            return "421 4.7.0 Closing the connection"
        envelope.mail_from = address
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        (address,) = envelope.rcpt_tos
        match address.partition("-")[0]:
            case "full":
                return "452 4.2.2 Mailbox full"
            case "gone":
                return "550 5.1.1 User unknown"
            case "drop":
                server.transport.abort()
                return "451 Never seen"
            case "slow":
                await asyncio.sleep(1)
        self.accepted[address] += 1
        return "250 OK"


class SmsAccount:
    def __init__(self, token):
        self.token = token
        self.accepted = 0

    def serve(self, connection):
        while request := read_request(connection):
            is_valid = self.token.value in request
            self.accepted += is_valid
            connection.sendall(answer_of({"status": 200 if is_valid else 401, "body": "{}"}))
