"""Language tags such as ``pt-BR``, and their fallback order."""

import re
from typing import Any, Final

from notify.errors import InvalidNotification

_TAG: Final = re.compile(r"[a-z]{2,3}(?:-[a-z0-9]{1,8}){0,7}")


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


def is_same_language(one: str, other: str) -> bool:
    """Whether two tags differ at most in script, region or variant."""
    return one.partition("-")[0] == other.partition("-")[0]
