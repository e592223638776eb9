"""A record as the API, the commands and a person's export show it."""

from dataclasses import asdict
from typing import Any

from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import without_quiet_waits


def record_report(record: NotificationRecord) -> dict[str, Any]:
    """A record for JSON, without the hash, from which a phone number could be worked out."""
    report = asdict(record) | {
        "run": InternalLabels(record.labels).run,
        "labels": dict(without_conditions(record.labels)),
        "attempts": without_quiet_waits(record.attempts, record.channel),
    }
    del report["moved"], report["route"], report["segments"], report["country"]
    del report["second_try_until"], report["is_second_try"], report["is_unsent"]
    for each in (report, *report["copies"]):
        del each["recipient_key"]
    return report
