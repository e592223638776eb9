"""``notify find``: what was sent to somebody, or under a label."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import click

from notify.cli.context import FAILED, Context, echo, json_option, pass_context, print_json, warn
from notify.cli.tables import show_rows
from notify.config import Settings
from notify.core.kinds import Kind
from notify.core.lifecycle.record import Result
from notify.core.time.times import utc
from notify.core.workflows.runs import PERSON
from notify.lookup import find as finding
from notify.lookup.agenda import AgendaItem
from notify.lookup.directory_matches import DirectoryMatches
from notify.lookup.find_report import (
    RECEIPT_COLUMNS,
    FindReport,
    find_report,
    gather_report,
)
from notify.lookup.naming import in_prose, masked_in_prose
from notify.lookup.replies import RecordedReply
from notify.lookup.run_outcome import unsent_reasons
from notify.lookup.story import Advice, Story
from notify.lookup.timeline import join_lines
from notify.operations.suppressions.removal import describe_causes
from notify.schedules.store import Schedules
from notify.stores.archive.records import STATES

_COLUMNS: Final = ("created_at", "id", "recipient", "template", "state", "provider", "reason")
_WAITS: Final = ("send_at", "held_until")


@click.command()
@click.argument("words", nargs=-1, required=True, metavar="RECIPIENT|ID|LABEL|person:ID")
@click.option(
    "--state", type=click.Choice([*map(str, STATES)]), help="Show only notifications in this state."
)
@click.option(
    "--result", type=click.Choice([*map(str, Result)]), help="Show only runs with this result."
)
@click.option(
    "--limit",
    type=click.IntRange(1, 10_000),
    default=50,
    help="Show at most this many (default: 50).",
)
@click.option("--cursor", help="Continue after an earlier page.")
@json_option
@pass_context
@click.pass_context
def find(
    command: click.Context,
    context: Context,
    words: tuple[str, ...],
    state: str | None,
    result: str | None,
    limit: int,
    cursor: str | None,
    as_json: bool,
) -> None:
    """Find notifications, sent and dead alike, newest first.

    Give a phone number in any format, an address, a URL, an id with or without its application's
    prefix, a provider's id, or a label as NAME=VALUE. person:ID lists a person's runs, each with
    its messages, and says why it waits or what has become of it. An address or device also finds
    the stored people who have it, and their runs. Both also list plain messages to the person's
    addresses, their suppressions, replies without their texts, and all that is scheduled for them
    or their topics. In JSON, the messages to addresses that you did not give are in
    other_messages. A tenant's id or name, an endpoint's URL and a topic find that tenant or topic.
    Up to five of the sequences that it finds are shown as timelines.
    A pasted text such as "Ann Lee <ann@example.com>" works too. Recipients are masked. The exit
    code is 1 if nothing is found, and 2 if the text is also not understood.

    In JSON, unrecorded has the matches without a record, such as what waits for its send_at, and
    gaps says which lists are cut. A schedule's due_at is its next occurrence for this recipient.
    """
    settings, text = context.settings, " ".join(words)
    with Schedules(settings) as schedules:
        narrowed: dict[str, Any] = {"state": state, "limit": limit, "cursor": cursor}
        # Programs expect a person's "notifications" to be runs, each with its messages.
        found = finding.search(
            text, context.stores, schedules, result=result, merged=not as_json, **narrowed
        )
        if found.without_redis:
            warn("Redis is down, so scheduled and queued notifications are not found")
        report = gather_report(
            found,
            context.stores,
            schedules,
            is_filtered=bool(state or result),
            is_first_page=not cursor,
            with_standstills=as_json,  # only that form has their advice
        )
    if as_json:
        print_json(find_report(report, settings))
    else:
        _show_report(report, settings)
    command.exit(0 if report.has_matches else FAILED)


def _show_report(report: FindReport, settings: Settings) -> None:
    found = report.found
    for line in (*_directory_lines(found.directory), *_recipient_lines(found)):
        echo(line)
    for timeline in report.sequences:
        echo(join_lines([*timeline.lines(), ""]))
    if found.agenda and (lines := [*_unsent_lines(report.stories)]):
        echo(join_lines(["Skipped or failed:", *lines, ""]))
    if report.recorded or report.unrecorded:
        _show_notifications(report)
    elif found.people:
        echo("No notification or run is recorded for them.")
    elif not (report.has_matches or found.page.next):
        echo("No notification was found." if found.suppressions else "Nothing was found.")
    for line in (*_agenda_lines(report), *map(_reply_line, report.replies), *report.gaps()):
        echo(line)
    if found.page.next:
        echo(f"There are more: repeat with --cursor {found.page.next}")
    echo(finding.how_long_kept(settings))


def _show_notifications(report: FindReport) -> None:
    """Prints their table, and then what it does not say."""
    one_person = bool(finding.person_meant(report.found.text))
    _show_table([*report.unrecorded, *report.recorded], one_person=one_person)
    if lines := [*_explanations(report.recorded)]:
        echo(join_lines(lines))
    for story in report.found.unrecorded:
        if story.provider_wait:
            echo(f"{story.id}: {story.provider_wait}")
    if any("held_until" in each for each in report.unrecorded):
        echo("The recipient's throttle holds those with a time under held_until.")
    echo("Times are UTC. notify status ID shows the history of one.")


def _show_table(rows: Sequence[Mapping[str, Any]], *, one_person: bool) -> None:
    """Prints the columns that say something. A message's id begins with that of its run."""
    columns = (*_COLUMNS, "result", *_WAITS, *(() if one_person else RECEIPT_COLUMNS))
    shown = [dict.fromkeys(columns) | in_prose(each) for each in rows]
    for row in shown:
        if row["channel"] == PERSON:
            row |= {"provider": None, "recipient": None if one_person else row["recipient"]}
    show_rows(shown, [name for name in columns if any(row[name] for row in shown)], as_json=False)


def _directory_lines(named: DirectoryMatches) -> Iterator[str]:
    for tenant in named.tenants:
        for id in named.endpoints.get(tenant.id, ()):
            yield f"An endpoint has this URL: notify endpoints deliveries {tenant.id} {id}"
        if tenant.id not in named.endpoints:
            yield f"The tenant {tenant.name or tenant.id} matches: notify tenant show {tenant.id}"
    if named.more_tenants:
        yield "More tenants match."
    if named.topic_size:
        yield f"A topic has this name. Subscribers: {named.topic_size}"


def _recipient_lines(found: finding.Found) -> Iterator[str]:
    for entry in found.suppressions:
        stops = "everything" if entry.scope == "all" else "optional messages"
        stops += " of some tenants" if entry.causes[0].tenant else ""
        name = f"{entry.channel} {masked_in_prose(entry.recipient)}"
        yield f"{name} is suppressed for {stops}, {describe_causes(entry.causes)}"
    for person in found.people:
        yield f"A stored person has this address: notify person show {person.id}"


def _unsent_lines(stories: Sequence[Story]) -> Iterator[str]:
    """A short line, without ids, for each channel on which a run has not reached its person."""
    for run in stories:
        if run.kind is Kind.RUN and run.record:
            start = f"  {utc(run.record.created_at)}  {run.details.template}"
            yield from (f"{start}: {reason}" for reason in unsent_reasons(run))


def _explanations(rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    for row in rows:
        if "headline" in row:
            yield f"{row['id']}: {row['headline']}"
            if (advice := Advice(**row["advice"])).calls_for_action:
                yield from (f"  {line}" for line in advice.lines())


def _agenda_lines(report: FindReport) -> Iterator[str]:
    yield from map(_schedule_line, report.recurring)
    explained = {each.id for each in report.stories}
    for run in report.waiting:
        if run.id not in explained:
            yield f"The older run {run.id} is {run.text}"


def _reply_line(reply: RecordedReply) -> str:
    answered = f"; it answers {reply.in_reply_to}" if reply.in_reply_to else ""
    return f"{utc(reply.at)} UTC: {reply.summary}{answered}"


def _schedule_line(item: AgendaItem) -> str:
    sends = "sends them a copy" if item.is_copy else "sends to them"
    through = f" through the topic {', '.join(item.topics)}" if item.topics else ""
    through += " at a former address" if item.is_former else ""
    following = f", next at {utc(item.due_at)} UTC" if item.next_at and item.due_at else ""
    error = f"; {item.error}" if item.error else ""
    return f"The schedule {item.schedule.name} {sends}{through}: {item.state}{following}{error}"
