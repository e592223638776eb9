"""Ends a sequence of notifications when its recipient answers it by text message.

A sequence is a series of timed notifications (steps), such as reminders or an escalation, that
stops once somebody acknowledges or declines it. The archiver process calls this module for each
incoming reply. It loads the messages that were sent to the reply's number, and the plans (stored
times and endings) of their sequences. ``core.workflows.sequence_replies`` then decides which step,
if any, the reply answers.
"""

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
"""Ends the answered step's sequence, given a hash of the reply. Raises ``SequenceCancelled``."""

# How many of the latest messages to a number are read on each channel.
_SEARCHED: Final = 1000


def answer_sequences(replies: Sequence[ReplyText], stores: Stores, end: EndSequence) -> None:
    """Ends the sequences that these replies answer, for replies that no application gets.

    Raises ``StoreUnavailable``, so that the replies stay queued. A reply from a number that was
    never sent a step is handled even while Redis is down.
    """
    try:
        # Archive the records that wait in Redis, since the latest SMS may be among them.
        with suppress(LedgerUnavailable):
            move_waiting(stores.stream, stores.database)
        # ``with_tenant`` finds the tenant (customer organization) whose number got the reply. It
        # gives None for a reply that is to be dropped, because no tenant has that number.
        for each in filter(None, (with_tenant(stores, reply) for reply in replies)):
            answer_sequence(each, stores, end)
    except LedgerUnavailable as error:
        raise StoreUnavailable(f"a reply waits for Redis: {error}") from error


def answer_sequence(reply: ReplyText, stores: Stores, end: EndSequence) -> None:
    """Ends the sequence that the reply answers, if there is one. Safe to repeat.

    Call this before the reply is forwarded to the application, because a reply that has been
    forwarded counts as a duplicate. Raises ``Unavailable``.
    """
    if not may_end_a_sequence(reply):
        return
    messages, is_complete = _messages_before(reply, stores)
    if not (ids := {each.sequence for each in messages if each.sequence}):
        return
    is_marked = cache(lambda name: is_marked_secret(stores.settings.templates, name))

    # A reply can name its sequence by quoting a code. Otherwise it answers the latest message to
    # its number. Secret messages, such as login codes, are skipped in the search for that message.
    def is_secret(record: NotificationRecord) -> bool:
        return record.priority == "urgent" or is_marked(record.template)

    if len(plans := _read_plans(ids, stores)) < len(ids):
        # A plan may be missing because Redis has lost data. One sign of such a loss is that Redis
        # lacks erasures (of people's data) that the archive has. In that case the next call
        # raises, so that the reply waits until Redis has been restored.
        require_all_erasures(stores)
        plans = _read_plans(ids, stores)
    answered = answered_step(reply, messages, plans, is_secret=is_secret, is_complete=is_complete)
    # A sequence is acknowledged only once, but can still be declined after that.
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
    """Returns the messages that the reply may answer, latest first, and whether that is all."""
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
    """Whether the reply has been handled before, and the vendor has only reported it again.

    A duplicate may have a later time, and would then seem to answer a newer step.
    """
    endings = (each for plan in plans for each in (plan.acknowledged, plan.cancelled) if each)
    if any(each.reply == _short_identity(reply) for each in endings):
        return True
    # If the reply was forwarded before, Redis has a record of the webhook that carried it to the
    # application, whose id is derived from the reply.
    return bool(reply.callback and stores.ledger.record(reply_callback_for(reply, None).id))


def _short_identity(reply: ReplyText) -> str:
    return reply.identity[:16]
