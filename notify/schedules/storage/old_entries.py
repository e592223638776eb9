"""Reads a schedule that release 0.1 stored. The next write stores it in today's form.

That release had the schedule in RedBeat's ``kwargs.spec``, and its progress in further fields of
the entry's hash.
"""

import json
from typing import Final

from notify.core.time.times import instant
from notify.schedules.schedule import with_flat_file

WATERMARK: Final = "w"
"""The field with the watermark, in microseconds since 1970."""


def current_texts(definition: str, meta: str, watermark: str) -> tuple[str, str]:
    """Returns an entry's definition and meta in today's form. Others are returned as they are."""
    if not watermark:
        return definition, meta
    try:
        spec = json.loads(definition)["kwargs"]["spec"]
        position = {
            "last_run_at": instant(watermark).isoformat(),
            "total_run_count": json.loads(meta or "{}").get("total_run_count") or 0,
        }
        schedule = json.dumps(with_flat_file(json.loads(spec)))
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError):
        return definition, meta
    return json.dumps({"kwargs": {"schedule": schedule}}), json.dumps(position)
