"""Keeps untrusted values from becoming links.

A value that clearly is a link is refused, unless its variable has ``links = "defuse"``. Whether a
value forms one depends on filters and on the text around it, so that is decided on the rendered
text. ``mark`` replaces the punctuation of a value by stand-ins, which survive filters and
concatenation. ``break_links`` then restores it, and adds a space where it would complete a link:
"Booking.com" becomes "Booking. com".

The stand-ins are lone surrogates, which no valid value or template file contains.
"""

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from notify.core.fields.segments import TRANSLITERATIONS, prepare_text

# Browsers read these as the dot in a host name.
_FULL_STOPS: Final = ".．\u2024\ufe52"
_IDEOGRAPHIC_STOPS: Final = "。｡"
# These are ordinary punctuation, until the transliteration of an SMS turns them into "." and "/".
_LOOKALIKES: Final = "\u00b7\u2044\u2215"
_PUNCTUATION: Final = f"{_FULL_STOPS}{_IDEOGRAPHIC_STOPS}{_LOOKALIKES}:/"
_STAND_INS: Final = "".join(chr(0xD800 + index) for index in range(len(_PUNCTUATION)))
_MARKS: Final = dict(zip(_PUNCTUATION, _STAND_INS, strict=True))
AUTHORS_MARK: Final = "\ud8ff"
"""Precedes a mention that a JSON file's author wrote: see ``mentions``."""
_STAND_IN: Final = re.compile(f"[{_STAND_INS}]")
# The stand-ins that may be part of a link. Only these are examined in Python, one by one.
_CANDIDATE: Final = re.compile(
    r"[{all}](?:(?<=[{dot}])(?:(?={letter}{{2}}|\d{{1,3}}[:{colon}/{slash}])|(?<=[wW]{{3}}.))"
    r"|(?<=(?i:mailto){colon})(?=\S)"
    r"|(?<={colon})(?=[/{slash}]{{2}})|(?<={slash})(?:(?=[/{slash}])|(?<=[/{slash}].)))".format(
        all=_STAND_INS,
        dot="".join(_MARKS[each] for each in _FULL_STOPS + _IDEOGRAPHIC_STOPS),
        colon=_MARKS[":"],
        slash=_MARKS["/"],
        letter=rf"[^\x00-@\[-`{{-\x7f{_STAND_INS}]",
    )
)
_ASCII_WORD: Final = re.compile(r"[A-Za-z]*+(?![^\x00-\x7f])")

# Each alternative has a bounded start, so that searching takes linear time.
_EXPLICIT_LINK: Final = re.compile(
    r"[a-z0-9]://\w|\b(?:https?|ftp|file):/|\bmailto:\S|\bwww[.。．｡]\w", re.IGNORECASE
)
_EMAIL_HOST: Final = re.compile(r"\w@((?:[\w-]{1,63}\.){1,8}[\w-]{1,63})")
# The part after the host of a URL that the template or a url variable began.
_URL_TAIL: Final = re.compile(r"https?://[\w.:\[\]-]{1,300}[/?#]([^\s<>\"]*)", re.IGNORECASE)
_IP_START: Final = re.compile(r"(?:\d{1,3}\.){2}\d{1,3}\Z")
_IP_END_WITH_PATH: Final = re.compile(r"\d{1,3}(?::\d+)?/[^\W\d]")
_HOST_START: Final = re.compile(r"localhost|[^\s/.]+\.[^\s/.]", re.IGNORECASE)
# The widely used linkify-it takes these for top-level domains, too.
_ALSO_LINKED: Final = frozenset(("an", "web"))
# How much text on either side decides about a character. A label has at most 63 characters.
_CONTEXT: Final = 80
# Characters that are examined at once. No other thread runs during a search or a translation.
_BLOCK: Final = 8192
# A way in which a program may read a marked text, as a table for ``str.translate``.
_View = Mapping[int, str]


def contains_link(text: str) -> bool:
    """Whether a text has a URL or an email address that cannot be read as anything else."""
    hosts = _EMAIL_HOST.findall(text) if "@" in text else ()
    return bool(_EXPLICIT_LINK.search(text)) or any(
        _is_top_level_domain(host.rpartition(".")[2]) for host in hosts
    )


def mark(text: str) -> str:
    """Marks the punctuation of an untrusted text. Its length stays the same."""
    for character, stand_in in _MARKS.items():
        text = text.replace(character, stand_in)
    return text


def unmark(value: Any) -> Any:
    """A text, or the texts in a list or mapping, as the caller passed them."""
    if isinstance(value, str):
        return value if value.isascii() else _restored(value).replace(AUTHORS_MARK, "")
    if isinstance(value, list):
        return [unmark(item) for item in value]
    if isinstance(value, tuple):
        return tuple(unmark(item) for item in value)
    if isinstance(value, Mapping):
        return {unmark(key): unmark(item) for key, item in value.items()}
    return value


def _restored(text: str) -> str:
    # Outside ASCII, ``str.translate`` takes ten times as long.
    for character, stand_in in _MARKS.items():
        text = str.replace(text, stand_in, character)
    return text


def with_marks_encodable(change: Callable[[str], str], marked: str) -> str:
    """Applies a function that refuses surrogates. It sees noncharacters in their place."""
    swapped = {each: chr(0xFDD0 + n) for n, each in enumerate(_STAND_INS) if each in marked}
    for stand_in, substitute in swapped.items():
        marked = marked.replace(substitute, "").replace(stand_in, substitute)
    changed = change(marked)
    for stand_in, substitute in swapped.items():
        changed = changed.replace(substitute, stand_in)
    return changed


def is_marked(text: str) -> bool:
    return not text.isascii() and _STAND_IN.search(text) is not None


def break_links(marked: str, *, sms: bool = False) -> str:
    """Restores the marked punctuation of a rendered text, and breaks each link that it would form.

    A space breaks a link in every program, and exists in every SMS alphabet. If the spaces would
    cost an SMS another segment, they replace the punctuation instead.
    """
    if not is_marked(marked):
        return marked
    text: str = unmark(marked)
    characters: set[str] = set()
    if not text.isascii():
        for start in range(0, len(text), _BLOCK):
            characters.update(text[start : start + _BLOCK])
    # A browser reads a host name in NFKC, and an SMS may be transliterated.
    views = [_view((each, unicodedata.normalize("NFKC", each)) for each in characters)]
    if sms and characters and prepare_text(text, transliterate=True).replaced:
        views.append(_view(TRANSLITERATIONS.items()))
    positions = set(_link_positions(marked, views))
    # Some programs end a link at an invisible character, and others skip any number of them.
    if invisible := set(filter(_is_invisible, characters)):
        kept = [position for position, each in enumerate(text) if each not in invisible]
        visible = "".join([marked[position] for position in kept])
        positions.update(kept[each] for each in _link_positions(visible, views))
    if not positions:
        return text
    broken = _broken(marked, text, positions, in_place=False)
    if sms and _segments(broken) != _segments(text):
        return _broken(marked, text, positions, in_place=True)
    return broken


def _segments(text: str) -> list[int]:
    return [prepare_text(text, transliterate=each).segments.segments for each in (False, True)]


def _broken(marked: str, text: str, positions: set[int], *, in_place: bool) -> str:
    """Within a trusted URL, percent-encoding breaks the value's link and keeps the URL working."""
    # An odd number of these bounds lies before a position inside a URL.
    bounds = [bound for match in _URL_TAIL.finditer(marked) for bound in match.span(1)]
    characters = list(text)
    for position in positions:
        character = text[position]
        if bisect_right(bounds, position) % 2:
            characters[position] = "%2E" if character == "." else quote(character, safe="")
        else:
            characters[position] = " " if in_place else f"{character} "
    return "".join(characters)


def _view(replacements: Iterable[tuple[str, str]]) -> _View:
    """The table for these replacements. In it, a stand-in always becomes one stand-in."""
    changed = {old: new for old, new in replacements if old != new}
    marked = {_MARKS[old]: _MARKS[new] for old, new in changed.items() if old in _MARKS}
    return {ord(old): new for old, new in (changed | marked).items()}


def _is_invisible(character: str) -> bool:
    return unicodedata.category(character) == "Cf" or TRANSLITERATIONS.get(character) == ""


def _link_positions(marked: str, views: Iterable[_View]) -> Iterator[int]:
    """Yields the position of each character after which a space breaks a value's link.

    It reads the text as it is, and in each view.
    """
    for start in range(0, len(marked), _BLOCK):
        offset = max(0, start - _CONTEXT)
        block = marked[offset : start + _BLOCK + _CONTEXT]
        if not is_marked(block):
            continue
        found = list(_links(block))
        for viewed in {block.translate(view) for view in views if view} - {block}:
            if in_view := list(_links(viewed)):
                origins = dict(zip(_stand_ins(viewed), _stand_ins(block), strict=True))
                found += [(origins[position], distance) for position, distance in in_view]
        for position, distance in found:
            if start <= offset + position < start + _BLOCK:
                yield offset + position + distance


def _stand_ins(marked: str) -> list[int]:
    return [match.start() for match in _STAND_IN.finditer(marked)]


def _links(marked: str) -> Iterator[tuple[int, int]]:
    """Yields the position of each stand-in that forms a link, and its distance to the break."""
    text = _restored(marked)
    for match in _CANDIDATE.finditer(marked):
        position = match.start()
        before = text[max(0, position - _CONTEXT) : position]
        after = text[position + 1 : position + 1 + _CONTEXT]
        character = text[position]
        if character == ":":
            if _begins_host(f"{before}:", after):
                yield position, 1
            elif before[-6:].lower() == "mailto":
                yield position, 0
        elif character == "/":
            if _begins_host(before, f"/{after}"):
                yield position, 0
            elif before.endswith("/") and _begins_host(before[:-1], f"//{after}"):
                yield position, -1
        elif _completes_host(before, character, after):
            yield position, 0


def _begins_host(before: str, rest: str) -> bool:
    """Whether ``rest`` is the "//host" of a URL, with or without a scheme."""
    if not rest.startswith("//") or not rest[2:3].strip():
        return False
    return before.endswith(":") or (not before[-1:].isalnum() and bool(_HOST_START.match(rest, 2)))


def _completes_host(before: str, dot: str, after: str) -> bool:
    """Whether the dot between two texts makes a host name of them."""
    if not before or not after[:1].strip() or not _may_end_label(before[-1]):
        return False
    if after[:4].lower() == "xn--" or (before[-3:].lower() == "www" and after[:1].isalnum()):
        return True
    if _IP_END_WITH_PATH.match(after) and _IP_START.search(before[-11:]):
        return True
    if plain := _ASCII_WORD.match(after):
        return _is_top_level_domain(plain[0])
    word = "".join(takewhile(lambda each: unicodedata.category(each)[0] in "LM", after))
    composed = unicodedata.normalize("NFC", word)
    return _begins_with_domain(dot, word) or (
        composed != word and _begins_with_domain(dot, composed)
    )


def _begins_with_domain(dot: str, word: str) -> bool:
    # Scripts without spaces continue directly after a domain, and after their own full stop.
    latin = "".join(takewhile(lambda each: "LATIN" in unicodedata.name(each, ""), word))
    return _is_top_level_domain(latin) or (dot in _FULL_STOPS and _is_top_level_domain(word))


def _may_end_label(character: str) -> bool:
    """Programs accept marks, symbols and emoji in a host name, as well as letters and digits."""
    category = unicodedata.category(character)
    return character in "-_" or (category[0] not in "ZP" and category != "Cc" and character != ">")


def _is_top_level_domain(label: str) -> bool:
    return len(label) > 1 and label.casefold() in _top_level_domains()


@cache
def _top_level_domains() -> frozenset[str]:
    """The last label of each rule in the public suffix list, which is part of its package.

    The package's own lookup misses domains such as "za", whose rules all have two labels.
    """
    from publicsuffixlist import PSLFILE

    lines = Path(PSLFILE).read_text(encoding="utf-8").splitlines()
    rules = (line.split()[0] for line in lines if line.strip() and not line.startswith("//"))
    return frozenset(rule.rpartition(".")[2].casefold() for rule in rules) | _ALSO_LINKED
