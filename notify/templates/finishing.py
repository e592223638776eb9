"""Turns the output of a template's files into the content of a notification."""

import json
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cache
from importlib.metadata import version
from typing import Any, Final

from notify.core.channels import has_phone_numbers, has_segments
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS, read_provider_template
from notify.core.text.exact_json import compact_json
from notify.core.text.untrusted_json import read_json
from notify.errors import InvalidNotification
from notify.templates.html_layout import RELEVANT_CSS
from notify.templates.html_text import html_to_text
from notify.templates.links import (
    AUTHORS_MARK,
    break_links,
    contains_link,
    is_marked,
    unmark,
    with_marks_encodable,
)
from notify.templates.mentions import break_mentions, trusted_mentions

_JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*+"')
_STYLE_SHEET: Final = re.compile(r"<style\b.*?(?:</style|\Z)", re.IGNORECASE | re.DOTALL)
_MAY_MENTION: Final = re.compile("[@<&]")


def finish(
    outputs: Mapping[str, str],
    files: Mapping[str, str],
    *,
    channel: str,
    inline_css: bool,
    text_from_html: bool,
    trusted: Collection[str] | None,
    for_program: bool,
) -> dict[str, Any]:
    """``outputs`` and ``files`` have the rendered text and the file's name for each content field.

    ``trusted`` has the trusted values if the content may go to a chat, and is None otherwise.
    JSON ``for_program`` keeps its values as they are. Raises ``ValueError``, which names the file.
    """
    content: dict[str, Any] = {}
    for field, text in outputs.items():
        try:
            match field:
                case "subject" | "body" if channel == "inbox" and not contains_link(unmark(text)):
                    # An inbox makes no links of its texts, so "README.md" can stay.
                    content[field] = _subject(unmark(text)) if field == "subject" else unmark(text)
                case "data":
                    content[field] = _data(text, trusted, for_program=for_program)
                case "subject":
                    content[field] = _subject(text)
                case "provider_template":
                    content |= _provider_template(_data(text, None))
                case "link":
                    content[field] = break_links(text).strip() or None
                case "body" if has_phone_numbers(channel):
                    content[field] = _for_phone(text, sms=has_segments(channel))
                case "html" if inline_css:
                    content[field] = _with_inlined_css(break_links(text))
                case _:
                    content[field] = break_links(text)
        except ValueError as error:
            raise ValueError(f"{files[field]}: {error}") from None
    if text_from_html and "html" in outputs and "body" not in outputs:
        html = outputs["html"]
        html = _as_styled(html, content["html"] if inline_css and not is_marked(html) else None)
        # Without the tags, values touch other text, so links are broken afterwards.
        content["body"] = break_links(html_to_text(html))
    return content


def _as_styled(html: str, inlined: str | None) -> str:
    """The HTML with the rules of its style sheets on its elements, if they may change the text."""
    if any(map(RELEVANT_CSS.search, _STYLE_SHEET.findall(html))):
        with suppress(ValueError):
            return inlined or with_marks_encodable(_with_inlined_css, html)
    return html


def _without_final_empty_lines(text: str) -> str:
    end = text.find("\n", len(text.rstrip()))
    return text if end < 0 else text[:end]


def _for_phone(text: str, *, sms: bool) -> str:
    if not text.strip():
        raise ValueError("the text is empty")
    return break_links(_without_final_empty_lines(text), sms=sms)


def _subject(text: str) -> str:
    if "\n" not in text:
        return break_links(text)
    lines = [line for line in text.split("\n") if line.strip()]
    if len(lines) > 1:
        raise ValueError("a subject must be one line")
    return break_links("".join(lines))


def _provider_template(values: Any) -> dict[str, Any]:
    def as_text(value: Any) -> Any:
        return "" if value is None else compact_json(value) if isinstance(value, float) else value

    if not isinstance(values, dict) or values.keys() - {*PROVIDER_TEMPLATE_FIELDS}:
        raise ValueError(f"must be an object with only {', '.join(PROVIDER_TEMPLATE_FIELDS)}")
    name, variables, language = map(values.get, PROVIDER_TEMPLATE_FIELDS)
    if name is None:
        raise ValueError("provider_template: is missing")
    if isinstance(variables, dict):
        variables = {key: as_text(each) for key, each in variables.items()}
    elif isinstance(variables, list):
        variables = [*map(as_text, variables)]
    try:
        return read_provider_template(name, variables, language)
    except InvalidNotification as error:
        raise ValueError(str(error)) from None


def _data(text: str, trusted: Collection[str] | None, *, for_program: bool = False) -> Any:
    allowed = None if trusted is None else trusted_mentions(trusted)

    def finished(string: re.Match[str]) -> str:
        if string[0].isascii() and not _MAY_MENTION.search(string[0]):
            return string[0]
        value: str = json.loads(string[0])
        if for_program:
            return json.dumps(unmark(value))
        if allowed is not None:
            value = break_mentions(value, allowed)
        return json.dumps(break_links(value.replace(AUTHORS_MARK, "")))

    try:
        if not text.isascii() or _MAY_MENTION.search(text):
            text = _JSON_STRING.sub(finished, text)
        return read_json(text)
    except json.JSONDecodeError as error:
        problem = f"{error.msg} at line {error.lineno}"
        raise ValueError(f"is not valid JSON with these values: {problem}") from None
    except ValueError as error:
        raise ValueError(f"is {error}") from None


@cache
def _inlining_options() -> dict[str, Any]:
    """Keeps links unread, and the rules that have no inline form, such as @media and :hover."""
    if version("css-inline").startswith("0."):
        return {"keep_style_tags": True, "keep_link_tags": True, "load_remote_stylesheets": False}
    return {"keep_uninlined_css": "all", "link_tags": "keep"}


def _with_inlined_css(html: str) -> str:
    """Copies the rules of ``<style>`` into ``style`` attributes. It reads no file and no URL."""
    import css_inline

    try:
        return css_inline.inline(html, **_inlining_options())
    except css_inline.InlineError as error:
        raise ValueError(f"its CSS cannot be inlined: {error}") from None
