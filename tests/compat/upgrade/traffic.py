"""Sends one notification of each kind in every round, and notes what must become of each."""

import re
import threading
import time
from base64 import b64decode, b64encode
from datetime import UTC, datetime, timedelta
from email import message_from_bytes, policy
from urllib.parse import urlsplit

from notify.testing.sandbox import Answer
from tests.support.workflows.shop import WAIT, Shop

ARRIVED = ("sent", "delivered")


class Traffic(threading.Thread):
    def __init__(self, shop: Shop, replies_path: str) -> None:
        super().__init__(daemon=True)
        self.shop, self.sandbox = shop, shop.deployment.sandbox
        self.rounds = 0
        self.error: BaseException | None = None
        self.states: dict[str, tuple[str, ...]] = {}
        """The final states that each id may have."""
        self.once: set[str] = set()
        """What the providers must accept exactly once."""
        self.undecided: set[str] = set()
        """What was already due when its opt-out was confirmed."""
        self.opted_out: dict[str, list[str]] = {}
        """By the kind of opt-out, what must not reach a provider."""
        self.items: list[int] = []
        self.inboxes: dict[str, str] = {}
        self._replies_path = replies_path
        self._unread_letters: dict[str, str] = {}
        self._stopping = threading.Event()

    def run(self) -> None:
        try:
            self.shop.store("reader")
            took = 0.0
            # On a busy machine it slows down, so that new processes get the time to start.
            while not self._stopping.wait(0.5 + 2 * min(took, 3)):
                began = time.monotonic()
                self._plain(self.rounds)
                self._finished_email(self.rounds)
                self._runs(self.rounds)
                self._conditions(self.rounds)
                self._opt_outs(self.rounds)
                self.rounds += 1
                took = time.monotonic() - began
        except BaseException as error:
            self.error = error

    def stop(self) -> None:
        self._stopping.set()
        self.join()

    def _arrives(self, id: str) -> None:
        self.once.add(id)
        self.states[id] = ARRIVED

    def _stopped(self, kind: str, id: str, record: str, *states: str) -> None:
        self.opted_out.setdefault(kind, []).append(id)
        self.states[record] = states

    def _plain(self, n: int) -> None:
        send = self.shop.send
        # The repeat goes to the other API.
        for _ in range(2):
            self._arrives(send(f"sms-{n}", "sms", _number(1, n), body="Hello"))
        self._arrives(send(f"mail-{n}", "email", f"m{n}@example.com", subject="Hi", body="Hello"))
        self.sandbox.script(_number(2, n), Answer(status=500))
        self._arrives(send(f"retried-{n}", "sms", _number(2, n), body="Hello"))
        due = (datetime.now(UTC) + timedelta(seconds=WAIT)).isoformat()
        self._arrives(send(f"later-{n}", "sms", _number(3, n), body="Hello", send_at=due))

    def _finished_email(self, n: int) -> None:
        # The repeat goes to the other API.
        for _ in range(2):
            for id in _send_finished_email(self.shop, n):
                self._arrives(id)

    def _conditions(self, n: int) -> None:
        """The number decides between the workflow's two steps."""
        person = self.shop.store(f"c{n}", sms=_number(7, n))
        for number, channel in enumerate(("email", "sms"), 1):
            id = self.shop.run(f"choice-{n}-{number}", "choice", person, number)
            self.states[id] = ("routed",)
            self._arrives(f"{id}:{channel}")

    def _runs(self, n: int) -> None:
        shop, person = self.shop, self.shop.store(f"p{n}", sms=_number(4, n))
        self.sandbox.script(_number(4, n), then=Answer(receipts="undelivered"))
        login = shop.run(f"login-{n}", "login", person)
        parcel = shop.run(f"parcel-{n}", "parcel", person)
        item = shop.run(f"comment-{n}", "comments", "reader", n)
        self._arrives(f"{login}:email")
        self._arrives(f"{parcel}:email")
        self.once.add(f"{login}:sms")
        self.states |= dict.fromkeys((login, parcel, item), ("routed",))
        self.states[f"{login}:sms"] = ("undelivered",)
        self.inboxes[person] = f"{parcel}:inbox"
        self.items.append(n)

    def _opt_outs(self, n: int) -> None:
        """Each is made at one API, and followed by a request to the other."""
        shop = self.shop
        shop.call("POST", "/v1/suppressions", {"channel": "sms", "recipient": _number(5, n)})
        id = shop.send(f"suppressed-{n}", "sms", _number(5, n), body="Hello")
        self._stopped("suppression", id, id, "failed")

        reply = {"type": "reply", "id": f"reply-{n}", "from": _number(6, n), "text": "STOP"}
        shop.call("POST", self._replies_path, reply)
        id = shop.send(f"stopped-{n}", "sms", _number(6, n), body="Hello")
        self._stopped("STOP", id, id, "failed")

        person, began = shop.store(f"q{n}"), time.monotonic()
        id = shop.run(f"unwanted-{n}", "parcel", person)
        shop.call("PATCH", f"/v1/people/{person}/preferences", {"news": {"email": False}})
        if time.monotonic() - began < WAIT - 1:
            self._stopped("preference, between two steps", f"{id}:email", id, "routed", "skipped")
        else:
            self.undecided.add(f"{id}:email")

        person = shop.store(f"r{n}")
        self._unread_letters[person] = f"{shop.run(f'letter-{n}', 'letter', person)}:email"
        self._arrives(self._unread_letters[person])
        self._unsubscribe()

    def _unsubscribe(self) -> None:
        for person in [*self._unread_letters]:
            for mail in self.sandbox.received(f"{person}@example.com")[:1]:
                del self._unread_letters[person]
                path = _unsubscribe_path(mail.raw)
                self.shop.call("POST", path, data={"List-Unsubscribe": "One-Click"})
                id = self.shop.run(f"unsubscribed-{person}", "letter", person)
                self._stopped("unsubscribe link", f"{id}:email", id, "skipped")


def _send_finished_email(shop: Shop, n: int) -> list[str]:
    """Returns the ids of its two recipients."""
    to = [f"f{n}@example.com", f"g{n}@example.com"]
    mime = f"From: shop@example.com\r\nTo: {', '.join(to)}\r\nSubject: Hi\r\n\r\nHello\r\n"
    body = {"id": f"finished-{n}", "recipients": to, "mime": b64encode(mime.encode()).decode()}
    return shop.call("POST", "/v1/emails", body).json()["ids"]


def _unsubscribe_path(raw_mail: str) -> str:
    header = message_from_bytes(b64decode(raw_mail), policy=policy.default)["List-Unsubscribe"]
    return urlsplit(re.findall(r"<(http.*?)>", header)[0]).path


def _number(kind: int, n: int) -> str:
    return f"+49170{kind}{n:06}"
