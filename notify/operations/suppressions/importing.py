"""Adds the rows of a file to the suppression list, or corrects an earlier import's scope."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum
from functools import partial
from itertools import islice
from typing import Final

from notify.core.channels import has_phone_numbers
from notify.core.directory.suppression_causes import (
    IMPORT,
    CauseKind,
    SuppressionCause,
    SuppressionScope,
    new_cause,
    says_complaint_or_bounce,
)
from notify.core.time.times import EPOCH
from notify.stores.directory.suppression_edits import EditRequest, SuppressionEdit
from notify.stores.directory.suppressions import SuppressionList

DEFAULT_REASON: Final = "imported"
_PAGE: Final = 500


@dataclass(frozen=True, kw_only=True, slots=True)
class ImportedSuppression:
    """A row that has been checked. Most fields are those of ``Suppression``."""

    channel: str
    recipient: str
    recipient_key: str
    reason: str
    source: str
    by: str
    scope: SuppressionScope = "all"
    tenant: str = ""
    has_own_reason: bool = True
    """False if the reason comes from the command, so that an earlier import may have another."""

    def cause(self, now: datetime) -> SuppressionCause:
        notes = {"reason": self.reason, "source": self.source, "comment": self.by, "origin": IMPORT}
        notes["tenant"] = self.tenant
        return new_cause(self.channel, scope=self.scope, since=now, opted_out_at=None, **notes)

    @property
    def outlasts_start(self) -> bool:
        """Whether it stops everything to a phone as an unsubscribe, which START does not lift."""
        is_whole_phone = self.scope == "all" and has_phone_numbers(self.channel)
        return is_whole_phone and self.cause(EPOCH).kind is CauseKind.UNSUBSCRIBE


class ImportEffect(StrEnum):
    """What a row does. It can have several effects, or none."""

    ADDED = "added"
    """The recipient was not suppressed in the row's scope."""
    LOSES_LOGIN = "lose_login"
    """Urgent messages to the recipient, such as password resets, are stopped from now on."""
    NARROWED = "narrowed"
    NARROWABLE = "narrowable"
    """An earlier import of this row has a wider scope, and stays."""
    STILL_STOPPED = "still_stopped"
    """The row's scope is "optional", but a cause that it does not narrow stops everything."""


def import_suppressions(
    suppressions: SuppressionList,
    rows: Iterable[ImportedSuppression],
    *,
    narrow: bool = False,
    dry_run: bool = False,
) -> Counter[tuple[str, ImportEffect]]:
    """Imports hundreds of rows in each round trip, and counts their effects by channel.

    Raises ``LedgerUnavailable``.
    """
    effects, rest = Counter[tuple[str, ImportEffect]](), iter(rows)
    while page := [*islice(rest, _PAGE)]:
        requests = [
            EditRequest(each.channel, each.recipient_key, partial(_import, each, narrow))
            for each in page
        ]
        results = suppressions.editor.run_many(requests, dry_run=dry_run)
        for row, found in zip(page, results, strict=True):
            effects.update((row.channel, each) for each in found or ())
    return effects


def _import(row: ImportedSuppression, narrow: bool, edit: SuppressionEdit) -> list[ImportEffect]:
    before, effects = edit.causes, []
    cause = row.cause(edit.now)
    wider = _earlier_imports(row, before) if row.scope == "optional" else []
    if wider and narrow:
        cause = replace(cause, since=wider[0].since)
    # A row of our own export is the cause that it was written from.
    is_known = any(_details(each) == _details(cause) for each in before)
    if not is_known and edit.add(cause, row.recipient, row.by):
        effects.append(ImportEffect.ADDED)
        effects += [ImportEffect.LOSES_LOGIN] if row.scope == "all" and not cause.tenant else []
    if wider and narrow:
        edit.lift(wider, row.by)
        effects.append(ImportEffect.NARROWED)
    elif wider:
        effects.append(ImportEffect.NARROWABLE)
    others = (each for each in before if each not in wider and each.concerns(cause.tenant))
    if row.scope == "optional" and any(each.scope == "all" for each in others):
        effects.append(ImportEffect.STILL_STOPPED)
    return effects


def _earlier_imports(
    row: ImportedSuppression, causes: Iterable[SuppressionCause]
) -> list[SuppressionCause]:
    """Returns the causes that stop everything, and that an import of this row has made.

    Only their notes tell that. 0.7 and earlier did not mark imported causes.
    """
    imported = [each for each in causes if each.origin and each.source == row.source]
    imported = [each for each in imported if each.tenant == row.tenant]
    same = [each for each in imported if each.reason == row.reason]
    if not same and not row.has_own_reason:
        same = [each for each in imported if each.reason == DEFAULT_REASON]
    # With another source, such a cause of 0.7 or earlier may be a provider's own report.
    return [
        each
        for each in same
        if each.scope == "all"
        and (each.origin == IMPORT or not (each.protected or says_complaint_or_bounce(each.reason)))
    ]


def _details(cause: SuppressionCause) -> tuple[str, ...]:
    return cause.scope, cause.source, cause.reason, cause.tenant
