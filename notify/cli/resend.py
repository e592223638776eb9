"""``notify resend``: sends a sent message again, from its kept content."""

import click

from notify.cli.context import Context, by_option, json_option, pass_context, show, yes_option
from notify.errors import NotFound, UsageError
from notify.lookup.content import sent_content
from notify.lookup.naming import masked_in_prose
from notify.lookup.short_ids import look_up_prefixed, read_id
from notify.lookup.status import look_up
from notify.operations.sending_again import plan_resend, send_again
from notify.schedules.store import Schedules


@click.command()
@click.argument("id")
@click.option("--again", is_flag=True, help="Send it although it has been resent before.")
@click.option("--new-recipient", default="", metavar="ADDRESS", help="Send it to this address.")
@yes_option
@json_option
@by_option
@pass_context
def resend(
    context: Context, id: str, again: bool, new_recipient: str, yes: bool, as_json: bool
) -> None:
    """Send a message that was sent once more.

    Its channel must keep content. The copy is a new notification. It is refused after an opt-out, a
    suppression or a cancellation, and if it went to a stored address that its person no longer has.
    The address of a plain message is not checked. For a dead letter, use "notify dead replay".
    """
    stores = context.stores
    id = read_id(id, stores)
    with Schedules(context.settings) as schedules:
        story = look_up(id, stores, schedules)
        stories = [story] if story.state else look_up_prefixed(id, stores, schedules)
    if not stories:
        raise NotFound("no notification has this id")
    if len(stories) > 1:
        raise UsageError(f"several applications use this id: {', '.join(e.id for e in stories)}")
    plan = plan_resend(sent_content(story := stories[0], stores), stores, recipient=new_recipient)
    if (new := plan.notification) is None:
        raise UsageError(f"{story.id} cannot be sent again: {plan.refusal}")
    if plan.earlier and not again:
        earlier = ", ".join(plan.earlier)
        raise UsageError(f"{story.id} was already sent again, as {earlier}; --again sends another")
    what = f"{story.id} again to {masked_in_prose(new.recipient)}, as {new.id}"
    if yes:
        send_again(plan, stores)
        text = f"Queued {what}.\nFollow it with: notify status {new.id}"
    else:
        text = f"Would send {what}. This was a dry run; --yes does it."
    text += "".join(f"\nWarning: {each}." for each in plan.warnings)
    report = {"done": yes, "id": new.id, "resend_of": story.id, "earlier": plan.earlier}
    show(report | {"warnings": plan.warnings}, text, as_json=as_json)
