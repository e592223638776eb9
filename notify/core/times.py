"""How times are written for people."""

from datetime import UTC, datetime


def utc(time: datetime) -> str:
    """Formats a time the way all commands show it: in UTC, like "2027-03-01 08:00:00"."""
    return f"{time.astimezone(UTC):%Y-%m-%d %H:%M:%S}"
