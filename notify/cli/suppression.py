"""``notify suppression``: recipients that get nothing."""

from typing import Any

import click

from notify.cli.context import Context, by_option, echo, json_option, limit_option, pass_context
from notify.cli.suppression_files import export, import_
from notify.cli.suppression_removal import remove
from notify.cli.tables import show_rows
from notify.core.channels import CHANNELS
from notify.core.directory.changes import Change, suppression_subject
from notify.core.directory.suppression_causes import (
    CAUSE_PREFIX,
    SuppressionScope,
    cause_named,
    read_causes,
)
from notify.core.time.times import utc
from notify.formats.recipients import canonical, hash_recipient, mask, read_recipient
from notify.lookup.directory_matches import cause_report
from notify.lookup.naming import masked_in_prose
from notify.operations import change_log
from notify.operations.change_log import listed_recipient

_COLUMNS = ("since", "channel", "recipient", "key", "reason", "scope", "source", "by")


@click.group()
def suppression() -> None:
    """Manage the recipients to whom nothing is sent.

    Opt-outs, nonexistent addresses and continuously failing URLs are suppressed automatically, and
    are never removed automatically. A notification to one of them is archived as "suppressed" or,
    for a webhook, as "endpoint_disabled".
    """


suppression.add_command(import_)
suppression.add_command(export)
suppression.add_command(remove)


@suppression.command("list")
@click.option("--channel", type=click.Choice(CHANNELS), help="Select by channel.")
@limit_option
@click.option("--reveal", is_flag=True, help="Show recipients in full, and record who did so.")
@json_option
@by_option
@pass_context
def list_(context: Context, channel: str | None, limit: int, reveal: bool, as_json: bool) -> None:
    """List suppressions, newest first."""
    channels = CHANNELS if channel is None else (channel,)
    stored = context.stores.suppressions
    found = [each for name in channels for each in stored.page(name, limit=limit)]
    total = sum(map(stored.count, channels))
    newest = sorted(found, key=lambda each: each.since, reverse=True)[:limit]
    if reveal:
        context.stores.dead_letters.store_reveal(context.by, "suppression list", len(newest))
    rows = [
        {
            "channel": each.channel,
            "recipient": _shown(each.recipient, reveal=reveal, as_json=as_json),
            "key": each.recipient_key[:12],
            "reason": each.reason,
            "scope": each.scope,
            "source": each.source,
            "by": each.by,
            **({"tenant": each.causes[0].tenant} if each.causes[0].tenant else {}),
            "since": utc(each.since),
            "other_causes": [cause_report(cause) for cause in each.causes[1:]]
            if as_json
            else ", ".join(map(str, each.causes[1:])),
        }
        for each in newest
    ]
    others = ("other_causes",) if any(len(each.causes) > 1 for each in newest) else ()
    show_rows(rows, (*_COLUMNS, *_tenant_column(rows, as_json), *others), as_json=as_json)
    if not as_json:
        echo(f"{len(rows)} of {total}")


@suppression.command()
@click.argument("channel", type=click.Choice(CHANNELS))
@click.argument("recipient")
@click.option(
    "--reason", default="requested", show_default=True, help="Record this word as the reason."
)
@click.option(
    "--scope",
    type=click.Choice(["all", "optional"]),
    default="all",
    show_default=True,
    help='With "optional", urgent messages and those of required categories are still sent.',
)
@by_option
@pass_context
def add(
    context: Context, channel: str, recipient: str, reason: str, scope: SuppressionScope
) -> None:
    """Stop sending to a recipient on one channel."""
    recipient = read_recipient(channel, recipient, context.settings.texts.default_region)
    new = context.stores.suppressions.add(
        channel, recipient, reason=reason, source="operator", by=context.by, scope=scope
    )
    result = "suppressed" if new else "was suppressed before"
    echo(f"{channel} {masked_in_prose(recipient)}: {result}")


@suppression.command()
@click.argument("channel", type=click.Choice(CHANNELS))
@click.argument("recipient")
@json_option
@pass_context
def history(context: Context, channel: str, recipient: str, as_json: bool) -> None:
    """Show who changed a recipient's suppression, and when."""
    recipient = listed_recipient(context.stores, channel, recipient, ever=True)
    subject = suppression_subject(channel, hash_recipient(channel, recipient))
    rows = [
        {"at": utc(each.at), "change": each.action, "by": each.by} | facts
        for each in change_log.history(context.stores, subject)
        for facts in _causes_in(channel, each)
    ]
    columns = "at", "change", "by", "reason", "scope", "source", "since"
    show_rows(rows, (*columns, *_tenant_column(rows, as_json)), as_json=as_json)


@suppression.command()
@limit_option
@click.option("--reveal", is_flag=True, help="Show recipients in full, and record who did so.")
@json_option
@by_option
@pass_context
def failing(context: Context, limit: int, reveal: bool, as_json: bool) -> None:
    """List failing webhook URLs that are not suppressed yet.

    "left alone for" is the number of seconds until a busy or unresponsive endpoint is tried again.
    """
    found = context.stores.suppressions.failing("webhook", limit=limit)
    if reveal:
        context.stores.dead_letters.store_reveal(context.by, "suppression failing", len(found))
    held = context.stores.limits.receiver_pauses(
        [canonical("webhook", each.recipient) for each in found]
    )
    rows = [
        {
            "since": utc(each.since),
            "recipient": _shown(each.recipient, reveal=reveal, as_json=as_json),
            "key": each.recipient_key[:12],
            "failures": each.failures,
            "left_alone_for": round(seconds) if seconds else None,
        }
        for each, seconds in zip(found, held, strict=True)
    ]
    show_rows(rows, ("since", "recipient", "key", "failures", "left_alone_for"), as_json=as_json)


def _causes_in(channel: str, change: Change) -> list[dict[str, Any]]:
    """Returns what a change says about each cause that it adds or lifts, and at least one row."""
    empty: dict[str, Any] = dict.fromkeys(("reason", "scope", "source", "since"))
    if names := [each for each in change.unset if each.startswith(CAUSE_PREFIX)]:
        lifted = (cause_report(cause_named(each, change.at)) for each in names)
        return [each | {"since": None} for each in lifted]
    return [*map(cause_report, read_causes(channel, change.set))] or [empty]


def _tenant_column(rows: list[dict[str, Any]], as_json: bool) -> tuple[str, ...]:
    """Gives every row of a table a tenant, if one of them has it."""
    if as_json or not any("tenant" in each for each in rows):
        return ()
    for each in rows:
        each.setdefault("tenant", None)
    return ("tenant",)


def _shown(recipient: str, *, reveal: bool, as_json: bool) -> str:
    if reveal:
        return recipient
    return mask(recipient) if as_json else masked_in_prose(recipient)
