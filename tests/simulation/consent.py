"""Which messages a number's STOP and START replies forbid, by the provider that got each reply."""

from collections import defaultdict
from typing import NamedTuple


class Number(NamedTuple):
    """A provider's number, to which people reply."""

    provider: str
    application: str | None = None
    """Its purpose: the only application for which it sends. None if it is for all others."""
    scope: str = "all"


class Consent:
    """For each purpose, the reply that was written last decides, whichever arrived last."""

    def __init__(self):
        self._latest = defaultdict(dict)

    def note_reply(self, channel, sender, to, *, is_stop, at):
        replies = self._latest[channel, sender]
        if to.application not in replies or replies[to.application][0] < at:
            replies[to.application] = at, to if is_stop else None

    def stops(self, channel, recipient):
        """The numbers to which a recipient's STOP is in force."""
        return [to for _, to in self._latest[channel, recipient].values() if to]

    def forbids(self, channel, recipient, application, *, is_urgent):
        """A STOP with the scope "optional" spares the urgent messages of other purposes."""
        return any(
            each.scope == "all" or not is_urgent or each.application == application
            for each in self.stops(channel, recipient)
        )
