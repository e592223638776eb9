"""Finds sequences' plans by what people type, or by labels. Functions raise ``Unavailable``."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from notify.core.labels import InternalLabels
from notify.core.notification import ID_PATTERN
from notify.core.workflows.sequences import SequencePlan, sequence_key
from notify.lookup.short_ids import with_prefixes
from notify.stores import Stores

MAX_SHOWN: Final = 5
"""A list shows so many sequences, because each step is looked up."""


def plans_named(text: str, stores: Stores) -> list[SequencePlan]:
    """Returns the plan with this id, or else those that have it behind an application's name."""
    if not ID_PATTERN.fullmatch(text):
        return []
    plans = _plans([text, *with_prefixes(text, stores)], stores)
    return [each for each in plans if each.id == text] or plans


def plans_among(labels: Iterable[Mapping[str, str] | None], stores: Stores) -> list[SequencePlan]:
    """Returns the plans of the first few sequences that notifications with these labels are in."""
    ids = dict.fromkeys(filter(None, (InternalLabels(each).sequence for each in labels)))
    return _plans([*ids][:MAX_SHOWN], stores)


def _plans(ids: Sequence[str], stores: Stores) -> list[SequencePlan]:
    reads = [stores.sequences.get_command(sequence_key(id)) for id in ids]
    if reads:
        stores.redis.execute(*reads)
    return [each.reply for each in reads if each.reply]
