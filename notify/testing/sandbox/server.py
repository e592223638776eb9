"""The sandbox as a whole: both servers, one script, one record."""

import os
from contextlib import ExitStack
from pathlib import Path
from socket import SOMAXCONN, create_server, socket
from typing import Self

from notify.errors import Unavailable
from notify.testing.sandbox.answers import ACCEPT, Answer, AnswerScripts
from notify.testing.sandbox.gateway import Gateway
from notify.testing.sandbox.mailserver import MailServer
from notify.testing.sandbox.receipts import PostedReceipt
from notify.testing.sandbox.records import Received, RequestLog, wait_for_items


class Sandbox:
    """A local SMS, webhook, push and mail gateway with scripted answers; runs while entered."""

    def __init__(
        self,
        record: Path | None = None,
        http_port: int = 0,
        smtp_port: int = 0,
        sync: bool = False,
        *,
        host: str = "127.0.0.1",
    ) -> None:
        self.host = host
        self._record = record
        self._ports = http_port, smtp_port
        self._sync = sync
        self._scripts = AnswerScripts()
        self._running = ExitStack()

    def __enter__(self) -> Self:
        http_port, smtp_port = self._ports
        with ExitStack() as starting:
            self._log = RequestLog(self._record, sync=self._sync)
            starting.callback(self._log.close)

            mail = MailServer(_listen(self.host, smtp_port), self._scripts, self._log)
            mail.start()
            starting.callback(mail.close)
            self.smtp_port = mail.port

            listening = _listen(self.host, http_port)
            self.http_url = f"http://{self.host}:{listening.getsockname()[1]}"
            self._gateway = Gateway(listening, self._scripts, self._log, self.smtp_port)
            starting.callback(self._gateway.close)
            starting.callback(self._log.release)
            self._running = starting.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    def drain(self, *, grace: float = 0.0) -> None:
        """Takes no further HTTP connection; returns when all requests are answered.

        An open connection is closed after its next notification, or after ``grace`` seconds.
        """
        self._gateway.drain(grace)

    def script(self, recipient: str, *answers: Answer, then: Answer = ACCEPT) -> None:
        """Answers a recipient's requests with these, one after the other, ``then`` with the last.

        A recipient is a phone number, a mail address, the path of a webhook, a device's address, or
        one of ``EVERYONE``, ``HTTP_CONNECTION`` and ``SMTP_CONNECTION``.
        """
        self._scripts.script(recipient, answers, then)

    def received(self, recipient: str | None = None) -> list[Received]:
        """Returns what was received, in order of arrival."""
        return self._log.received(recipient)

    def receipts(self, id: str | None = None) -> list[PostedReceipt]:
        """Returns each attempt to post a receipt, for one notification or for all."""
        return [each for each in self._gateway.receipts.posted if id in (None, each.id)]

    def post_replies_to(self, url: str, *others: str) -> None:
        """Sets where ``reply`` posts: the URLs that ``notify providers receipts`` prints.

        A reply goes to the provider of the number's latest SMS, or else to the first.
        """
        self._gateway.receipts.replies_urls = (url, *others)

    def post_whatsapp_to(self, url: str, *others: str) -> None:
        """Like ``post_replies_to``, for WhatsApp's receipts and replies."""
        self._gateway.receipts.whatsapp_urls = (url, *others)

    def reply(self, sender: str, text: str, **fields: str | int) -> None:
        """Answers an SMS as the number ``sender``. Returns when Notify has taken the reply.

        ``fields`` are further fields of the event, such as ``to`` and ``has_media``. With
        ``channel="whatsapp"``, the reply comes by WhatsApp.
        """
        self._gateway.receipts.reply(sender, text, fields)

    def wait_for(
        self, count: int, timeout: float, recipient: str | None = None, accepted_only: bool = True
    ) -> list[Received]:
        """Returns what matches once there is enough of it, or raises TimeoutError."""
        return wait_for_items(self._log.page, count, timeout, recipient, accepted_only)

    def clear(self) -> None:
        """Forgets what was received. Scripts stay, and so does the record file."""
        self._log.clear()


def _listen(host: str, port: int) -> socket:
    """Listens on a port; 0 takes a free one."""
    try:
        return create_server((host, port), backlog=SOMAXCONN)
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        raise Unavailable(f"cannot listen on {host}:{port}: {reason}") from error
