"""The queue of an SMS vendor that accepts more than its sender's rate. Pure."""

from collections.abc import Iterable, Iterator
from operator import attrgetter

from notify.core.fields.segments import count
from notify.testing.sandbox import Received


def departures(received: Iterable[Received], rate: float) -> Iterator[tuple[str, float]]:
    """Yields each request's recipient, and the time at which the vendor passes it on.

    SMS leave in their order of arrival, at ``rate`` segments a second. Email leaves at once.
    """
    free_at = 0.0
    for each in sorted(received, key=attrgetter("at")):
        leaves = each.at
        if each.channel == "sms":
            leaves = max(leaves, free_at)
            free_at = leaves + count(each.body).segments / rate
        yield each.recipient, leaves
