"""Dead letters as operators see them: a row of a list, a record of an export, and the full history
of one letter.

Recipients are masked and content is left out, unless ``reveal`` is set. A letter may come from any
publisher, so each of its fields may be missing or malformed.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.batches.batch import Batch
from notify.batches.cancelled_letters import letter_cancellations
from notify.batches.old_letters import age_obstacle, may_repeat_steps
from notify.batches.replay_rules import describe_change
from notify.batches.store import FAILED, SENT, BatchStore
from notify.config import Settings
from notify.config.types import parse_duration
from notify.core.directory.endpoints import is_probe
from notify.core.family import parent_id
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.fields.push import PUSH_FIELDS
from notify.core.kinds import WORKFLOW_KINDS, Kind
from notify.core.lifecycle.status import (
    StatusEvidence,
    derive_state,
    is_interruption,
    may_have_arrived,
)
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.placeholders import read_address
from notify.core.text.exact_json import parse_json, readable_json
from notify.core.time.clock import site_now
from notify.core.time.times import utc
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.history import Cause, failure_cause
from notify.core.workflows.runs import EVENT, without_quiet_waits
from notify.errors import InvalidNotification, LedgerUnavailable
from notify.formats.mail.content import content_of
from notify.formats.recipients import mask
from notify.lookup.advice import advise_letter, explain_letter
from notify.lookup.causes import explain_for
from notify.lookup.naming import in_prose
from notify.lookup.spreadsheets import csv_cell
from notify.lookup.story import Advice
from notify.lookup.timeline import join_lines, letter_timeline, timeline_lines
from notify.lookup.waits import is_quiet_wait
from notify.providers.explanations import enhanced_code, enhanced_meaning, meaning
from notify.stores import Stores
from notify.stores.archive import ArchivedLetter
from notify.stores.archive.ids import latest_states
from notify.stores.archive.letters.rows import OPEN
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import LedgerEntry

EXPIRED_IN_QUIET_HOURS: Final = "it expired while it was held for quiet hours"
_REPLAY_STATES: Final = {SENT: "published", FAILED: "failed"}
_SUPPRESSIONS: Final = (Reason.SUPPRESSED, Reason.ENDPOINT_DISABLED)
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


def list_report(row: ArchivedLetter, reveal: bool) -> dict[str, Any]:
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


def export_report(row: ArchivedLetter, reveal: bool) -> dict[str, Any]:
    """One record of an export: with every attempt and, if revealed, with the content."""
    letter = row.letter
    report = list_report(row, reveal) | {
        "labels": dict(without_conditions(letter.labels)),
        "first_queued": _time(letter.first_queued),
        "archived_at": _time(row.archived_at),
        "attempts": without_quiet_waits(letter.attempts, letter.channel),
    }
    return _printable(report | (_content_of(row) if reveal else {}))


def csv_row(row: ArchivedLetter, reveal: bool) -> list[str]:
    """One row of an export as CSV. Of the attempts it has the number and the last answer."""
    report = export_report(row, reveal)
    failed = [each for each in report["attempts"] if each.get("outcome") != EVENT]
    report |= {"answer": failed[-1].get("answer") if failed else None, "attempts": len(failed)}
    report |= {"labels": json.dumps(report["labels"]) if report["labels"] else ""}
    content = readable_content(report.get("notification"))
    report |= {name: content.get(name) for name in ("subject", "body")}
    return [csv_cell(report[name]) for name in CSV_COLUMNS]


def letter_history(row: ArchivedLetter, stores: Stores, reveal: bool) -> dict[str, Any]:
    """Everything known about a letter: its attempts, its replays, and what to do about it.

    It needs only the archive; Redis adds what has happened to the notification since.
    """
    return examine_letter(row, stores, reveal)[0]


def examine_letter(
    row: ArchivedLetter, stores: Stores, reveal: bool
) -> tuple[dict[str, Any], Advice]:
    """Returns the ``letter_history``, and its advice as a value."""
    letter = row.letter
    explained = explain_letter(letter)
    history = explain_attempts(letter.attempts, letter.channel, stores.settings, letter.kind)
    attempts = without_quiet_waits(history, letter.channel)
    # For these reasons, the last attempt's explanation can be more precise.
    is_same = attempts and attempts[-1]["reason"] == letter.reason in (
        Reason.EXPIRED,
        Reason.INVALID,
    )
    content, ledger, unsuppressed = letter.notification or {}, None, False
    obstacle = "it was a test of a disabled endpoint" if is_probe(letter) else None
    now, cancelled = site_now(), False
    obstacle = obstacle or age_obstacle(letter, stores.settings, now)
    repeats = may_repeat_steps(letter, stores.settings, now)
    try:
        ledger = stores.ledger.record(letter.id) if letter.id else None
        if letter.reason in _SUPPRESSIONS and letter.channel and letter.recipient:
            (found,) = stores.suppressions.in_force([(letter.channel, letter.recipient)])
            unsuppressed = found is None or _is_spared(content, found, stores)
            if unsuppressed and letter.kind in WORKFLOW_KINDS:
                unsuppressed = row.state == OPEN and _has_usable_address(content, stores)
        if letter.kind is Kind.DELIVERY and (named := read_address(letter.recipient or "")):
            endpoint = stores.endpoints.get(*named)
            if endpoint is None or endpoint.created_at > letter.dead_at:
                obstacle = "its endpoint was deleted"
        cancelled = any(letter_cancellations([letter], stores))
        became = _later_outcome(row, ledger)
    except LedgerUnavailable:
        became = "not known: Redis does not answer"
    evidence = _evidence(row, ledger, stores)
    state, arrived = derive_state(evidence), may_have_arrived(evidence)
    advice = advise_letter(
        row,
        state,
        may_have_arrived=arrived,
        unsuppressed=unsuppressed,
        cancelled=cancelled,
        obstacle=obstacle,
        repeats_steps=repeats,
        attempts=history,
    )
    report = list_report(row, reveal) | {
        "labels": dict(without_conditions(letter.labels)),
        "created_at": content.get("created_at"),
        "expires_at": content.get("expires_at"),
        "first_queued": _time(letter.first_queued),
        "archived_at": _time(row.archived_at),
        "attempts": attempts,
        "holds": [each for each in history if each not in attempts],
        "broker": _broker_deaths(letter.headers),
        "means": attempts[-1]["means"] if is_same else explained.means,
        "notification_state": state,
        "may_have_arrived": arrived or repeats,
        "became": became,
        "cancelled": cancelled,
        "obstacle": obstacle,
        "suppressed": letter.reason in _SUPPRESSIONS and not unsuppressed,
        "advice": advice.json_report(),
        "runbook": explained.runbook,
        "trace": letter.trace,
    }
    report = _printable(
        _replay_history(row, stores) | report | (_content_of(row) if reveal else {})
    )
    return report, replace(advice, text=report["advice"]["text"])


def _evidence(row: ArchivedLetter, ledger: LedgerEntry | None, stores: Stores) -> StatusEvidence:
    """What is known of a letter's notification. The id of a conflict is another notification's."""
    id = row.letter.id
    if id is None or row.letter.reason == Reason.CONFLICT:
        return StatusEvidence(letter=row.ending)
    return StatusEvidence(
        ledger=ledger.progress if ledger else None,
        record=latest_states(stores.database, [id]).get(id),
        letter=row.ending,
        receipts=stores.records.receipts([id]).get(id, ()),
    )


def format_history(report: Mapping[str, Any]) -> str:
    """The result of ``letter_history`` as a text that can be forwarded."""
    report = in_prose(report)
    what, recipient = report["what"] or "a message", report["recipient"] or "nobody known"
    generation = f", generation {report['generation']}" if report["generation"] > 1 else ""
    lines = [
        f"Dead letter {report['seq']}, {report['state']}: {what} to {recipient},"
        f" id {report['id'] or 'unknown'}{generation}"
    ]
    if report["priority"]:
        lines.append(f"  priority {report['priority']}")
    if report["made_by"]:
        lines.append(f"  sent again by {report['made_by']}")
    lines += [f"  {key} {report[key]}" for key in ("template", "batch", "schedule") if report[key]]
    if labels := ", ".join(f"{name}={value}" for name, value in report["labels"].items()):
        lines.append(f"  labels {labels}")
    content = readable_content(report.get("notification"))
    names = [*EMAIL_FIELDS, *PROVIDER_TEMPLATE_FIELDS, "subject", "body", *PUSH_FIELDS, "data"]
    if "mime" in content:
        names = ["addressed_to", *names, *(() if "body" in content else ("html",)), "files"]
    for name in names:
        if content.get(name) is not None:
            lines.append(f"  {name}: {content[name]}")
    if report.get("raw"):
        lines.append(f"  as it came: {report['raw']!r}")

    lines += timeline_lines(letter_timeline(report))
    if report["became"]:
        lines.append(f"  since then: {report['became']}")
    return join_lines([*lines, *Advice(**report["advice"]).lines()])


def explain_attempts(
    history: Sequence[Mapping[str, Any]],
    channel: str | None,
    settings: Settings,
    kind: Kind = Kind.PLAIN,
) -> list[dict[str, Any]]:
    """Applies ``explain_attempt`` to each entry, and notes an expiry during quiet hours."""
    explained = [explain_attempt(each, channel, settings, kind) for each in history]
    for before, each in zip(history, explained[1:], strict=False):
        if is_quiet_wait(before) and each["reason"] == Reason.EXPIRED:
            each.update(means=EXPIRED_IN_QUIET_HOURS, cause=Cause.QUIET_HOURS)
    return explained


def explain_attempt(
    attempt: Mapping[str, Any], channel: str | None, settings: Settings, kind: Kind = Kind.PLAIN
) -> dict[str, Any]:
    """An attempt with all its fields present, and with the meaning of its codes."""
    names = ("generation", "attempt", "at", "provider", "outcome", "reason", "detail", "code")
    report = {name: attempt.get(name, "") for name in (*names, "ms", "answer")}
    if is_interruption(attempt, kind):
        report["outcome"] = "interrupted"
    code = str(report["code"] or "")
    reason = "" if report["outcome"] == EVENT else str(report["reason"] or "")
    answer = f"{report['detail']} {report['answer']}"
    enhanced = enhanced_code(answer) if channel == "email" else ""
    cause = failure_cause(attempt)
    means = explain_for(kind, reason, cause, channel).means if reason else ""
    if means and cause == Cause.CONDITION_ERROR:  # Its detail names the condition, and no value.
        means += f": {report['detail']}"
    return report | {
        "enhanced": enhanced,
        "enhanced_means": enhanced_meaning(enhanced),
        "code": code,
        "code_means": meaning(
            settings, channel, str(report["provider"]), code, str(report["detail"])
        ),
        "means": means,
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
    """The ``replays`` of the letter, oldest first, and the replay that its own generation was
    ``made_by``."""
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
                "number": each.number,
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
    return {"replays": replayed, "made_by": made_by}


def _is_spared(content: Mapping[str, Any], suppression: Suppression, stores: Stores) -> bool:
    """Whether the causes that remain let this notification pass."""
    with suppress(InvalidNotification):
        return not stores.suppressions.stops(suppression, Notification.from_dict(content))
    return False


def _has_usable_address(run: Mapping[str, Any], stores: Stores) -> bool:
    """A run is stopped by the suppressions of its person's addresses, which its letter lacks."""
    # This loads the router, which the status of most notifications does not need.
    from notify.delivery.forecast import run_forecast

    with suppress(InvalidNotification):
        return not run_forecast(Notification.from_dict(run), stores).reason
    return False


def _later_outcome(row: ArchivedLetter, record: LedgerEntry | None) -> str:
    """What the ledger has recorded since the letter died, in words; empty if nothing."""
    letter = row.letter
    if record is None or (record.generation <= letter.generation and record.state != SENT):
        return ""
    if letter.reason == Reason.CONFLICT and parent_id(record.id, letter.labels):
        return ""  # The record is that of an unrelated notification.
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
            changes.append(f"{name} ({describe_change(name, change)})")
        elif name == "provider":
            changes.append(f"provider ({change})")
        else:
            changes.append(f"expires_at ({change:g} s from its turn)")
    return f", with another {', another '.join(changes)}" if changes else ""


def readable_content(notification: Mapping[str, Any] | None) -> Mapping[str, Any]:
    """Returns a letter's notification, with fields for what a finished email shows its reader."""
    if not notification or "mime" not in notification:
        return notification or {}
    content = content_of(notification["mime"])
    shown = content._asdict() | {"files": ", ".join(content.files)}
    shown["addressed_to"] = shown.pop("to")
    return {**notification, **{name: text for name, text in shown.items() if text}}


def _content_of(row: ArchivedLetter) -> dict[str, Any]:
    letter, content = row.letter, row.letter.notification
    if content and isinstance(content.get("labels"), dict):
        content = {**content, "labels": without_conditions(content["labels"])}
    return {
        "notification": content,
        "headers": letter.headers,
        "raw": None if letter.raw is None else letter.raw.decode(errors="replace"),
    }


def _printable(report: dict[str, Any]) -> dict[str, Any]:
    """Replaces lone surrogates, which foreign publishers may send and no terminal accepts."""
    found: dict[str, Any] = parse_json(_replace_surrogates(readable_json(report)))
    return found


def _replace_surrogates(text: str) -> str:
    return text.encode(errors="replace").decode()


def _time(time: datetime | None) -> str | None:
    return None if time is None else utc(time)
