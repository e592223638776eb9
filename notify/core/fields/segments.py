"""How many segments a text message needs, and how to write it so that it needs fewer.

The rules are those of 3GPP TS 23.038 (alphabets) and 23.040 (concatenation). A text within the GSM
7-bit default alphabet and its extension table is sent in septets: 160, or 153 a segment when a
header joins several. Any other text is sent as UCS-2 (in practice UTF-16): 70 units, or 67. A
character of two units is never split. National language shift tables are not used, because gateways
rarely send them.
"""

import re
import unicodedata
from dataclasses import dataclass
from typing import Final, Literal

from notify.core.text.normal_forms import normalized

# TS 23.038, 6.2.1, without code 0x1b, which is the escape to the extension table (6.2.1.1).
_BASIC: Final = frozenset(
    "@£$¥èéùìòÇ\nØø\rÅåΔ_ΦΓΛΩΠΨΣΘΞÆæßÉ !\"#¤%&'()*+,-./0123456789:;<=>?"
    "¡ABCDEFGHIJKLMNOPQRSTUVWXYZÄÖÑÜ§¿abcdefghijklmnopqrstuvwxyzäöñüà"
)
_EXTENDED: Final = frozenset("\f^{}\\[~]|€")
_MAX_NAMED_SIGNS: Final = 5
# The most characters that are passed to one call of C code, during which no other thread can run.
_BLOCK: Final = 8192


@dataclass(frozen=True, kw_only=True, slots=True)
class Segments:
    """The size of a text message.

    ``units`` are septets or UTF-16 units; ``left`` of them are free in the last segment.
    ``forced_by`` lists the distinct characters that GSM 7-bit lacks, in order of appearance.
    """

    encoding: Literal["gsm-7", "ucs-2"]
    segments: int
    units: int
    left: int
    forced_by: tuple[str, ...] = ()

    def problem(self, limit: int) -> str:
        """Explains why the text needs more than ``limit`` segments; "" if it does not.

        The explanation may be logged, so of the characters that force UCS-2 it names only
        punctuation and symbols. Letters could reveal the content, and are merely counted.
        """
        if self.segments <= limit:
            return ""
        problem = f"needs {self.segments} segments, at most {limit} are allowed"
        if not self.forced_by:
            return problem
        signs = [
            character_name(character)
            for character in self.forced_by
            if unicodedata.category(character)[0] in "PSZC"
            or unicodedata.name(character, "").startswith(("COMBINING ", "VARIATION SELECTOR"))
        ]
        causes = signs[:_MAX_NAMED_SIGNS]
        if len(signs) > _MAX_NAMED_SIGNS:
            causes.append(f"{len(signs) - _MAX_NAMED_SIGNS} other signs")
        if letters := len(self.forced_by) - len(signs):
            causes.append(f"{letters} {'letter' if letters == 1 else 'different letters'}")
        *others, last = causes
        listed = f"{', '.join(others)} and {last}" if others else last
        return f"{problem}; UCS-2 because of {listed}"


def count(text: str) -> Segments:
    """Counts the segments of a text. An empty text needs one."""
    distinct: dict[str, None] = {}
    for start in range(0, len(text), _BLOCK):
        distinct |= dict.fromkeys(text[start : start + _BLOCK])
    foreign = tuple(c for c in distinct if c not in _BASIC and c not in _EXTENDED)
    single, joined = (70, 67) if foreign else (160, 153)
    units_of = _utf16_units if foreign else _septets
    units = units_of(text)
    segments, left = 1, single - units
    if units > single:
        segments = start = 0
        while start < len(text):
            end = start + joined
            # Shorten the segment until it fits. No character has more than two units, so dropping
            # one character for every two excess units never drops too many.
            while (left := joined - units_of(text[start:end])) < 0:
                end = min(end, len(text)) + left // 2
            segments, start = segments + 1, end
    return Segments(
        encoding="ucs-2" if foreign else "gsm-7",
        segments=segments,
        units=units,
        left=left,
        forced_by=foreign,
    )


def number_of_segments(text: str) -> int:
    """Returns ``count(text).segments``, quickly for a short text without special characters."""
    return 1 if len(text) <= 160 and _BASIC.issuperset(text) else count(text).segments


def _utf16_units(text: str) -> int:
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def _septets(text: str) -> int:
    return len(text) + sum(map(text.count, _EXTENDED))


# Writing the same words with fewer units

_REPLACES: Final = {
    "'": "\u2018\u2019\u201a\u201b\u2032\u2035\u2039\u203a\u02b9\u02bb\u02bc\u02bd\u0060\u00b4",
    '"': "\u201c\u201d\u201e\u201f\u2033\u2036\u00ab\u00bb\u02ba\u301d\u301e\u301f",
    "-": "\u2010\u2011\u2012\u2013\u2014\u2015\u2212\u2043\ufe58\ufe63"  # dashes
    "\u2022\u2023\u2219\u25aa\u25cf\u25e6",  # bullets
    ".": "\u2024\u00b7",
    "..": "\u2025",
    "...": "\u2026\u22ef",
    "/": "\u2044\u2215",
    "~": "\u223c\u02dc",
    "!!": "\u203c",
    " ": "\t\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u202f\u205f\u3000",
    "\n": "\v\u0085\u2028\u2029",
    # Invisible: joiners, direction marks, soft hyphens, variation selectors.
    "": "\u00ad\u034f\u061c\u180e\u200b\u200c\u200d\u200e\u200f\u202a\u202b\u202c\u202d\u202e"
    "\u2060\u2061\u2062\u2063\u2064\u2066\u2067\u2068\u2069\ufe0e\ufe0f\ufeff",
    "ff": "\ufb00",
    "fi": "\ufb01",
    "fl": "\ufb02",
    "ffi": "\ufb03",
    "ffl": "\ufb04",
    "st": "\ufb05\ufb06",
    "ij": "\u0133",
    "IJ": "\u0132",
    "oe": "\u0153",
    "OE": "\u0152",
    "(c)": "\u00a9",
    "(R)": "\u00ae",
    "TM": "\u2122",
    "x": "\u00d7",
}
TRANSLITERATIONS: Final = {c: text for text, characters in _REPLACES.items() for c in characters}
"""Replacements for characters that GSM 7-bit lacks."""
# NFC would replace these ideographs by others that look different, also in people's names.
_LOOKALIKES: Final = re.compile("([\uf900-\ufaff\U0002f800-\U0002fa1f]+)")


@dataclass(frozen=True, kw_only=True, slots=True)
class PreparedText:
    """A text as it will be sent, its size, and the distinct replacements that were made."""

    text: str
    segments: Segments
    replaced: tuple[tuple[str, str], ...] = ()


def prepare_text(text: str, *, transliterate: bool) -> PreparedText:
    """Rewrites a text with fewer units if possible, and never with more segments.

    It first combines letters with their accents (NFC). With ``transliterate``, typographic
    characters are then replaced by plain ones, but only if the whole text becomes GSM 7-bit: a text
    in another script stays unchanged.
    """
    plain = _composed(text)
    if not transliterate or not plain.segments.forced_by:
        return plain
    replaced = [(c, TRANSLITERATIONS[c]) for c in plain.segments.forced_by if c in TRANSLITERATIONS]
    if len(replaced) < len(plain.segments.forced_by):
        return plain
    candidate = plain.text
    for character, replacement in replaced:
        candidate = candidate.replace(character, replacement)
    transliterated = PreparedText(
        text=candidate, segments=count(candidate), replaced=tuple(replaced)
    )
    fits = candidate.strip() and not transliterated.segments.forced_by
    return (
        transliterated
        if fits and transliterated.segments.segments <= plain.segments.segments
        else plain
    )


def _composed(text: str) -> PreparedText:
    """The text in NFC if that form is cheaper to send, or else unchanged."""
    parts = _LOOKALIKES.split(text)
    # The odd parts are the ideographs that must stay as they are.
    parts[::2] = [normalized("NFC", each) for each in parts[::2]]
    given = PreparedText(text=text, segments=count(text))
    joined = "".join(parts)
    if joined == text:
        return given
    composed = PreparedText(text=joined, segments=count(joined))
    before, after = given.segments, composed.segments
    became_gsm = before.forced_by and not after.forced_by
    shorter = (after.segments, after.units) < (before.segments, before.units)
    return composed if became_gsm or shorter else given


def character_name(character: str) -> str:
    """A character by its code point and name, such as ``U+2019 RIGHT SINGLE QUOTATION MARK``."""
    return f"U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()
