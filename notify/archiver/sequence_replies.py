"""Ends the sequences that replies answer. ``core.workflows.sequence_replies`` decides which."""

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import cache
from typing import Final, TypeAlias

from notify.archiver.mover import move_waiting
from notify.archiver.replies import sending_time
from notify.core.channels import PHONE_CHANNELS
from notify.core.directory.replies import ReplyText
from notify.core.lifecycle.callbacks import reply_callback_for
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.sequence_replies import (
    AnsweredStep,
    SentMessage,
    answered_step,
    may_end_a_sequence,
)
from notify.core.workflows.sequences import SequencePlan, sequence_key
from notify.errors import LedgerUnavailable, SequenceCancelled, StoreUnavailable
from notify.formats.recipients import all_forms, hash_recipient
from notify.providers.receipts.addressees import may_answer
from notify.runtime.telemetry.logs import event
from notify.stores import Stores
from notify.stores.archive.records import RecordFilter
from notify.stores.erasure_check import require_all_erasures
from notify.stores.reply_owners import with_tenant
from notify.templates.directory import is_marked_secret

log = logging.getLogger(__name__)

EndSequence: TypeAlias = Callable[[AnsweredStep, str, Stores], None]
"""Ends a sequence by the reply with this hash. Raises ``SequenceCancelled``."""

# So many of the latest messages to a number are read on each channel.
_SEARCHED: Final = 1000


def answer_sequences(replies: Sequence[ReplyText], stores: Stores, end: EndSequence) -> None:
    """Applies replies that have no callback. Raises ``StoreUnavailable``, so that they stay queued.

    It does without Redis for a number that has got no step.
    """
    try:
        with suppress(LedgerUnavailable):  # The latest SMS's record may still wait there.
            move_waiting(stores.stream, stores.database)
        for each in filter(None, (with_tenant(stores, reply) for reply in replies)):
            answer_sequence(each, stores, end)
    except LedgerUnavailable as error:
        raise StoreUnavailable(f"a reply waits for Redis: {error}") from error


def answer_sequence(reply: ReplyText, stores: Stores, end: EndSequence) -> None:
    """Must precede the reply's callback, and may be repeated. Raises ``Unavailable``."""
    if not may_end_a_sequence(reply):
        return
    messages, is_complete = _messages_before(reply, stores)
    if not (ids := {each.sequence for each in messages if each.sequence}):
        return
    is_marked = cache(lambda name: is_marked_secret(stores.settings.templates, name))

    def is_secret(record: NotificationRecord) -> bool:
        return record.priority == "urgent" or is_marked(record.template)

    if len(plans := _read_plans(ids, stores)) < len(ids):
        require_all_erasures(stores)  # A Redis that lacks them may lack the plans too.
        plans = _read_plans(ids, stores)
    answered = answered_step(reply, messages, plans, is_secret=is_secret, is_complete=is_complete)
    if answered is None or (answered.plan.acknowledged and not answered.declines):
        return
    if _is_repeat(reply, plans.values(), stores):
        return
    fields = event(id=answered.plan.id, step=answered.step.name, provider=reply.provider)
    try:
        end(answered, _short_identity(reply), stores)
    except SequenceCancelled:
        log.info("reply answers a cancelled sequence", extra=fields)
    else:
        outcome = "declined" if answered.declines else "acknowledged"
        log.info("sequence %s by a reply", outcome, extra=fields)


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


def _is_repeat(reply: ReplyText, plans: Iterable[SequencePlan], stores: Stores) -> bool:
    """Whether this is a vendor's repeat. That may have a later time, and follow a newer step."""
    endings = (each for plan in plans for each in (plan.acknowledged, plan.cancelled) if each)
    if any(each.reply == _short_identity(reply) for each in endings):
        return True
    return bool(reply.callback and stores.ledger.record(reply_callback_for(reply, None).id))


def _short_identity(reply: ReplyText) -> str:
    return reply.identity[:16]
