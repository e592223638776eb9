"""Stand-ins for Twilio and for a mail server, below the real profile and the real SMTP rules."""

import json
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple
from urllib.parse import parse_qsl, urlsplit

from notify.core.outcomes import Accepted, Reason, TemporaryFailure, UnknownOutcome
from notify.providers.email.smtp import SmtpRefusal
from notify.providers.email.smtp_replies import SmtpStage
from notify.providers.http.client import Response

# Seconds that a request takes.
LATENCY = 0.05


@dataclass(frozen=True)
class Accept:
    """The message is accepted. If its receipt has an ``error``, it does not arrive.

    ``receipt_after`` is None if no final receipt comes. An ``interim`` one comes at once.
    """

    error: int | None = None
    receipt_after: float | None = 2.0
    interim: bool = False


@dataclass(frozen=True)
class Http:
    status: int
    code: int | None = None
    retry_after: int | None = None


@dataclass(frozen=True)
class Slow:
    """The ``behavior`` takes so many seconds."""

    behavior: object
    seconds: float


@dataclass(frozen=True)
class Smtp:
    stage: str
    code: int
    text: str


CLOSED_PORT, NO_RESPONSE = "closed port", "no response"


class Request(NamedTuple):
    at: float
    provider: str
    id: str
    arrived: bool


class Vendors:
    """``behave(provider, notification)`` decides on each request. ``requests`` lists them all."""

    def __init__(self, site):
        self._site = site
        self.behave = lambda provider, notification: Accept()
        self.requests, self.last_request = [], {}

    def _respond(self, provider, notification):
        behavior, seconds = self.behave(provider, notification), LATENCY
        if isinstance(behavior, Slow):
            behavior, seconds = behavior.behavior, behavior.seconds
        arrived = isinstance(behavior, Accept) and behavior.error is None
        self.requests.append(Request(self._site.elapsed, provider, notification.id, arrived))
        self.last_request[notification.id] = self._site.elapsed
        self._site.sleep(seconds)
        if behavior == CLOSED_PORT:
            raise TemporaryFailure(Reason.CONNECTION_FAILED)
        if behavior == NO_RESPONSE:
            raise UnknownOutcome(Reason.DEADLINE_PASSED)
        return behavior

    def send_sms(self, request, deadline):
        provider = urlsplit(request.url).hostname.partition(".")[0]
        callback = dict(parse_qsl(request.body.decode()))["StatusCallback"]
        query = dict(parse_qsl(urlsplit(callback).query))
        id = query["id"]
        post = partial(self._site.post_receipt, provider, id, generation=query["generation"])
        behavior = self._respond(provider, self._site.submitted[id])
        if isinstance(behavior, Http):
            body = json.dumps({"code": behavior.code, "message": "No"}).encode()
            headers = {"retry-after": str(behavior.retry_after)} if behavior.retry_after else {}
            return Response(status=behavior.status, headers=headers, body=body, whole=True)
        status = "undelivered" if behavior.error else "delivered"
        receipt = {"MessageStatus": status, "ErrorCode": str(behavior.error or "")}
        if behavior.interim:
            self._site.at(0.3, post, {"MessageStatus": "sent"})
        if behavior.receipt_after is not None:
            self._site.at(behavior.receipt_after, post, receipt)
        body = json.dumps({"sid": f"SM{len(self.requests)}"}).encode()
        return Response(status=201, body=body, whole=True)

    def send_email(self, provider, notification):
        behavior = self._respond(provider, notification)
        if isinstance(behavior, Smtp):
            raise SmtpRefusal(SmtpStage(behavior.stage), behavior.code, behavior.text)
        return Accepted(provider=provider, code="250")
