"""``notify status``: a notification's story as JSON and as text."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any, Final

from notify.core.labels import PERSON_LABEL, RUN_LABEL, UNTIL_LABEL, without_labels
from notify.core.lifecycle.receipts import AppliedReceipt
from notify.errors import Unavailable
from notify.lookup.advice import advise, needs_attention
from notify.lookup.causes import cause_text
from notify.lookup.naming import addressee, kind_or_channel, shown_labels
from notify.lookup.queues import delay_queues, read_queues
from notify.lookup.record_report import record_report
from notify.lookup.replies import ReplyList
from notify.lookup.run_outcome import failures
from notify.lookup.story import CopyStatus, Descendant, Story
from notify.lookup.timeline import join_lines, timeline, timeline_lines
from notify.stores import Stores
from notify.stores.broker.topology import ARCHIVER_QUEUES

QueueReports = Sequence[Mapping[str, Any]] | None

_INTERNAL: Final = ("content_hash", "tags", "details", "is_second_try")
_SHOWN_ELSEWHERE: Final = (RUN_LABEL, PERSON_LABEL, UNTIL_LABEL)


def possible_queues(story: Story, stores: Stores) -> QueueReports:
    """Lists the queues in which an unknown notification may wait; None if RabbitMQ is down."""
    if story.state is not None:
        return []
    delays = delay_queues(stores.settings)
    try:
        return [
            asdict(each) | {"messages": each.messages, "delay": each.name in delays}
            for each in read_queues(stores).queues
            if each.messages and each.name not in ARCHIVER_QUEUES
        ]
    except Unavailable:
        return None


def remark_on_restore(stores: Stores) -> str:
    """Says that an unknown id may have been lost with Redis, if Redis has lost data."""
    watch = stores.ledger.restore
    report, state = watch.loss_report(), watch.state()
    if not (state.is_held or state.lost_at or report.is_noticed or report.reviewed_until):
        return ""
    return (
        "Redis has been restored or has lost data. A send_at that was accepted between the last"
        " export and that loss has left no trace: the application must repeat it, with the same id"
    )


def summary_report(story: Story) -> dict[str, Any]:
    """The id, the state and the details of a notification, for a row of a list."""
    report = {"id": story.id, "state": story.state or "not found", **asdict(story.details)}
    until = story.throttled_until(datetime.now(UTC))
    return report | {"held_until": until} if until else report


def family_report(story: Story) -> dict[str, Any]:
    """What it is, and how its family stands. The kind is None if no store can tell it."""
    return {
        "kind": story.kind if story.implied_kind or story.details.channel else None,
        "parent": story.parent,
        "descendants": story.descendants.by_state,
        "attention": [*map(asdict, story.descendants.attention)],
        "needs_attention": needs_attention(story, datetime.now(UTC)),
    }


def outcome_report(story: Story) -> dict[str, Any]:
    """What the state alone does not say: a wait, and what became of its family."""
    return family_report(story) | {
        "result": story.result,
        "result_cause": story.result_cause,
        "results": story.descendants.results,
        "waiting": asdict(story.wait) if story.wait else None,
        "digest": story.digests[0].id if story.digests else None,
        "failed": [each.id for each in failures(story)],
    }


def explained_report(story: Story) -> dict[str, Any]:
    """Like ``outcome_report``, with the texts that ``notify status`` prints."""
    return outcome_report(story) | {
        "headline": story.headline,
        "run_timeline": [each.json_report() for each in story.run],
        "advice": advise(story, datetime.now(UTC)).json_report() if story.state else None,
    }


def status_report(
    story: Story, queues: QueueReports, others: Sequence[Story], replies: ReplyList | None = None
) -> dict[str, Any]:
    """The story as ``notify status --json`` prints it.

    ``others`` have the id that was asked for behind the name of an application.
    """
    ledger, cancellation = story.ledger, story.cancellation
    attempts = [*story.attempts]
    status = summary_report(story) | {
        **explained_report(story),
        "may_have_arrived": story.may_have_arrived,
        "second_try": story.awaits_second_try,
        "clicked_at": story.record and story.record.clicked_at,
        "timeline": [asdict(each) for each in timeline(story, replies)],
        "run": story.run_id,
        "records": [record_report(record) for record in story.records],
        "attempts": attempts,
        "receipts": [*map(_receipt_report, story.receipts)],
        "copies": [*map(asdict, story.copies)],
        "callbacks": [asdict(each) for each in story.callbacks],
        "ledger": None,
        "archive": [*story.letters],
        "scheduled": story.scheduled,
        "cancellation": None,
        "accepted_at": story.admission and story.admission.at,
        "queues": queues,
        "same_id": [*map(summary_report, others)],
    }
    if ledger:
        status["ledger"] = {k: v for k, v in asdict(ledger).items() if k not in _INTERNAL}
        status["ledger"]["attempts"] = attempts
    if cancellation:
        status["cancellation"] = {"reason": str(cancellation), "before": cancellation.before}
    return status


def _receipt_report(applied: AppliedReceipt) -> dict[str, Any]:
    """Shows the masked copy that a receipt names, and not the hash of an address."""
    report = asdict(applied.receipt) | {"conflict": applied.conflict}
    del report["recipient_key"], report["unwanted"]
    if applied.receipt.is_click:
        report |= {"state": applied.receipt.event, "code": ""}
    return report | {"copy": applied.copy and applied.copy.recipient}


def format_status(
    story: Story,
    queues: QueueReports,
    others: Sequence[Story],
    obstacles: Iterable[str] = (),
    replies: ReplyList | None = None,
) -> str:
    """Formats the story as ``notify status`` prints it.

    The providers' ``obstacles`` are read only if nothing else is known.
    """
    lines = [f"{story.id}: {story.headline}"]
    if story.state is not None:
        lines += filter(None, [_describe(story)])
        lines += map(_describe_copy, story.copies)
        lines += timeline_lines(timeline(story, replies))
        if story.result:
            lines.append(
                ": ".join(filter(None, ("Result", story.result, cause_text(story.result_cause))))
            )
        if counts := story.descendants.by_state:
            lines.append(f"Descendants: {', '.join(f'{n} {name}' for name, n in counts.items())}")
        lines += map(attention_line, story.descendants.attention)
        lines += advise(story, datetime.now(UTC)).lines()
        if others:
            lines.append("Applications use this id too:")
    elif others:
        lines = [f"{story.id}: several applications use this id; repeat with one of these:"]
    else:
        lines += _queue_lines(queues)
        lines += (f"  messages wait for the provider {each}" for each in obstacles)
        if story.cancellation:
            lines.append(f"  {story.cancellation}, so it will not be sent if it is in a queue")
    lines += [f"  {each.id}  {each.state}{_describe(each)}" for each in others]
    return join_lines(lines)


def attention_line(each: Descendant) -> str:
    reason = f" ({each.reason})" if each.reason else ""
    return f"Needs attention: {each.kind} {each.id}, {each.state}{reason}"


def _describe(story: Story) -> str:
    details = story.details
    what = kind_or_channel(story.kind, details.channel)
    to = details.recipient and addressee(story.kind, details.recipient, details.labels)
    labels = without_labels(shown_labels(story.kind, details.labels), *_SHOWN_ELSEWHERE)
    parts = [
        f"{what} to {to}" if what and to else what,
        details.priority and f"priority {details.priority}",
        details.template and f"template {details.template}",
        *(f"{name}={value}" for name, value in labels.items()),
    ]
    return f"  {', '.join(filter(None, parts))}".rstrip()


def _describe_copy(copy: CopyStatus) -> str:
    cause = ", ".join(filter(None, (copy.reason, copy.code)))
    state = f"sent separately as {copy.id}" if copy.id else copy.state.replace("_", " ")
    return f"  {copy.kind} {copy.recipient}: {state}{f' ({cause})' if cause else ''}"


def _queue_lines(queues: QueueReports) -> Iterator[str]:
    """Says where a notification can be that no worker has recorded."""
    unknown = "  it was not published, is forgotten after its retention, or"
    if queues is None:
        yield f"{unknown} waits in RabbitMQ, which does not answer"
        return
    in_worker = "has only just reached a worker, or waits there for a provider's limit or quota"
    yield f"{unknown} {'is' if queues else in_worker}"
    for queue in queues:
        count = queue["messages"]
        which = "the one that waits" if count == 1 else f"one of {count} that wait"
        parts = [f"{which} in {queue['name']}"]
        if not queue["delay"]:
            if queue["oldest_at_most"] is not None:
                parts.append(f"the oldest for at most {queue['oldest_at_most']:.0f} s")
            workers = queue["consumers"]
            if workers or not queue["paused"]:
                parts.append(f"with {workers or 'no'} worker{'s' if workers > 1 else ''}")
            if queue["paused"]:
                parts.append(f"paused ({queue['paused']})")
        yield f"    {', '.join(parts)}"
