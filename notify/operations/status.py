"""``notify status``: what happened to one notification, as data and as text."""

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any, Final

from notify.archive import Store
from notify.ledger import Ledger
from notify.telemetry.logs import mask

_HEADLINES: Final = {
    "sent": "delivered",
    "sending": "being sent at this moment",
    "waiting": "waiting for its next attempt",
    "dead": "not delivered; it is in the dead-letter archive",
    "unknown": "nobody knows whether it arrived; it is in the dead-letter archive",
    "archived": "not delivered; it is in the dead-letter archive",
    "scheduled": "scheduled, and not sent yet",
    "paused": "scheduled, but paused: it is not sent until it is resumed",
    "quarantined": "scheduled, but set aside: as it is it cannot be sent",
    "missed": "not sent: its time was over before any beat could send it",
    "not found": "not found: never published, still queued, or forgotten after its retention",
}


def read_status(
    id: str, ledger: Ledger, store: Store, scheduled: Mapping[str, Any] | None
) -> dict[str, Any]:
    """Collects what the ledger and the archive know of ``id``.

    ``scheduled`` describes a notification that was to be sent at a set time; its state counts
    until a worker has the notification. Raises ``LedgerUnavailable`` and ``StoreUnavailable``.
    """
    record, archived = ledger.record(id), store.get(id)
    queued_state = scheduled["state"] if scheduled else "not found"
    return {
        "id": id,
        "state": record.state if record else ("archived" if archived else queued_state),
        "ledger": record and {k: v for k, v in asdict(record).items() if k != "digest"},
        "archive": [
            {
                "seq": row.seq,
                "generation": row.letter.generation,
                "channel": row.letter.channel,
                "recipient": mask(row.letter.recipient or ""),
                "reason": row.letter.reason,
                "detail": row.letter.detail,
                "dead_at": row.letter.dead_at,
                "archived_at": row.archived_at,
                "state": row.state,
                "attempts": list(row.letter.attempts),
            }
            for row in archived
        ],
        "scheduled": dict(scheduled) if scheduled else None,
    }


def format_status(status: Mapping[str, Any]) -> str:
    """The result of ``read_status`` as text."""
    lines = [f"{status['id']}: {_HEADLINES.get(status['state'], status['state'])}"]

    if scheduled := status["scheduled"]:
        if scheduled["at"]:
            verb = "is" if scheduled["state"] in ("scheduled", "paused", "quarantined") else "was"
            lines.append(f"  {verb} to be sent at {scheduled['at'].isoformat()}")
        if scheduled["problem"]:
            lines.append(f"  {scheduled['problem']}")

    if record := status["ledger"]:
        changed_at = record["changed_at"]
        if record["state"] == "sent":
            provider_id = f" (its id: {record['provider_id']})" if record["provider_id"] else ""
            lines.append(f"  {changed_at}  {record['provider']} took it{provider_id}")
            lines.append(f"  attempt {record['attempt']} of generation {record['generation']}")
        lines += map(_format_attempt, record["attempts"])
        if record["state"] == "waiting" and record["step"]:
            lines.append(f"  {changed_at}  next attempt after {record['step']['seconds']} s")
        if record["unpublished"]:
            lines.append("  the next step is not yet confirmed by RabbitMQ")

    for row in status["archive"]:
        reason = f"{row['reason']} ({row['detail']})" if row["detail"] else row["reason"]
        lines.append(f"  {row['dead_at']}  dead letter {row['seq']}: {reason}, {row['state']}")
        lines += [f"  {_format_attempt(attempt)}" for attempt in row["attempts"]]
    return "\n".join(lines)


def _format_attempt(attempt: dict[str, Any]) -> str:
    via = f" via {attempt['provider']}" if attempt["provider"] else ""
    code = f" ({attempt['code']})" if attempt.get("code") else ""
    answer = f"; it said: {attempt['answer']}" if attempt.get("answer") else ""
    return (
        f"  {attempt['at']}  attempt {attempt['attempt']}{via}: "
        f"{attempt['outcome']}, {attempt['reason']}{code} after {attempt['ms']} ms{answer}"
    )
