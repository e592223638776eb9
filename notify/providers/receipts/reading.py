"""Reads a vendor's request as delivery receipts, as ``[receipts]`` in its profile describes.

``authorize`` checks the token in the URL, before any of the body is read. ``read_events`` checks
the vendor's signature and decodes the body, and ``read_receipt`` translates each event.

No text of the vendor's is kept. It may quote the recipient, whom we do not know here and so could
not redact; a receipt has the profile's words for its code instead.
"""

import hmac
import re
from collections.abc import Iterable
from datetime import UTC, datetime
from enum import StrEnum
from itertools import product
from typing import Any, Final
from urllib.parse import parse_qsl

from notify.config import AnyProvider, ProfileProvider, Settings, SmtpProvider
from notify.config.profiles import REASONS, ReceiptSpec, ReplySpec
from notify.config.receipts import ReceiptScope
from notify.config.zonenames import zone
from notify.core.channels import CHANNELS, has_phone_numbers
from notify.core.lifecycle.receipts import CLICK_CODE, DeliveryReceipt, ReceiptState
from notify.core.notification import ID_PATTERN
from notify.core.outcomes import DeliveryFailure, Reason
from notify.errors import ForgedReceipt, InvalidInput
from notify.formats.recipients import hash_recipient
from notify.providers.http.answers import (
    PROVIDER_ID,
    ParsedBody,
    first,
    lookup,
    read_parts,
    same_code,
)
from notify.providers.receipts.events import has_values, split_events
from notify.providers.receipts.reply_fields import decode_text, read_field
from notify.providers.receipts.signatures import CHECKS, VendorRequest
from notify.providers.receipts.smtp_reports import judge_report

_GENERATION: Final = re.compile(r"[1-9][0-9]{0,8}")
# An unlisted code or status is kept unless it could be a phone number, an address or a sentence.
_CODE: Final = re.compile(
    r"(?=.{1,64}$)(?!.*(?:[0-9][ -]?){7})[\w.:-]+(?: [\w.:-]+){0,2}", re.ASCII
)
_ONE_LINE: Final = re.compile(r"[ -~]{1,64}")
_ADDRESS: Final = re.compile(r"[^\r\n]{3,500}")
_ANY_TEXT: Final = re.compile(r".*", re.DOTALL)
_EARLIEST: Final = datetime(2000, 1, 1, tzinfo=UTC)
_CHALLENGE: Final = re.compile(r"[A-Za-z0-9._-]{1,256}")


class IgnoredEvent(StrEnum):
    """Why an authentic event is no receipt."""

    IGNORED = "ignored"
    """The profile lists it as ``ignored``, like the opening of an email."""
    UNIDENTIFIED = "unidentified"
    """It names no notification, or another one than its URL was made for."""
    OTHER_REPLY = "other_reply"
    """It is a recipient's reply, but neither a STOP nor a START."""


def authorize(
    settings: Settings, name: str, token: str, query: str
) -> tuple[ReceiptScope, AnyProvider, ReceiptSpec]:
    """Returns what the URL ``NAME/TOKEN?QUERY`` may speak of, its provider, and how to read it.

    The token also tells providers of the same name in different channels apart. Raises
    ``ForgedReceipt``, or ``ConfigError`` if the token is right and its channel's file is invalid.
    """
    # The first value of a name is ours: a vendor may append an "id" of its own.
    ours = dict(reversed(parse_qsl(query)))
    # A line break would move a part of the token's text into another field.
    id, generation, tenant = (
        ours.get(each, "").replace("\n", " ") for each in ("id", "generation", "tenant")
    )
    for channel, own in product(CHANNELS, dict.fromkeys((tenant, ""))):
        for scope in (
            ReceiptScope(channel, name, id, generation, own),
            ReceiptScope(channel, name, tenant=own),
        ):
            if not settings.receipts.allows(scope, token):
                continue
            settings.raise_if_invalid(channel)
            providers = settings.channel(channel).providers if channel in settings.channels else ()
            for provider in providers:
                spec = provider.receipt_spec
                if provider.name == name and spec and spec.format != "dsn":
                    return scope, provider, spec
    raise ForgedReceipt("secret")


def read_events(request: VendorRequest, provider: AnyProvider, spec: ReceiptSpec) -> list[Any]:
    """Returns the events in an authentic request. If SNS asks to confirm a subscription, it does.

    Raises ``ForgedReceipt``, ``InvalidInput``, or ``Unavailable`` if SNS cannot be reached.
    """
    key = provider.receipt_key
    try:
        if key is not None and not CHECKS[spec.check](request, key.get_secret_value()):
            raise ForgedReceipt("signature")
    except ValueError:  # the part with the signature cannot be read
        raise ForgedReceipt("signature") from None
    try:
        content = request.content(spec.format)
    except ValueError:
        raise InvalidInput(f"the body cannot be read as {spec.format}") from None
    if spec.format == "sns" and isinstance(provider, ProfileProvider | SmtpProvider):
        # Imported here: it is all that the API needs libcurl for.
        from notify.providers.receipts.sns import open_message

        event = open_message(content, provider, request.received_at)
        content = [event] if isinstance(event, dict) else []
    if (replies := reply_spec(provider)) and replies.charset:
        raw, charset = request.content(spec.format, "latin-1"), read_field(content, replies.charset)
        for name in raw.keys() & replies.text:
            content[name] = decode_text(raw[name].encode("latin-1"), charset)
    return split_events(content, spec)


def reply_spec(provider: AnyProvider) -> ReplySpec | None:
    """Returns how the provider's replies are read, if it can post any."""
    return provider.profile.replies if isinstance(provider, ProfileProvider) else None


def answer_handshake(
    request: VendorRequest, provider: AnyProvider, spec: ReceiptSpec
) -> str | None:
    """Returns the response to a vendor's verification of the URL, or None for any other request.

    Raises ``ForgedReceipt`` or ``InvalidInput``.
    """
    handshake = spec.handshake
    if handshake is None or request.body or not isinstance(provider, ProfileProvider):
        return None
    try:
        query = request.content("query")
    except ValueError:
        raise InvalidInput("the query cannot be read") from None
    secret = provider.secrets.get(f"{handshake.secret}_file")
    given = query.get(handshake.token, "").encode()
    if secret is None or not hmac.compare_digest(secret.get_secret_value().encode(), given):
        raise ForgedReceipt("signature")
    challenge: str = query.get(handshake.echo, "")
    if not _CHALLENGE.fullmatch(challenge):
        raise InvalidInput(f"{handshake.echo} must be 1 to 256 letters, digits or . _ -")
    return challenge


def read_receipt(
    event: Any, spec: ReceiptSpec, scope: ReceiptScope, now: datetime
) -> DeliveryReceipt | IgnoredEvent:
    """Translates one event, which may be any JSON value."""
    word = first(event, spec.state)
    if is_listed(event, word, (*spec.ignored, *spec.clicked)):
        return IgnoredEvent.IGNORED
    id, generation, provider_id = _identify(event, spec, scope)
    if not id and not provider_id:
        return IgnoredEvent.UNIDENTIFIED

    address = bare_address(_text(event, spec.recipient, _ADDRESS))
    state, failure, is_withheld = _read_outcome(event, word, spec, scope.channel, address)
    undelivered = state is ReceiptState.UNDELIVERED
    suppress = state is ReceiptState.OPTED_OUT or (undelivered and failure.suppress)
    unwanted = suppress or (undelivered and _is_unwanted(event, word, spec, failure))
    may_unsubscribe = suppress or (undelivered and scope.channel == "whatsapp")
    return DeliveryReceipt(
        channel=scope.channel,
        provider=scope.provider,
        state=state,
        at=read_time(first(event, spec.at), spec.zone, now),
        received_at=now,
        id=id or None,
        generation=int(generation) if id and generation else None,
        provider_id=provider_id or None,
        code=failure.code,
        reason=failure.reason.value if undelivered or is_withheld else "",
        detail=failure.detail,
        suppress=suppress,
        unsubscribe=may_unsubscribe and is_listed(event, word, spec.unsubscribes),
        unwanted=unwanted and has_phone_numbers(scope.channel),
        recipient_key=hash_recipient(scope.channel, address) if address else "",
        part=_text(event, spec.part, PROVIDER_ID),
        parts=read_parts(event, spec.parts),
        tenant=scope.tenant,
    )


def read_click(
    event: Any, spec: ReceiptSpec, scope: ReceiptScope, now: datetime, own_url: str | None
) -> DeliveryReceipt | None:
    """Translates a click. Returns None for any other event, and for a link below ``own_url``.

    Who opens their preferences or unsubscribes has shown no interest in the email. No link is kept,
    because even its path may be a secret.
    """
    id, generation, provider_id = _identify(event, spec, scope)
    if not (is_listed(event, first(event, spec.state), spec.clicked) and (id or provider_id)):
        return None
    if own_url and _text(event, spec.link, _ANY_TEXT).startswith(f"{own_url}/"):
        return None
    address = bare_address(_text(event, spec.recipient, _ADDRESS))
    return DeliveryReceipt(
        channel=scope.channel,
        provider=scope.provider,
        state=ReceiptState.UNLISTED,
        code=CLICK_CODE,
        at=read_time(first(event, spec.at), spec.zone, now),
        received_at=now,
        id=id or None,
        generation=int(generation) if id and generation else None,
        provider_id=provider_id or None,
        recipient_key=hash_recipient(scope.channel, address) if address else "",
        tenant=scope.tenant,
    )


def _identify(event: Any, spec: ReceiptSpec, scope: ReceiptScope) -> tuple[str, str, str]:
    """Returns the id, the generation and the provider's id that an event names; any may be "".

    All are "" if it names another notification than its URL was made for.
    """
    id = _text(event, spec.id, ID_PATTERN)
    if not scope.id:
        return id, _text(event, spec.generation, _GENERATION), _provider_id(event, spec)
    # The token does not cover the provider's id, which could be that of another notification.
    return (scope.id, scope.generation, "") if id in ("", scope.id) else ("", "", "")


def _read_outcome(
    event: Any, word: Any, spec: ReceiptSpec, channel: str, address: str
) -> tuple[ReceiptState, DeliveryFailure, bool]:
    """Returns an event's state, its explanation, and whether an opt-out withheld the message."""
    states = (s for s, words in spec.states.items() if any(same_code(word, w) for w in words))
    state = next(states, ReceiptState.UNLISTED)
    if state is ReceiptState.DELIVERED:
        return state, DeliveryFailure(Reason.REFUSED), False
    if state is ReceiptState.UNLISTED:
        failure = DeliveryFailure(Reason.REFUSED)
        failure.code = _text(event, spec.state, _CODE)
        failure.detail = "the provider's profile does not list this status"
        return state, failure, False
    reply = _read_reply(event, spec, address) if channel == "email" else None
    failure = _read_failure(event, spec, reply)
    automatic = any(has_values(event, each) for each in spec.auto_replies)
    if automatic and state is ReceiptState.UNDELIVERED and not (reply and reply.code):
        failure = DeliveryFailure(Reason.REFUSED, "an automatic reply, such as out of office")
        return ReceiptState.PENDING, failure, False
    if any(has_values(event, each) for each in spec.not_tried):
        failure = _not_tried(failure.code, is_listed(event, word, spec.unsubscribes))
        return state, failure, state is ReceiptState.OPTED_OUT
    return state, failure, False


def _not_tried(code: str, is_unsubscribe: bool) -> DeliveryFailure:
    """Explains an email that the provider has withheld.

    ``suppression_causes`` tells an opt-out from a dead address by these words.
    """
    detail = "the provider did not try to send to this address"
    detail = "the recipient has opted out" if is_unsubscribe else detail
    return DeliveryFailure(Reason.RECIPIENT_REFUSED, detail, code=code, suppress=is_unsubscribe)


def _is_unwanted(event: Any, word: Any, spec: ReceiptSpec, failure: DeliveryFailure) -> bool:
    if spec.unwanted is None:
        return failure.is_blocked or failure.reason is Reason.RECIPIENT_REFUSED
    return failure.is_blocked or is_listed(event, word, spec.unwanted)


def bare_address(text: str) -> str:
    """Returns the address in ``rfc822; ada@example.com`` or ``Ada <ada@example.com>``, or ""."""
    address = text.rpartition("<")[2].partition(">")[0].rpartition(";")[2].strip()
    return address if "@" in address else ""


def is_listed(event: Any, word: Any, listed: Iterable[Any]) -> bool:
    """Whether the list has the event's status ``word``, or a table of values that the event has."""
    return any(
        has_values(event, each) if isinstance(each, dict) else same_code(word, each)
        for each in listed
    )


def _provider_id(event: Any, spec: ReceiptSpec) -> str:
    text = _text(event, spec.provider_id, _ANY_TEXT)
    if spec.provider_id_before:
        text = text.partition(spec.provider_id_before)[0]
    return text if PROVIDER_ID.fullmatch(text) else ""


def _read_reply(event: Any, spec: ReceiptSpec, address: str) -> DeliveryFailure | None:
    """Judges the mail server's reply that an event quotes, if it quotes one."""
    status = _text(event, spec.status, _ONE_LINE) or _text(event, spec.code, _ONE_LINE)
    return judge_report(_text(event, spec.message, _ANY_TEXT), status=status, recipient=address)


def _read_failure(event: Any, spec: ReceiptSpec, reply: DeliveryFailure | None) -> DeliveryFailure:
    """Explains an event's code by the profile, or by the mail server's ``reply``."""
    code, message = _text(event, spec.code, _ONE_LINE), _text(event, spec.message, _ANY_TEXT)
    rule = lookup(spec.codes or (), None, ParsedBody(code=code, message=message))
    if reply and (rule is None or any(same_code(code, each) for each in spec.bounce_classes)):
        return reply
    if rule is None:
        return DeliveryFailure(Reason.REFUSED, code=code if _CODE.fullmatch(code) else "")
    usual = next(iter(REASONS[rule.outcome]), Reason.REFUSED)
    reason = rule.receipt_reason or rule.reason or usual
    failure = DeliveryFailure(reason, rule.means, code=code, suppress=rule.action == "suppress")
    failure.is_blocked = rule.action == "block"
    return failure


def read_time(value: Any, zone_name: str, now: datetime) -> datetime:
    """Reads ISO 8601 or seconds since 1970. Returns ``now`` for a missing or impossible time."""
    try:
        if isinstance(value, str) and "-" in value:
            at = datetime.fromisoformat(value)
        else:
            at = datetime.fromtimestamp(float(value), UTC)
        at = at.replace(tzinfo=at.tzinfo or zone(zone_name)).astimezone(UTC)
    except (TypeError, ValueError, OverflowError, OSError):
        return now
    return at if _EARLIEST < at < now else now


def _text(event: Any, paths: tuple[str, ...], pattern: re.Pattern[str]) -> str:
    """Returns the text or whole number at the first of the paths, or "" unless it fits."""
    value = first(event, paths)
    return str(value) if type(value) in (str, int) and pattern.fullmatch(str(value)) else ""
