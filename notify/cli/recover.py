"""``notify recover``: reconciles the stores after one of them was lost or restored."""

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, replace
from datetime import datetime
from typing import Final

import click

from notify.cli.context import Context, by_option, echo, json_option, pass_context, yes_option
from notify.cli.progress import progress
from notify.core.time.times import utc
from notify.errors import UsageError
from notify.lookup.dead_letters import past_instant
from notify.maintenance.recovery import steps
from notify.maintenance.recovery.evidence import LossEvidence, gather
from notify.maintenance.recovery.possibly_lost import ending_command
from notify.maintenance.recovery.repairs import Repair, RepairAction
from notify.maintenance.upgrade.steps import convert_stored_data
from notify.stores import provision

_SUMMARIES: Final = {
    RepairAction.RESTORE_CHANGE: "Changes to restore from the archive to Redis",
    RepairAction.RESTORE_RESULT: "Results to restore from the archive to the ledger",
    RepairAction.RESTORE_SCHEDULE: "Schedules to restore from this host's copy",
    RepairAction.CHECK_COPY: "Problems with this host's copy of the schedules",
    RepairAction.DROP_FINISHED: "Schedules and digests to drop, because they have finished",
    RepairAction.DROP_STOPPED: "Schedules and digests to drop, because somebody stopped them",
    RepairAction.ADVANCE_SCHEDULE: "Schedules to advance past finished occurrences",
    RepairAction.ERASE_AGAIN: "Erasures to apply to the archive",
    RepairAction.COPY_CHANGE: "Changes to copy from Redis to the archive",
    RepairAction.ADVANCE_COUNTER: "Change counters to advance",
    RepairAction.END_LOST: "Notifications to end as failed, with the reason lost",
    RepairAction.END_UNKNOWN: "Notifications to end as unknown, because they may have been sent",
    RepairAction.END_STOPPED: "Lost notifications to end as cancelled or erased",
    RepairAction.RECORD_FAILURE: "Failures to record whose dead letters were lost",
    RepairAction.RESEND_CALLBACK: "Callbacks to publish again",
    RepairAction.COPY_RESULT: "Results to copy from the ledger to the archive",
    RepairAction.CHECK_BATCH: "Batches that have lost rows, which this command cannot send",
    RepairAction.REPUBLISH_DIGEST: "Open digests to publish again",
    RepairAction.POSSIBLY_LOST: "Notifications that are possibly lost, and are left as they are",
    RepairAction.WILL_SEND: "Schedules that are due, and will be sent at the start",
}
_UNUSABLE_COPY: Final = (
    'Apply a copy that you trust with "notify schedule apply --copy FILE". Then replace this'
    ' host\'s with "notify schedule export --force".'
)
_AFTER_A_LOSS: Final = (
    "Repeating a lost request with its id sends it. Repeating a run, a broadcast or an event"
    " sends its lost descendants, and no others."
)


@click.command()
@click.option(
    "--lost-before",
    metavar="TIME",
    help="RabbitMQ has lost every message from before this time: now, an age such as 2h, or an"
    " ISO 8601 time. Recreated queues are noticed without it.",
)
@click.option(
    "--queue",
    "queues",
    metavar="NAME",
    multiple=True,
    help="Limit --lost-before to this queue, such as notify.sms.normal. Can be repeated.",
)
@click.option(
    "--redis-restored",
    is_flag=True,
    help="Redis was restored from a snapshot. That is noticed without it, unless the snapshot is"
    " unmarked and the archive was restored too.",
)
@yes_option
@json_option
@by_option
@pass_context
def recover(
    context: Context,
    lost_before: str | None,
    queues: tuple[str, ...],
    redis_restored: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Reconcile RabbitMQ, Redis and the archive after one of them was lost or restored.

    After a restore of Redis, it brings back lost schedules from this host's copy, and ends the
    hold and the alert. It may run beside Notify's processes; "notify runbook
    restore-from-backup" has the steps. It scans the stores, and prints one line for each repair.
    It is safe to interrupt and to repeat. On a healthy site it changes nothing, unless an option
    claims a loss.
    """
    if queues and lost_before is None:
        raise UsageError("--queue: needs --lost-before")
    only = [_read_queue(each, context) for each in queues]
    context.use_site_clock()
    before = None if lost_before is None else _read_time(lost_before, context)
    evidence = gather(context.stores, lost_before=before, redis_restored=redis_restored)
    evidence = replace(evidence, queues=replace(evidence.queues, only=only))
    (_print_json if as_json else _print_text)(evidence, _repairs(evidence, yes), yes)


def _read_queue(name: str, context: Context) -> str:
    for queue in provision.wanted(context.settings).queues:
        if queue.name in (name, f"notify.{name}"):
            return queue.name
    raise UsageError(f'--queue: Notify has no queue {name!r}; "notify queues" lists the names')


def _read_time(text: str, context: Context) -> datetime:
    try:
        return context.stores.ledger.now() if text == "now" else past_instant(text)
    except ValueError as error:
        raise UsageError(f"--lost-before: {error}") from None


def _repairs(evidence: LossEvidence, apply: bool) -> Iterator[Repair]:
    with progress("examined", None) as update:
        total = 0

        def examined(more: int) -> None:
            nonlocal total
            total += more
            update(total)

        yield from steps.recover(evidence, apply=apply, examined=examined)
        if apply:  # The backup may be that of an earlier release.
            convert_stored_data(evidence.stores)


def _print_text(evidence: LossEvidence, repairs: Iterator[Repair], applied: bool) -> None:
    counts, times = Counter[RepairAction](), evidence.queues.times
    suspected = set[str]()
    for each in repairs:
        counts[each.action] += 1
        if each.action is RepairAction.POSSIBLY_LOST:
            suspected.add(each.detail)
        echo(f"{each.action:<17} {each.subject}  {each.detail}".rstrip())
    if times:
        last = utc(max(times.values()))
        echo(f"{len(times)} of RabbitMQ's queues have no message from before {last} UTC.")
    if evidence.has_redis_lost:
        echo("Redis has lost data, or was restored.")
    elif evidence.has_unreviewed_loss:
        ending = "has ended" if applied else "ends with --yes"
        last = utc(max(evidence.intact_since.values()))
        echo(f"Redis was restored before {last} UTC. The alert about that {ending}.")
    if evidence.wait.waiting:
        echo("The hold on sending has ended." if applied else "Sending is on hold.")
    for action, number in counts.items():
        echo(f"{_SUMMARIES[action]}: {number}")
    if counts[RepairAction.END_LOST]:
        echo(_AFTER_A_LOSS)
    if counts[RepairAction.CHECK_COPY]:
        echo(_UNUSABLE_COPY)
    for line in steps.caveats(evidence):
        echo(line)
    if not (counts or times or evidence.has_redis_lost or evidence.has_waited):
        echo("The stores agree; there is nothing to recover.")
    elif counts.keys() != {RepairAction.POSSIBLY_LOST} or times or evidence.has_redis_lost:
        echo("Done." if applied else "Nothing was changed; add --yes to do this.")
    if suspected:
        echo(f"If those queues were purged, run: {ending_command(evidence, suspected)}")


def _print_json(evidence: LossEvidence, repairs: Iterator[Repair], applied: bool) -> None:
    """Prints one object piece by piece, because the repairs may not fit into memory."""
    counts = Counter[RepairAction]()
    echo('{"repairs": [')
    for each in repairs:
        echo(f"{',' if counts else ' '}{json.dumps(asdict(each))}")
        counts[each.action] += 1
    rest = {
        "counts": counts,
        "done": applied,
        "lost_queues": sorted(evidence.queues.times),
        "redis_restored": evidence.has_redis_lost,
        "notes": [*steps.caveats(evidence)],
    }
    echo(f"], {json.dumps(rest).removeprefix('{')}")
