"""Tells the providers' streaks what the receipts say, so that workers can prefer what arrives.

The job follows the records' changes, because a receipt may be matched long after it came. Its
cursor is in memory: a report may be repeated, and the next receipts replace one that is missed.
"""

from collections import defaultdict
from typing import Final

from notify.archive.database import Database
from notify.archive.records.settled import read_settled
from notify.archiver.poller import Poll
from notify.core.archive_meta import LAST_RECORD
from notify.core.record import State
from notify.limits import Limits, ProviderAccount
from notify.limits.evidence import evidence_of_receipt
from notify.limits.results import Failure, Results, Success
from notify.recipients.routes import Route

_CHANGES_AT_ONCE: Final = 2000


class ReceiptResults:
    """Reports the records that receipts have settled."""

    def __init__(self, archive: Database, limits: Limits) -> None:
        self._archive = archive
        self._limits = limits
        self._cursor: int | None = None

    def has_work(self, poll: Poll) -> bool:
        """May run beside ``step``. Without any receipt, it skips the changes that it has seen."""
        last = poll.archive.meta.get(LAST_RECORD, 0)
        if not poll.archive.has_receipts:
            self._cursor = last
        return last != self._cursor

    def step(self) -> bool:
        """Reports a page of changes, and returns whether more follow. Raises ``Unavailable``."""
        page = read_settled(self._archive, self._cursor, _CHANGES_AT_ONCE)
        results: dict[ProviderAccount, Results] = defaultdict(Results)
        for each in page.records:
            own = results[ProviderAccount(channel=each.channel, provider=each.provider)]
            route, at, seen = Route.parse(each.route), each.sent_at, each.changed_at
            if each.state == State.DELIVERED:
                own.succeed(route, Success(at, seen), of_receipts=True)
            elif evidence := evidence_of_receipt(each.reason):
                code, recipient = each.code or "", each.recipient_key
                own.fail(Failure(each.id, at, seen, seen, evidence, code, route, recipient))
        for account, own in results.items():
            self._limits.add_results(account, own)
        self._cursor = page.cursor
        return page.has_more
