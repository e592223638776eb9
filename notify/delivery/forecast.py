"""Predicts whether a worker would send a notification, before it is queued.

When an operator replays a failed notification or resends a sent one, the recipient may have opted
out, been blocked or been erased since. This module reads the recipient's current data and runs the
worker's own checks (``verdict.judge``), so that the operator is told at once. It is only a
forecast: the worker checks again when it sends.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from notify.core.channels import PERSON_ID, recipient_kind
from notify.core.kinds import Kind
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.time.clock import site_now
from notify.core.workflows.conditions import Conditions
from notify.delivery.allowlist import may_reach
from notify.delivery.preferences import QuietWait
from notify.delivery.reads import message_reads
from notify.delivery.verdict import ClaimFacts, NewSender, judge
from notify.errors import ConfigError, InvalidNotification
from notify.formats.recipients import hash_recipient
from notify.stores import Stores
from notify.workflows.router import Router

QUIET_HOURS: Final = "it will wait until the person's quiet hours end"
NOT_STORED: Final = "its address is not one that the person has now"


class Forecast(NamedTuple):
    """The reason why a worker would stop a notification, or else any warnings about sending it."""

    reason: str = ""
    """The ``Reason`` with which it would end unsent."""
    detail: str = ""
    warnings: tuple[str, ...] = ()

    @property
    def remarks(self) -> tuple[str, ...]:
        """The forecast as phrases to show to the user."""
        stopped = f"it would be stopped as {self.reason}: {self.detail}"
        return (stopped,) if self.reason else self.warnings


def forecasts(notifications: Sequence[Notification], stores: Stores) -> list[Forecast]:
    """Returns a forecast for each notification, in one round trip. Raises ``LedgerUnavailable``.

    Only ordinary messages are checked. A workflow or a broadcast gets an empty forecast, because
    its addresses are chosen later.
    """
    # For each message, prepare the Redis reads of its address's status (suppressed or erased), and
    # of its person, tenant and topics. A ``PLAIN`` one is content for one address, and a
    # ``MESSAGE`` is one that a workflow has made.
    judged = {
        index: (
            each,
            stores.suppressions.status_command(each.recipient, each),
            message_reads(each, stores),
        )
        for index, each in enumerate(notifications)
        if each.kind in (Kind.PLAIN, Kind.MESSAGE)
    }
    found = [Forecast()] * len(notifications)
    if not judged:
        return found
    commands = [each for _, own, reads in judged.values() for each in (own, *reads.commands)]
    # If Redis is being restored, missing data may come back, and a worker would wait for it.
    now, restoring = site_now(), stores.ledger.restore.check(*commands)
    # Put the replies into the form that a worker passes to ``judge``.
    retentions, allowlist = stores.settings.retentions(), stores.settings.allowlist.in_force
    for index, (notification, status, reads) in judged.items():
        channel = stores.settings.channel(notification.channel)
        facts = ClaimFacts(
            envelope=Envelope(notification=notification, first_queued=now),
            now=now,
            retentions=retentions,
            recipient=status.reply,
            allowed=not allowlist or may_reach(notification, allowlist, channel),
            restoring=restoring,
            person=reads.person.reply if reads.person else None,
            tenant=reads.tenant.reply if reads.tenant else None,
            category=stores.categories.get(reads.category) if reads.category else None,
            subscriptions=reads.subscriptions.reply if reads.subscriptions else None,
        )
        found[index] = _forecast(facts)
    return found


def run_forecast(run: Notification, stores: Stores) -> Forecast:
    """Returns whether a run (one workflow for one person) would find a usable address.

    This takes several round trips, so use it only for single runs. Raises ``LedgerUnavailable``.
    """
    try:
        failure = Router(stores.settings, stores, for_preview=True).foresee_failure(run)
    except (ConfigError, InvalidNotification) as error:
        return Forecast(Reason.INVALID, str(error).partition("\n")[0])
    return Forecast(str(failure.reason), failure.detail) if failure else Forecast()


def _forecast(facts: ClaimFacts) -> Forecast:
    """Turns the worker's verdict into a forecast."""
    verdict = judge(facts)
    # If the tenant's sender address has changed, a worker queues the message again with the new
    # one. Judge that updated message.
    if isinstance(verdict, NewSender):
        verdict = judge(replace(facts, envelope=verdict.envelope))
    if isinstance(verdict, PermanentFailure):
        return Forecast(str(verdict.reason), verdict.detail)
    applies = {NOT_STORED: _is_not_stored(facts), QUIET_HOURS: isinstance(verdict, QuietWait)}
    return Forecast(warnings=tuple(filter(applies.get, applies)))


def _is_not_stored(facts: ClaimFacts) -> bool:
    """Whether the message goes to an address that the stored person does not have.

    This applies only if the request gave the address in its field ``to``. A worker sends to such an
    address without comparing it with the person's, so the operator gets a warning.
    """
    message, person = facts.envelope.notification, facts.person
    channel = message.channel
    # There is nothing to compare if no person is stored, or if the channel's recipients are
    # people's ids and not addresses.
    if not (person and person.stored) or recipient_kind(channel) is PERSON_ID:
        return False
    own = {hash_recipient(channel, each) for each in person.recipients(channel)}
    # A workflow sets ``stored`` in a message's labels if it took the address from the stored
    # person.
    is_given = not Conditions.of(message.labels).stored
    return is_given and hash_recipient(channel, message.recipient) not in own
