"""``[[caps]]`` in a phone channel's file: how many messages one country or prefix may get."""

import re
from collections.abc import Iterator
from typing import Annotated, Final, Literal

from pydantic import AfterValidator, Field

from notify.config.limits import URGENT_SHARE, without_share
from notify.config.types import Duration, Number, Strict, Whole
from notify.core.notification import PRIORITIES

_PREFIX: Final = re.compile(r"\+[1-9][0-9]{0,9}")


def _country_or_prefix(text: str) -> str:
    # Imported late, so that reading a configuration does not load ``idna``.
    from notify.formats.recipients import is_region

    if not (_PREFIX.fullmatch(text) or is_region(text)):
        raise ValueError('must be a country of ISO 3166, such as "NG", or a prefix, such as "+234"')
    return text


Destination = Annotated[str, AfterValidator(_country_or_prefix)]


class DestinationCap(Strict):
    """A cap on the messages to each country or prefix, shared by all workers and providers."""

    messages: Whole = Field(ge=0, le=1_000_000)
    """The maximum number of messages in the window. Further ones become dead letters with the
    reason capped. 0 allows none."""
    per: Duration
    """The length of the sliding window."""
    to: tuple[Destination, ...] | None = Field(default=None, min_length=1)
    """The countries ("NG") or prefixes ("+234803") to which the cap applies. Each has its own
    count. Without this key, every country has one."""
    exempt: tuple[Destination, ...] = ()
    """The countries or prefixes to which the cap does not apply."""
    digits: Whole | None = Field(default=None, ge=1, le=14)
    """If set, each block of numbers that share so many first digits, including the country code,
    has its own count."""
    priorities: tuple[Literal["urgent", "normal", "bulk"], ...] = Field(
        default=PRIORITIES, min_length=1
    )
    """The priorities that are counted, together, and capped."""
    urgent_share: Number = Field(default=URGENT_SHARE, ge=0.0, le=0.9)
    """The share of messages that is reserved for urgent ones, if the cap counts those too."""

    def allowed(self, priority: str) -> int:
        """How far messages of this priority may fill the window."""
        if priority == "urgent" or "urgent" not in self.priorities:
            return self.messages
        is_stated = "urgent_share" in self.model_fields_set
        return without_share(self.messages, self.urgent_share, is_stated)

    def groups(self, number: str, country: str, priority: str) -> Iterator[str]:
        """Yields the country or prefix of each count to which a message belongs."""

        def covers(destination: str) -> bool:
            return destination == country or number.startswith(destination)

        if priority in self.priorities and not any(map(covers, self.exempt)):
            for destination in filter(covers, self.to or (country,)):
                yield number[: self.digits + 1] if self.digits else destination
