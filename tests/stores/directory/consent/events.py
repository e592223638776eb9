"""A site with two purposes for SMS, and what providers and earlier releases do to its list."""

import json
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from uuid import uuid4

from notify.config import Settings
from notify.core.directory.replies import Reply
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.notification import Notification
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient, mask
from tests.stores.directory.consent.site import Site

ADA, NUMBER = "ada@example.com", "+491701234567"
GATEWAY = {"type": "profile", "profile": "generic-http", "values": {"url": "https://sms.example/"}}
PROVIDERS = {
    "logins": {},
    "standby": {},
    "campaigns": {"categories": ["news"], "stop_scope": "optional"},
    "clinic": {"applications": ["clinic"]},
}


def with_providers(values, providers):
    tables = [GATEWAY | {"name": name} | more for name, more in providers.items()]
    categories = {"news": {"title": "News"}, "account": {"title": "Account", "required": True}}
    channels = {"sms": {"providers": tables}} if tables else {}
    return Settings.model_validate(values | {"channels": channels, "categories": categories})


@contextmanager
def new_site(redis_url, archive_url):
    values = {"redis": {"url": redis_url, "prefix": uuid4().hex}, "archive": {"url": archive_url}}
    with closing(Site(with_providers(values, PROVIDERS))) as site:
        try:
            yield site
        finally:
            site.flush()


def message(channel, category=None, priority="normal", recipient=None):
    labels = {"notify.category": category} if category else {}
    content = {"subject": "Hi"} if channel == "email" else {}
    recipient = recipient or (ADA if channel == "email" else NUMBER)
    values = {"body": "Hi", "priority": priority, "labels": labels, **content}
    return Notification(channel=channel, recipient=recipient, **values)


def reply(provider, keyword, at):
    values = {"keyword": keyword, "stop": keyword == "STOP", "identity": uuid4().hex}
    return Reply(channel="sms", provider=provider, sender=NUMBER, at=at, **values)


def report(kind, recipient=ADA, provider="mail", at=None):
    """Returns the record and the receipt of a bounce, an unsubscribe, a complaint or a refusal."""
    now, channel = datetime.now(UTC), "email" if "@" in recipient else "sms"
    record = NotificationRecord(
        id="n-1",
        generation=1,
        state=State.SENT,
        channel=channel,
        priority="normal",
        recipient=mask(recipient),
        recipient_key=hash_recipient(channel, recipient),
        created_at=now,
        changed_at=now,
    )
    has_failed = kind in ("bounce", "refusal")
    return record, DeliveryReceipt(
        channel=channel,
        provider=provider,
        state=ReceiptState.UNDELIVERED if has_failed else ReceiptState.OPTED_OUT,
        at=at or now,
        received_at=now,
        detail="the recipient has opted out" if kind == "refusal" else "",
        unsubscribe=kind == "unsubscribe",
    )


def store_as_0_7(site, recipient, reason, source, by="", **more):
    """Writes a new entry, and logs it, as 0.7 does. ``more`` may have ``scope`` and ``locked``."""
    channel, client = "email" if "@" in recipient else "sms", site.redis.client
    name, since = hash_recipient(channel, recipient), micros(datetime.now(UTC))
    fields = {"recipient": recipient, "reason": reason, "source": source, "by": by, "since": since}
    fields = {name: str(value) for name, value in (fields | more).items()}
    client.delete(key := f"{site.prefix}:b:{channel}:{name}")
    client.hset(key, mapping=fields)
    client.zadd(f"{site.prefix}:b:{channel}", {name: since})
    change = {"s": f"b:{channel}:{name}", "a": "suppressed", "b": source, "m": "suppress"}
    client.xadd(f"{site.prefix}:consent:log", change | {"v": json.dumps(fields), "n": "{}"})
    return key
