"""``/receipts``: takes the providers' receipts, and answers once RabbitMQ has confirmed them.

The archive is not asked, because some vendors wait less than a second. The archiver finds out later
which notification a receipt belongs to. STOP and START replies are queued too, and are also applied
in Redis at once, so that they work while the archiver is down. The texts of replies follow on their
own queue, so that a fault there holds up no STOP.

Redis is read only for tenants' accounts. Without an account's secret, only a STOP is believed, on
the URL's token alone.
"""

import logging
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from fastapi import APIRouter, FastAPI, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import JSONResponse, PlainTextResponse
from fastapi.routing import APIRoute

from notify.config import AnyProvider, ProfileProvider, Settings
from notify.config.profiles import ReceiptSpec, ReplySpec
from notify.config.providers import reports_clicks
from notify.config.receipts import ReceiptScope
from notify.core.directory.replies import Reply, ReplyText, encode_reply
from notify.core.lifecycle.receipts import DeliveryReceipt, encode_receipt
from notify.errors import (
    ConfigError,
    ForgedReceipt,
    InvalidInput,
    LedgerUnavailable,
    PublishError,
    Unavailable,
)
from notify.providers.receipts.addressees import Owner, providers_at_url
from notify.providers.receipts.reading import (
    IgnoredEvent,
    answer_handshake,
    authorize,
    read_click,
    read_events,
    read_receipt,
    reply_spec,
)
from notify.providers.receipts.replies import ReplyResult, UnreadableReply, read_reply
from notify.providers.receipts.signatures import VendorRequest
from notify.runtime.telemetry.logs import recurring
from notify.stores.broker import Outgoing
from notify.stores.broker.publisher import publish_outcome
from notify.stores.broker.topology import RECEIPTS, REPLIES
from notify.stores.reply_owners import bound_provider, find_owner
from notify.web.api.body_limits import RECEIPT_LIMITS
from notify.web.api.json_outline import outline_of
from notify.web.api.problems import ProblemError
from notify.web.services import Services

log = logging.getLogger(__name__)

# Seconds. Twilio and SNS wait 15 for an answer, and Twilio repeats a request only within them.
_CONFIRM_TIMEOUT: Final = 4.0
# A 401 must name a scheme (RFC 9110, 15.5.2). With "Basic", some providers would repeat at once.
_CHALLENGE: Final = {"WWW-Authenticate": "URL-Token"}
# A body up to this many bytes is read on the event loop, which is quicker than passing it on.
_SMALL_BODY: Final = 4096
# At the URL for replies, a request with one of these results may have been a STOP.
_REFUSED_REPLIES: Final = {
    "unreadable": UnreadableReply.FORMAT,
    "wrong_signature": UnreadableReply.SIGNATURE,
}
_Queued = DeliveryReceipt | Reply | ReplyText


class _PlainRoute(APIRoute):
    """Calls ``async def endpoint(request) -> Response`` without resolving any parameters."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        return self.endpoint


router = APIRouter(
    include_in_schema=False, max_body_size=RECEIPT_LIMITS.size, route_class=_PlainRoute
)


@router.api_route("/receipts/{name}/{token}", methods=["GET", "POST"])
async def take_receipts(request: Request) -> Response:
    """Answers 200 also for a repeat or an unknown id, or the vendor would go on sending it."""
    services: Services = request.app.state.services
    name, token = request.path_params["name"], request.path_params["token"]
    settings, query = services.settings, request.scope["query_string"].decode("latin-1")
    # A stranger must not be able to invent labels, or to write into the log.
    names = {each.name for channel in settings.channels.values() for each in channel.providers}
    label = name if name in names else ""
    replies: ReplySpec | None = None
    account: dict[str, str] = {}

    def refuse(result: str, error: Exception, response: Response) -> Response:
        services.metrics.receipt_requests.labels(label, result).inc()
        log.warning(
            "receipt not taken", extra=recurring(provider=label, error=str(error), **account)
        )
        if replies and result in _REFUSED_REPLIES:
            _report_unreadable(services, label, _REFUSED_REPLIES[result])
        return response

    try:
        scope, provider, spec = authorize(settings, name, token, query)
        account = {"tenant": scope.tenant} if scope.tenant else {}
        replies = None if scope.id else reply_spec(provider)
        sent = VendorRequest(
            url=f"{settings.receipts.url}/{name}/{token}{'?' if query else ''}{query}",
            headers=request.headers,
            body=await request.body(),
            received_at=datetime.now(UTC),
        )
        take = partial(_take_for_account if scope.tenant else _take, request.app, sent, scope, spec)
        challenge = await request.app.state.receipt_keys.call(scope.channel, provider, take)
        if challenge is not None:
            return PlainTextResponse(challenge)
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
    if replies and replies.xml_answer:
        return Response(replies.xml_answer, media_type="text/xml")
    return (PlainTextResponse if isinstance(spec.answer, str) else JSONResponse)(spec.answer)


async def _take_for_account(
    app: FastAPI,
    request: VendorRequest,
    scope: ReceiptScope,
    spec: ReceiptSpec,
    provider: AnyProvider,
) -> str | None:
    """Like ``_take``, at the URL of a tenant's account."""
    if not isinstance(provider, ProfileProvider):
        raise ForgedReceipt("secret")
    take, stores = partial(_take, app, request, scope, spec), app.state.services.stores
    try:
        bound = await run_in_threadpool(bound_provider, stores, provider, scope.tenant)
    except (ConfigError, LedgerUnavailable) as error:
        if spec.handshake is not None and not request.body:
            raise
        is_signed = spec.secret in provider.tenant_secrets
        return await take(provider, only_stops=is_signed, otherwise=error)
    return await take(bound or provider, only_stops=bound is None)


async def _take(
    app: FastAPI,
    request: VendorRequest,
    scope: ReceiptScope,
    spec: ReceiptSpec,
    provider: AnyProvider,
    *,
    only_stops: bool = False,
    otherwise: Exception | None = None,
) -> str | None:
    """Returns when all receipts in the request are confirmed, and counts its events.

    If the request only verifies the URL, it returns the response to that. With
    ``only_stops``, any other event is left out, and then ``otherwise`` is raised, if it is given.
    """
    if (challenge := answer_handshake(request, provider, spec)) is not None:
        return challenge
    services = app.state.services
    read = partial(_read, services, request, scope, provider, spec)
    # SNS's certificates and confirmations need requests of our own.
    is_quick = len(request.body) <= _SMALL_BODY and spec.format != "sns"
    results = (
        read()
        if is_quick and not _looks_up(services.settings, scope)
        else await run_in_threadpool(read)
    )
    is_incomplete = only_stops and any(map(_needs_signature, results))
    if is_incomplete:
        results = [IgnoredEvent.IGNORED if _needs_signature(each) else each for each in results]
    # This comes first because some vendors do not repeat a reply that RabbitMQ fails to take.
    if replies := [each for each in results if isinstance(each, Reply) and not each.receivers]:
        await run_in_threadpool(_apply_replies, services, replies)
    queued = [each for each in results if isinstance(each, _Queued)]
    for exchange in (RECEIPTS, REPLIES):
        if events := [each for each in queued if _exchange_of(each) == exchange]:
            kind = exchange, scope.channel, scope.provider
            await app.state.group_commit.join(kind, events, partial(_publish, services, exchange))
    if is_incomplete and otherwise:
        raise otherwise
    for result in results:
        if isinstance(result, ReplyText):  # another result stands for the same event
            continue
        if isinstance(result, Reply):
            state = "stop" if result.stop else "start"
        elif isinstance(result, UnreadableReply):
            _report_unreadable(services, scope.provider, result)
            state = IgnoredEvent.UNIDENTIFIED
        else:
            state = result.event if isinstance(result, DeliveryReceipt) else result
        name = result.provider if isinstance(result, Reply) else scope.provider
        services.metrics.receipt_events.labels(scope.channel, name, state).inc()
    return None


def _exchange_of(event: _Queued) -> str:
    return REPLIES if isinstance(event, ReplyText) and event.callback else RECEIPTS


def _looks_up(settings: Settings, scope: ReceiptScope) -> bool:
    """Whether a reply at this URL may need the index of tenants' numbers."""
    if scope.id or scope.tenant:
        return False
    providers = settings.channel(scope.channel).providers
    return any(each.has_accounts for each in providers) and any(
        each.has_accounts for each in providers_at_url(settings, scope.channel, scope.provider)
    )


def _needs_signature(result: DeliveryReceipt | ReplyResult) -> bool:
    if isinstance(result, Reply):
        return not result.stop
    return (
        result.keyword != "stop"
        if isinstance(result, ReplyText)
        else isinstance(result, DeliveryReceipt)
    )


def _read(
    services: Services,
    request: VendorRequest,
    scope: ReceiptScope,
    provider: AnyProvider,
    spec: ReceiptSpec,
) -> list[DeliveryReceipt | ReplyResult]:
    if exceeded := RECEIPT_LIMITS.exceeded_by(outline_of(request.body)):
        raise ProblemError("too-large", f"the body has more than {exceeded}")
    settings, now = services.settings, request.received_at
    takes_clicks = reports_clicks(provider)
    outage: LedgerUnavailable | None = None

    def find(providers: Sequence[ProfileProvider], numbers: Sequence[str]) -> Owner | None:
        """Waits for Redis only once, however many replies the request has."""
        nonlocal outage
        if outage is None:
            try:
                return find_owner(services.stores, scope.channel, providers, numbers)
            except LedgerUnavailable as error:
                outage = error
        raise outage

    results: list[DeliveryReceipt | ReplyResult] = []
    for event in read_events(request, provider, spec):
        if takes_clicks and (click := read_click(event, spec, scope, now, settings.links.url)):
            results.append(click)
            continue
        reply = read_reply(event, provider, scope, settings, now, find)
        results += reply or [read_receipt(event, spec, scope, now)]
    return results


def _report_unreadable(services: Services, provider: str, cause: UnreadableReply) -> None:
    services.metrics.unreadable_replies.labels(provider, cause).inc()
    log.warning("reply cannot be read", extra=recurring(provider=provider, cause=cause.value))


def _apply_replies(services: Services, replies: Iterable[Reply]) -> None:
    with suppress(LedgerUnavailable):
        for reply in replies:
            services.stores.suppressions.apply_reply(reply)


def _publish(services: Services, exchange: str, requests: Iterable[Iterable[_Queued]]) -> None:
    """Raises unless all events are confirmed. The vendor then repeats them, which does no harm."""
    messages = [
        encode_receipt(each) if isinstance(each, DeliveryReceipt) else encode_reply(each)
        for events in requests
        for each in events
    ]
    if len(messages) == 1:  # ``publish_many`` needs a connection to itself
        services.stores.publisher.publish(exchange, messages[0], timeout=_CONFIRM_TIMEOUT)
        return
    items = (Outgoing(key=None, exchange=exchange, message=each) for each in messages)
    for published in services.stores.publisher.publish_many(items, timeout=_CONFIRM_TIMEOUT):
        services.metrics.publishes.labels(publish_outcome(published.error)).inc()
        if published.error is not None:
            raise published.error
