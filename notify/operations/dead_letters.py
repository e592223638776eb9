"""Dead letters as operators see them: a row of a list, a record of an export, and the full history
of one letter.

Recipients are masked and content is left out, unless ``reveal`` is set. A letter may come from any
publisher, so each of its fields may be missing or malformed.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.archive import ArchivedLetter
from notify.batches.batch import Batch
from notify.batches.store import FAILED, SENT, BatchStore
from notify.config import Settings
from notify.config.types import parse_duration
from notify.core.record import State
from notify.core.times import utc
from notify.errors import LedgerUnavailable
from notify.operations.spreadsheets import csv_cell
from notify.providers.explanations import enhanced_code, enhanced_meaning, explain, meaning
from notify.recipients import mask
from notify.stores import Stores

_OUTCOME_TEXTS: Final = {
    "sent": "was accepted",
    "temporary": "failed for the moment",
    "permanent": "was refused",
    "unknown": "ended without an answer, so that nobody knows whether it arrived",
}
_REPLAY_STATES: Final = {SENT: "published", FAILED: "failed"}
_REPLAY_TEXTS: Final = {
    "publishing": "was begun and not finished: replay it again",
    "published": "was sent again",
    "failed": "was not sent",
    "waiting": "waits for its turn",
    "left out": "left it out",
}
CSV_COLUMNS: Final = (
    *("seq", "id", "generation", "channel", "priority", "recipient", "provider", "reason"),
    *("code", "detail", "template", "batch", "schedule", "first_queued", "dead_at"),
    *("archived_at", "state", "count", "attempts", "answer", "labels", "subject", "body"),
)
"""The columns of an export as CSV."""


def past_instant(text: str) -> datetime:
    """Reads a date or time, by default in UTC, or a duration that means so long ago.

    Raises ``ValueError``.
    """
    with suppress(ValueError, OverflowError):
        return datetime.now(UTC) - timedelta(seconds=parse_duration(text))
    with suppress(ValueError):
        time = datetime.fromisoformat(text)
        return time if time.utcoffset() is not None else time.replace(tzinfo=UTC)
    raise ValueError("must be like 2027-03-01, 2027-03-01T09:00, or 24h for a day ago")


def list_facts(row: ArchivedLetter, reveal: bool) -> dict[str, Any]:
    """One row of ``dead list``."""
    letter, recipient = row.letter, row.letter.recipient or ""
    return {
        "seq": row.seq,
        "id": letter.id,
        "generation": letter.generation,
        "channel": letter.channel,
        "priority": letter.priority,
        "recipient": mask(recipient) if recipient and not reveal else recipient,
        "provider": None if letter.provider is None else _replace_surrogates(letter.provider),
        "reason": letter.reason,
        "code": row.code,
        "detail": letter.detail,
        "template": row.template,
        "batch": row.batch,
        "schedule": row.schedule,
        "dead_at": _time(letter.dead_at),
        "state": row.state,
        "count": row.count,
    }


def export_facts(row: ArchivedLetter, reveal: bool) -> dict[str, Any]:
    """One record of an export: with every attempt and, if revealed, with the content."""
    letter = row.letter
    facts = list_facts(row, reveal) | {
        "labels": dict(letter.labels),
        "first_queued": _time(letter.first_queued),
        "archived_at": _time(row.archived_at),
        "attempts": list(letter.attempts),
    }
    return _printable(facts | (_content_of(row) if reveal else {}))


def csv_row(row: ArchivedLetter, reveal: bool) -> list[str]:
    """One row of an export as CSV. Of the attempts it has the number and the last answer."""
    facts = export_facts(row, reveal)
    last = facts["attempts"][-1] if facts["attempts"] else {}
    facts |= {"answer": last.get("answer"), "attempts": len(facts["attempts"])}
    facts |= {"labels": json.dumps(facts["labels"]) if facts["labels"] else ""}
    facts |= {name: (facts.get("notification") or {}).get(name) for name in ("subject", "body")}
    return [csv_cell(facts[name]) for name in CSV_COLUMNS]


def letter_history(row: ArchivedLetter, stores: Stores, reveal: bool) -> dict[str, Any]:
    """Everything known about a letter: its attempts, its replays, and what to do about it."""
    letter, explained = row.letter, explain(row.letter.reason)
    content, todo = letter.notification or {}, explained.todo
    records = stores.records.get(letter.id or "")
    results = [(each.generation, each.state) for each in records if each.sent_at is None]
    if row.state == "erased":
        todo = "nothing: whom it was for has been erased, and this is what stays for statistics"
    elif row.state == "delivered":
        todo = "nothing: the provider's receipt says that it arrived after all"
    elif row.state == "open" and (letter.generation, State.UNDELIVERED) in results:
        todo = (
            f"a receipt says that it did not arrive; notify dead replay {letter.id} sends it again"
        )
    elif row.state == "replayed":
        todo = f"nothing: it was sent again; notify status {letter.id} tells what became of it"
    facts = list_facts(row, reveal) | {
        "labels": dict(letter.labels),
        "created_at": content.get("created_at"),
        "expires_at": content.get("expires_at"),
        "first_queued": _time(letter.first_queued),
        "archived_at": _time(row.archived_at),
        "attempts": [
            explain_attempt(each, letter.channel, stores.settings) for each in letter.attempts
        ],
        "broker": _broker_deaths(letter.headers),
        "means": explained.means,
        "todo": todo,
        "runbook": explained.runbook,
        "trace": letter.trace,
    }
    return _printable(_replay_history(row, stores) | facts | (_content_of(row) if reveal else {}))


def format_history(facts: Mapping[str, Any]) -> str:
    """The result of ``letter_history`` as a text that can be forwarded."""
    channel, recipient = facts["channel"] or "a message", facts["recipient"] or "nobody known"
    generation = f", generation {facts['generation']}" if facts["generation"] > 1 else ""
    lines = [
        f"Dead letter {facts['seq']}, {facts['state']}: {channel} to {recipient},"
        f" id {facts['id'] or 'unknown'}{generation} (times are UTC)"
    ]
    if facts["made_by"]:
        lines.append(f"  sent again by {facts['made_by']}")
    lines += [f"  {key} {facts[key]}" for key in ("template", "batch", "schedule") if facts[key]]
    if labels := ", ".join(f"{name}={value}" for name, value in facts["labels"].items()):
        lines.append(f"  labels {labels}")
    content = facts.get("notification") or {}
    for name in ("subject", "body", "data"):
        if content.get(name) is not None:
            lines.append(f"  {name}: {content[name]}")
    if facts.get("raw"):
        lines.append(f"  as it came: {facts['raw']!r}")

    if facts["first_queued"]:
        lines.append(f"  {facts['first_queued']}  queued, priority {facts['priority']}")
    for attempt in facts["attempts"]:
        lines += attempt_lines(attempt)
    if not facts["attempts"]:
        lines.append("  no attempt is known")

    detail = f" ({facts['detail']})" if facts["detail"] else ""
    lines.append(f"  {facts['dead_at']}  given up as {facts['reason']}{detail}: {facts['means']}")
    for death in facts["broker"]:
        times = f" {death['count']} times" if (death["count"] or 1) > 1 else ""
        lines.append(f"      in RabbitMQ: left queue {death['queue']}{times}, {death['reason']}")
    times = f", seen {facts['count']} times" if facts["count"] > 1 else ""
    lines.append(f"  {facts['archived_at']}  archived{times}")

    for replay in facts["replays"]:
        actor, state = replay["actor"] or "somebody", _REPLAY_TEXTS[replay["state"]]
        lines.append(f"  {replay['at']}  replay by {actor} {state}: {replay['note']}")
    if facts["became"]:
        lines.append(f"  since then: {facts['became']}")
    lines += [f"What to do: {facts['todo']}", f"More: the runbook {facts['runbook']}"]
    # Line breaks are indented, so that no content can pass for a line of the history.
    return "\n".join(line.replace("\n", "\n      ") for line in lines)


def attempt_lines(attempt: Mapping[str, Any]) -> Iterator[str]:
    """The result of ``explain_attempt`` as indented lines."""
    try:
        at = utc(datetime.fromisoformat(attempt["at"]))
    except (TypeError, ValueError, OverflowError):
        at = attempt["at"]
    result = _OUTCOME_TEXTS.get(str(attempt["outcome"]), attempt["outcome"])
    via = f" through {attempt['provider']}" if attempt["provider"] else ""
    detail = f" ({attempt['detail']})" if attempt["detail"] else ""
    outcome = f"{attempt['outcome']}, {attempt['reason']}" if attempt["reason"] else ""
    yield (
        f"  {at}  attempt {attempt['attempt']}{via} {result}"
        f" after {attempt['ms']} ms: {outcome or attempt['outcome']}{detail}"
    )
    if attempt["code"]:
        means = f", {attempt['code_means']}" if attempt["code_means"] else ""
        yield f"      its code: {attempt['code']}{means}"
    if attempt["enhanced_means"]:
        yield f"      in detail: {attempt['enhanced']}, {attempt['enhanced_means']}"
    if attempt["answer"]:
        yield f"      it said: {attempt['answer']}"
    if attempt["means"]:
        yield f"      that is: {attempt['means']}"


def explain_attempt(
    attempt: Mapping[str, Any], channel: str | None, settings: Settings
) -> dict[str, Any]:
    """An attempt with all its fields present, and with the meaning of its codes."""
    names = ("generation", "attempt", "at", "provider", "outcome", "reason", "detail", "code")
    facts = {name: attempt.get(name, "") for name in (*names, "ms", "answer")}
    code, reason = str(facts["code"] or ""), str(facts["reason"] or "")
    answer = f"{facts['detail']} {facts['answer']}"
    enhanced = enhanced_code(answer) if channel == "email" else ""
    return facts | {
        "enhanced": enhanced,
        "enhanced_means": enhanced_meaning(enhanced),
        "code": code,
        "code_means": meaning(settings, channel, str(facts["provider"]), code) if code else "",
        "means": explain(reason).means if reason else "",
    }


def _broker_deaths(headers: Mapping[str, Any]) -> list[dict[str, Any]]:
    """The queues that RabbitMQ dead-lettered the message from, the earliest first."""
    deaths = headers.get("x-death")
    found = [each for each in deaths if isinstance(each, dict)] if isinstance(deaths, list) else []
    names = ("queue", "reason", "time", "exchange")
    return [
        {name: each.get(name) for name in names}
        | {"count": each["count"] if isinstance(each.get("count"), int) else None}
        for each in reversed(found)
    ]


def _replay_history(row: ArchivedLetter, stores: Stores) -> dict[str, Any]:
    """The ``replays`` of the letter, oldest first; the replay that its own generation was
    ``made_by``; and what ``became`` of the notification since."""
    replayed = []
    batches = BatchStore(stores.database)
    for each, batch in batches.of_letter(row.seq):
        if each.result is None:
            state = "waiting" if each.generation is None else "publishing"
        else:
            state = _REPLAY_STATES.get(each.result, "left out")
        name = f"{batch.name}{_format_edits(batch) if state == 'published' else ''}"
        replayed.append(
            {
                "at": _time(each.at or batch.created_at),
                "actor": batch.actor,
                "state": state,
                "new_generation": each.generation,
                "note": f"{each.note} ({name})" if each.note else name,
            }
        )
    id, made_by = row.letter.id or "", ""
    for each in batches.generations([id]).get(id, []):
        if each.generation == row.letter.generation:
            batch = batches.get(each.batch)
            replay = f"{batch.name} by {batch.actor or 'somebody'}{_format_edits(batch)}"
            made_by = f"{replay}, of dead letter {each.dead_seq}"
    return {"replays": replayed, "made_by": made_by, "became": _later_outcome(row, stores)}


def _later_outcome(row: ArchivedLetter, stores: Stores) -> str:
    """What the ledger has recorded since the letter died, in words; empty if nothing."""
    letter = row.letter
    try:
        record = stores.ledger.record(letter.id) if letter.id else None
    except LedgerUnavailable:
        return "not known: Redis does not answer"
    if record is None or (record.generation <= letter.generation and record.state != SENT):
        return ""
    at, generation = utc(record.changed_at), f"generation {record.generation}"
    if record.state == SENT:
        via = f" through {record.provider}" if record.provider else ""
        return f"sent{via} at {at}, {generation}"
    if record.state in ("sending", "waiting"):
        return f"on its way, {generation}"
    return f"dead again since {at}, {generation}"


def _format_edits(batch: Batch) -> str:
    changes = []
    for name, change in batch.source["replay"]["edits"].items():
        if isinstance(change, Mapping):
            changes.append(f"{name} ({change.get('old')} -> {change.get('new')})")
        elif name == "provider":
            changes.append(f"provider ({change})")
        else:
            changes.append(f"expires_at ({change:g} s from its turn)")
    return f", with another {', another '.join(changes)}" if changes else ""


def _content_of(row: ArchivedLetter) -> dict[str, Any]:
    letter = row.letter
    return {
        "notification": letter.notification,
        "headers": letter.headers,
        "raw": None if letter.raw is None else letter.raw.decode(errors="replace"),
    }


def _printable(facts: dict[str, Any]) -> dict[str, Any]:
    """Replaces lone surrogates, which foreign publishers may send and no terminal accepts."""
    found: dict[str, Any] = json.loads(_replace_surrogates(json.dumps(facts, ensure_ascii=False)))
    return found


def _replace_surrogates(text: str) -> str:
    return text.encode(errors="replace").decode()


def _time(time: datetime | None) -> str | None:
    return None if time is None else utc(time)
