"""``notify topic``: who follows which topic."""

from collections.abc import Callable
from functools import partial
from typing import Any

import click

from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    options,
    pass_context,
    print_json,
    show,
    yes_option,
)
from notify.cli.table_files import (
    check_rows,
    export_table,
    on_error_option,
    open_table,
    reading_options,
    show_import,
)
from notify.cli.table_options import TableOptions
from notify.cli.tables import show_rows
from notify.core.workflows.broadcasts import read_topic
from notify.operations.people.topic_files import (
    read_subscriptions,
    subscription_columns,
    write_subscriptions,
)
from notify.operations.people.topics import MAX_PAGE, SubscriptionPage, Topics

_topic_argument = click.argument("name", metavar="TOPIC")
# The audit log prints arguments that are named "id", and a person's id may be personal data.
_people_argument = click.argument("people", nargs=-1, required=True, metavar="ID ...")
_page_options: Callable[..., Any] = options(
    click.option(
        "--limit",
        type=click.IntRange(1, MAX_PAGE),
        default=100,
        show_default=True,
        help="Show at most this many.",
    ),
    click.option("--cursor", help="Continue after an earlier page."),
    json_option,
)


@click.group()
def topic() -> None:
    """Manage the subscribers of topics.

    A topic is a named set of people, such as doc:7 for the watchers of a document. It exists while
    it has subscribers. "notify broadcast send" notifies them.
    """


def _topics(context: Context) -> Topics:
    return Topics.on(context.stores, by=context.by)


@topic.command()
@_topic_argument
@_people_argument
@json_option
@by_option
@pass_context
def add(context: Context, name: str, people: tuple[str, ...], as_json: bool) -> None:
    """Subscribe people to a topic."""
    changed = _topics(context).change(name, add=people)
    show(changed._asdict(), f"{changed.added} added", as_json=as_json)


@topic.command()
@_topic_argument
@_people_argument
@json_option
@by_option
@pass_context
def remove(context: Context, name: str, people: tuple[str, ...], as_json: bool) -> None:
    """Unsubscribe people from a topic.

    What waits for them only because of this topic is dropped.
    """
    changed = _topics(context).change(name, remove=people)
    show(changed._asdict(), f"{changed.removed} removed", as_json=as_json)


@topic.command("show")
@_topic_argument
@_page_options
@pass_context
def show_(context: Context, name: str, limit: int, cursor: str | None, as_json: bool) -> None:
    """List a topic's subscribers."""
    topics = _topics(context)
    page = topics.subscribers(name, cursor=cursor, limit=limit)
    _show_page(page, "subscribers", "id", as_json=as_json, total=topics.count(name))


@topic.command("list")
@click.argument("person_id", metavar="ID")
@_page_options
@pass_context
def list_(context: Context, person_id: str, limit: int, cursor: str | None, as_json: bool) -> None:
    """List the topics that a person follows."""
    page = _topics(context).of_person(person_id, cursor=cursor, limit=limit)
    _show_page(page, "topics", "topic", as_json=as_json)


def _show_page(
    page: SubscriptionPage, name: str, column: str, *, as_json: bool, **facts: int
) -> None:
    rows = [{column: getattr(each, column), "since": each.since} for each in page.subscriptions]
    if as_json:
        print_json({name: rows, **facts, "next": page.next})
        return
    show_rows(rows, (column, "since"), as_json=False)
    if facts:
        echo(f"{len(rows)} of {facts['total']}")
    if page.next:
        echo(f"There are more: repeat with --cursor {page.next}")


@topic.command()
@_topic_argument
@yes_option
@by_option
@pass_context
def delete(context: Context, name: str, yes: bool) -> None:
    """Unsubscribe everybody from a topic."""
    topics = _topics(context)
    if yes:
        echo(f"{topics.delete(name)} removed")
    else:
        echo(f"{topics.count(name)} would be removed; repeat with --yes")


@topic.command("import")
@click.argument("path", metavar="FILE", type=NamedFile(read=True))
@click.option("--topic", "default", help="Use this topic for the rows that name none.")
@on_error_option
@reading_options
@yes_option
@json_option
@by_option
@pass_context
def import_(
    context: Context,
    /,
    path: str,
    default: str | None,
    on_error: str,
    reading: TableOptions,
    yes: bool,
    as_json: bool,
) -> None:
    """Store every subscription in a file.

    FILE is CSV, a workbook or JSON, or - for standard input. It has the columns "topic" and "id",
    which is a person's. An import removes nobody, and can be repeated.
    """
    default = None if default is None else read_topic(default, "--topic")
    with open_table(context, path, subscription_columns(default), reading) as table:
        read = read_subscriptions(table, default)
        kinds, invalid, rows = check_rows(table, read, on_error, lambda _: "subscription")
        changes = ((name, id, True) for name, id in rows)
        added = context.stores.topics.change(changes, by=context.by).added if yes else None
    valid = kinds.total()
    lines = [f"{valid} in the file", *([f"{invalid} rejected"] if invalid else [])]
    if added is None:
        lines.append("nothing was imported; repeat with --yes")
    else:
        lines.append(f"{added} added, {valid - added} subscribed already")
    report = {"done": yes, "valid": valid, "rejected": invalid, "added": added}
    show_import(table, report, lines, as_json=as_json)
    click.get_current_context().exit(PARTLY if invalid else 0)


@topic.command()
@click.argument("path", metavar="FILE", type=NamedFile(write=True))
@by_option
@pass_context
def export(context: Context, path: str) -> None:
    """Write all subscriptions to a CSV file that can be imported.

    Give - as FILE for standard output. It has people's ids, so the export is recorded in the audit
    log.
    """
    write = partial(write_subscriptions, context.stores.topics.scan())
    export_table(context, path, "topic export", write)
