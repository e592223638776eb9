"""Lifts some causes of suppressions, and keeps the others: for one recipient, or by a filter.

Functions raise ``Unavailable``. They need the archive only for a cause that 0.7 or earlier has
stored.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property, partial
from itertools import islice
from typing import Final, NamedTuple

from notify.core.directory.changes import SUPPRESSIONS, Change, apply_change, suppression_subject
from notify.core.directory.suppression_causes import (
    EARLIER,
    IMPORT,
    CauseKind,
    SuppressionCause,
    lifted_by_default,
    read_causes,
)
from notify.formats.recipients import all_forms, canonical
from notify.operations.change_log import whole_histories
from notify.stores import Stores
from notify.stores.directory.suppression_edits import EditRequest, SuppressionEdit
from notify.stores.directory.suppressions import Suppression, other_keys

_PAGE: Final = 500
_Chooser = Callable[[SuppressionCause], bool]


@dataclass(frozen=True, kw_only=True, slots=True)
class CauseFilter:
    """Selects causes. ``since`` and ``until`` refer to the time when a cause was stored."""

    since: datetime | None = None
    until: datetime | None = None
    source: str | None = None
    reason: str | None = None
    domain: str | None = None

    def has_recipient(self, suppression: Suppression) -> bool:
        """Whether the recipient is in the domain. A masked address still shows its domain."""
        if self.domain is None:
            return True
        return "@" in suppression.recipient and (
            _domain_of(suppression.recipient) == _domain_of(f"@{self.domain}")
        )

    def matches(self, cause: SuppressionCause) -> bool:
        is_in_time = (self.since or cause.since) <= cause.since <= (self.until or cause.since)
        return is_in_time and _is(self.source, cause.source) and _is(self.reason, cause.reason)

    def spares(self, cause: SuppressionCause) -> str | None:
        """Returns as what a cause stays even if it matches: its kind, or ``IMPORT``.

        Somebody's request may be an opt-out in other words, so the filter must name it.
        """
        if cause.origin == IMPORT:
            return IMPORT
        is_named = cause.kind is CauseKind.REQUEST and bool(self.source or self.reason)
        return None if cause.kind is CauseKind.BOUNCE or is_named else cause.kind.value

    def lifts(self, cause: SuppressionCause) -> bool:
        return self.matches(cause) and not self.spares(cause)


@dataclass(kw_only=True, slots=True)
class RemovalCounts:
    """The result of a removal by a filter, in recipients."""

    lifted: int = 0
    """Those who have lost a cause."""
    still_suppressed: int = 0
    """Those of them who have another."""
    may_hide_unsubscribe: int = 0
    """Those of them who get all email again, after a bounce that 0.7 or earlier has stored.
    It recorded no unsubscribe that came later."""
    spared: Counter[str] = field(default_factory=Counter)
    """Those with a matching cause that stays, by ``CauseFilter.spares``."""


class Lifted(NamedTuple):
    """The causes that a removal has lifted, and those that remain."""

    causes: Sequence[SuppressionCause]
    rest: Sequence[SuppressionCause]


def lift_causes(
    stores: Stores, suppression: Suppression, names: Container[str], *, by: str
) -> Sequence[SuppressionCause]:
    """Lifts the named causes from each form of the recipient, and returns those that remain."""
    keys = suppression.recipient_key, *other_keys(suppression)
    forms = (stores.suppressions.get_by_key(suppression.channel, each) for each in keys[1:])
    found = [suppression, *filter(None, forms)]
    return _Lifter(stores, lambda cause: cause.name in names, by).lift(found)[0].rest


def remove_recipient(
    stores: Stores,
    channel: str,
    recipient: str,
    opt_outs: Collection[str],
    *,
    by: str,
    tenant: str | None = None,
) -> Lifted:
    """Lifts a recipient's opt-outs of these kinds or, without any, those ``lifted_by_default``.

    With a ``tenant``, only its causes count, and otherwise a kind names only those without one.
    The forms of a number count as one entry.
    """
    stored, forms = stores.suppressions, all_forms(channel, recipient)
    pairs = [(channel, each) for each in forms]

    def in_force() -> list[SuppressionCause]:
        found = filter(None, stored.in_force(pairs))
        return [*{cause.name: cause for each in found for cause in each.causes}.values()]

    if not (before := in_force()):
        stored.forget_failures(channel, recipient)
        return Lifted((), ())
    own = [each for each in before if each.tenant == (tenant or "")]
    chosen = [each for each in own if each.kind in opt_outs]
    chosen = chosen if opt_outs else lifted_by_default(own if tenant else before)
    names = {each.name for each in chosen}
    _Lifter(stores, lambda each: each.name in names, by).lift(
        [*filter(None, stored.get_many(pairs))]
    )
    if any(each.is_earlier_stop for each in chosen):
        stored.end_earlier_stops(channel, forms, by)
    return Lifted(chosen, in_force())


def remove_matching(
    stores: Stores,
    suppressions: Iterable[Suppression],
    wanted: CauseFilter,
    *,
    by: str,
    dry_run: bool,
) -> RemovalCounts:
    """Lifts the causes that the filter selects and does not spare, in bounded memory."""
    counts, lifter = RemovalCounts(), _Lifter(stores, wanted.lifts, by, dry_run=dry_run)
    rest = filter(wanted.has_recipient, suppressions)
    while page := [*islice(rest, _PAGE)]:
        for each in page:
            spared = {wanted.spares(cause) for cause in each.causes if wanted.matches(cause)}
            counts.spared.update(filter(None, spared))
        chosen = [each for each in page if any(map(wanted.lifts, each.causes))]
        for suppression, (lifted, others) in zip(chosen, lifter.lift(chosen), strict=True):
            counts.lifted += bool(lifted)
            counts.still_suppressed += bool(lifted and others)
            counts.may_hide_unsubscribe += not others and _may_hide(suppression.channel, lifted)
    return counts


def describe_causes(causes: Iterable[SuppressionCause]) -> str:
    """Names causes for people. It quotes no recipient or comment."""
    return "; ".join(f"since {e.since:%Y-%m-%d}: {e.reason} ({e.got_by})" for e in causes)


def overwritten_causes(channel: str, history: Iterable[Change]) -> list[SuppressionCause]:
    """Returns the unsubscribes that 0.7 or earlier has replaced with a wider cause. Pure."""
    fields: dict[str, str] = {}
    overwritten: list[SuppressionCause] = []
    for change in history:
        before, fields = read_causes(channel, fields), apply_change(fields, change)
        if not fields:
            overwritten = []
        elif not change.unset:
            kept = {each.name for each in read_causes(channel, fields)}
            overwritten += [e for e in before if e.scope == "optional" and e.name not in kept]
    return overwritten


class _Lifter:
    """Lifts the chosen causes, and puts back the unsubscribes that they have overwritten."""

    def __init__(
        self, stores: Stores, chooses: _Chooser, by: str, *, dry_run: bool = False
    ) -> None:
        self._stores = stores
        self._chooses = chooses
        self._by = by
        self._dry_run = dry_run

    def lift(self, suppressions: Sequence[Suppression]) -> list[Lifted]:
        earlier = {
            suppression_subject(each.channel, each.recipient_key)
            for each in suppressions
            if _may_hide(each.channel, filter(self._chooses, each.causes))
        }
        known = whole_histories(self._stores, earlier, self._pending) if earlier else {}
        decide = partial(self._decide, known)
        requests = [EditRequest(each.channel, each.recipient_key, decide) for each in suppressions]
        results = self._stores.suppressions.editor.run_many(requests, dry_run=self._dry_run)
        return [each or Lifted((), ()) for each in results]

    def _decide(self, known: dict[str, list[Change]], edit: SuppressionEdit) -> Lifted:
        chosen = [*filter(self._chooses, edit.causes)]
        history = known.get(suppression_subject(edit.channel, edit.key), ()) if chosen else ()
        for each in overwritten_causes(edit.channel, history):
            edit.add(each, edit.fields["recipient"], "")
        edit.lift(chosen, self._by)
        return Lifted(chosen, edit.causes)

    @cached_property
    def _pending(self) -> dict[str, list[Change]]:
        """The changes that wait for the archiver, read once."""
        found = defaultdict(list)
        for each in self._stores.changes:
            if each.subject.startswith(f"{SUPPRESSIONS}email:"):
                found[each.subject].append(each)
        return found


def _may_hide(channel: str, causes: Iterable[SuppressionCause]) -> bool:
    return channel == "email" and any((e.origin, e.scope) == (EARLIER, "all") for e in causes)


def _is(wanted: str | None, text: str) -> bool:
    return wanted is None or wanted.casefold() == text.casefold()


def _domain_of(address: str) -> str:
    return canonical("email", address).rpartition("@")[2]
