"""A vendor's API on loopback, which records the requests of Notify and of the vendor's SDK."""

import json
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from email import message_from_bytes
from email.message import Message
from pathlib import Path
from typing import Any

from notify.config import AttachmentSettings
from notify.config.profiles import shipped
from notify.config.receipts import ReceiptAddress
from notify.core.fields.attachments import Attachment
from notify.core.notification import Notification
from notify.providers import build_provider
from notify.providers.http.answers import lookup, read_body
from notify.providers.http.client import Response
from notify.providers.http_provider import HttpProvider
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.peers import Peer, read_request
from tests.support.providers.values import mail

RECEIPTS_TO = ReceiptAddress(
    generation="2", token="t0ken", url="https://n.example/receipts/p/t0ken?id=shop:7&generation=2"
)
PDF, PNG = b"%PDF-1.7\r\n\x00\xff--", b"\x89PNG\r\n\x1a\n"


@dataclass
class Seen:
    method: str
    target: str
    headers: Message
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass
class Vendor:
    """``respond`` returns a status, headers and a body, or None to close the connection."""

    url: str = ""
    seen: list[Seen] = field(default_factory=list)
    respond: Callable[[Seen], tuple[int, Mapping[str, str], str] | None] | None = None

    def answers(self, status: int, body: Any, **headers: str) -> None:
        text = body if isinstance(body, str) else json.dumps(body)
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        self.respond = lambda _: (status, {"Content-Type": "application/json"} | named, text)

    def serve(self, connection: socket.socket) -> None:
        head, _, body = read_request(connection).partition(b"\r\n\r\n")
        if not head:
            return
        line, _, fields = head.partition(b"\r\n")
        method, target, _ = line.decode().split()
        self.seen.append(seen := Seen(method, target, message_from_bytes(fields), body))
        if response := self.respond(seen):
            status, headers, text = response
            own = {"Content-Length": len(text.encode()), "Connection": "close"}
            lines = [f"{name}: {value}" for name, value in {**headers, **own}.items()]
            connection.sendall("\r\n".join([f"HTTP/1.1 {status} -", *lines, "", text]).encode())

    def provider(
        self,
        name: str,
        files: AttachmentSettings | None = None,
        secrets=(),
        ca_file=None,
        **values: str,
    ) -> HttpProvider:
        """The provider of a profile's contract, with this server as its API."""
        fixture = contract(name)
        changed = {
            "values": fixture["values"] | {"api": self.url} | values,
            "secrets": fixture["secrets"] | dict(secrets),
        }
        return build_provider(settings_of(name, fixture | changed, ca_file=ca_file), files)

    def both(self, *headers: str) -> tuple[Seen, Seen]:
        """Returns the last two requests, after comparing their method, target and these headers."""
        *_, ours, theirs = self.seen
        assert (ours.method, ours.target) == (theirs.method, theirs.target)
        for name in headers:
            assert ours.headers[name] == theirs.headers[name] is not None
        return ours, theirs


@contextmanager
def running_vendor(tls=None) -> Iterator[Vendor]:
    vendor = Vendor()
    with Peer(vendor.serve, tls) as peer:
        vendor.url = f"{'https' if tls else 'http'}://127.0.0.1:{peer.port}"
        yield vendor


def full_email(**changes: Any) -> Notification:
    """An email with every field that can go with copies."""
    values = {
        "id": "shop:7",
        "recipient": "ada@example.com",
        "recipient_name": "Ada Lovelace",
        "sender": "Billing <billing@example.org>",
        "reply_to": "Help <help@example.org>",
        "cc": ('"Babbage, Charles" <charles@example.com>', "mary@example.com"),
        "bcc": ("audit@example.org",),
        "headers": {"X-Order": "7", "References": "<6@example.org> <7@example.org>"},
        "subject": "Größe {id}",
        "body": "Grüße & 5 €",
        "html": '<p>Grüße</p><img src="cid:logo.png">',
        "attachments": (
            Attachment.from_bytes("invoice.pdf", PDF),
            Attachment.from_bytes("logo.png", PNG, inline=True),
        ),
    }
    return mail(**values | changes)


def has_rule(name: str, status: int, body: Any = "", **headers: str) -> bool:
    """Whether a profile has a rule of its own for this response."""
    text = body if isinstance(body, str) else json.dumps(body)
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    response = Response(status=status, headers=named, body=text.encode(), whole=True)
    answers = shipped(name).answers
    return lookup(answers.codes, status, read_body(response, answers)) is not None


def source_of(module: Any) -> str:
    return Path(module.__file__).read_text(encoding="utf-8")
