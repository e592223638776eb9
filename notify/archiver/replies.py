"""The archiver's work on STOP and START: applies them, and reports a STOP to an application."""

import logging
from typing import Final

from notify.archive.callbacks import add_opt_out_callback
from notify.archive.records import RecordFilter, RecordStore
from notify.core.replies import Reply
from notify.directory.suppressions import SuppressionList
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.recipients import hash_recipient, mask
from notify.telemetry.logs import event

log = logging.getLogger(__name__)

# Among so many of the latest notifications to the number, we look for the one that was answered.
_SEARCHED: Final = 50


def carry_out_reply(reply: Reply, suppressions: SuppressionList, records: RecordStore) -> None:
    """May be repeated. Raises ``StoreUnavailable``, so that the reply stays in RabbitMQ.

    The API has usually applied the reply already, but does not fail if Redis is down.
    """
    try:
        suppressions.apply_reply(reply)
        suppressed = suppressions.get(reply.channel, reply.sender) is not None
    except LedgerUnavailable as error:
        raise StoreUnavailable(f"a reply waits for Redis: {error}") from error
    fields = event(provider=reply.provider, recipient=mask(reply.sender), keyword=reply.keyword)
    log.info("reply applied", extra=fields)
    if not (reply.stop and suppressed):
        return
    key = hash_recipient(reply.channel, reply.sender)
    wanted = RecordFilter(recipient_key=key, channel=reply.channel, limit=_SEARCHED)
    for record in records.find(wanted).records:
        # A vendor's times may be whole seconds.
        sent_before = record.sent_at and record.sent_at.replace(microsecond=0) <= reply.at
        if sent_before and record.provider == reply.provider:
            add_opt_out_callback(records, record, "stop", reply.at, reply.identity)
            return
