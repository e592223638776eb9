"""Handles an email's ``cc`` and ``bcc`` addresses (its copies), so that none gets the email twice.

Before the send, the delivery pipeline uses this module to remove duplicate addresses, and those
that are suppressed (blocked), erased or not on the site's allowlist. After the send, it finds the
copies that still need the email: those that the mail server has deferred, or all of them if only
the main recipient's address has failed. Each of these gets a separate email, because retrying the
original would reach the others again.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from notify.config.allowlist import Allowlist
from notify.core.copies import COPIES_SENT, SOME_COPIES_SENT, LeftOut, separate_id
from notify.core.fields.email_fields import COPY_FIELDS, Mailbox
from notify.core.labels import IN_BATCH, LabelRule, labels_with, without_labels
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, DeliveryFailure, Outcome, PermanentFailure, Reason
from notify.formats.recipients.copies import copies_of
from notify.formats.recipients.identity import hash_recipient
from notify.stores.directory.suppressions import RecipientStatus, SuppressionList
from notify.stores.ledger import BATCH

# The labels that a separate email does not inherit: those that tie the original to its run or
# schedule (``NOT_RESENT``). It keeps the labels of its batch, so that cancelling the batch stops it
# too.
_DROPPED_LABELS: Final = {*labels_with(LabelRule.NOT_RESENT)} - {BATCH, IN_BATCH}


class Copies:
    """The ``cc`` and ``bcc`` addresses of one email during one delivery.

    Execute ``lookups``, the Redis commands that read each address's status, before calling any
    method. The pipeline sends them in the round trip in which it claims the email.
    """

    def __init__(
        self,
        notification: Notification,
        suppressions: SuppressionList,
        allowlist: Allowlist | None = None,
    ) -> None:
        self._allowlist = allowlist
        self._notification = notification
        self._copies = copies_of(notification)
        self.lookups = [
            suppressions.status_command(mailbox.address, notification)
            for _, mailbox in self._copies
        ]

    def remaining(self) -> Notification:
        """Returns the email for the provider, without duplicate or excluded ``cc`` and ``bcc``."""
        fields: dict[str, list[str]] = {kind: [] for kind in COPY_FIELDS}
        for (kind, mailbox), lookup in zip(self._copies, self.lookups, strict=True):
            if not self._why_left_out(mailbox.address, lookup.reply):
                fields[kind].append(str(mailbox))
        return self._notification.evolve(**fields)

    def conclude(self, outcome: Outcome) -> Outcome:
        """Returns the send's outcome, with the copies that were left out added to it.

        If a copy's address could have caused a failure, the outcome is changed so that the main
        recipient is not suppressed for it.
        """
        suppressed = [
            LeftOut(address=mailbox.address, reason=reason)
            for (_, mailbox), lookup in zip(self._copies, self.lookups, strict=True)
            if (reason := self._why_left_out(mailbox.address, lookup.reply))
        ]
        if isinstance(outcome, DeliveryFailure):
            # ``about_recipient`` means that the failure certainly concerns the main recipient.
            # Without it, any copy that was sent along may be the cause.
            if len(suppressed) < len(self._copies) and not outcome.about_recipient:
                outcome.suppress = False
            # ``COPIES_SENT`` says that the provider refused the main recipient but took every copy.
            # The provider does not know of the copies that were left out here.
            if suppressed and outcome.code == COPIES_SENT:
                outcome.code = SOME_COPIES_SENT
            return outcome
        return replace(outcome, left_out=(*suppressed, *outcome.left_out))

    def separate(self, outcome: Outcome, now: datetime) -> list[Notification]:
        """Returns a separate email for each copy that the outcome leaves unsent.

        These are the copies that the server has deferred, or all but the erased ones if the email
        has failed only because of the main recipient's address. Each new email is then checked like
        any other.
        """
        channel = self._notification.channel
        if isinstance(outcome, Accepted):
            deferred = (each.address for each in outcome.left_out if each.is_deferred)
            keys = {hash_recipient(channel, each) for each in deferred}
            copies = (mailbox for _, mailbox in self._copies)
            chosen = [each for each in copies if hash_recipient(channel, each.address) in keys]
        elif isinstance(outcome, PermanentFailure) and _concerns_only_recipient(outcome):
            pairs = zip(self._copies, self.lookups, strict=True)
            chosen = [mailbox for (_, mailbox), lookup in pairs if not lookup.reply.erased]
        else:
            chosen = []
        return [self._email_to(each, now) for each in chosen]

    def _email_to(self, mailbox: Mailbox, now: datetime) -> Notification:
        email = self._notification
        return email.evolve(
            id=separate_id(email.id, hash_recipient(email.channel, mailbox.address)),
            recipient=mailbox.address,
            recipient_name=mailbox.name or None,
            cc=(),
            bcc=(),
            callback=None,
            labels=without_labels(email.labels, *_DROPPED_LABELS),
            created_at=now,
        )

    def _why_left_out(self, address: str, status: RecipientStatus) -> Reason | None:
        # ``status`` is a pair: the address's suppression, if any, and whether it was erased.
        if any(status):
            return Reason.ERASED if status.erased else Reason.SUPPRESSED
        if self._allowlist and not self._allowlist.allows(self._notification.channel, address):
            return Reason.NOT_ON_ALLOWLIST
        return None


def _concerns_only_recipient(failure: PermanentFailure) -> bool:
    return failure.about_recipient or failure.reason is Reason.SUPPRESSED
