"""Derives the text part of an email from its HTML."""

import re
from typing import Final

from notify.templates.html_tokens import attributes, tokens

_NOT_SHOWN: Final = frozenset(("template", "title"))
_HIDDEN: Final = re.compile(r"(?:^|[;\s])display\s*:\s*none", re.IGNORECASE)
_VOID: Final = frozenset(
    "area base br col embed hr img input link meta source track wbr".split()  # noqa: SIM905
)
# The line breaks around an element. Tables are mostly layout, so a row is a line.
_BREAKS: Final = {
    **dict.fromkeys(("article", "center", "dd", "div", "dt", "footer", "header", "li"), "\n"),
    **dict.fromkeys(("address", "caption", "main", "section", "table", "tr"), "\n"),
    **dict.fromkeys(("blockquote", "dl", "hr", "ol", "p", "pre", "ul"), "\n\n"),
    **dict.fromkeys(("h1", "h2", "h3", "h4", "h5", "h6"), "\n\n"),
}
_SPACES: Final = " \t\r\n\f\u00a0"
_EMPTY_LINES: Final = re.compile(r"\n\n\n+")
_SCHEME: Final = re.compile(r"(?:mailto|tel):([^?]*)")


def html_to_text(html: str) -> str:
    """The visible text, with the target of each link in parentheses after its label."""
    writer = _TextWriter()
    for text, tag, source in tokens(html):
        if text:
            writer.text(text)
        if not tag:
            continue
        if tag[0] == "/":
            writer.end(tag[1:])
        else:
            writer.start(tag, source)
            if source[-1:] == "/" and _closes_itself(source):
                writer.end(tag)
    return _EMPTY_LINES.sub("\n\n", "".join(writer.parts)).strip()


def _closes_itself(source: str) -> bool:
    """Whether the slash at the end of these attributes is no part of an unquoted value."""
    return source[-2:-1] in ("", " ", '"', "'") or "=" not in source.rsplit(None, 1)[-1]


def _is_hidden(source: str) -> bool:
    """Whether these attributes hide their element. Most need not be parsed to tell."""
    lower = source.lower()
    if "hidden" not in lower and "none" not in lower:
        return False
    values = attributes(source)
    return "hidden" in values or _HIDDEN.search(values.get("style", "")) is not None


def _with_single_spaces(text: str) -> str:
    """Replacing is many times as fast as a regular expression."""
    for space in _SPACES[1:]:
        if space in text:
            text = text.replace(space, " ")
    while "  " in text:
        text = text.replace("  ", " ")
    return text


class _TextWriter:
    def __init__(self) -> None:
        self.parts: list[str] = []
        # White space is written only once more text follows.
        self._pending = ""
        # The hidden element, once for each level of nesting.
        self._hidden: list[str] = []
        # For each open list, the number of its last item; None if it has bullets.
        self._lists: list[int | None] = []
        self._link: tuple[str, int] | None = None
        self._bullet = ""
        self._preformatted = False

    def start(self, tag: str, source: str) -> None:
        if self._hidden:
            self._hidden += [tag] if tag == self._hidden[0] else []
        elif tag in _NOT_SHOWN or (source and _is_hidden(source)):
            self._hidden += [] if tag in _VOID else [tag]
        else:
            self._separate(tag)
            self._open(tag, source)

    def _open(self, tag: str, source: str) -> None:
        match tag:
            case "a":
                self._link = attributes(source).get("href", "").strip(), len(self.parts)
            case "br":
                self._pending = "\n\n" if "\n" in self._pending else "\n"
            case "img":
                self.text(f" {attributes(source).get('alt', '')} ")
            case "li" if self._lists and self._lists[-1] is not None:
                self._lists[-1] += 1
                self._bullet = f"{self._lists[-1]}. "
            case "li":
                self._bullet = "- "
            case "ol" | "ul":
                self._lists.append(0 if tag == "ol" else None)
            case "pre":
                self._preformatted = True

    def end(self, tag: str) -> None:
        if self._hidden:
            if tag == self._hidden[0]:
                self._hidden.pop()
            return
        if tag == "a" and self._link:
            self._write_target(*self._link)
            self._link = None
        elif tag in ("ol", "ul") and self._lists:
            self._lists.pop()
        elif tag == "li":
            self._bullet = ""
        elif tag == "pre":
            self._preformatted = False
        self._separate(tag)

    def text(self, data: str) -> None:
        if self._hidden:
            return
        if self._preformatted:
            self._write(data)
            return
        if words := data.strip(_SPACES):
            if data[0] in _SPACES:
                self._pending = self._pending or " "
            self._write(_with_single_spaces(words))
        if data[-1] in _SPACES:
            self._pending = self._pending or " "

    def _separate(self, tag: str) -> None:
        if breaks := _BREAKS.get(tag):
            if breaks not in self._pending:
                self._pending = breaks
        elif tag in ("td", "th"):
            self._pending = self._pending or " "

    def _write(self, text: str) -> None:
        if self._bullet:
            text = f"{'  ' * (len(self._lists) - 1)}{self._bullet}{text}"
        self.parts.append(self._pending + text)
        self._pending = self._bullet = ""

    def _write_target(self, href: str, start: int) -> None:
        label = "".join(self.parts[start:]).strip()
        target = named[1] if (named := _SCHEME.match(href)) else href
        if target and not target.startswith("#") and not label.endswith(target):
            following, self._pending = (self._pending, " ") if label else ("", self._pending)
            self._write(f"({target})" if label else target)
            self._pending = following
