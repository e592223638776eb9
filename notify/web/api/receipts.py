"""``/receipts``: takes the providers' receipts, and answers once RabbitMQ has confirmed them.

Neither Redis nor the archive is asked, because some vendors wait less than a second. The archiver
finds out later which notification a receipt belongs to. STOP and START replies are queued too, and
are also applied in Redis at once, so that they work while the archiver is down.
"""

import logging
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import JSONResponse, PlainTextResponse

from notify.broker import Outgoing
from notify.broker.topology import RECEIPTS
from notify.config import AnyProvider
from notify.config.profiles import ReceiptSpec
from notify.config.receipts import ReceiptScope
from notify.core.receipts import DeliveryReceipt, encode_receipt
from notify.core.replies import Reply, encode_reply
from notify.errors import (
    ConfigError,
    ForgedReceipt,
    InvalidInput,
    LedgerUnavailable,
    PublishError,
    Unavailable,
)
from notify.providers.receipt_signatures import VendorRequest
from notify.providers.receipts import answer_handshake, authorize, read_events, read_receipt
from notify.providers.replies import read_reply
from notify.telemetry.logs import recurring
from notify.web.api.body_limits import RECEIPT_LIMITS
from notify.web.api.json_outline import outline_of
from notify.web.api.problems import ProblemError
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)
router = APIRouter(include_in_schema=False, max_body_size=RECEIPT_LIMITS.size)

# Seconds. Twilio and SNS wait 15 for an answer, and Twilio repeats a request only within them.
_CONFIRM_TIMEOUT: Final = 4.0
# A 401 must name a scheme (RFC 9110, 15.5.2). With "Basic", some providers would repeat at once.
_CHALLENGE: Final = {"WWW-Authenticate": "URL-Token"}


@router.api_route("/receipts/{name}/{token}", methods=["GET", "POST"])
async def take_receipts(name: str, token: str, request: Request, services: ServicesDep) -> Response:
    """Answers 200 also for a repeat or an unknown id, or the vendor would go on sending it."""
    settings, query = services.settings, request.scope["query_string"].decode("latin-1")
    # A stranger must not be able to invent labels, or to write into the log.
    names = {each.name for channel in settings.channels.values() for each in channel.providers}
    label = name if name in names else ""

    def refuse(result: str, error: Exception, response: Response) -> Response:
        services.metrics.receipt_requests.labels(label, result).inc()
        log.warning("receipt not taken", extra=recurring(provider=label, error=str(error)))
        return response

    try:
        scope, provider, spec = authorize(settings, name, token, query)
        sent = VendorRequest(
            url=f"{settings.receipts.url}/{name}/{token}{'?' if query else ''}{query}",
            headers=request.headers,
            body=await request.body(),
            received_at=datetime.now(UTC),
        )
        if (challenge := answer_handshake(sent, provider, spec)) is not None:
            return PlainTextResponse(challenge)
        await run_in_threadpool(_publish, services, sent, scope, provider, spec)
    except ForgedReceipt as error:
        # Postmark stops retrying after a 403, but not after a 401.
        response = (
            Response(None, 401, _CHALLENGE) if error.part == "secret" else Response(None, 403)
        )
        return refuse(f"wrong_{error.part}", error, response)
    except ProblemError as error:
        return refuse("unreadable", error, PlainTextResponse(str(error), 413))
    except InvalidInput as error:
        return refuse("unreadable", error, PlainTextResponse(str(error), 400))
    except (Unavailable, PublishError, ConfigError) as error:
        return refuse("unavailable", error, Response(None, 503, {"Retry-After": "5"}))
    services.metrics.receipt_requests.labels(label, "taken").inc()
    return (PlainTextResponse if isinstance(spec.answer, str) else JSONResponse)(spec.answer)


def _publish(
    services: Services,
    request: VendorRequest,
    scope: ReceiptScope,
    provider: AnyProvider,
    spec: ReceiptSpec,
) -> None:
    """Returns when all receipts in the request are confirmed, and counts its events."""
    if exceeded := RECEIPT_LIMITS.exceeded_by(outline_of(request.body)):
        raise ProblemError("too-large", f"the body has more than {exceeded}")
    events = read_events(request, provider, spec)
    now = request.received_at
    results = [
        read_reply(event, provider, scope, services.settings, now)
        or read_receipt(event, spec, scope, now)
        for event in events
    ]
    replies = [each for each in results if isinstance(each, Reply)]
    messages = [encode_receipt(each) for each in results if isinstance(each, DeliveryReceipt)]
    messages += map(encode_reply, replies)
    # This comes first because some vendors do not repeat a reply that RabbitMQ fails to take.
    with suppress(LedgerUnavailable):
        for reply in replies:
            services.stores.suppressions.apply_reply(reply)
    if len(messages) == 1:  # ``publish_many`` would take a connection for each request
        services.stores.publisher.publish(RECEIPTS, messages[0], timeout=_CONFIRM_TIMEOUT)
    else:
        items = (Outgoing(key=None, exchange=RECEIPTS, message=each) for each in messages)
        for published in services.stores.publisher.publish_many(items, timeout=_CONFIRM_TIMEOUT):
            if published.error is not None:
                raise published.error
    for result in results:
        if isinstance(result, Reply):
            state = "stop" if result.stop else "start"
        else:
            state = result.state if isinstance(result, DeliveryReceipt) else result
        services.metrics.receipt_events.labels(scope.channel, scope.provider, state).inc()
