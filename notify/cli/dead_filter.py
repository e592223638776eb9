"""How the commands of ``notify dead`` select dead letters: by options, id or number."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import click

from notify.cli.context import Context, options, pairs
from notify.core.channels import CHANNELS
from notify.core.outcomes import Reason
from notify.errors import NotFound, UsageError
from notify.formats.recipients.pasted import pasted_label, unwrapped
from notify.lookup.dead_letters import past_instant
from notify.lookup.letter_recipients import letter_recipient
from notify.lookup.short_ids import archived_with_prefix
from notify.stores import Stores
from notify.stores.archive import ArchivedLetter, DeadLetterFilter
from notify.stores.archive.letters.rows import LETTER_STATES

# The key in click's ``meta`` for --since and --until as they were typed.
TYPED_TIMES: Final = "notify.times"


class PastInstant(click.ParamType[datetime]):
    """A date or time, by default in UTC, or a duration that means so long ago."""

    name = "when"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> datetime:
        if isinstance(value, datetime):
            return value
        if ctx is not None:
            ctx.meta.setdefault(TYPED_TIMES, []).append(f"{param and param.name} {value}")
        try:
            return past_instant(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


filter_options = options(
    click.option("--id", help="Select by the notification's id."),
    click.option("--channel", type=click.Choice(CHANNELS), help="Select by channel."),
    click.option("--provider", help="Select by the provider of the last attempt."),
    click.option(
        "--reason",
        type=click.Choice([str(reason) for reason in Reason]),
        metavar="REASON",
        help="Select by failure reason, such as retries_exhausted.",
    ),
    click.option("--code", help="Select by the provider's code in the last attempt."),
    click.option(
        "--label",
        multiple=True,
        metavar="NAME=VALUE",
        help="Select by label; repeat to require several.",
    ),
    click.option("--schedule", help="Select by the name of a schedule."),
    click.option("--batch", help="Select by the name of a batch, or by the label batch."),
    click.option("--template", help="Select by the name of a template."),
    click.option("--recipient", help="Select by recipient, in any format."),
    click.option(
        "--since",
        type=PastInstant(),
        help="Select from this UTC time, or from this long ago, such as 24h.",
    ),
    click.option(
        "--until", type=PastInstant(), help="Select up to this UTC time, or up to this long ago."
    ),
    click.option(
        "--state",
        type=click.Choice(LETTER_STATES),
        help="Select by state.",
    ),
    click.option(
        "--needs-attention",
        is_flag=True,
        help="Select open dead letters, except cancelled and suppressed ones.",
    ),
    click.option("--text", help="Search subject, body, data and detail; slow in a large archive."),
)
"""A command receives these as ``**filters``, and passes them to ``to_filter``."""


def has_filter(filters: dict[str, Any]) -> bool:
    """Whether any filter option was given."""
    return any(value not in (None, (), False) for value in filters.values())


def check_selection(keys: Sequence[str], filters: dict[str, Any], everything: bool) -> None:
    """Raises ``UsageError`` unless dead letters are selected in exactly one way."""
    if bool(keys) + has_filter(filters) + everything != 1:
        raise UsageError(
            "say which dead letters: ids or numbers, or a filter such as --reason, or --all"
        )


def to_filter(context: Context, filters: dict[str, Any], **others: Any) -> DeadLetterFilter:
    """The filter that the options describe. Raises ``UsageError``."""
    if filters["text"] == "":
        # It would match every letter, and most likely comes from an unset shell variable.
        raise UsageError("--text: must not be empty")
    texts = map(pasted_label, filters["label"])
    labels = tuple(pair for each in texts for pair in pairs([each], "--label").items())
    given = {name: value for name, value in filters.items() if name != "label"}
    given["needs_attention"] = filters["needs_attention"] or None
    if written := given["recipient"]:
        given["recipient"] = letter_recipient(written, context.stores)
    return DeadLetterFilter(labels=labels, **given, **others)


def find_letters(stores: Stores, key: str, *, any_prefix: bool = False) -> list[ArchivedLetter]:
    """Looks up dead letters by number or by id. Raises ``NotFound``.

    With ``any_prefix``, the id may lack its application's name. A command that changes something
    does not guess that: its error names the full ids.
    """
    archive = stores.dead_letters
    # An id may consist of digits too. More than 18 cannot be a letter's number.
    is_number = key.isdecimal() and len(key) <= 18
    if rows := (archive.get(int(key)) if is_number else []) or archive.get(key):
        return rows
    if (bare := unwrapped(key)) != key:
        return find_letters(stores, bare, any_prefix=any_prefix)
    rows = [row for id in archived_with_prefix(key, stores) for row in archive.get(id)]
    if rows and any_prefix:
        return rows
    ids = " or ".join(dict.fromkeys(row.letter.id or "" for row in rows))
    raise NotFound(f"there is no dead letter {key!r}{f'; did you mean {ids}?' if ids else ''}")
