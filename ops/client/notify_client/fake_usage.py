"""The usage of ``FakeClient``, which counts what a test has marked as sent."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Final, get_args

from notify_client.fake_checks import require
from notify_client.usage import UsageDimension

_KEPT_MONTHS: Final = 13


def usage_of(statuses: Iterable[Mapping[str, Any]], query: Mapping[str, Any]) -> dict[str, Any]:
    """Each SMS counts as one segment, and has no provider or country."""
    month, per = _read_month(query["month"]), query["per"] or ["application"]
    require({*per} <= {*get_args(UsageDimension)}, "per", "is not a dimension of usage")
    names, sums = [*dict.fromkeys(per), "channel"], Counter[tuple[Any, ...]]()
    for each in statuses:
        is_sent = each["state"] in ("sent", "delivered", "undelivered")
        if is_sent and each["channel"] != "person" and each["created_at"].startswith(month):
            own = {"day": each["created_at"][:10], "application": each["id"].partition(":")[0]}
            sums[tuple(own.get(name, each.get(name)) for name in names)] += 1
    rows = [
        dict(zip(names, key, strict=True), messages=n, segments=n if key[-1] == "sms" else None)
        for key, n in sums.most_common()
    ]
    return {"month": month, "rows": sorted(rows, key=lambda row: row.get("day", "")), "notes": []}


def _read_month(text: str) -> str:
    now = datetime.now(UTC)
    current = now.year * 12 + now.month - 1
    if found := re.fullmatch(r"(2[0-9]{3})-(0?[1-9]|1[0-2])", text):
        wanted = int(found[1]) * 12 + int(found[2]) - 1
    else:
        require(text in ("this", "last"), "month", "must be this, last, or a month such as 2027-03")
        wanted = current - (text == "last")
    require(wanted <= current, "month", "has not begun yet in UTC")
    require(wanted >= current - _KEPT_MONTHS, "month", "is no longer kept")
    return f"{wanted // 12}-{wanted % 12 + 1:02}"
