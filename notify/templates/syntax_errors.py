"""Words Jinja2's errors for somebody who writes templates, and knows neither tokens nor Python."""

import re
from typing import Any, Final

import jinja2

from notify.templates.jinja2_internals import missing

_INSIDE: Final = r"""(?:"[^"\n]*"|'[^'\n]*'|(?!\{[{%]|[}%]\}).)*"""
_TAG: Final = re.compile(
    r"\{#.*?(?:#\}|$)|\{%-?\s*raw\b.*?(?:endraw|$)"
    rf"|(?P<open>\{{[{{%]){_INSIDE}(?P<close>[}}%]\}})?",
    re.DOTALL,
)
_CLOSERS: Final = {"{{": "}}", "{%": "%}"}
_WORDINGS: Final = {
    r"expected token 'end of print statement', got '(\w+)'": (
        "the expression should end before '\\1'; a name has no spaces, as in first_name"
    ),
    r"expected token 'end of (?:print statement|statement block)', got ('.*')": (
        "the expression should end before \\1"
    ),
    r"(?:[Ee]xpected .*, got|unexpected) 'end of (?:print statement|statement block)'": (
        "something is missing at the end of the expression"
    ),
    r"Unexpected end of template.* needs to be closed is '(\w+)'\.": (
        "a {% \\1 %} is never closed; add {% end\\1 %}"
    ),
    r"Encountered unknown tag '(\w+)'\..* needs to be closed is '(\w+)'\.": (
        "{% \\1 %} is unknown here; the open {% \\2 %} ends with {% end\\2 %}"
    ),
    r"Encountered unknown tag '(\w+)'\.": "{% \\1 %} is unknown here",
    r"unexpected char '([“”„‘’])' at \d+": 'write the straight quote " instead of \\1',
    r"""unexpected char ("'"|'"') at \d+""": "a quote is never closed",
    r"unexpected (?:char )?('.*?')(?: at \d+)?": "\\1 cannot stand at this place of an expression",
}
# The Jinja form of each Handlebars or Mustache tag, for a template that was copied over.
_JINJA_FORMS: Final = {
    r"#\s*each\b|/\s*each\b": "{% for item in items %}{{ item.name }}{% endfor %}",
    r"#\s*unless\b|/\s*unless\b|\^": "{% if not name %}…{% endif %}",
    r"#\s*(?:if|equals)\b|/\s*(?:if|equals)\b": "{% if name %}…{% else %}…{% endif %}",
    r"[#/]": "{% if name %}…{% endif %} or {% for item in items %}…{% endfor %}",
    r">": '{% include "FILE" %}',
    r"!": "{# a comment #}",
    r"\{\s*[\w.]+\s*\}\}\}|&": "{{ name }}; a value is always escaped",
    r"@(?:index|first|last)": "{{ loop.index0 }}, loop.first or loop.last",
}


def describe_syntax_error(error: jinja2.TemplateSyntaxError, text: str) -> tuple[int, str]:
    """Returns the line at which to correct a file, and the problem."""
    message = error.message or "is not a valid template"
    if hint := _handlebars_hint(text, error.lineno):
        return error.lineno, message + hint
    for tag in _TAG.finditer(text):
        if tag["open"] and tag["close"] != (closer := _CLOSERS[tag["open"]]):
            line = text.count("\n", 0, tag.start()) + 1
            if line <= error.lineno:
                return line, f"{tag['open']} is not closed; end it with {closer}"
            break
    for pattern, wording in _WORDINGS.items():
        if found := re.fullmatch(pattern, message):
            return error.lineno, found.expand(wording)
    return error.lineno, message


def _handlebars_hint(text: str, line: int) -> str:
    """Returns advice to append to the error if this line has a Handlebars tag, or else ""."""
    source = "".join(text.split("\n")[line - 1 : line])
    found = [
        (tag.start(), form)
        for pattern, form in _JINJA_FORMS.items()
        if (tag := re.search(rf"\{{\{{~?\s*(?:{pattern})", source))
    ]
    if not found:
        return ""
    _, form = min(found, key=lambda each: each[0])
    return f"; this looks like Handlebars, but templates are Jinja: write {form}"


class MissingValue(jinja2.StrictUndefined):
    """For a field that does not exist, it names those that do, instead of a Python class."""

    __slots__ = ()

    def __init__(
        self, hint: str | None = None, obj: Any = missing, name: str | None = None, **rest: Any
    ) -> None:
        if hint is None and obj is not missing:
            known = ", ".join(e for e in getattr(obj, "__dict__", ()) if not e.startswith("_"))
            hint = f"there is no field {name!r}; " + (
                f"available: {known}" if known else "this value has none"
            )
        super().__init__(hint, obj, name, **rest)
