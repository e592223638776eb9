"""The named texts of a template, which a tenant may replace with its own wording.

A text is plain text with placeholders such as ``{date}``. The template's author writes each
placeholder's expression, so a tenant never writes Jinja or HTML. A tenant's text is untrusted, like
any value.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final, Self

from pydantic import Field, field_validator, model_validator

from notify.config.languages import matches, read_language
from notify.config.types import Strict, Whole
from notify.errors import InvalidNotification
from notify.templates.links import contains_link, mark
from notify.templates.variables import VARIABLE_NAME

TEXTS: Final = "texts"
"""The name under which a template's files find them."""
MAX_LENGTH: Final = 10_000
_PLACEHOLDER: Final = re.compile(r"\{(\w{1,40})\}")
_UNPRINTABLE: Final = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u202a-\u202e\ud800-\udfff]")


class NamedText(Strict):
    """A table ``[texts.NAME]`` of ``template.toml``."""

    default: str | dict[str, str]
    """The text for a tenant without its own, or one for each language."""
    max_length: Whole = Field(default=1000, ge=1, le=MAX_LENGTH)
    """The most characters that a tenant may write."""
    placeholders: dict[str, str] = Field(default_factory=dict)
    """The Jinja expression of each placeholder."""

    @field_validator("default")
    @classmethod
    def _read_languages(cls, default: str | dict[str, str]) -> str | dict[str, str]:
        if isinstance(default, str):
            return default
        return {read_language(language): text for language, text in default.items()}

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not all(map(VARIABLE_NAME.fullmatch, self.placeholders)):
            raise ValueError("placeholders: names must be lower-case letters, digits or '_'")
        for text in [self.default] if isinstance(self.default, str) else self.default.values():
            if problem := self._form_problem(text):
                raise ValueError(f"default: {problem}")
        return self

    @property
    def languages(self) -> tuple[str, ...]:
        return () if isinstance(self.default, str) else tuple(self.default)

    def default_in(self, language: str, own: str) -> str:
        """The default in a language, or else in the template's ``own`` one."""
        if isinstance(self.default, str):
            return self.default
        return self.default[(matches(language, self.default) or matches(own, self.default))[0]]

    def problem(self, text: Any) -> str | None:
        """Says why a tenant's text cannot take the default's place. It never quotes the text."""
        if not isinstance(text, str) or not text.strip():
            return "must be a text that is not empty; leave it out to use the default"
        if problem := self._form_problem(text):
            return problem
        if _UNPRINTABLE.search(text):
            return "must not contain control characters"
        return "must not contain a link or an email address" if contains_link(text) else None

    def _form_problem(self, text: str) -> str | None:
        if len(text) > self.max_length:
            return f"has {len(text)} characters; at most {self.max_length} are allowed"
        known = ", ".join(f"{{{name}}}" for name in self.placeholders) or "none"
        parts = _PLACEHOLDER.split(text)
        if any("{" in each or "}" in each for each in parts[::2]):
            return f"may have braces only around a placeholder; known: {known}"
        if unknown := [name for name in parts[1::2] if name not in self.placeholders]:
            return f"has the unknown placeholder {{{unknown[0]}}}; known: {known}"
        return None


def placeholder_files(texts: Mapping[str, NamedText]) -> Iterator[tuple[str, str]]:
    """Yields each placeholder's key in ``template.toml``, and its expression as a file's text."""
    for name, text in texts.items():
        for placeholder, expression in text.placeholders.items():
            yield _key(name, placeholder), f"{{{{ {expression} }}}}"


def _key(name: str, placeholder: str) -> str:
    return f"{TEXTS}.{name}.placeholders.{placeholder}"


def check_wording(texts: Mapping[str, NamedText], given: Mapping[str, Any]) -> None:
    """Raises ``InvalidNotification`` unless a tenant may store these texts."""
    for name, text in given.items():
        if name not in texts:
            raise InvalidNotification(TEXTS, f"may have only {', '.join(texts)}")
        if problem := texts[name].problem(text):
            raise InvalidNotification(f"{TEXTS}.{name}", problem)


class FilledTexts:
    """What one rendering sees as ``texts``. A text is filled in when a file asks for it.

    ``render`` returns a placeholder's value, given its key. The names are private, so that the
    sandbox hides them, and no text's name can be one of them.
    """

    def __init__(
        self,
        defaults: Mapping[str, str],
        own: Mapping[str, str],
        render: Callable[[str], str],
        used: set[str],
    ) -> None:
        self._defaults, self._own, self._render, self._used = defaults, own, render, used

    def __getattr__(self, name: str) -> str:
        if name not in self._defaults:
            raise AttributeError(name)
        self._used.add(name)
        parts = _PLACEHOLDER.split(self._own.get(name, self._defaults[name]))
        if name in self._own:
            parts[::2] = map(mark, parts[::2])
        parts[1::2] = (self._render(_key(name, each)) for each in parts[1::2])
        return "".join(parts)


def in_language(wording: Mapping[str, Mapping[str, str]], language: str) -> Mapping[str, str]:
    """A tenant's texts in this language, or in one of its regional forms. Never in another."""
    return next((wording[each] for each in matches(language, wording)), {})


def unfit(texts: Mapping[str, NamedText], own: Mapping[str, str]) -> Collection[str]:
    """The names of a tenant's texts that this version of the template does not allow."""
    return {name for name in own.keys() & texts.keys() if texts[name].problem(own[name])}
