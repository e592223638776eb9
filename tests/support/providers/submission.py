"""aiosmtpd's own server, which takes email only after STARTTLS and a login."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from mailbox import Maildir
from pathlib import Path

from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox
from aiosmtpd.smtp import AuthResult

from notify.local.servers.ports import choose
from tests.support.providers.peers import make_certificate, server_side

PASSWORD = 'pa$$ "word" ${X} #7'


@dataclass(frozen=True)
class Submission:
    port: int
    certificate: Path
    mails: Maildir

    @property
    def options(self) -> list[str]:
        """For ``notify providers add smtp``, except the password."""
        values = ("host=127.0.0.1", f"port={self.port}", "username=shop", "sender=shop@example.com")
        return [f"--set={each}" for each in (*values, f"ca_file={self.certificate}")]


def _authenticate(server, session, envelope, mechanism, given) -> AuthResult:
    return AuthResult(success=tuple(given) == (b"shop", PASSWORD.encode()), handled=False)


@contextmanager
def submission_server(folder: Path) -> Iterator[Submission]:
    certificate, key = make_certificate(folder)
    controller = Controller(
        Mailbox(folder / "mail"),
        hostname="127.0.0.1",
        port=choose(["smtp"])["smtp"],
        server_hostname="mail.test",
        ready_timeout=60,
        tls_context=server_side(certificate, key),
        require_starttls=True,
        auth_required=True,
        authenticator=_authenticate,
    )
    controller.start()
    try:
        yield Submission(controller.port, certificate, Maildir(folder / "mail"))
    finally:
        controller.stop()
