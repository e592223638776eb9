"""Reads the replies in a vendor's request, as ``[replies]`` in its profile describes.

A reply's text is never logged. It is passed on only for a provider with a ``replies_callback``, or
if it is short enough to answer a sequence.
"""

import hashlib
from datetime import datetime
from enum import StrEnum
from typing import Any, Final, NamedTuple

from notify.config import AnyProvider, ProfileProvider, Settings
from notify.config.profiles import ReceiptSpec, ReplySpec
from notify.config.receipts import ReceiptScope
from notify.core.directory.keywords import find_button_keyword, find_keyword, keyword_form
from notify.core.directory.replies import Reply, ReplyText
from notify.core.time.clock import site_now
from notify.core.workflows.sequence_replies import may_end_a_sequence
from notify.formats.recipients import hash_recipient
from notify.providers.http.answers import first
from notify.providers.receipts import reply_fields as fields
from notify.providers.receipts.addressees import Addressee, FindOwner, addressee_of
from notify.providers.receipts.events import has_values
from notify.providers.receipts.reading import IgnoredEvent, is_listed, read_time

# Characters. This is more than 30 segments, and fits into a webhook.
_MAX_TEXT: Final = 5000
# A STOP in a chat service says nothing about SMS.
_SERVICES: Final = ("", "sms", "mms", "rcs")


class UnreadableReply(StrEnum):
    """Why something that looks like a reply has no effect. It may have been a STOP."""

    SENDER = "sender"
    TEXT = "text"
    FORMAT = "format"
    SIGNATURE = "signature"
    URL = "url"
    """It came to the URL of one notification, which must not be enough to speak for any number."""


class _Keyword(NamedTuple):
    """The word with which a reply begins or ends an opt-out."""

    word: str
    stop: bool
    marketing: bool = False


ReplyResult = Reply | ReplyText | IgnoredEvent | UnreadableReply


def read_reply(
    event: Any,
    provider: AnyProvider,
    scope: ReceiptScope,
    settings: Settings,
    now: datetime,
    find_owner: FindOwner | None = None,
) -> list[ReplyResult]:
    """Translates one event into its effect on consent, followed by its text if that is wanted.

    The list is empty if the event is no reply, and so may be a receipt.
    """
    if not isinstance(provider, ProfileProvider):
        return []
    spec, receipts = provider.profile.replies, provider.profile.receipts
    if spec is None or receipts is None:
        return []
    fits = has_values(event, spec.when)
    paths = (*spec.keyword, *spec.text, *spec.button, *spec.button_payload)
    has_text = fits and fields.read_text(event, paths) is not None
    if scope.id:
        return [UnreadableReply.URL] if has_text and not _is_receipt(event, spec, receipts) else []
    if not has_text and (not event or _is_receipt(event, spec, receipts)):
        return []
    if fields.read_field(event, spec.service).lower() not in _SERVICES:
        return [IgnoredEvent.IGNORED]
    addressee = addressee_of(event, provider, spec, scope, settings, find_owner)
    provider = addressee.provider
    scope = scope._replace(provider=provider.name)
    keyword = _find_keyword(event, spec, settings) if fits else None
    is_wanted = provider.replies_callback or not spec.needs_callback
    if not (is_wanted or (keyword and keyword.marketing)):
        results = _translate(event, addressee, spec, scope, settings, keyword, now)
        return [IgnoredEvent.IGNORED, *results[1:]]
    has_content = has_text or (fits and fields.has_media(event, spec))
    if has_content or keyword:
        results = _translate(event, addressee, spec, scope, settings, keyword, now)
        return results if has_content else results[:1]
    return [UnreadableReply.TEXT if fits and first(event, spec.sender) else UnreadableReply.FORMAT]


def _is_receipt(event: Any, spec: ReplySpec, receipts: ReceiptSpec) -> bool:
    """Whether ``[receipts]`` accounts for the event, if only as one with an unknown status."""
    status = first(event, receipts.state)
    if spec.when and has_values(event, spec.when):
        return any(is_listed(event, status, each) for each in receipts.states.values())
    if status is not None or is_listed(event, status, receipts.ignored):
        return True
    has_id = first(event, (*receipts.id, *receipts.provider_id)) is not None
    return has_id and first(event, spec.sender) is None


def _is_partial(event: Any, spec: ReplySpec) -> bool:
    is_marked = any(has_values(event, each) for each in spec.ignored)
    return is_marked or (fields.read_count(event, spec.part_count) or 1) > 1


def _find_keyword(event: Any, spec: ReplySpec, settings: Settings) -> _Keyword | None:
    """Judges what the vendor has recognized, or else the text or the button's label."""
    if _is_partial(event, spec):
        return None
    words, recognized = settings.suppressions, fields.read_text(event, spec.keyword)
    judged = (recognized or fields.read_text(event, (*spec.text, *spec.button)) or "")[:_MAX_TEXT]
    is_tapped = not recognized and fields.read_button_payload(event, spec) is not None
    find = find_button_keyword if is_tapped else find_keyword
    # A list item's text may be its id, beside the label that the person has seen.
    label = (fields.read_text(event, spec.button) or "")[:_MAX_TEXT] if is_tapped else ""
    texts = dict.fromkeys(filter(None, (label, judged)))
    for text in texts:
        if word := find(text, words.stop_words, words.start_words):
            return _Keyword(word, stop=word in words.stop_words)
    if spec.marketing is None:
        return None
    for word, reports in (("STOP", spec.marketing.stop), ("RESUME", spec.marketing.resume)):
        if any(has_values(event, each) for each in reports):
            return _Keyword(f"{word} MARKETING", stop=word == "STOP", marketing=True)
    for word in map(keyword_form, texts):
        if word in (*words.marketing_stop_words, *words.marketing_resume_words):
            return _Keyword(word, stop=word in words.marketing_stop_words, marketing=True)
    return None


def _translate(
    event: Any,
    addressee: Addressee,
    spec: ReplySpec,
    scope: ReceiptScope,
    settings: Settings,
    keyword: _Keyword | None,
    now: datetime,
) -> list[ReplyResult]:
    provider, region = addressee.provider, settings.texts.default_region
    source = f"{scope.provider}@{addressee.account}" if addressee.account else scope.provider
    text = fields.read_text(event, (*spec.text, *spec.button)) or ""
    payload = fields.read_button_payload(event, spec)
    position, count = (fields.read_count(event, e) for e in (spec.part_number, spec.part_count))
    partial = _is_partial(event, spec)
    sender = fields.read_sender(event, spec, region)
    if sender is None:
        if (keyword and keyword.stop) or not fields.is_from_no_phone(event, spec):
            return [UnreadableReply.SENDER]
        return [IgnoredEvent.UNIDENTIFIED]
    id, at = first(event, spec.id), read_time(first(event, spec.at), spec.zone, now)
    effect: Reply | IgnoredEvent = IgnoredEvent.OTHER_REPLY
    # A tenant's URL may get the replies to its other numbers, where a START says nothing.
    if keyword and (keyword.stop or not (scope.tenant and addressee.is_foreign)):
        effect = Reply(
            channel=scope.channel,
            provider=scope.provider,
            sender=sender,
            keyword=keyword.word,
            stop=keyword.stop,
            at=at,
            identity=_identity(source, keyword.word, id or at.isoformat()),
            marketing=keyword.marketing,
            also_for=spec.also_for,
            tenant=addressee.tenant,
            receivers=addressee.receivers,
        )
    if addressee.is_foreign:
        return [effect]
    # Two replies may share a time, and the parts of a long one may share an id.
    distinction = text if partial or not id else ""
    # A marked part has the identity that 0.6 gives it.
    if partial and not any(has_values(event, each) for each in spec.ignored):
        distinction += f" {position}"
    forwarded = ReplyText(
        channel=scope.channel,
        provider=scope.provider,
        callback=provider.replies_callback or "",
        routed_to=provider.replies_routed_to,
        sender=sender,
        sender_key=hash_recipient(scope.channel, sender),
        to=fields.read_destination(event, spec, region),
        text=_forwardable(text),
        button_payload=payload and _forwardable(payload),
        has_media=fields.has_media(event, spec),
        partial=partial or len(text) > _MAX_TEXT,
        part_reference=fields.read_field(event, spec.part_reference) or None,
        part_number=position,
        part_count=count,
        keyword=("stop" if keyword.stop else "start")
        if keyword and not keyword.marketing
        else None,
        at=at,
        received_at=site_now(),
        identity=_identity(source, sender, id or at.isoformat(), distinction),
        tenant=addressee.tenant,
        receivers=addressee.receivers,
    )
    may_answer = may_end_a_sequence(forwarded) and not (keyword and keyword.marketing)
    return [effect, forwarded] if forwarded.callback or may_answer else [effect]


def _forwardable(text: str) -> str:
    return text[:_MAX_TEXT].encode(errors="replace").decode()  # a part may end in half an emoji


def _identity(*parts: object) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:32]
