"""Applies the caps on messages to each country, prefix or block of phone numbers.

Caps limit the cost of SMS pumping, a fraud in which an attacker triggers many messages to numbers
that earn them money. Each cap allows a number of messages in a period, counted in Redis in a window
for each group of numbers. A worker counts a message here before it reserves a provider. A message
over a cap is not sent, and fails with the reason ``capped``.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from notify.config.caps import DestinationCap
from notify.core.channels import channel_title
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.time.times import duration_text
from notify.errors import LedgerUnavailable
from notify.formats.recipients import canonical, country_of, load_numbering_plans
from notify.stores.limits import CapWindow, Limits


class Capped(PermanentFailure):
    """The failure of a message whose destination has reached a cap.

    For a cap on a block of numbers, the text names only the country, because the block could reveal
    most of the recipient's number.
    """

    def __init__(self, cap: DestinationCap, window: CapWindow, country: str) -> None:
        # A cap with ``digits`` counts the numbers that begin with the same digits as one block.
        where = f"a block of numbers in {country}" if cap.digits else window.group
        limit = f"{cap.messages} {channel_title(window.channel)} per {duration_text(cap.per)}"
        # A part of a cap can be reserved for urgent messages. The window then allows the other
        # messages fewer than ``cap.messages``.
        rest = ", except for the share of urgent ones" if window.messages < cap.messages else ""
        super().__init__(Reason.CAPPED, f"the cap of {limit} for {where} is reached{rest}")
        self.country = country


class Counted(NamedTuple):
    """The windows in which a notification has just been counted."""

    id: str
    windows: Sequence[CapWindow]


class DestinationCaps:
    """Counts each message before it reserves anything of a provider's limits. Thread-safe."""

    def __init__(self, limits: Limits, caps: Sequence[DestinationCap]) -> None:
        self._limits = limits
        self._caps = caps
        if caps:
            # Load the phone number data now, because doing so later would block the event loop.
            load_numbering_plans()

    def __bool__(self) -> bool:
        return bool(self._caps)

    def take(self, notification: Notification, suppression_key: str) -> Counted | None:
        """Counts a message in every window that applies to it, or in none if one is full.

        Nothing is counted if ``suppression_key`` exists in Redis, since the recipient is then
        blocked anyway. Raises ``Capped`` and ``LedgerUnavailable``.
        """
        country, caps = self._windows(notification)
        if not caps:
            return None
        full, counted = self._limits.count_in(list(caps), notification.id, unless=suppression_key)
        if full:
            raise Capped(caps[full], full, country)
        return Counted(notification.id, counted) if counted else None

    def give_back(self, counted: Counted | None) -> None:
        """Takes back the count of a message that was not sent after all. Never raises."""
        if counted is not None:
            with suppress(LedgerUnavailable):
                self._limits.uncount(counted.windows, counted.id)

    def uncount(self, notification: Notification) -> None:
        """Takes a message out of its windows, whichever attempt has counted it. Never raises."""
        _, caps = self._windows(notification)
        if caps:
            self.give_back(Counted(notification.id, [*caps]))

    def _windows(self, notification: Notification) -> tuple[str, dict[CapWindow, DestinationCap]]:
        """Returns a message's country, and the windows in which it counts, each with its cap."""
        channel, priority = notification.channel, notification.priority
        number = canonical(channel, notification.recipient)
        country = country_of(number)
        caps = {
            CapWindow(
                group, frozenset(cap.priorities), cap.per, cap.allowed(priority), channel
            ): cap
            for cap in self._caps
            for group in cap.groups(number, country, priority)
        }
        return country, caps
