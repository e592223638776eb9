"""Turns the output of a template's files into the content of a notification."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from notify.core.untrusted_json import read_json
from notify.templates.html_text import html_to_text
from notify.templates.links import break_links, is_marked

_JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*+"')


def finish(
    outputs: Mapping[str, str],
    files: Mapping[str, str],
    *,
    sms: bool,
    inline_css: bool,
    text_from_html: bool,
) -> dict[str, Any]:
    """``outputs`` and ``files`` have the rendered text and the file's name for each content field.

    Raises ``ValueError``, which names the file.
    """
    content: dict[str, Any] = {}
    for field, text in outputs.items():
        try:
            match field:
                case "data":
                    content[field] = _data(text)
                case "subject":
                    content[field] = _subject(text)
                case "link":
                    content[field] = break_links(text).strip() or None
                case "body" if sms:
                    content[field] = _sms(text)
                case "html" if inline_css:
                    content[field] = _with_inlined_css(break_links(text))
                case _:
                    content[field] = break_links(text)
        except ValueError as error:
            raise ValueError(f"{files[field]}: {error}") from None
    if text_from_html and "html" in outputs and "body" not in outputs:
        # Without the tags, values touch other text, so links are broken afterwards.
        content["body"] = break_links(html_to_text(outputs["html"]))
    return content


def _without_final_empty_lines(text: str) -> str:
    end = text.find("\n", len(text.rstrip()))
    return text if end < 0 else text[:end]


def _sms(text: str) -> str:
    if not text.strip():
        raise ValueError("the text is empty")
    return break_links(_without_final_empty_lines(text), sms=True)


def _subject(text: str) -> str:
    if "\n" not in text:
        return break_links(text)
    lines = [line for line in text.split("\n") if line.strip()]
    if len(lines) > 1:
        raise ValueError("a subject must be one line")
    return break_links("".join(lines))


def _data(text: str) -> Any:
    def finished(string: re.Match[str]) -> str:
        if not is_marked(string[0]):
            return string[0]
        return json.dumps(break_links(json.loads(string[0])))

    try:
        return read_json(_JSON_STRING.sub(finished, text) if is_marked(text) else text)
    except json.JSONDecodeError as error:
        problem = f"{error.msg} at line {error.lineno}"
        raise ValueError(f"is not valid JSON with these values: {problem}") from None
    except ValueError as error:
        raise ValueError(f"is {error}") from None


def _with_inlined_css(html: str) -> str:
    """Copies the rules of ``<style>`` into ``style`` attributes. It reads no file and no URL."""
    import css_inline

    try:
        # The style elements stay, because @media and :hover have no inline form.
        return css_inline.inline(
            html, keep_style_tags=True, keep_link_tags=True, load_remote_stylesheets=False
        )
    except css_inline.InlineError as error:
        raise ValueError(f"its CSS cannot be inlined: {error}") from None
