"""Which heading of a file stands for which column: by its name, or by the user's options."""

import re
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final, Self

from notify.core.fields.recipient_syntax import trim
from notify.errors import UsageError
from notify.formats.tables.consent import is_consent_heading

APOSTROPHES: Final = ("strip", "keep")
"""What to do with an apostrophe at the start of a cell."""
_WORD_BREAKS: Final = re.compile(r"[\s-]+")
_SUGGESTIONS: Final = 3


@dataclass(frozen=True, kw_only=True, slots=True)
class Columns:
    """The columns that a table may have. Headings are listed as ``plain_name`` returns them."""

    name_of: Callable[[str], str | None]
    """Returns the column that a heading or a JSON key stands for, or None if it is unknown."""
    key: str
    """The column by which the header is recognised."""
    key_holds: str = "the numbers or addresses"
    """What that column contains, for error messages."""
    likely_keys: Sequence[str] = ()
    """The headings that other products give to that column, best first. Errors suggest them."""
    known: str
    """The list of columns, for error messages."""
    required: Mapping[str, str] = field(default_factory=dict)
    """Further columns that the header must have, each with the remedy if it is missing."""
    optional: Collection[str] = ()
    """Columns for whose invalid cells an error suggests ``--skip-column``."""
    also_key: Collection[str] = ()
    """Columns that keep their meaning if they are chosen as the key, too."""
    identifiers: Collection[str] = ()
    """Columns besides the key whose damaged cells count in ``Layout.suspect_rows``."""
    superseded: Mapping[str, str] = field(default_factory=dict)
    """Headings that are skipped in a file that has a more exact one."""
    rivals: Sequence[str] = ()
    """One product's headings for the key. Of a file that has them all, only the first is read."""
    only_if_chosen: Collection[str] = ()
    """Columns that are read only through ``--column``. Their own headings count as unknown."""
    json_keys: Collection[str] = ()
    """Further keys that only a JSON object may have."""
    json_lists: Collection[str] = ()
    """The keys under which a file that is one JSON object may have its array of rows."""
    refuses_hidden: bool = False
    """Whether a row that a workbook hides or filters out is invalid."""
    consent_remedy: Callable[[str], str] | None = None
    """If given, a file is refused even with ``ignore_extra`` if an unknown heading looks like
    consent. It returns what to do about that heading."""

    ignore_extra: bool = False
    """Skip unknown and unnamed columns instead of refusing them."""
    chosen: Mapping[str, str] = field(default_factory=dict)
    """By column, the heading that the user has chosen for it."""
    skipped: Sequence[str] = ()
    """The headings that the user wants skipped."""
    apostrophes: str = ""
    """One of ``APOSTROPHES``, or empty if the user has not said."""

    def with_options(
        self,
        *,
        column: Iterable[str] = (),
        skip_column: Iterable[str] = (),
        apostrophes: str | None = None,
        ignore_extra: bool = False,
    ) -> Self:
        """Applies a command's options. Raises ``UsageError``.

        Each ``column`` is ``NAME=HEADING``, or only the heading of the key column.
        """
        chosen: dict[str, str] = {}
        skipped = tuple(skip_column)
        for text in filter(None, column):
            left, equals, heading = text.partition("=")
            if not (name := equals and self.name_of(left)):
                name, heading = self.key, text
            if not trim(heading):
                raise UsageError("must be NAME=HEADING", field="--column")
            if _compared(chosen.setdefault(name, heading)) != _compared(heading):
                raise UsageError(f"{shown_name(name)} is given twice", field="--column")
            if _compared(heading) in map(_compared, skipped):
                raise UsageError(
                    f"--column also names {shown_name(heading)}", field="--skip-column"
                )
        return replace(
            self,
            chosen=chosen,
            skipped=skipped,
            apostrophes=apostrophes or "",
            ignore_extra=ignore_extra,
        )

    def choices(self) -> list[str]:
        """The chosen and the skipped headings, in one spelling and order."""
        chosen = (f"{name}={_compared(heading)}" for name, heading in self.chosen.items())
        return sorted({*chosen, *(f"={_compared(heading)}" for heading in self.skipped)})

    def meanings(self, heading: str) -> tuple[str, ...] | None:
        """The columns that a heading fills: none if it is skipped, and None if it is unknown."""
        own = self.name_of(heading.removeprefix("'"))
        if self.chosen or self.skipped:
            plain = _compared(heading)
            names = tuple(name for name, each in self.chosen.items() if _compared(each) == plain)
            if own and own in self.also_key and own not in self.chosen and self.key in names:
                return (*names, own)
            if names or plain in map(_compared, self.skipped):
                return names
        return None if not own or own in self.chosen or own in self.only_if_chosen else (own,)

    def resolve(self, headings: Sequence[str]) -> list[tuple[str, ...] | None]:
        """The ``meanings`` of all headings of a header or a JSON object."""
        found = [self.meanings(each) for each in headings]
        if self.superseded:
            plain = [*map(_compared, headings)]
            read = dict(zip(plain, found, strict=True))
            for position, each in enumerate(plain):
                if found[position] and found[position] == read.get(self.superseded.get(each, "")):
                    found[position] = ()
        if self.rivals and self.key not in self.chosen:
            read = dict(zip(map(_compared, headings), found, strict=True))
            if all(map(read.get, self.rivals)):
                pairs = zip(map(_compared, headings), found, strict=True)
                return [() if each in self.rivals[1:] else names for each, names in pairs]
        return found

    def is_key(self, heading: str) -> bool:
        return self.key in (self.meanings(heading) or ())

    def is_familiar(self, heading: str) -> bool:
        """Whether a row with this text is probably a header."""
        return self.meanings(heading) is not None or self.is_likely_key(heading)

    def is_likely_key(self, heading: str) -> bool:
        return _compared(heading) in self.likely_keys

    def absent_problem(self, headings: Iterable[str], *, with_skipped: bool = True) -> str:
        """Names a heading that an option has, but the file does not. Empty if there is none."""
        present = {*map(_compared, headings)}
        named = dict.fromkeys(self.chosen.values(), "--column")
        named |= dict.fromkeys(self.skipped if with_skipped else (), "--skip-column")
        for heading, option in named.items():
            if _compared(heading) not in present:
                names = f"; a NAME is one of: {self.known}" if "=" in heading else ""
                return f"has no column {shown_name(heading)}, which {option} names{names}"
        return ""

    def consent_problem(self, unknown: Iterable[str]) -> str:
        """Names the unknown headings that must not be ignored. Empty if there are none."""
        if self.consent_remedy is None:
            return ""
        return "; ".join(
            f"column {shown_name(each)} looks like consent, so it is not ignored:"
            f" {self.consent_remedy(each)}"
            for each in islice(filter(is_consent_heading, unknown), _SUGGESTIONS)
        )

    def key_remedy(self, headings: Iterable[str] = ()) -> str:
        """Says how to choose the key column. It quotes only headings among ``likely_keys``."""
        present = {_compared(each): each for each in headings}
        likely = [present[each] for each in self.likely_keys if each in present]
        return f"choose it with {column_options(self.key, likely or ['HEADING'])}"

    def repeat_remedy(self, name: str, headings: Sequence[str]) -> str:
        """Continues the error for a column with several headings, if an option can help."""
        if len({*map(_compared, headings)}) > 1:
            return f", or choose one with {column_options(name, headings)}"
        return "" if name == self.key else f", or use {skip_option(headings[0])}"


def column_options(name: str, headings: Sequence[str]) -> str:
    """The alternative options that read a column from each of these headings, ready for a shell."""
    values = (_printable(f"{name}={each}") for each in headings[:_SUGGESTIONS])
    return " or ".join(f"--column {shlex.quote(each)}" for each in values)


def skip_option(heading: str) -> str:
    """The option that skips this heading, ready for a shell."""
    return f"--skip-column {shlex.quote(_printable(heading))}"


def plain_name(heading: str) -> str:
    """Converts a heading such as ``Expires At`` or ``Reply-To`` to lower case with underscores."""
    return _WORD_BREAKS.sub("_", trim(heading)).lower()


def shown_name(name: str) -> str:
    """Quotes the name of a column or sheet for a message."""
    return repr(_printable(name)[:40])


def _compared(heading: str) -> str:
    return plain_name(heading).removeprefix("'")


def _printable(name: str) -> str:
    return "".join(each if each.isprintable() else "?" for each in " ".join(name[:200].split()))
