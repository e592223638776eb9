"""What a provider says after it has taken a message: receipts for texts, bounces for mails."""

import json
import time
from base64 import b64decode
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from email import message_from_bytes, policy
from email.message import EmailMessage
from email.utils import formatdate
from http.client import HTTPConnection, HTTPException
from threading import Event, Thread
from typing import Final, NamedTuple
from urllib.parse import urlsplit
from uuid import uuid4

from notify.errors import InvalidInput
from notify.testing.sandbox.records import Received
from notify.testing.sandbox.whatsapp import reply_event, status_event

_TIMEOUT: Final = 10.0
_RETRY_EVERY: Final = 1.0
_RETRY_FOR: Final = 300.0


class PlannedReceipt(NamedTuple):
    """A receipt that is posted ``after`` so many seconds; a ``forged`` one has a wrong secret."""

    status: str
    code: str = ""
    after: float = 0.1
    forged: bool = False


RECEIPTS: Final[Mapping[str, tuple[PlannedReceipt, ...]]] = {
    "delivered": (PlannedReceipt("delivered"),),
    "undelivered": (PlannedReceipt("undelivered", "unreachable"),),
    "dead-number": (PlannedReceipt("undelivered", "unknown_subscriber"),),
    "opt-out": (PlannedReceipt("delivered"), PlannedReceipt("opted_out")),
    # The gateway posts this one before it answers the request.
    "early": (PlannedReceipt("delivered", after=0.0),),
    "late": (PlannedReceipt("pending"), PlannedReceipt("delivered", after=3.0)),
    "reordered": (PlannedReceipt("delivered"), PlannedReceipt("pending")),
    "doubled": (PlannedReceipt("delivered"), PlannedReceipt("delivered")),
    "contradicting": (PlannedReceipt("delivered"), PlannedReceipt("undelivered", "unreachable")),
    "forged": (PlannedReceipt("undelivered", "unknown_subscriber", forged=True),),
    "none": (),
}
"""The receipts that follow a text, by the name that ``Answer.receipts`` gives them."""


@dataclass(frozen=True, kw_only=True)
class PostedReceipt:
    """One attempt to post a receipt. ``answered`` is the HTTP status, None without an answer."""

    id: str
    recipient: str
    status: str
    code: str
    forged: bool
    at: float
    answered: int | None


class ReceiptSender:
    """Posts receipts for the profiles generic-http and whatsapp-cloud, until ``stopping`` is set.

    As vendors do, it repeats one that gets no answer or a 5xx: each second, for five minutes.
    """

    def __init__(self, stopping: Event) -> None:
        self._stopping = stopping
        self.posted: list[PostedReceipt] = []
        self.replies_urls: tuple[str, ...] = ()
        self.whatsapp_urls: tuple[str, ...] = ()
        # By channel, recipient and sender, or "" for any: the latest URL for replies and sender.
        self._latest: dict[tuple[str, str, str], tuple[str, str]] = {}

    def whatsapp_url(self, provider: str) -> str:
        """Returns the URL of this provider, or else of the first."""
        own = (each for each in self.whatsapp_urls if each.split("/")[-2:-1] == [provider])
        return next(own, next(iter(self.whatsapp_urls), ""))

    def reply(self, sender: str, text: str, fields: Mapping[str, object]) -> None:
        """Posts a reply to the number's latest message, or else through the first provider.

        The field ``to`` chooses among that message's senders, and ``channel`` may be "whatsapp".
        Raises ``InvalidInput`` unless it is taken.
        """
        channel = "whatsapp" if fields.get("channel") == "whatsapp" else "sms"
        urls = self.whatsapp_urls if channel == "whatsapp" else self.replies_urls
        wanted = str(fields.get("to") or "")
        latest = self._latest.get((channel, sender, ""), ("", ""))
        url, to = self._latest.get((channel, sender, wanted), latest)
        url, to = url if url in urls else next(iter(urls), ""), wanted or to
        body = {"type": "reply", "id": uuid4().hex, "from": sender, "text": text, **fields}
        if channel == "whatsapp":
            body = reply_event(sender, text, fields.get("button_payload"), to)
        elif to:
            body["to"] = to
        if not url.startswith("http://"):
            raise InvalidInput("no URL for replies is set; notify up sets it for its SMS provider")
        if (status := _post_json(url, body)) != 200:
            raise InvalidInput(f"the reply was not taken: {status or 'no response'}")

    def send(self, kind: str, url: str, text: Received, provider_id: str) -> None:
        """Begins to post the receipts of a text, each after the one before it was answered.

        Only ``early`` waits for its first attempt. A URL that is not ``http://`` gets nothing.
        """
        if not url.startswith("http://"):
            return
        # A provider's URLs differ only in their last part.
        for each in self.whatsapp_urls if text.channel == "whatsapp" else self.replies_urls:
            if each.rpartition("/")[0] == url.rpartition("/")[0]:
                for sender in ("", text.sender):
                    self._latest[text.channel, text.recipient, sender] = each, text.sender
        tried = Event()

        def post_all() -> None:
            give_up = time.monotonic() + _RETRY_FOR
            for receipt in RECEIPTS[kind]:
                delay = receipt.after
                while not self._stopping.wait(delay) and time.monotonic() < give_up:
                    answered = self._post(receipt, url, text, provider_id)
                    tried.set()
                    if answered is not None and answered < 500:
                        break
                    delay = _RETRY_EVERY

        Thread(target=post_all, name="sandbox-receipts", daemon=True).start()
        if kind == "early":
            # Not for longer, or the client's deadline would pass while the receiver is slow.
            tried.wait(_RETRY_EVERY)

    def _post(
        self, receipt: PlannedReceipt, url: str, text: Received, provider_id: str
    ) -> int | None:
        body = {"id": provider_id, "status": receipt.status}
        if receipt.code:
            body["code"] = receipt.code
        if text.channel == "whatsapp":
            body = status_event(text.recipient, text.id, receipt.status)
        at = time.time()
        answered = _post_json(url, body, forged=receipt.forged)
        self.posted.append(
            PostedReceipt(
                id=text.id,
                recipient=text.recipient,
                status=receipt.status,
                code=receipt.code,
                forged=receipt.forged,
                at=at,
                answered=answered,
            )
        )
        return answered


def _post_json(url: str, body: Mapping[str, object], *, forged: bool = False) -> int | None:
    """Returns the HTTP status, or None without a response. ``forged`` spoils the URL's secret."""
    try:
        parts = urlsplit(url)
        base, _, secret = parts.path.rpartition("/")
        target = f"{base}/{secret[::-1] if forged else secret}?{parts.query}"
        with closing(HTTPConnection(parts.netloc, timeout=_TIMEOUT)) as connection:
            headers = {"Content-Type": "application/json"}
            connection.request("POST", target, json.dumps(body).encode(), headers)
            with connection.getresponse() as response:
                return response.status
    except (OSError, HTTPException, ValueError):
        return None


def bounce(mail: Received, reply: str = "550 5.1.1 No such user") -> bytes:
    """Returns the delivery status notification (RFC 3464) for a mail that the sandbox accepted.

    ``reply`` is what the next server answered, with an enhanced status code. A 4xx reports that
    the mail is delayed, a 5xx that it has failed.
    """
    original = message_from_bytes(b64decode(mail.raw), policy=policy.SMTPUTF8)
    report = EmailMessage(policy.SMTPUTF8)
    report["From"] = "Mail Delivery System <MAILER-DAEMON@localhost>"
    report["To"] = original["From"]
    report["Date"] = formatdate()
    report["Subject"] = "Delivery status notification"
    report["Auto-Submitted"] = "auto-replied"
    report.set_content(f"Your mail has not reached {mail.recipient}: {reply}")
    status = (
        "Content-Type: message/delivery-status\n\n"
        "Reporting-MTA: dns; localhost\n\n"
        f"Final-Recipient: rfc822; {mail.recipient}\n"
        f"Action: {'delayed' if reply.startswith('4') else 'failed'}\n"
        f"Status: {reply.split()[1]}\n"
        f"Diagnostic-Code: smtp; {reply}\n"
    )
    report.make_mixed()
    report.attach(message_from_bytes(status.encode(), policy=policy.SMTPUTF8))
    report.add_attachment(original)
    report.replace_header("Content-Type", "multipart/report; report-type=delivery-status")
    return report.as_bytes()
