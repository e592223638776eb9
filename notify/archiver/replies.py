"""Applies the STOP and START replies with which people opt out of SMS messages, and back in.

The archiver process calls this module for each such reply in its queue. A STOP adds the number to
the suppression list (the addresses that must not be contacted), and a START lifts that. A STOP is
also reported, by a status callback, to the application whose SMS it answers. The functions that
find that SMS are used for other replies too.
"""

import logging
from collections.abc import Callable
from datetime import datetime
from typing import Final

from notify.core.directory.replies import Reply, ReplyText, is_in_conversation
from notify.core.lifecycle.callbacks import OptOutReason
from notify.core.lifecycle.record import NotificationRecord, State
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.formats.recipients import all_forms, hash_recipient, mask
from notify.runtime.telemetry.logs import event
from notify.stores.archive.callbacks import add_opt_out_callback
from notify.stores.archive.records import RecordFilter, RecordStore
from notify.stores.directory.suppressions import SuppressionList

log = logging.getLogger(__name__)

# How many of the latest notifications to a number are searched for the one that was answered.
_SEARCHED: Final = 250

WithTenant = Callable[[Reply], Reply | None]
"""Adds the tenant (customer organization) to a reply that arrived while Redis was unavailable.

Raises ``LedgerUnavailable``.
"""


def carry_out_reply(
    reply: Reply, suppressions: SuppressionList, records: RecordStore, with_tenant: WithTenant
) -> None:
    """Applies a STOP or START to the suppression list, and queues the callback for a STOP.

    The API has usually applied the reply already, but it skips that step if Redis is down. Safe to
    repeat. Raises ``StoreUnavailable``, so that the reply stays in RabbitMQ.
    """
    try:
        reply = with_tenant(reply) or reply
        suppressions.apply_reply(reply)
        found = suppressions.get(reply.channel, reply.sender)
    except LedgerUnavailable as error:
        raise StoreUnavailable(f"a reply waits for Redis: {error}") from error
    fields = event(provider=reply.provider, recipient=mask(reply.sender), keyword=reply.keyword)
    log.info("reply applied", extra=fields)
    # Report a STOP only if the number is now suppressed for the reply's tenant. A ``marketing``
    # reply opts out of marketing messages only.
    suppressed = found and found.for_tenant(reply.tenant)
    if reply.stop and suppressed and (record := answered_sms(reply, records)):
        reason: OptOutReason = "unsubscribe" if reply.marketing else "stop"
        add_opt_out_callback(records, record, reason, reply.at, reply.identity)


def answered_sms(reply: Reply | ReplyText, records: RecordStore) -> NotificationRecord | None:
    """Returns the last SMS of the reply's conversation that was sent before the reply.

    The conversation is the messages that went through the channel and provider at which the reply
    arrived. If it came to a tenant's own account, only that tenant's messages count.

    The time of sending decides, because a reminder may have been created weeks earlier.
    """
    keys = (hash_recipient(reply.channel, each) for each in all_forms(reply.channel, reply.sender))
    filters = (RecordFilter(recipient_key=e, channel=reply.channel, limit=_SEARCHED) for e in keys)
    earlier = {
        at: record
        for wanted in filters
        for record in records.find(wanted).records
        if is_in_conversation(record, reply) and (at := sending_time(record, reply))
    }
    return earlier[max(earlier)] if earlier else None


def sending_time(record: NotificationRecord, reply: Reply | ReplyText) -> datetime | None:
    """Returns when an SMS was sent, or None if the reply cannot answer it.

    An SMS that the provider never confirmed has no ``sent_at``, but may have arrived.
    """
    if record.state is State.UNDELIVERED:
        return None
    may_have_arrived = record.state in (State.UNKNOWN, State.DELIVERED)
    at = record.sent_at or (record.changed_at if may_have_arrived else None)
    # Compare whole seconds, because a vendor may report the reply's time without a fraction.
    return at if at and at.replace(microsecond=0) <= reply.at else None
