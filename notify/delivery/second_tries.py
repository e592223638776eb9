"""A worker's rules for second tries: resending an undelivered SMS or WhatsApp message elsewhere.

A provider may accept a message and later report it as undelivered. If the channel's
``[second_try]`` settings allow it, the worker stores a copy of each accepted message for a short
time, and the archiver process queues that copy when such a report arrives. The delivery pipeline
asks this module which messages get a copy, which providers may send it, and how a second try ends
that could not be sent. The module ``core.lifecycle.second_tries`` has the rules that the worker
shares with the archiver.
"""

from collections.abc import Callable, Collection
from datetime import datetime

from notify.config import ChannelSettings
from notify.config.channels import PhoneSettings
from notify.core.lifecycle.second_tries import deadline, is_eligible, second_envelope
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, DeliveryFailure, Outcome, Reason
from notify.delivery.own_accounts import OwnAccounts
from notify.delivery.providers import Providers
from notify.providers.template_choice import lacks_template_entry
from notify.stores.ledger import NextStep
from notify.stores.ledger.second_tries import SecondTry


class SecondTryRule:
    """Applies a channel's ``[second_try]``. Thread-safe; a reload replaces the whole rule."""

    def __init__(self, settings: ChannelSettings, providers: Providers) -> None:
        rule = settings.second_try if isinstance(settings, PhoneSettings) else None
        # For how many seconds a second try stays possible, and for which priorities.
        self._within = rule.within if rule else 0.0
        self._priorities = rule.priorities if rule and len(settings.providers) > 1 else ()
        self._configured = settings.providers
        self._providers = providers

    def is_possible(self, envelope: Envelope) -> bool:
        """Whether the message qualifies for a second try, and the channel has several providers."""
        return envelope.notification.priority in self._priorities and is_eligible(envelope)

    def after_acceptance(
        self,
        envelope: Envelope,
        provider: str,
        clock: Callable[[], datetime],
        accounts: OwnAccounts | None = None,
    ) -> SecondTry | None:
        """Returns the copy to store, which is sent if this provider reports a failed delivery.

        Returns None if no second try is possible: the message does not qualify, this provider's
        reports cannot reach Notify, no other provider could send it, or its time has run out.
        ``accounts`` are the provider accounts of the message's tenant, if it has its own.
        """
        if not (self.is_possible(envelope) and self._providers.reports_on(provider)):
            return None
        second = second_envelope(envelope, provider)
        if not self._providers.untried(
            second.notification, self.excluded(second), accounts=accounts
        ):
            return None
        now = clock()
        until = deadline(second, self._within, now)
        return SecondTry(second, until, (until - now).total_seconds()) if until > now else None

    def excluded(self, envelope: Envelope) -> Collection[str]:
        """Returns the providers that must not get a message; only a second try has any."""
        if not envelope.is_second_try:
            return ()
        return {envelope.undelivered_by, *self._guessing(envelope.notification)}

    def _guessing(self, message: Notification) -> list[str]:
        """Returns the providers that could only guess their vendor's name for the template.

        A ``provider_template`` names a template that is stored at the vendor. These providers would
        ask for it although their setting ``templates`` does not list it.
        """
        if message.provider_template is None:
            return []
        return [each.name for each in self._configured if lacks_template_entry(each, message)]


def ends_second_try_unsent(envelope: Envelope, last: Outcome, step: NextStep) -> bool:
    """Whether a second try ends, and certainly was not sent. It then needs no dead letter.

    ``last`` is the outcome of its latest attempt, and ``step`` is what would follow: a delayed
    retry, or a dead letter (the stored copy of a failed message).
    """
    # ``envelope.provider`` is set if an earlier attempt may have reached that provider.
    if step.do != "dead" or not envelope.is_second_try or envelope.provider:
        return False
    assert isinstance(last, DeliveryFailure)
    # ``uses_quota`` means that the provider may have accepted the message, or a part of it.
    return step.reason != Reason.UNKNOWN_OUTCOME and not last.uses_quota


def leaves_first_try(envelope: Envelope, last: Outcome) -> bool:
    """Whether the message keeps the status of its first try, because the second was not sent.

    The first try's status is not kept if the second was stopped by the recipient's erasure.
    """
    is_unsent = not isinstance(last, Accepted) and last.reason != Reason.ERASED
    return envelope.is_second_try and is_unsent
