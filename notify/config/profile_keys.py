"""The values and secrets that a profile declares, and what is wrong with a provider's. Pure.

A key is written as in a channel's file: ``values.sender`` or ``secrets.token_file``.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from pydantic import Field

from notify.config.types import Strict


class KeyProblem(NamedTuple):
    """What is wrong with one value or secret."""

    key: str
    text: str

    def __str__(self) -> str:
        return f"{self.key}: {self.text}"


class Mistake(Strict):
    """A form that a value should not have, and what to do instead."""

    pattern: re.Pattern[str]
    advice: str
    # A warning, for a form that another vendor's compatible API may accept.
    tolerated: bool = False


class ProfileValue(Strict):
    """Declares a public value that a provider's configuration supplies, such as a sender."""

    about: str
    default: str | None = None
    optional: bool = False
    mistakes: tuple[Mistake, ...] = ()

    def problem(self, text: str) -> str | None:
        """Returns the advice for the text's mistake, even a tolerated one."""
        return found.advice if (found := self.mistake(text)) else None

    def mistake(self, text: str) -> Mistake | None:
        """Returns the first mistake that matches the whole text."""
        return next((each for each in self.mistakes if each.pattern.fullmatch(text)), None)


class ProfileSecret(Strict):
    """Declares a secret that a provider's configuration supplies as a file, such as a token."""

    about: str
    optional: bool = False


class Option(Strict):
    """Keys that work only together, such as an API key and its secret."""

    about: str
    needs: tuple[str, ...] = Field(min_length=1)


class Choice(Strict):
    """Options of which a provider needs at least one."""

    about: str
    options: tuple[Option, ...] = Field(min_length=2)

    def problems(self, given: Collection[str]) -> Iterator[KeyProblem]:
        """Yields the keys that are missing, beside those that are ``given``."""
        complete = [each for each in self.options if all(key in given for key in each.needs)]
        used = {key for each in complete for key in each.needs}
        for option in self.options:
            if begun := [key for key in option.needs if key in given and key not in used]:
                missing = (key for key in option.needs if key not in given)
                yield from (KeyProblem(key, f"is required with {begun[0]}") for key in missing)
        if not any(key in given for each in self.options for key in each.needs):
            usual, *others = self.options
            instead = ", or ".join(" and ".join(each.needs) for each in others)
            for key in usual.needs:
                yield KeyProblem(key, f"is required by the profile, unless you set {instead}")


def keys_of(values: Iterable[str], secrets: Iterable[str]) -> list[str]:
    """Returns the keys for the names in a provider's two tables."""
    return [*(f"values.{name}" for name in values), *(f"secrets.{name}" for name in secrets)]


def unknown_keys(given: Iterable[str], known: Collection[str]) -> list[str]:
    """Returns the problem of each key that the profile does not declare."""
    return [f"{key}: unknown key; {_remedy(key, known)}" for key in given if key not in known]


def _remedy(key: str, known: Collection[str]) -> str:
    table, _, name = key.partition(".")
    name = name.removesuffix("_file")
    if f"secrets.{name}_file" in known:
        return f"put this secret into a file, and name that in secrets.{name}_file"
    if f"values.{name}" in known:
        return f"write the value itself as values.{name}"
    names = (each.partition(".")[2] for each in known if each.startswith(f"{table}."))
    return f"the profile has {', '.join(sorted(names)) or 'none'}"
