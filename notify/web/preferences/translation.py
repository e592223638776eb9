"""Chooses the page's language, and its texts in that language."""

import re
import tomllib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Final

from notify.config.languages import fallbacks, matches, read_language
from notify.config.preference_page import PageTexts
from notify.core.channels import PREFERENCE_CHANNELS, channel_title
from notify.operations.people.preferences import translated
from notify.templates.formats import text_direction

_DEFAULT: Final = "en"
_ACCEPTED: Final = re.compile(
    r"\s*([a-z]{2,3}(?:-[a-z0-9]{1,8}){0,7})\s*(?:;\s*q=([01]\.?\d*))?\s*"
)
_MAX_ACCEPTED: Final = 20


@dataclass(frozen=True, kw_only=True, slots=True)
class Translation:
    """``texts`` are in ``language``. ``wanted`` are the reader's languages, best first."""

    language: str
    texts: Mapping[str, str]
    wanted: Sequence[str]

    @property
    def direction(self) -> str:
        return text_direction(self.language)

    def choose(self, by_language: Mapping[str, str]) -> str:
        """Returns the best translation of a category's text, or else its first."""
        return translated(by_language, self.wanted)


def translate(
    own: Mapping[str, PageTexts], stored: str | None, accept_language: str
) -> Translation:
    """Prefers the person's ``stored`` language to those of the browser.

    ``own`` are the site's texts. A text that a language lacks comes from its shorter forms, and
    then from English. A channel without any label is shown by its title.
    """
    tags = [stored.lower()] if stored else []
    wanted = [*tags, *_accepted(accept_language)]
    language = _best(wanted, {*own, *_built_in()}) or _DEFAULT
    texts = {channel: channel_title(channel) for channel in PREFERENCE_CHANNELS}
    for tag in (_DEFAULT, *reversed(fallbacks(language))):
        texts |= _built_in().get(tag, {})
        texts |= own[tag].model_dump(exclude_none=True) if tag in own else {}
    return Translation(language=read_language(language), texts=texts, wanted=wanted)


def _best(wanted: Sequence[str], available: Collection[str]) -> str | None:
    return next((each for tag in wanted for each in matches(tag, available)), None)


def _accepted(header: str) -> list[str]:
    """The languages of an Accept-Language header, best first."""
    found = map(_ACCEPTED.fullmatch, header.lower().split(",")[:_MAX_ACCEPTED])
    weighted = [(float(each[2] or 1), each[1]) for each in found if each]
    return [tag for weight, tag in sorted(weighted, key=lambda each: -each[0]) if weight]


@cache
def _built_in() -> dict[str, dict[str, str]]:
    return tomllib.loads((files(__package__) / "texts.toml").read_text(encoding="utf-8"))
