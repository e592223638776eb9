"""``notify status``: what happened to one notification."""

from typing import Any

import click

from notify.cli.context import FAILED, Context, by_option, json_option, pass_context, show
from notify.core.labels import InternalLabels
from notify.lookup.content import (
    content_lines,
    sent_content,
    sent_contents,
    shown_content,
)
from notify.lookup.provider_waits import all_obstacles
from notify.lookup.replies import replies_to
from notify.lookup.sequence_plans import plans_named
from notify.lookup.short_ids import look_up_prefixed, read_id
from notify.lookup.standstills import Standstills
from notify.lookup.status import look_up
from notify.lookup.status_report import (
    format_status,
    possible_queues,
    remark_on_restore,
    status_report,
)
from notify.lookup.story import Story
from notify.schedules.store import Schedules


@click.command()
@click.argument("id")
@click.option("--reveal", is_flag=True, help="Also show the kept content, and record who did so.")
@json_option
@by_option
@pass_context
@click.pass_context
def status(command: click.Context, context: Context, id: str, reveal: bool, as_json: bool) -> None:
    """Show what happened to a notification, or when it will be sent.

    The id may lack its application's prefix. If several applications use it, list them; if nothing
    is recorded yet, show the queues in which it may wait. The exit code is then 1. The id
    of a sequence shows its timeline.

    In JSON, may_have_arrived is true if an attempt got no response, run_timeline has a run's
    timeline, and same_id lists the other applications' notifications with this id.
    """
    stores = context.stores
    with Schedules(context.settings) as schedules:
        id = read_id(id, stores)
        story, others = look_up(id, stores, schedules), look_up_prefixed(id, stores, schedules)
        if story.state is None and len(others) == 1:
            story = others.pop()
        story = Standstills(stores, schedules).added_to(story)
    plans = plans_named(id, stores)
    if plans and not (story.state or others or plans[1:]):
        from notify.cli.sequence import show_sequence

        show_sequence(context, plans[0], as_json=as_json)
        return
    queues = possible_queues(story, context.stores)
    replies = replies_to(story, stores.records)
    text = format_status(story, queues, others, all_obstacles(stores), replies)
    if not (story.state or others) and (remark := remark_on_restore(stores)):
        text += f"\n  {remark}"
    if own := InternalLabels(story.details.labels).sequence:
        text += f"\nIt is part of a sequence: notify status {own}"
    text += "".join(f"\nA sequence has this id: notify sequence show {each.id}" for each in plans)
    report = status_report(story, queues, others, replies)
    if reveal and story.state:
        report["content"], lines = _revealed(story, context)
        text = "\n".join([text, *lines])
    show(report, text, as_json=as_json)
    command.exit(0 if story.state else FAILED)


def _revealed(story: Story, context: Context) -> tuple[list[dict[str, Any]], list[str]]:
    """Returns the content of the notification, or of each of its messages, as JSON and as text."""
    stores, facts, lines = context.stores, [], []
    contents = sent_contents(story, stores) or [sent_content(story, stores)]
    if count := sum(each.content is not None for each in contents):
        stores.dead_letters.store_reveal(context.by, f"content of {story.id}", count)
    for each in contents:
        id = each.story.id
        if each.content is None:
            facts.append({"id": id, "missing": each.missing})
            lines.append(f"No content of {id}: {each.missing}")
        else:
            facts.append({"id": id, **(shown := shown_content(each.content))})
            lines += [f"Content of {id}:", *content_lines(shown)]
    return facts, lines
