"""Calendar months in UTC, the periods for which usage (how much was sent) is reported and kept."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final, Self

from notify.errors import InvalidInput

USAGE_MONTHS: Final = 13
"""The number of whole months before the current one for which usage is kept."""
_MONTH: Final = re.compile(r"(2[0-9]{3})-(0?[1-9]|1[0-2])")


@dataclass(frozen=True, order=True, slots=True)
class Month:
    year: int
    number: int

    def __str__(self) -> str:
        return f"{self.year}-{self.number:02}"

    @classmethod
    def of(cls, time: datetime) -> Self:
        time = time.astimezone(UTC)
        return cls(time.year, time.month)

    @classmethod
    def parse(cls, text: str, now: datetime) -> Self:
        """Reads "2027-03", "this" or "last". Raises ``InvalidInput`` for the field ``month``."""
        if text in ("this", "last"):
            return cls.of(now).plus(-(text == "last"))
        if not (found := _MONTH.fullmatch(text)):
            raise InvalidInput("must be this, last, or a month such as 2027-03", field="month")
        return cls(int(found[1]), int(found[2]))

    def plus(self, months: int) -> Self:
        years, index = divmod(self.number - 1 + months, 12)
        return type(self)(self.year + years, index + 1)

    @property
    def start(self) -> datetime:
        return datetime(self.year, self.number, 1, tzinfo=UTC)

    @property
    def end(self) -> datetime:
        return self.plus(1).start

    @property
    def days(self) -> list[datetime]:
        return [self.start + timedelta(days=n) for n in range((self.end - self.start).days)]

    @property
    def title(self) -> str:
        return f"{self.start:%B %Y}"
