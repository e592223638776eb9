"""``notify privacy``: what is known about one person, and erasing it."""

from collections.abc import Iterator
from typing import Any, Final

import click

from notify.archive import Erasure
from notify.cli.context import (
    FAILED,
    PARTLY,
    Context,
    json_option,
    limit_option,
    options,
    pass_context,
    print_json,
    show,
    user,
    utc,
    yes_option,
)
from notify.cli.tables import print_table
from notify.core.notification import CHANNELS
from notify.operations.person import Person, parse_person
from notify.operations.privacy import (
    UNREACHABLE,
    ErasureResult,
    PersonalData,
    PersonReport,
    schedule_remark,
)
from notify.telemetry.logs import mask

_COUNTED: Final = {
    "letters": "dead letters to them",
    "unreadable_messages": "dead letters without a valid recipient that name them",
    "mentions": "dead letters to others that name them",
    "ledger": "records of the ledger, with what providers said",
}
_person_arguments = options(
    click.argument("recipient"),
    click.option(
        "--channel", type=click.Choice(CHANNELS), help="Where the recipient does not tell it."
    ),
)


def _person(context: Context, recipient: str, channel: str | None) -> Person:
    return parse_person(recipient, context.settings.texts.default_region, channel)


@click.group()
def privacy() -> None:
    """One person in the archive, the ledger and the suppressions: show, export, erase."""


@privacy.command("show")
@_person_arguments
@click.option("--reveal", is_flag=True, help="Everything with its content, as JSON. It is noted.")
@json_option
@pass_context
def show_person(
    context: Context, recipient: str, channel: str | None, reveal: bool, as_json: bool
) -> None:
    """Tells what is known about a recipient, and where: counts, or with --reveal all of it.

    Reads the whole archive: a million letters take about a minute.
    """
    with PersonalData(context.settings) as data:
        found = data.find(_person(context, recipient, channel))
        if reveal:
            with context.store() as store:
                store.note_reveal(user(), "privacy show", found.facts["letters"])
            print_json(data.export(found))
            return
    show(found.facts, "\n".join(_found_lines(found)), as_json=as_json)


@privacy.command()
@_person_arguments
@click.option("--mentions", is_flag=True, help="Letters to others that name them as well.")
@yes_option
@json_option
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
    """Erases a person for good, and says what it cannot reach; exit code 5 where something is
    left to do.

    Schedules that are to them alone are removed. Of each letter a stub without recipient and
    content stays for statistics. A suppression stays, as a digest: who opted out gets nothing. What
    arrives later is there again. A file of SQLite is written anew in the end, and the archiver
    waits meanwhile.
    """
    with PersonalData(context.settings) as data:
        found = data.find(_person(context, recipient, channel))
        done = data.erase(found, actor=user(), mentions=mentions) if yes else None
    counts = done and {**done.counts, "left": done.left}
    facts = {"done": yes, "found": found.facts, "erased": counts}
    lines = [*_found_lines(found), "", *_erased_lines(done)]
    show(facts, "\n".join(lines), as_json=as_json)
    command.exit(PARTLY if done and done.left else 0)


def _found_lines(found: PersonReport) -> Iterator[str]:
    facts = found.facts
    yield f"{found.person.channel} {mask(found.person.recipient)}"
    for name, words in _COUNTED.items():
        number = facts[name]
        yield f"  {number if isinstance(number, int) else len(number):>7}  {words}"
    for table, number in found.texts.items():
        yield f"  {number:>7}  rows of {table} that name them"
    for entry in found.schedules:
        yield f"  schedule {entry.name} {schedule_remark(found.person, entry)}"
    if suppression := found.suppression:
        since = f"{suppression.since:%Y-%m-%d}"
        yield f"  suppressed since {since} ({suppression.reason}): stays so, by a digest alone"
    for each in found.erasures:
        yield f"  erased before, at {utc(each.at)} UTC"
    yield "cannot be reached:"
    waiting = "RabbitMQ does not say how many messages wait"
    if found.queues is not None:
        numbers = ", ".join(f"{name} {number}" for name, number in found.queues.items())
        waiting = f"messages that wait, perhaps none of theirs: {numbers or 'none'}"
    yield f"  queues: {waiting}; erase again when they are through"
    if found.files:
        files = ", ".join(found.files)
        yield f"  files: rows of batches and schedules: {files}, and files of rejects"
    for place, why in UNREACHABLE.items():
        yield f"  {place}: {why}"


def _erased_lines(done: ErasureResult | None) -> Iterator[str]:
    if done is None:
        yield "nothing was erased; repeat with --yes"
        return
    yield "erased for good:"
    for name, number in done.counts.items():
        if number:
            yield f"  {number:>7}  {name}"
    if not done.shredded:
        yield "the database may keep old bytes for a while: see the runbook erase-a-person"
    for each in done.left:
        yield f"left to do: {each}"


@privacy.command()
@_person_arguments
@json_option
@pass_context
@click.pass_context
def erased(
    command: click.Context, context: Context, recipient: str, channel: str | None, as_json: bool
) -> None:
    """Tells whether somebody was erased, and when; exit code 1 where not."""
    who = _person(context, recipient, channel)
    with PersonalData(context.settings) as data:
        rows = [_erasure(each) for each in data.archive.erasures(person=who.key)]
    shown = mask(who.recipient)
    lines = [f"{shown} was erased at {row['at']} UTC" for row in rows]
    show({"erased": rows}, "\n".join(lines) or f"{shown}: no erasure is noted", as_json=as_json)
    command.exit(0 if rows else FAILED)


@privacy.command("log")
@limit_option
@json_option
@pass_context
def log_(context: Context, limit: int, as_json: bool) -> None:
    """Lists erasures, newest first: when, by whom, how many letters. Whose, nobody can tell."""
    with PersonalData(context.settings) as data:
        rows = [_erasure(each) for each in data.archive.erasures(limit)]
    if as_json:
        print_json({"erasures": rows})
        return
    print_table(("at (UTC)", "by", "letters"), [[r["at"], r["by"], r["letters"]] for r in rows])


def _erasure(found: Erasure) -> dict[str, Any]:
    return {
        "at": utc(found.at),
        "by": found.actor,
        "letters": found.letters,
        "details": dict(found.details),
    }
