"""Splits HTML into tags and text as a browser does, in time that is linear in its length.

``html.parser`` takes five times as long as rendering a template and inlining its CSS together.
Native parsers refuse the lone surrogates with which ``links`` marks a text.
"""

import re
from collections.abc import Iterator
from html import unescape
from html.entities import html5
from typing import Final

_SPACE: Final = r" \t\r\n\f"
_ATTRIBUTES: Final = rf"""(?:[^>=]++|=[{_SPACE}]*+(?:"[^"]*+"|'[^']*+')?+)*+"""
_MARKUP: Final = re.compile(
    rf"""<(?:
        !--(?:-?>|.*?(?:--!?>|\Z))
      | (?:[!?]|/(?![A-Za-z]))[^>]*+>?
      | ((?ai:script|style))(?=[{_SPACE}/>]){_ATTRIBUTES}.*?(?=</(?ai:\1)[{_SPACE}/>]|\Z)
      | (/?[A-Za-z][^{_SPACE}/>]*+)({_ATTRIBUTES})(>?)
    )""",
    re.VERBOSE | re.DOTALL,
)
_ATTRIBUTE: Final = re.compile(
    rf"""([^{_SPACE}/=]++)(?:[{_SPACE}]*+=[{_SPACE}]*+(?:"([^"]*+)"|'([^']*+)'|([^{_SPACE}]*+)))?"""
)
_REFERENCE: Final = re.compile(r"&(?:#[0-9]++;?|#[xX][0-9A-Fa-f]++;?|([A-Za-z0-9]++;?)(=?))")


def tokens(html: str) -> Iterator[tuple[str, str, str]]:
    """Yields each text with the tag that follows it, and the source of that tag's attributes.

    A tag is in lower case, and an end tag begins with "/". After the last text, and in place of a
    comment, a declaration, a script or a style sheet, the tag is "".
    """
    pieces = iter([*_MARKUP.split(html), "", "", "", ""])
    for raw, _, tag, source, is_complete in zip(*[pieces] * 5, strict=True):
        text = unescape(raw) if "&" in raw else raw
        yield text, tag.lower() if is_complete else "", source or ""


def attributes(source: str) -> dict[str, str]:
    """The attributes of a tag. Of several with one name, the first counts."""
    values: dict[str, str] = {}
    for name, double_quoted, single_quoted, bare in _ATTRIBUTE.findall(source):
        value = double_quoted or single_quoted or bare
        values.setdefault(
            name.lower(), _REFERENCE.sub(_character, value) if "&" in value else value
        )
    return values


def _character(reference: re.Match[str]) -> str:
    """In an attribute, "&copy=1" and "&region" are parts of a URL and stay as they are."""
    name, equals = reference.groups()
    if name and (name not in html5 or (equals and not name.endswith(";"))):
        return reference[0]
    return unescape(reference[0])
