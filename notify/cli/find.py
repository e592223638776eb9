"""``notify find``: what was sent to somebody, or under a label."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from typing import Any, Final

import click

from notify.archive.records import STATES
from notify.cli.context import FAILED, Context, echo, json_option, pass_context, print_json, warn
from notify.cli.tables import show_rows
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.record import Result, State
from notify.core.runs import PERSON
from notify.core.times import utc
from notify.directory.suppressions import Suppression
from notify.errors import LedgerUnavailable
from notify.operations.directory.consent import cause_facts
from notify.operations.directory.suppression_removal import describe_causes
from notify.operations.lookup import find as finding
from notify.operations.lookup.agenda import AgendaItem
from notify.operations.lookup.directory_matches import DirectoryMatches
from notify.operations.lookup.naming import in_prose, masked_in_prose
from notify.operations.lookup.run_outcome import unsent_reasons
from notify.operations.lookup.standstills import Standstills
from notify.operations.lookup.status import look_up_many
from notify.operations.lookup.status_report import explained_facts, summary_facts
from notify.operations.lookup.story import Advice, Story
from notify.operations.lookup.timeline import join_lines
from notify.operations.lookup.unclaimed import UNSEEN_TEXT
from notify.operations.sequences.timeline import SequenceTimeline
from notify.recipients import mask
from notify.schedules.store import Schedules
from notify.stores import Stores

_COLUMNS: Final = ("created_at", "id", "recipient", "template", "state", "provider", "reason")
_WAITS: Final = ("send_at", "held_until")
_RECEIPT: Final = ("receipt_at", "receipt_says")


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
    """
    settings, text = context.settings, " ".join(words)
    with Schedules(settings) as schedules:
        narrowed: dict[str, Any] = {"state": state, "limit": limit, "cursor": cursor}
        # Programs expect a person's "notifications" to be runs, each with its messages.
        found = finding.search(
            text, context.stores, schedules, result=result, merged=not as_json, **narrowed
        )
        stories: list[Story] = []
        sequences: list[SequenceTimeline] = []
        if not found.without_redis:
            with suppress(LedgerUnavailable):
                if not (state or result or cursor):
                    sequences = finding.sequences_in(found, context.stores, schedules)
                stories = _stories(found, context.stores, schedules)
                if as_json:  # only that form has the advice
                    add = Standstills(context.stores, schedules).added_to
                    stories = [*map(add, stories)]
                    found = replace(found, unrecorded=[*map(add, found.unrecorded)])
    if found.without_redis:
        warn("Redis is down, so scheduled and queued notifications are not found")
    page, named = found.page, found.directory
    explained = {each.id: explained_facts(each) for each in stories}
    scheduled, is_whole = found.scheduled, not (state or result)
    recurring = [each for each in scheduled.values() if is_whole and not each.story]
    replies = found.replies.items if found.replies and is_whole else ()
    waiting = found.agenda.waiting if found.agenda and is_whole else ()
    gaps = [gap for each in (found.agenda, found.replies) if each for gap in each.gaps]
    gaps += ["More people have this address than are shown."] if found.more_people else []
    gaps += [UNSEEN_TEXT] if found.has_unseen else []
    if found.others.next:
        gaps.append("other_messages has only the latest; search for an address to see all.")
    others = [*map(finding.record_facts, found.others.records)]
    unrecorded = [
        summary_facts(each)
        | explained_facts(each)
        | {"send_at": each.scheduled and each.scheduled["at"]}
        | ({"send_at": scheduled[each.id].due_at} if each.id in scheduled else {})
        for each in found.unrecorded
    ]
    receipts = context.stores.records.receipts([record.id for record in page.records])
    rows = []
    for record in page.records:
        # The receipt that has decided the state, if one has.
        deciding = (
            {"receipt_at": each.receipt.at, "receipt_says": each.receipt.detail or record.state}
            for each in receipts.get(record.id, ())
            if (each.generation, each.receipt.state.value) == (record.generation, record.state)
        )
        facts = finding.record_facts(record) | explained.get(record.id, {})
        rows.append(facts | next(deciding, dict.fromkeys(_RECEIPT)))
    people = [{"id": each.id, "key": each.key} for each in found.people]
    if as_json:
        kept = settings.archive.keep_sent
        facts = {"notifications": rows, "next": page.next, "keep_sent_seconds": kept}
        facts["tenants"] = [
            {"id": each.id, "name": each.name, "endpoints": named.endpoints.get(each.id, [])}
            for each in named.tenants
        ]
        facts["has_unseen"] = found.has_unseen
        facts["subscribers"] = named.topic_size
        facts["schedules"] = [each.facts for each in recurring]
        facts["sequences"] = [each.status.to_dict() for each in sequences]
        facts["other_messages"] = others
        facts["waiting"] = [*map(asdict, waiting)]
        facts["replies"] = [*map(asdict, replies)]
        facts["suppressions"] = [*map(_suppression_facts, found.suppressions)]
        print_json(facts | {"unrecorded": unrecorded, "people": people, "gaps": gaps})
    else:
        for line in _directory_lines(named):
            echo(line)
        for entry in found.suppressions:
            stops = "everything" if entry.scope == "all" else "optional messages"
            name = f"{entry.channel} {masked_in_prose(entry.recipient)}"
            echo(f"{name} is suppressed for {stops}, {describe_causes(entry.causes)}")
        for each in people:
            echo(f"A stored person has this address: notify person show {each['id']}")
        for timeline in sequences:
            echo(join_lines([*timeline.lines(), ""]))
        if found.agenda and (lines := [*_unsent_lines(stories)]):
            echo(join_lines(["Skipped or failed:", *lines, ""]))
        if rows or unrecorded:
            _show_table([*unrecorded, *rows], one_person=bool(finding.person_meant(found.text)))
            if lines := [*_explanations(rows)]:
                echo(join_lines(lines))
            for story in found.unrecorded:
                if story.provider_wait:
                    echo(f"{story.id}: {story.provider_wait}")
            if any("held_until" in each for each in unrecorded):
                echo("The recipient's throttle holds those with a time under held_until.")
            echo("Times are UTC. notify status ID shows the history of one.")
        elif people:
            echo("No notification or run is recorded for them.")
        elif not (recurring or replies or named or sequences or page.next):
            echo("No notification was found." if found.suppressions else "Nothing was found.")
        for item in recurring:
            echo(_schedule_line(item))
        for run in waiting:
            if run.id not in explained:
                echo(f"The older run {run.id} is {run.text}")
        for reply in replies:
            answered = f"; it answers {reply.in_reply_to}" if reply.in_reply_to else ""
            echo(f"{utc(reply.at)} UTC: {reply.summary}{answered}")
        for gap in gaps:
            echo(gap)
        if page.next:
            echo(f"There are more: repeat with --cursor {page.next}")
        echo(finding.how_long_kept(settings))
    has_found = any((rows, others, unrecorded, people, recurring, replies, named, sequences))
    command.exit(0 if has_found else FAILED)


def _suppression_facts(entry: Suppression) -> dict[str, Any]:
    facts = {"channel": entry.channel, "recipient": mask(entry.recipient), "scope": entry.scope}
    return facts | {"causes": [*map(cause_facts, entry.causes)]}


def _show_table(rows: Sequence[Mapping[str, Any]], *, one_person: bool) -> None:
    """Prints the columns that say something. A message's id begins with that of its run."""
    columns = (*_COLUMNS, "result", *_WAITS, *(() if one_person else _RECEIPT))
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


def _stories(found: finding.Found, stores: Stores, schedules: Schedules) -> list[Story]:
    """Looks up the parents and the waiting notifications, whose records do not say enough."""
    records = found.page.records
    ids = [each.id for each in records if each.kind in PARENT_KINDS or each.state is State.WAITING]
    return [each for each in look_up_many(ids, stores, schedules) if each.state]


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


def _schedule_line(item: AgendaItem) -> str:
    sends = "sends them a copy" if item.is_copy else "sends to them"
    through = f" through the topic {', '.join(item.topics)}" if item.topics else ""
    through += " at a former address" if item.is_former else ""
    following = f", next at {utc(item.due_at)} UTC" if item.next_at and item.due_at else ""
    error = f"; {item.error}" if item.error else ""
    return f"The schedule {item.schedule.name} {sends}{through}: {item.state}{following}{error}"
