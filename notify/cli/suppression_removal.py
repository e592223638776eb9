"""``notify suppression remove``: one suppression, or the causes that a filter selects."""

from collections.abc import Iterable, Iterator
from dataclasses import asdict
from itertools import chain
from typing import Any, Final

import click

from notify.cli.context import Context, by_option, json_option, pass_context, show
from notify.cli.dead_filter import PastInstant
from notify.cli.table_layout import counted
from notify.core.channels import CHANNELS
from notify.core.directory.suppression_causes import IMPORT, OPT_OUTS, CauseKind, SuppressionCause
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.recipient_syntax import address_problem
from notify.errors import NotFound, UsageError
from notify.formats.recipients import all_forms
from notify.lookup.directory_matches import cause_report
from notify.lookup.naming import masked_in_prose
from notify.operations.change_log import listed_recipient
from notify.operations.suppressions.removal import (
    CauseFilter,
    RemovalCounts,
    describe_causes,
    remove_matching,
    remove_recipient,
)
from notify.stores.directory.suppressions import Suppression

_SPARED: Final = {
    CauseKind.STOP: "a STOP",
    CauseKind.MARKETING: "an opt-out of marketing",
    CauseKind.COMPLAINT: "a complaint",
    CauseKind.UNSUBSCRIBE: "an unsubscribe",
    IMPORT: "an imported cause",
    CauseKind.REQUEST: "a request of an operator or an application, unless --source or --reason"
    " names it",
}


@click.command()
@click.argument("channel", type=click.Choice(CHANNELS), required=False)
@click.argument("recipient", required=False)
@click.option(
    "--opt-out",
    "opt_outs",
    type=click.Choice([each.value for each in OPT_OUTS]),
    multiple=True,
    help="Lift only the recipient's opt-outs of this kind. Repeat it for several kinds.",
)
@click.option("--tenant", help="Lift only the causes that stop this tenant's messages alone.")
@click.option(
    "--since",
    type=PastInstant(),
    help="Select causes stored from this UTC time, or from this long ago, such as 24h.",
)
@click.option(
    "--until", type=PastInstant(), help="Select those stored up to this UTC time, or this long ago."
)
@click.option("--source", help="Select by source: a provider's name, api, operator or notify.")
@click.option("--reason", help="Select by reason, such as recipient_refused for bounces.")
@click.option("--domain", help="Select the email addresses of this domain, without subdomains.")
@click.option("--yes", is_flag=True, help="Do it. Without this, a filter only counts.")
@json_option
@by_option
@pass_context
def remove(
    context: Context,
    /,
    channel: str | None,
    recipient: str | None,
    opt_outs: tuple[str, ...],
    tenant: str | None,
    yes: bool,
    as_json: bool,
    **filters: Any,
) -> None:
    """Allow sending to a recipient again, or undo many bounces at once.

    With CHANNEL and RECIPIENT, it lifts the causes of that suppression at once, and names them. It
    lifts an opt-out only if that is the sole cause, or if --opt-out or --tenant names it.

    With a filter, it lifts only the matching causes, and spares STOPs, complaints, unsubscribes and
    imports. It is then a dry run without --yes, and scans the whole list unless you name a
    recipient.

    Providers keep their own suppression lists. Use "notify dead replay" to send the notifications
    that were archived in the meantime.
    """
    if channel and recipient is not None:
        recipient = listed_recipient(context.stores, channel, recipient)
    if any(each is not None for each in filters.values()):
        if opt_outs or tenant is not None:
            option = "--opt-out" if opt_outs else "--tenant"
            raise UsageError(f"{option}: give it with CHANNEL and RECIPIENT, and without a filter")
        wanted = _read_filter(channel, filters)
        found = _suppressions(context, "email" if wanted.domain else channel, recipient)
        counts = remove_matching(context.stores, found, wanted, by=context.by, dry_run=not yes)
        report = asdict(counts) | {"done": yes, "spared": dict(counts.spared)}
        show(report, "\n".join(_lines(counts, done=yes)), as_json=as_json)
    elif channel and recipient is not None:
        tenant = None if tenant is None else read_tenant_id(tenant)
        _remove_one(context, channel, recipient, opt_outs, tenant, as_json=as_json)
    else:
        raise UsageError("give CHANNEL and RECIPIENT, or a filter such as --since")


def _remove_one(
    context: Context,
    channel: str,
    recipient: str,
    opt_outs: tuple[str, ...],
    tenant: str | None,
    *,
    as_json: bool,
) -> None:
    name = f"{channel} {masked_in_prose(recipient)}"
    causes, rest = remove_recipient(
        context.stores, channel, recipient, opt_outs, by=context.by, tenant=tenant
    )
    if not (causes or rest):
        raise NotFound(f"{name} is not suppressed")
    options = dict.fromkeys(_naming(each) for each in rest if each.kind in OPT_OUTS)
    remedy = f"if the recipient has asked for it, repeat with {' or '.join(options)}"
    if not causes and (opt_outs or (tenant and all(each.tenant != tenant for each in rest))):
        raise NotFound(f"{name} has no such opt-out; it is suppressed {describe_causes(rest)}")
    if not causes:
        raise UsageError(f"{name} has several opt-outs, {describe_causes(rest)}; {remedy}")
    state = f"still suppressed, {describe_causes(rest)}" if rest else "no longer suppressed"
    lines = [f"{name}: {state}"]
    lines.append(f"lifted {counted(len(causes), 'cause')}, {describe_causes(causes)}")
    if ended := dict.fromkeys(_SPARED[each.kind] for each in causes if each.kind in OPT_OUTS):
        lines.append(f"that has ended the recipient's own opt-out: {', '.join(ended)}")
    if options:
        lines.append(f"an opt-out stays; {remedy}")
    report = {"done": True, "lifted": 1, "causes": [*map(cause_report, causes)]}
    show(report | {"remaining": [*map(cause_report, rest)]}, "\n".join(lines), as_json=as_json)


def _naming(cause: SuppressionCause) -> str:
    return f"--opt-out {cause.kind}" + (f" --tenant {cause.tenant}" if cause.tenant else "")


def _read_filter(channel: str | None, filters: dict[str, Any]) -> CauseFilter:
    texts = {name: value.strip() for name, value in filters.items() if isinstance(value, str)}
    for name in (name for name, text in texts.items() if not text):
        raise UsageError(f"--{name}: must not be empty")
    if "domain" in texts:
        texts["domain"] = texts["domain"].removeprefix("@")
        if address_problem(f"someone@{texts['domain']}"):
            raise UsageError("--domain: must be one domain, such as example.com")
        if channel not in (None, "email"):
            raise UsageError(f"--domain: selects email addresses, so it does not fit {channel}")
    wanted = CauseFilter(**filters | texts)
    if wanted.since and wanted.until and wanted.since > wanted.until:
        raise UsageError("--since: must be before --until")
    return wanted


def _suppressions(
    context: Context, channel: str | None, recipient: str | None
) -> Iterable[Suppression]:
    stored = context.stores.suppressions
    if channel and recipient is not None:
        forms = [(channel, each) for each in all_forms(channel, recipient)]
        return filter(None, stored.get_many(forms))
    return chain.from_iterable(map(stored.scan, (channel,) if channel else CHANNELS))


def _lines(counts: RemovalCounts, *, done: bool) -> Iterator[str]:
    recipients = counted(counts.lifted, "recipient")
    yield f"{'lifted' if done else 'would lift'} the matching causes of {recipients}"
    if counts.still_suppressed:
        yield f"still suppressed for another cause: {counts.still_suppressed} of them"
    for kind, text in _SPARED.items():
        if counts.spared[kind]:
            yield f"spared: {counts.spared[kind]} with {text}"
    if counts.may_hide_unsubscribe:
        yield (
            f"suppressed by 0.7 or earlier: {counts.may_hide_unsubscribe}. Those releases did not"
            " record an unsubscribe that followed a bounce, so import your provider's list of"
            " unsubscribes first"
        )
    if counts.lifted and not done:
        yield "nothing was removed; repeat with --yes"
