"""``notify suppression import`` and ``export``: the suppression list as a file."""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import chain
from typing import Any, Final

import click

from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    json_option,
    pass_context,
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
from notify.core.channels import CHANNELS
from notify.core.directory.suppression_causes import SuppressionScope, has_scopes
from notify.operations.suppressions.files import (
    import_columns,
    read_suppressions,
    write_suppressions,
)
from notify.operations.suppressions.importing import (
    DEFAULT_REASON,
    ImportedSuppression,
    ImportEffect,
    import_suppressions,
)

_OUTLASTS_START: Final = " outlasts-start"


@click.command("import")
@click.argument("path", metavar="FILE", type=NamedFile(read=True))
@click.option(
    "--channel",
    type=click.Choice(CHANNELS),
    help="Use this channel for rows without one (default: by the form of the recipient).",
)
@click.option(
    "--reason",
    default=DEFAULT_REASON,
    show_default=True,
    help="Record this for rows without a reason.",
)
@click.option(
    "--scope",
    type=click.Choice(["all", "optional"]),
    help="Use this for rows without a scope, except complaints and bounces (default: optional for"
    " unsubscribes from email, and all for the rest).",
)
@click.option(
    "--narrow",
    is_flag=True,
    help='Correct an earlier import of the file: its entries get the scope "optional" where the'
    " rows now have it.",
)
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
    channel: str | None,
    reason: str,
    scope: SuppressionScope | None,
    narrow: bool,
    on_error: str,
    reading: TableOptions,
    yes: bool,
    as_json: bool,
) -> None:
    """Suppress every recipient in a file.

    FILE is CSV, a workbook or JSON, or - for standard input. It needs a column "recipient", or one
    with a name such as "email" or "phone"; --column chooses any other. A row adds a cause, and
    lifts none, so an import can be repeated. The scope "all" also stops login codes and password
    resets; the dry run says for how many.

    The columns "channel", "reason", "source", "by" and "scope" are optional. With a "tenant", an
    opt-out stops only that tenant's messages. The files of "notify suppression export" can be
    imported as they are.
    """
    region, stored = context.settings.texts.default_region, context.stores.suppressions
    with open_table(context, path, import_columns(channel), reading) as table:
        defaults: dict[str, Any] = {"channel": channel, "reason": reason, "scope": scope}
        read = read_suppressions(table, by=context.by, region=region, **defaults)
        kinds, invalid, rows = check_rows(table, read, on_error, _kind_of)
        effects = import_suppressions(stored, rows, narrow=narrow, dry_run=not yes)
    totals = {each: sum(n for (_, e), n in effects.items() if e is each) for each in ImportEffect}
    channels, scopes = Counter[str](), Counter[str]()
    for kind, count in kinds.items():
        channels[kind.split()[0]] += count
        scopes[kind.split()[1]] += count
    valid, added = kinds.total(), totals[ImportEffect.ADDED]
    report: dict[str, Any] = {str(each): count for each, count in totals.items()}
    report |= {"done": yes, "valid": valid, "rejected": invalid, "added": added if yes else None}
    lines = [f"{each}: {count} in the file" for each, count in sorted(channels.items())]
    lines += [f"{invalid} rejected"] if invalid else []
    lines += [f"scope {each}: {count}" for each, count in sorted(scopes.items())]
    lines += _effect_lines(effects, totals, narrow=narrow, has_scope=scope is not None)
    if lasting := sum(count for kind, count in kinds.items() if kind.endswith(_OUTLASTS_START)):
        lines.append(
            f"{lasting} with a phone number stay suppressed after START; if they have replied STOP,"
            " import them with the reason stop"
        )
    if kinds["email optional"] and context.settings.suppressions.unsubscribe_scope == "all":
        lines.append(
            f"email: the {kinds['email optional']} with the scope optional get no password resets"
            ' either, because suppressions.unsubscribe_scope is "all"'
        )
    if yes:
        lines.append(f"{added} suppressed, {valid - added} suppressed before")
    else:
        lines.append("nothing was imported; repeat with --yes")
    report |= {"channels": dict(channels), "scopes": dict(scopes)}
    show_import(table, report, lines, as_json=as_json)
    click.get_current_context().exit(PARTLY if invalid else 0)


def _kind_of(row: ImportedSuppression) -> str:
    return f"{row.channel} {row.scope}{_OUTLASTS_START if row.outlasts_start else ''}"


def _effect_lines(
    effects: Mapping[tuple[str, ImportEffect], int],
    totals: Mapping[ImportEffect, int],
    *,
    narrow: bool,
    has_scope: bool,
) -> Iterator[str]:
    hint = "" if has_scope else "; for unsubscribes from newsletters, use --scope optional"
    for (channel, effect), count in sorted(effects.items()):
        if effect is ImportEffect.LOSES_LOGIN and has_scopes(channel):
            yield f"{channel}: {count} will no longer get login codes or password resets{hint}"
    if count := totals[ImportEffect.NARROWABLE]:
        yield f"{count} keep the scope all from an earlier import; to correct that, add --narrow"
    if narrow:
        yield f"narrowed to the scope optional: {totals[ImportEffect.NARROWED]}"
    if count := totals[ImportEffect.STILL_STOPPED]:
        yield f"{count} still get nothing, because of another cause; see notify suppression list"


@click.command()
@click.argument("path", metavar="FILE", type=NamedFile(write=True))
@click.option("--channel", type=click.Choice(CHANNELS), help="Select by channel.")
@by_option
@pass_context
def export(context: Context, path: str, channel: str | None) -> None:
    """Write the suppression list to a CSV file.

    Give - as FILE for standard output. The file has a row for each cause, and the recipients in
    full, so the export is recorded in the audit log.
    """
    channels, stored = CHANNELS if channel is None else (channel,), context.stores.suppressions
    write = partial(write_suppressions, chain.from_iterable(map(stored.scan, channels)))
    export_table(context, path, "suppression export", write)
