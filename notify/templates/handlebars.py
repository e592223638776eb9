"""Names the Jinja form of a Handlebars or Mustache tag, for a template that was copied over."""

import re
from typing import Final

_FORMS: Final = {
    r"#\s*each\b|/\s*each\b": "{% for item in items %}{{ item.name }}{% endfor %}",
    r"#\s*unless\b|/\s*unless\b|\^": "{% if not name %}…{% endif %}",
    r"#\s*(?:if|equals)\b|/\s*(?:if|equals)\b": "{% if name %}…{% else %}…{% endif %}",
    r"[#/]": "{% if name %}…{% endif %} or {% for item in items %}…{% endfor %}",
    r">": '{% include "FILE" %}',
    r"!": "{# a comment #}",
    r"\{\s*[\w.]+\s*\}\}\}|&": "{{ name }}; a value is always escaped",
    r"@(?:index|first|last)": "{{ loop.index0 }}, loop.first or loop.last",
}


def handlebars_hint(text: str, line: int) -> str:
    """Continues the syntax error in this line of a file. Empty if the line has no such tag."""
    source = "".join(text.split("\n")[line - 1 : line])
    found = [
        (tag.start(), form)
        for pattern, form in _FORMS.items()
        if (tag := re.search(rf"\{{\{{~?\s*(?:{pattern})", source))
    ]
    if not found:
        return ""
    _, form = min(found, key=lambda each: each[0])
    return f"; this looks like Handlebars, but templates are Jinja: write {form}"
