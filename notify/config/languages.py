"""Language tags such as ``pt-BR``, and which translation serves which reader."""

import re
from collections.abc import Collection
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from notify.errors import InvalidNotification

if TYPE_CHECKING:
    from babel import Locale

_TAG: Final = re.compile(r"[a-z]{2,3}(?:-[a-z0-9]{1,8}){0,7}")
_PARTS: Final = re.compile(r"([a-z]+)(?:-([a-z]{4})\b)?(?:-([a-z]{2}|[0-9]{3})\b)?", re.IGNORECASE)
# CLDR has no alias between Norwegian and Bokmål, and makes one the parent of the other instead.
_SAME: Final = {"no": "nb"}


def read_language(value: Any) -> str:
    """Returns a BCP 47 tag in its usual spelling: ``pt_br`` is ``pt-BR``. Raises ``ValueError``.

    Only the form is checked. A language that no template knows is no error, and falls back.
    """
    text = value.strip().replace("_", "-") if isinstance(value, str) else ""
    if not text.isascii() or not _TAG.fullmatch(text.lower()):
        raise ValueError("must be a language tag such as de or pt-BR")
    language, *subtags = text.lower().split("-")
    return "-".join([language, *map(_spelled, subtags)])


def requested_language(value: Any) -> str | None:
    """Reads a request's optional ``language``. Raises ``InvalidNotification``."""
    try:
        return None if value in (None, "") else read_language(value)
    except ValueError as error:
        raise InvalidNotification("language", str(error)) from None


def _spelled(subtag: str) -> str:
    """Regions are written in capitals, and scripts with one."""
    if len(subtag) == 2:
        return subtag.upper()
    return subtag.title() if len(subtag) == 4 and subtag.isalpha() else subtag


def fallbacks(tag: str) -> list[str]:
    """The tag and its shorter forms, most specific first: ``pt-BR``, ``pt``."""
    parts = tag.split("-")
    return ["-".join(parts[:length]) for length in range(len(parts), 0, -1)]


def matches(tag: str, available: Collection[str]) -> list[str]:
    """Those ``available`` tags that a reader of ``tag`` can read, best first.

    They have the same language and script, once CLDR's aliases and likely subtags are applied. The
    tag itself comes first, then the same region, no region, and the language's usual region. The
    tag's shorter forms come last if their script differs, as that of ``zh`` does for ``zh-TW``.
    """
    wanted, shorter = _identify(tag), [each.lower() for each in fallbacks(tag)]
    usual = _identify(f"{wanted.language}-{wanted.script}").region

    def distance(candidate: str) -> tuple[bool, int, int, str]:
        found, lower = _identify(candidate), candidate.lower()
        region = 0 if found.region == wanted.region else 2 if found.region == usual else 3
        place = shorter.index(lower) if lower in shorter else len(shorter)
        return place > 0, region if found.has_region else 1, place, lower

    readable = sorted((each for each in available if is_same_language(each, tag)), key=distance)
    return readable + [
        each for each in available if each.lower() in shorter and each not in readable
    ]


def is_same_language(one: str, other: str) -> bool:
    """Whether two tags differ at most in spelling, region or variant."""
    return _identify(one)[:2] == _identify(other)[:2]


class _Identity(NamedTuple):
    language: str
    script: str
    region: str
    has_region: bool
    """Whether the tag itself names the region."""


@lru_cache(maxsize=1024)
def _identify(tag: str) -> _Identity:
    from babel.core import get_global

    language, script, region = _split(tag)
    has_region = bool(region)
    if alias := _SAME.get(language) or get_global("language_aliases").get(language):
        language, implied_script, implied_region = _split(alias)
        script, region = script or implied_script, region or implied_region
    likely = get_global("likely_subtags")
    keys = (f"{language}_{script or region}", language)
    _, usual_script, usual_region = _split(next((likely[k] for k in keys if k in likely), ""))
    return _Identity(language, script or usual_script, region or usual_region, has_region)


def _split(tag: str) -> tuple[str, str, str]:
    """The language, the script and the region; "" for what the tag lacks."""
    found = _PARTS.match(tag.replace("_", "-"))
    language, script, region = found.groups("") if found else ("", "", "")
    return language.lower(), script.title(), region.upper()


@lru_cache(maxsize=512)
def find_locale(language: str) -> "Locale | None":
    """The locale of a tag or of its nearest shorter form, or None if Babel has neither."""
    # Babel takes a while to import.
    from babel import Locale, UnknownLocaleError

    for tag in fallbacks(language):
        with suppress(UnknownLocaleError, ValueError):
            return Locale.parse(tag, sep="-")
    return None
