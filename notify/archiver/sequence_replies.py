"""Acknowledges the sequences that replies answer. ``core.sequence_replies`` decides which."""

import logging
from collections.abc import Callable, Collection
from functools import cache
from typing import Final, TypeAlias

from notify.archive.records import RecordFilter
from notify.archiver.replies import sending_time
from notify.core.callbacks import reply_callback_for
from notify.core.channels import PHONE_CHANNELS
from notify.core.record import NotificationRecord
from notify.core.replies import ReplyText
from notify.core.sequence_replies import SentMessage, answered_step, may_acknowledge
from notify.core.sequences import SequencePlan, sequence_key
from notify.errors import SequenceCancelled
from notify.providers.receipts.addressees import may_answer
from notify.recipients import all_forms, hash_recipient
from notify.stores import Stores
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

Acknowledge: TypeAlias = Callable[[Stores, SequencePlan, str], None]
"""Acknowledges a sequence by a reply to the step with this name. Raises ``SequenceCancelled``."""

# So many of the latest messages to a number are read on each channel.
_SEARCHED: Final = 1000


def acknowledge_by_reply(reply: ReplyText, stores: Stores, acknowledge: Acknowledge) -> None:
    """Must precede the reply's callback, and may be repeated. Raises ``Unavailable``."""
    if not may_acknowledge(reply):
        return
    messages, is_complete = _messages_before(reply, stores)
    if not (ids := {each.sequence for each in messages if each.sequence}):
        return
    # The import is lazy, because templates take 5 MB, and most archivers never read one.
    from notify.templates.directory import is_marked_secret

    is_marked = cache(lambda name: is_marked_secret(stores.settings.templates, name))

    def is_secret(record: NotificationRecord) -> bool:
        return record.priority == "urgent" or is_marked(record.template)

    plans = _read_plans(ids, stores)
    answered = answered_step(reply, messages, plans, is_secret=is_secret, is_complete=is_complete)
    if answered is None or answered.plan.acknowledged or _was_forwarded(reply, stores):
        return
    fields = event(id=answered.plan.id, step=answered.step.name, provider=reply.provider)
    try:
        acknowledge(stores, answered.plan, answered.step.name)
    except SequenceCancelled:
        log.info("reply answers a cancelled sequence", extra=fields)
    else:
        log.info("sequence acknowledged by a reply", extra=fields)


def _messages_before(reply: ReplyText, stores: Stores) -> tuple[list[SentMessage], bool]:
    """Returns the number's messages, the latest first, and whether these are all."""
    pages = [
        stores.records.find(RecordFilter(recipient_key=key, channel=channel, limit=_SEARCHED))
        for channel in {reply.channel, *stores.settings.channels.keys() & PHONE_CHANNELS}
        for key in {hash_recipient(channel, each) for each in all_forms(channel, reply.sender)}
    ]
    messages = [
        SentMessage(at, record)
        for page in pages
        for record in page.records
        if (at := sending_time(record, reply)) and may_answer(reply, record, stores.settings)
    ]
    messages.sort(key=lambda each: each.at, reverse=True)
    return messages, not any(page.next for page in pages)


def _read_plans(ids: Collection[str], stores: Stores) -> dict[str, SequencePlan]:
    reads = {id: stores.sequences.get_command(sequence_key(id)) for id in ids}
    stores.redis.execute(*reads.values())
    return {id: each.reply for id, each in reads.items() if each.reply}


def _was_forwarded(reply: ReplyText, stores: Stores) -> bool:
    """Whether this is a vendor's repeat. That may have a later time, and follow a newer step."""
    return stores.ledger.record(reply_callback_for(reply, None).id) is not None
