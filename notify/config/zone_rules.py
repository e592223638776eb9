"""The time zone database in use: the system's or the package ``tzdata``'s, whichever is newer.

Governments change their rules several times a year, and each update moves some local times. So
whatever stores the instant of a local time also notes the offset that the zone had then.
"""

import re
import time
import zoneinfo
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

import tzdata

_PACKAGE: Final = Path(tzdata.__file__).with_name("zoneinfo")
_VERSION: Final = re.compile(rb"\d{4}[a-z]")
# A running process follows an update of the system within so many seconds.
_LOOK_EVERY: Final = 60


class ZoneRules(NamedTuple):
    """A time zone database. Its ``version`` is IANA's, such as 2026b, or empty if it has none."""

    version: str
    folder: Path

    @property
    def source(self) -> str:
        return "the Python package tzdata" if self.folder == _PACKAGE else str(self.folder)


def current_rules() -> ZoneRules:
    return _newest(zoneinfo.TZPATH, time.monotonic() // _LOOK_EVERY)


def load_zone(name: str) -> ZoneInfo:
    """The zone by the current rules. The caller has checked that ``name`` has the form of one.

    Raises ``KeyError``, ``ValueError`` or ``OSError`` if there is no such zone.
    """
    return _load(name, current_rules())


def offset_at(instant: datetime, tz: tzinfo) -> int:
    """The seconds by which a zone's clock is ahead of UTC."""
    return (instant.astimezone(tz).utcoffset() or timedelta()) // timedelta(seconds=1)


def same_local_time(instant: datetime, name: str, offset: int | None) -> datetime:
    """When a zone's clock shows, by the current rules, the time that ``instant`` had at ``offset``.

    Releases up to 0.5 noted no offset, and used the system's rules.
    """
    tz = load_zone(name)
    if offset is None:
        offset = offset_at(instant, ZoneInfo(name))
    if offset == offset_at(instant, tz):
        return instant
    local = instant.astimezone(UTC) + timedelta(seconds=offset)
    return local.replace(tzinfo=tz).astimezone(UTC)


@lru_cache(maxsize=1)
def _newest(system: tuple[str, ...], _period: float) -> ZoneRules:
    found = [ZoneRules(_version_in(Path(each)), Path(each)) for each in system]
    return max((*found, ZoneRules(tzdata.IANA_VERSION, _PACKAGE)), key=lambda each: each.version)


def _version_in(folder: Path) -> str:
    for name in ("tzdata.zi", "+VERSION"):
        with suppress(OSError), (folder / name).open("rb") as file:
            if found := _VERSION.search(file.readline()):
                return found[0].decode()
    return ""


class _Zone(ZoneInfo):
    """A time zone that can be copied and pickled, unlike a plain ``ZoneInfo`` from a file."""

    def __reduce__(self) -> tuple[Callable[[str], ZoneInfo], tuple[str]]:
        return load_zone, (self.key,)


@lru_cache(maxsize=1024)
def _load(name: str, rules: ZoneRules) -> ZoneInfo:
    try:
        with (rules.folder / name).open("rb") as file:
            return _Zone.from_file(file, key=name)
    except FileNotFoundError:
        # Some systems leave out old names such as US/Pacific, and some have names of their own.
        return ZoneInfo(name)
