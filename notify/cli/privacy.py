"""``notify privacy``: what is known about one person, and erasing it."""

from collections.abc import Iterator
from typing import Any, Final

import click

from notify.cli.context import (
    FAILED,
    PARTLY,
    Context,
    by_option,
    json_option,
    limit_option,
    options,
    pass_context,
    print_json,
    show,
    yes_option,
)
from notify.cli.tables import print_table
from notify.core.channels import CHANNELS
from notify.core.time.times import utc
from notify.formats.recipients import mask
from notify.operations.privacy.personal_data import UNREACHABLE, PersonalData, PersonReport
from notify.operations.privacy.schedules import schedule_remark
from notify.operations.privacy.subject import DataSubject, parse_person
from notify.stores.archive import Erasure

_COUNT_LABELS: Final = {
    "notifications": "records of notifications to them",
    "letters": "dead letters to them",
    "copies": "records of emails to others with a copy to them",
    "copied_letters": "dead letters to others with a copy to them",
    "unreadable_messages": "dead letters without a valid recipient that name them",
    "mentions": "dead letters to others that name them",
    "ledger": "records of the ledger, with what providers said",
}
# Shown only if there are any: most sites store no people, and keep no content.
_PEOPLE_LABELS: Final = {
    "people": "stored people",
    "addresses": "stored addresses",
    "devices": "devices",
    "preferences": "preferences; opt-outs are kept as hashes",
    "sharing": "stored people who lose only this address; use person:ID to erase one of them",
    "steps": "runs in progress",
    "digests": "digests",
    "content": "kept copies of messages to them",
    "inbox": "inbox items",
    "subscriptions": "subscriptions to topics",
    "history": "changes in the history of consent",
}
_person_arguments = options(
    click.argument("recipient"),
    click.option(
        "--channel",
        type=click.Choice(CHANNELS),
        help="Name the channel if it cannot be inferred from the recipient.",
    ),
)


def _person(context: Context, recipient: str, channel: str | None) -> DataSubject:
    return parse_person(recipient, context.settings.texts.default_region, channel)


@click.group()
def privacy() -> None:
    """Show or erase what is stored about one person."""


@privacy.command("show")
@_person_arguments
@click.option(
    "--reveal", is_flag=True, help="Print all data and content as JSON, and record who did so."
)
@json_option
@by_option
@pass_context
def show_person(
    context: Context, recipient: str, channel: str | None, reveal: bool, as_json: bool
) -> None:
    """Show what is stored about a recipient, and where.

    RECIPIENT is an address, or person:ID. An email address, phone number or device also covers the
    person who has it, with their other addresses, unless several stored people share it.

    This reads the whole archive, which takes about a minute per million dead letters.
    """
    with PersonalData(context.settings) as data:
        report = data.find(_person(context, recipient, channel))
        if reveal:
            context.stores.dead_letters.store_reveal(
                context.by, "privacy show", report.json_report["letters"]
            )
            print_json(data.export(report))
            return
    show(report.json_report, "\n".join(_report_lines(report)), as_json=as_json)


@privacy.command()
@_person_arguments
@click.option(
    "--mentions",
    is_flag=True,
    help="Also erase other people's dead letters that mention this person.",
)
@yes_option
@json_option
@by_option
@pass_context
@click.pass_context
def erase(
    command: click.Context,
    context: Context,
    recipient: str,
    channel: str | None,
    mentions: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Erase a person permanently, and list what could not be erased.

    RECIPIENT is an address, or person:ID, as for "notify privacy show".

    The person's records, schedules that send only to them, and their copies of other people's
    emails are removed. So are their stored addresses and devices, runs, digests, inbox, kept
    content and history of consent. Each dead letter leaves a stub without recipient or content.
    Suppressions and opt-outs are kept as hashes, so that they still apply. Notifications that still
    wait are dropped, and later ones are sent and stored as usual. At the end, Redis's append-only
    file is rewritten, and so is a SQLite archive, while the archiver waits.

    The exit code is 5 if something is left to do.
    """
    with PersonalData(context.settings) as data:
        report = data.find(_person(context, recipient, channel))
        result = data.erase(report, actor=context.by, mentions=mentions) if yes else None
    counts = result and {**result.counts, "left": result.left}
    json_report = {"done": yes, "found": report.json_report, "erased": counts}
    json_report["redis_file_problem"] = result and result.redis_file
    lines = [*_report_lines(report), ""]
    if result is None:
        lines.append("nothing was erased; repeat with --yes")
    else:
        lines.append("permanently erased:")
        lines += [f"  {number:>7}  {name}" for name, number in result.counts.items() if number]
        if not result.shredded:
            lines.append(
                "the database may keep old bytes for a while: see the runbook erase-a-person"
            )
        if result.redis_file:
            lines.append(f"Redis's append-only file still holds the data: {result.redis_file}")
        lines += [f"left to do: {each}" for each in result.left]
    show(json_report, "\n".join(lines), as_json=as_json)
    command.exit(PARTLY if result and result.left else 0)


def _report_lines(report: PersonReport) -> Iterator[str]:
    json_report = report.json_report
    yield f"{report.person.channel} {mask(report.person.recipient)}"
    for name, label in _COUNT_LABELS.items():
        number = json_report[name]
        yield f"  {number if isinstance(number, int) else len(number):>7}  {label}"
    for name, label in _PEOPLE_LABELS.items():
        if json_report[name]:
            yield f"  {json_report[name]:>7}  {label}"
    for table, number in report.texts.items():
        yield f"  {number:>7}  rows of {table} that name them"
    for entry in report.schedules:
        yield f"  schedule {entry.name} {schedule_remark(report.person, entry)}"
    for suppression in report.suppressions:
        since = f"{suppression.since:%Y-%m-%d}"
        where = "" if suppression.recipient_key == report.person.key else f"{suppression.channel}: "
        yield f"  {where}suppressed since {since} ({suppression.reason}): kept as a hash"
    for each in report.erasures:
        yield f"  erased before, at {utc(each.at)} UTC"
    yield "cannot be reached:"
    waiting = "RabbitMQ does not say how many messages wait"
    if report.queues is not None:
        numbers = ", ".join(f"{name} {number}" for name, number in report.queues.items())
        waiting = f"messages that wait, perhaps none of theirs: {numbers or 'none'}"
    yield f"  queues: {waiting}; workers drop those that an erasure covers"
    if report.files:
        files = ", ".join(report.files)
        yield f"  files: rows of batches and schedules: {files}, and files of rejects"
    for location, reason in UNREACHABLE.items():
        yield f"  {location}: {reason}"


@privacy.command()
@_person_arguments
@json_option
@pass_context
@click.pass_context
def erased(
    command: click.Context, context: Context, recipient: str, channel: str | None, as_json: bool
) -> None:
    """Show whether and when a person was erased.

    The exit code is 1 if no erasure is recorded.
    """
    person = _person(context, recipient, channel)
    with PersonalData(context.settings) as data:
        rows = [_erasure(each) for each in data.archive.erasures(person=person.proof_key)]
    shown = mask(person.recipient)
    lines = [f"{shown} was erased at {row['at']} UTC" for row in rows]
    show({"erased": rows}, "\n".join(lines) or f"{shown}: no erasure is recorded", as_json=as_json)
    command.exit(0 if rows else FAILED)


@privacy.command("log")
@limit_option
@json_option
@pass_context
def log_(context: Context, limit: int, as_json: bool) -> None:
    """List erasures, without the people who were erased."""
    with PersonalData(context.settings) as data:
        rows = [_erasure(each) for each in data.archive.erasures(limit)]
    if as_json:
        print_json({"erasures": rows})
        return
    print_table(("at (UTC)", "by", "letters"), [[r["at"], r["by"], r["letters"]] for r in rows])


def _erasure(erasure: Erasure) -> dict[str, Any]:
    return {
        "at": utc(erasure.at),
        "by": erasure.actor,
        "letters": erasure.letters,
        "details": dict(erasure.details),
    }
