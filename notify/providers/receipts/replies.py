"""Reads STOP and START in a vendor's request, as ``[replies]`` in its profile describes. Pure.

The text of any other reply is neither kept nor logged.
"""

import hashlib
from contextlib import suppress
from datetime import datetime
from typing import Any

from notify.config import AnyProvider, ProfileProvider, Settings
from notify.config.profiles import ReplySpec
from notify.config.receipts import ReceiptScope
from notify.core.channels import RECIPIENT_CHECKS
from notify.core.replies import Reply, keyword_form
from notify.errors import InvalidNotification
from notify.providers.http.answers import first
from notify.providers.receipts.events import has_values
from notify.providers.receipts.reading import IgnoredEvent, read_time
from notify.recipients import read_recipient


def read_reply(
    event: Any, provider: AnyProvider, scope: ReceiptScope, settings: Settings, now: datetime
) -> Reply | IgnoredEvent | None:
    """Translates one event. Returns None if it is no reply, and so may be a receipt."""
    spec = provider.profile.replies if isinstance(provider, ProfileProvider) else None
    if spec is None or not has_values(event, spec.when):
        return None
    text = first(event, spec.text)
    if not isinstance(text, str):
        return None
    # The URL of one notification must not be enough to stop or restart any number.
    if scope.id:
        return None
    keyword, words = keyword_form(text), settings.suppressions
    partial = any(has_values(event, each) for each in spec.ignored)
    if partial or keyword not in (*words.stop_words, *words.start_words):
        return IgnoredEvent.OTHER_REPLY
    sender = _read_sender(first(event, spec.sender), spec, settings.texts.default_region)
    if sender is None:
        return IgnoredEvent.UNIDENTIFIED
    at = read_time(first(event, spec.at), spec.zone, now)
    identity = ascii((scope.provider, keyword, first(event, spec.id) or at.isoformat()))
    return Reply(
        channel=scope.channel,
        provider=scope.provider,
        sender=sender,
        keyword=keyword,
        stop=keyword in words.stop_words,
        at=at,
        identity=hashlib.sha256(identity.encode()).hexdigest()[:32],
    )


def _read_sender(value: Any, spec: ReplySpec, region: str | None) -> str | None:
    """Returns the number in E.164 form, or None for a short code, a name or anything else."""
    number = str(value).strip() if type(value) in (str, int) else ""
    if spec.numbers == "international" and not number.startswith("+"):
        number = "+" + number.removeprefix("00")
    # Whoever can send an SMS has a number, even one that our numbering plans do not know yet.
    with suppress(InvalidNotification):
        number = read_recipient("sms", number, region)
    return None if RECIPIENT_CHECKS["sms"](number) else number
