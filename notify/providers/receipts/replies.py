"""Reads the replies in a vendor's request, as ``[replies]`` in its profile describes.

A reply's text is never logged, and is kept only for a provider with a ``replies_callback``.
"""

import hashlib
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from notify.config import AnyProvider, ProfileProvider, Settings
from notify.config.profiles import ReplySpec
from notify.config.receipts import ReceiptScope
from notify.core.channels import RECIPIENT_CHECKS
from notify.core.clock import site_now
from notify.core.keywords import find_keyword
from notify.core.replies import Reply, ReplyText
from notify.errors import InvalidNotification
from notify.providers.http.answers import first
from notify.providers.receipts.events import has_values
from notify.providers.receipts.reading import IgnoredEvent, read_time
from notify.recipients import hash_recipient, read_recipient

# Characters. This is more than 30 segments, and fits into a webhook.
_MAX_TEXT: Final = 5000


def read_reply(
    event: Any, provider: AnyProvider, scope: ReceiptScope, settings: Settings, now: datetime
) -> list[Reply | ReplyText | IgnoredEvent]:
    """Translates one event into its effect on consent, followed by its text if that is wanted.

    The list is empty if the event is no reply, and so may be a receipt.
    """
    if not isinstance(provider, ProfileProvider) or (spec := provider.profile.replies) is None:
        return []
    # The URL of one notification must not be enough to speak for any number.
    if scope.id or not has_values(event, spec.when):
        return []
    text = first(event, spec.text)
    judged = first(event, spec.keyword) or text
    if not isinstance(judged, str):
        return []
    text = text if isinstance(text, str) else ""
    words, partial = settings.suppressions, any(has_values(event, each) for each in spec.ignored)
    keyword = None if partial else find_keyword(judged, words.stop_words, words.start_words)
    if not keyword and not provider.replies_callback:
        return [IgnoredEvent.OTHER_REPLY]
    sender = _read_sender(first(event, spec.sender), spec, settings.texts.default_region)
    if sender is None:
        return [IgnoredEvent.UNIDENTIFIED]
    id, at = first(event, spec.id), read_time(first(event, spec.at), spec.zone, now)
    effect: Reply | IgnoredEvent = IgnoredEvent.OTHER_REPLY
    if keyword:
        effect = Reply(
            channel=scope.channel,
            provider=scope.provider,
            sender=sender,
            keyword=keyword,
            stop=keyword in words.stop_words,
            at=at,
            identity=_identity(scope.provider, keyword, id or at.isoformat()),
        )
    if not provider.replies_callback:
        return [effect]
    # Two replies may share a time, and the parts of a long one may share an id.
    distinction = text if partial or not id else ""
    forwarded = ReplyText(
        channel=scope.channel,
        provider=scope.provider,
        callback=provider.replies_callback,
        sender=sender,
        sender_key=hash_recipient(scope.channel, sender),
        text=text[:_MAX_TEXT].encode(errors="replace").decode(),  # a part may end in half an emoji
        partial=partial or len(text) > _MAX_TEXT,
        keyword=keyword and ("stop" if keyword in words.stop_words else "start"),
        at=at,
        received_at=site_now(),
        identity=_identity(scope.provider, sender, id or at.isoformat(), distinction),
    )
    return [effect, forwarded]


def _identity(*parts: object) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:32]


def _read_sender(value: Any, spec: ReplySpec, region: str | None) -> str | None:
    """Returns the number in E.164 form, or None for a short code, a name or anything else."""
    number = str(value).strip() if type(value) in (str, int) else ""
    if spec.numbers == "international" and not number.startswith("+"):
        number = "+" + number.removeprefix("00")
    # Whoever can send an SMS has a number, even one that our numbering plans do not know yet.
    with suppress(InvalidNotification):
        number = read_recipient("sms", number, region)
    return None if RECIPIENT_CHECKS["sms"](number) else number
