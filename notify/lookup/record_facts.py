"""A record as the API, the commands and a person's export show it."""

from dataclasses import asdict
from typing import Any

from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import without_quiet_waits


def record_facts(record: NotificationRecord) -> dict[str, Any]:
    """A record for JSON, without the hash, from which a phone number could be worked out."""
    facts = asdict(record) | {
        "run": InternalLabels(record.labels).run,
        "labels": dict(without_conditions(record.labels)),
        "attempts": without_quiet_waits(record.attempts, record.channel),
    }
    del facts["moved"], facts["route"], facts["segments"], facts["country"]
    del facts["second_try_until"], facts["is_second_try"], facts["is_unsent"]
    for each in (facts, *facts["copies"]):
        del each["recipient_key"]
    return facts
