"""Turns a notification's ``Story`` into the API's ``NotificationStatus``."""

from dataclasses import asdict
from typing import Any

from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import SECOND
from notify.lookup.status_report import outcome_report
from notify.lookup.story import Story
from notify.providers.explanations import explain
from notify.web.api.models import NotificationStatus


def status_of(story: Story) -> NotificationStatus:
    """Returns the status of a notification that is known."""
    report = _stored_report(story)
    if story.scheduled and not story.ledger:  # a time in the person's zone is not in the note
        report["send_at"] = story.scheduled["at"]
    if story.state is State.WAITING and story.wait:  # The record has only the first wait.
        report["code"] = (story.retried_attempt or {}).get("code") or None
    report |= asdict(story.details) | outcome_report(story)
    report |= {
        "id": story.id,
        "state": story.state,
        "generation": story.generation,
        "reason": story.status_reason,
        "explanation": _explanation(story),
        "attempts": _attempts(story, report),
        "run": story.run_id,
        "second_try": story.awaits_second_try,
        "timeline": [each.json_report() for each in story.run],
        "copies": [*map(asdict, story.copies)],
        "receipt": _receipt(story),
    }
    return NotificationStatus(**report)


def _stored_report(story: Story) -> dict[str, Any]:
    """Takes the times and the provider from the record or, while that lags behind, from Redis."""
    ledger = story.ledger
    if note := story.admission:
        return {"created_at": note.at, "changed_at": note.at, "send_at": note.send_at}
    if (delay := story.throttle_delay) and not ledger:
        return {"created_at": delay.first_queued, "changed_at": delay.at}
    recorded = asdict(story.record) if story.record else {}
    if not (ledger and story.record_lags):
        return recorded
    return recorded | {
        "created_at": ledger.first_queued or recorded.get("created_at"),
        "provider": ledger.provider or None,
        "provider_id": ledger.provider_id or None,
        "code": None,
        "sent_at": ledger.changed_at if ledger.state == "sent" else None,
        "changed_at": ledger.changed_at,
    }


def _explanation(story: Story) -> str:
    reason = story.status_reason
    # The headline of a skipped notification has the reason already.
    if not reason or story.state is State.SKIPPED:
        return story.headline
    if story.provider_wait:
        return story.outcome
    cause = story.cause if reason == story.reason else explain(reason).means
    return f"{story.headline}: {story.schedule_problem or cause}"


def _attempts(story: Story, report: dict[str, Any]) -> list[dict[str, Any]]:
    """Adds to the failed attempts those that a provider has accepted, which no store lists."""
    attempts = [{name: value for name, value in each.items() if value} for each in story.attempts]
    if sent_at := report.get("sent_at"):
        sent = {"at": sent_at, "provider": report["provider"], "outcome": "sent"}
        attempts.insert(_attempts_up_to(story, story.generation), sent)
    if story.generation >= SECOND and story.has_second_try:
        first = story.records[0]
        sent = {"at": first.sent_at, "provider": first.provider, "outcome": "sent"}
        attempts.insert(_attempts_up_to(story, first.generation), sent)
    return attempts


def _attempts_up_to(story: Story, generation: int) -> int:
    return sum(each["generation"] <= generation for each in story.attempts)


def _receipt(story: Story) -> dict[str, Any] | None:
    """Returns the receipt that has decided the state, or else the latest."""
    own = (each for each in story.receipts if each.of_recipient and not each.receipt.is_click)
    receipts = [each.receipt for each in own if each.generation == story.generation]
    deciding = [each for each in receipts if each.state == str(story.state)]
    return next(map(asdict, deciding or reversed(receipts)), None)
