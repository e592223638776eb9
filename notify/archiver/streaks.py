"""Turns delivery receipts into successes and failures of providers, for use in failover.

A provider may accept messages and then not deliver them. Only its receipts (its later reports on
each message) show that. This job of the archiver reports the results to Redis, which tracks each
provider's streaks of consecutive failures, so that workers can prefer a provider whose messages
arrive. Results are kept by route (a sender and a destination country or domain).

The job reads the archive's records in the order of their changes, because a receipt may be matched
to its record long after it came. A minute later it reviews the same range, to find the records that
no receipt has changed since. On a route where no receipt confirms deliveries, a message to a phone
number is then assumed to have arrived.

The job keeps only its reading positions in memory. Losing them is harmless: a result may be
reported twice, and later messages make up for a missed one.
"""

from collections import defaultdict, deque
from collections.abc import Sequence
from functools import cache
from typing import Any, Final, NamedTuple

from notify.archiver.poller import Poll
from notify.core.channels import has_phone_numbers
from notify.core.lifecycle.record import State
from notify.core.storage.archive_meta import LAST_RECORD
from notify.formats.recipients.routes import Route
from notify.stores.archive.database import Database
from notify.stores.archive.records.settled import (
    read_settled,
    with_interim_receipts,
    with_unwanted_receipts,
)
from notify.stores.limits import Limits, ProviderRef
from notify.stores.limits.evidence import RECEIPT_WITHIN, FailureKind, evidence_of_receipt
from notify.stores.limits.streak_lines import Failure, Results, Success, keys_of

_CHANGES_AT_ONCE: Final = 2000
_MINUTE: Final = round(RECEIPT_WITHIN * 1e6)


class _Review(NamedTuple):
    """A range to read again at the time ``due``: the ``changes`` changes that follow ``after``."""

    due: int
    after: int
    changes: int


class ReceiptResults:
    """Reports which messages were delivered or undelivered, and which lack their receipts."""

    def __init__(self, archive: Database, limits: Limits) -> None:
        self._archive = archive
        self._limits = limits
        self._cursor: int | None = None
        self._reviews: deque[_Review] = deque()

    def has_work(self, poll: Poll) -> bool:
        """Whether there are changes to read or to review. May run concurrently with ``step``.

        ``poll`` is the archiver's latest reading of the archive, in which ``LAST_RECORD`` is the
        number of the latest change. While the archive has no receipts at all, the changes up to
        that one are skipped.
        """
        last = poll.archive.meta.get(LAST_RECORD, 0)
        if not poll.archive.has_receipts:
            self._cursor = last
        return last != self._cursor or bool(self._reviews)

    def step(self) -> bool:
        """Reports a page of changes, and reviews an earlier one. Returns whether more follow.

        Raises ``Unavailable``.
        """
        after, now, reviews = self._cursor, self._limits.instant(), self._reviews
        page = read_settled(self._archive, after, _CHANGES_AT_ONCE)
        self._report(page.records, now, is_review=False)
        self._cursor = page.cursor
        # Plan a review of this range, unless all its messages are known to have arrived.
        if after is not None and any(each.state != State.DELIVERED for each in page.records):
            reviews.append(_Review(now + _MINUTE, after, page.cursor - after))
        if reviews and reviews[0].due <= now:
            unchanged = read_settled(self._archive, reviews[0].after, reviews[0].changes).records
            self._report(unchanged, now, is_review=True)
            reviews.popleft()
        return page.has_more or bool(reviews and reviews[0].due <= now)

    def _report(self, records: Sequence[Any], now: int, *, is_review: bool) -> None:
        """Judges each record as a success, a failure or neither, and adds the results to Redis.

        The records are of messages that a provider has accepted. Their state is ``SENT`` until a
        final receipt makes it ``DELIVERED`` or ``UNDELIVERED``.
        """
        results: dict[ProviderRef, Results] = defaultdict(Results)
        successes = cache(self._limits.successes)
        # Find the urgent messages that have only an interim receipt, which says "on its way".
        waiting = [e.id for e in records if is_review and e.state == State.SENT and _is_urgent(e)]
        heard_of = with_interim_receipts(self._archive, waiting)
        failed = [each.id for each in records if each.state == State.UNDELIVERED]
        # Do not count messages that the provider blocked on purpose, as for fraud. Such a provider
        # works, and failing over would only hand the attack to the standby provider.
        unwanted = with_unwanted_receipts(self._archive, failed)
        for each in (each for each in records if (each.id, each.generation) not in unwanted):
            # A delivery is reported at the first reading, and a lack of receipts only at the
            # review.
            if each.state == (State.DELIVERED if is_review else State.SENT):
                continue
            account = ProviderRef(channel=each.channel, provider=each.provider)
            route = Route.parse(each.route)
            if each.state == State.DELIVERED:
                result: Success | FailureKind | None = Success(each.sent_at, each.changed_at)
            else:
                # Find out whether receipts confirm deliveries on this route. They do if its latest
                # success came from a receipt, and was not merely assumed. ``True`` selects the
                # results of receipts, and not those of attempts to send.
                last = successes(account).get(keys_of(route, True).route)
                reports_deliveries = last is not None and not last.is_assumed
                if each.state == State.UNDELIVERED:
                    result = _judge_receipt(each, reports_deliveries, is_review=is_review)
                else:
                    has_interim = (each.id, each.generation) in heard_of
                    result = _judge_silence(each, reports_deliveries, now, has_interim=has_interim)
            if isinstance(result, Success):
                results[account].succeed(route, result, of_receipts=True)
            # Do not count a resend (a generation above 1), because a message that has failed before
            # may itself be at fault.
            elif result and each.generation == 1:
                results[account].fail(_failure(each, result, route))
        for account, own in results.items():
            self._limits.add_results(account, own)


def _judge_receipt(record: Any, reports_deliveries: bool, *, is_review: bool) -> FailureKind | None:
    """Returns the kind of failure that an undelivered record counts as now, or None.

    On a route that reports no deliveries, successes are assumed only at the review, a minute late.
    Ordinary failures there are counted at the review too, or the few failures in a campaign's first
    minute would look like a streak. A failure that blames our vendor account or sender is counted
    at once.
    """
    # ``BLAMED`` if the receipt blames our vendor account or sender, None if it blames the recipient
    # of a message that is not urgent, and otherwise ``UNDELIVERED``.
    evidence = evidence_of_receipt(record.reason, urgent=_is_urgent(record))
    is_assumed = has_phone_numbers(record.channel) and not reports_deliveries
    is_late = is_assumed and evidence is FailureKind.UNDELIVERED
    # Count the failure once: at the review if it is late, and otherwise at the first reading.
    return evidence if is_late == is_review else None


def _judge_silence(
    record: Any, reports_deliveries: bool, now: int, *, has_interim: bool
) -> Success | FailureKind | None:
    """Returns what a message counts as after a minute without a final receipt, or None.

    On a route that reports deliveries, a missing receipt is a failure only for an urgent message
    that has had an interim receipt, because only that proves that the provider's receipts could
    reach Notify at the time. On other routes, a message to a phone number is assumed to have
    arrived.
    """
    if reports_deliveries:
        return FailureKind.MISSING if has_interim and _is_urgent(record) else None
    is_assumed = has_phone_numbers(record.channel)
    return Success(record.sent_at, now, is_assumed=True) if is_assumed else None


def _is_urgent(record: Any) -> bool:
    return bool(record.priority == "urgent")


def _failure(record: Any, evidence: FailureKind, route: Route) -> Failure:
    """Builds the entry for a streak. A missing receipt counts as seen a minute after the send."""
    at, is_missing = record.sent_at, evidence is FailureKind.MISSING
    seen, code = (at + _MINUTE, "") if is_missing else (record.changed_at, record.code or "")
    # A ``Failure`` has three times: the send, the failure, and the retry. No retry follows a
    # receipt, so ``seen`` is given for the last two.
    return Failure(record.id, at, seen, seen, evidence, code, route, record.recipient_key)
