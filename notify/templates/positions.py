"""Where a value may appear in HTML and JSON, and the sanitizers that keep it in its place."""

import re
from collections.abc import Callable, Iterator, Mapping
from html.parser import HTMLParser
from typing import Any, Final
from urllib.parse import quote, unquote

from jinja2 import TemplateRuntimeError, nodes

from notify.core.directory.tenant import COLOR
from notify.templates.links import unmark
from notify.templates.variables import CheckedUrl, check_printable

# The marker for a value while a file is checked. It contains a space, so that it falls apart in an
# unquoted attribute.
_MARK: Final = "\ue000{} \ue001"
_MARKS: Final = re.compile("\ue000([0-9]+) \ue001")
# "<" before a value would make a tag of it, and ">" after it could end a comment.
_AFTER_BRACKET: Final = re.compile("<[/!?]?\ue000([0-9]+)")
_BEFORE_BRACKET: Final = re.compile("\ue000([0-9]+) \ue001[-!]*>")
_CONDITIONAL_COMMENT: Final = re.compile(r"\[if [^\]\ue000]*\]>(.*)<!\[endif\]\s*", re.I | re.S)
# The tags with "v:" are Outlook's buttons and backgrounds.
_LINKS: Final = {
    *((tag, "href") for tag in ("a", "area", "v:oval", "v:rect", "v:roundrect", "v:shape")),
    *((tag, "src") for tag in ("img", "v:fill", "v:image", "v:imagedata")),
    *((tag, "background") for tag in ("body", "table", "td")),
}
# Any scheme, such as an app's, except those whose links run code or name a local file.
_SCHEME: Final = (
    r"(?i:(?!(?:javascript|vbscript|livescript|data|blob|file|filesystem|intent|jar|view-source):)"
    r"[a-z][a-z0-9+.-]{0,63})"
)
# After these schemes comes an address or a number instead of a host.
_CONTACT: Final = "(?i:mailto|tel|sms)"
_MAILBOX: Final = re.compile(r"""[^\s@,;:<>()"?]*+(?:@[^\s@,;:<>()"?]++)?""")
_PHONE_NUMBER: Final = re.compile(r"\+?[0-9\s()./\u2010-\u2015-]*")
# The host of a link comes from the template or a url variable. Other values may follow it.
_ORIGIN: Final = re.compile(
    rf"{_SCHEME}://[A-Za-z0-9._:-]+[/?#]|(?P<contact>{_CONTACT}):"
    r"|\ue000(?P<url>[0-9]+) \ue001[/?#&]"
)
_ATTRIBUTES: Final = (
    "abbr, align, alt, aria-label, class, datetime, dir, height, lang, title, valign, width"
)
_COLOR_ATTRIBUTES: Final = ("bgcolor", "color", "fillcolor", "strokecolor", "style")
_MISPLACED: Final = (
    "a value is not allowed here. It may appear between tags, in the quoted attributes"
    f" {_ATTRIBUTES}, and in a link, either as a variable of type url or after the host,"
    " mailto:, tel: or sms:"
)
_IN_COMMENT: Final = (
    "a value is not allowed in a comment, except in a conditional one: <!--[if mso]>…<![endif]-->"
)
_MISPLACED_IN_JSON: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\ue000[0-9]+ \ue001\s*:')
_IN_JSON_STRING: Final = (
    "a value must not be in quotes or be the name of a field; write it alone, or join it to text as"
    ' in {{ "text " ~ value }}'
)

# A surrogate that precedes each value inside a rendered link, until its position is verified.
_URL_PART: Final = "\udbff"
_AFTER_HOST: Final = re.compile(
    rf"""(?P<origin>=\s*(?:(")|')(?:{_SCHEME}://[\w.:\[\]-]+[/?#]|{_CONTACT}:))"""
    r"""(?(2)[^"]*+|[^']*+)\Z"""
)


def check_positions(tree: nodes.Template, name: str) -> Iterator[tuple[int, str]]:
    """Yields the line and problem of each misplaced value. Adds sanitizers to HTML and to links."""
    if name.rpartition("/")[2] == "link.txt":
        _sanitize_link_file(tree)
    if not name.endswith((".html", ".json")):
        return
    # Rebuild the file's text with a marker for each value, block and included file.
    text = ""
    marked: list[nodes.Node] = []
    for shown in tree.find_all((nodes.Output, nodes.Block, nodes.Include)):
        for part in shown.nodes if isinstance(shown, nodes.Output) else [shown]:
            if isinstance(part, nodes.TemplateData):
                text += part.data.replace("\ue000", "")
            else:
                text += _MARK.format(len(marked))
                marked.append(part)
    if name.endswith(".html"):
        yield from _sanitize_html(tree, text, marked)
        return
    for match in _MISPLACED_IN_JSON.finditer(text):
        for number in _numbers(_MARKS, match[0]):
            yield marked[number].lineno, _IN_JSON_STRING


def verify_links(html: str) -> str:
    """Checks that each value inside a link follows the host, and returns the finished HTML.

    ``check_positions`` sees all branches of a file at once, so it cannot tell that a condition
    left out the host.
    """
    parts = html.split(_URL_PART)
    # What precedes the next value. Of a verified link, only its beginning is read again.
    before = ""
    for part in parts[:-1]:
        before += part
        link = _AFTER_HOST.search(before, before.rfind("<") + 1)
        if link is None:
            raise TemplateRuntimeError("a link must begin with https://HOST/ before any value")
        before = link["origin"]
    return "".join(parts)


def _numbers(pattern: re.Pattern[str], text: str) -> set[int]:
    return {int(number) for number in pattern.findall(text)}


def _sanitize_html(
    tree: nodes.Template, text: str, marked: list[nodes.Node]
) -> Iterator[tuple[int, str]]:
    """Reports the values in unsafe positions, and wraps those in attributes in a sanitizer."""
    positions = _HtmlPositions(marked, text)
    unsanitized = set(range(len(marked))) - positions.sanitizers.keys()
    in_tags = _numbers(_AFTER_BRACKET, text)
    in_comments = positions.in_comments - in_tags
    for number in in_tags | unsanitized:
        yield marked[number].lineno, _IN_COMMENT if number in in_comments else _MISPLACED
    by_node = {
        id(marked[number]): sanitizer
        for number, sanitizer in positions.sanitizers.items()
        if sanitizer
    }
    for output in tree.find_all(nodes.Output):
        for index, part in enumerate(output.nodes):
            if sanitizer := by_node.get(id(part)):
                source = _tenants_property(part) if sanitizer == "link" else None
                output.nodes[index] = filtered(
                    part, sanitizer, *([nodes.Const(source)] if source else [])
                )


def _tenants_property(node: nodes.Node | None) -> str | None:
    """The name of the tenant's property that the node prints, perhaps with a default."""
    match node:
        case nodes.Filter(name="default", node=value) | nodes.Or(left=value):
            return _tenants_property(value)
        case nodes.Getattr(node=nodes.Getattr(attr="properties", node=nodes.Name(name="tenant"))):
            return f"tenant.properties.{node.attr}"
    return None


def _sanitize_link_file(tree: nodes.Template) -> None:
    """Percent-encodes each value, so that it cannot change the host or path of the link."""
    for output in tree.find_all(nodes.Output):
        for index, part in enumerate(output.nodes):
            if not isinstance(part, nodes.TemplateData):
                encoded = isinstance(part, nodes.Filter) and part.name == "urlencode"
                output.nodes[index] = filtered(part, "_encoded_part" if encoded else "_link_part")


def filtered(value: nodes.Expr, name: str, *arguments: nodes.Expr) -> nodes.Filter:
    """The node of ``value|name(arguments)``."""
    at = {"lineno": value.lineno, "environment": value.environment}
    return nodes.Filter(value, name, [*arguments], [], None, None, **at)


class _HtmlPositions(HTMLParser):
    """Finds the markers in safe positions of the HTML, each with the filter that it needs."""

    def __init__(self, marked: list[nodes.Node], text: str) -> None:
        super().__init__()
        self.marked = marked
        self.sanitizers: dict[int, str] = {}
        self.in_comments: set[int] = set()
        self.raw = ""
        self.feed(text)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.raw = tag if tag in ("script", "style") else ""
        for name, value in attrs:
            sanitizers = {}
            if (tag, name) in _LINKS:
                sanitizers = self._link_sanitizers(value or "")
            elif name in _ATTRIBUTES.split(", "):
                # A macro's output is not escaped otherwise, and could close the quotes.
                sanitizers = dict.fromkeys(_numbers(_MARKS, value or ""), "forceescape")
            elif name in _COLOR_ATTRIBUTES:
                sanitizers = self._color_sanitizers(value or "")
            for number, sanitizer in sanitizers.items():
                if isinstance(self.marked[number], nodes.Expr):
                    self.sanitizers[number] = sanitizer

    def _link_sanitizers(self, target: str) -> dict[int, str]:
        if whole := _MARKS.fullmatch(target):
            return {int(whole[1]): "link"}
        origin = _ORIGIN.match(target)
        if origin is None:
            return {}
        sanitizers = {int(origin["url"]): "link"} if origin["url"] else {}
        for match in _MARKS.finditer(target, origin.end()):
            node = self.marked[int(match[1])]
            encoded = isinstance(node, nodes.Filter) and node.name == "urlencode"
            part = "query" if re.search("[?#&]", target[: match.start()]) else "path"
            if part == "path" and origin["contact"]:
                part = "mailbox" if origin["contact"].lower() == "mailto" else "phone"
            sanitizers[int(match[1])] = f"_encoded_{part}" if encoded else f"_{part}"
        return sanitizers

    def _color_sanitizers(self, text: str) -> dict[int, str]:
        return {n: "_color" for n in _numbers(_MARKS, text) if _is_tenants_color(self.marked[n])}

    def handle_endtag(self, tag: str) -> None:
        self.raw = ""

    def handle_data(self, data: str) -> None:
        if not self.raw:
            self.sanitizers |= dict.fromkeys(_numbers(_MARKS, data), "")
        elif self.raw == "style":
            self.sanitizers |= self._color_sanitizers(data)

    def handle_comment(self, data: str) -> None:
        """Outlook reads the inside of a conditional comment as HTML, so the same rules apply."""
        conditional = _CONDITIONAL_COMMENT.fullmatch(data)
        if conditional is None:
            self.in_comments |= _numbers(_MARKS, data)
            return
        could_end_it = _numbers(_BEFORE_BRACKET, data)
        inside = _HtmlPositions(self.marked, conditional[1]).sanitizers
        self.sanitizers |= {
            n: sanitizer for n, sanitizer in inside.items() if n not in could_end_it
        }


def _is_tenants_color(node: nodes.Node | None) -> bool:
    """Whether the node is ``tenant.color``, perhaps with a default."""
    match node:
        case nodes.Filter(name="default", node=value) | nodes.Or(left=value):
            return _is_tenants_color(value)
        case nodes.Getattr(attr="color", node=nodes.Name(name="tenant")):
            return True
    return False


# The sanitizers


def _check_color(value: Any) -> str:
    color = str(check_printable(value))
    if color and not COLOR.fullmatch(color):
        raise TemplateRuntimeError('a colour must be written like "#3049bd"')
    return color


def _check_link(value: Any, source: str = "") -> Any:
    if isinstance(value, CheckedUrl):
        return value
    if source:
        raise TemplateRuntimeError(
            f"a link needs {source} to be a URL like https://example.com/path, percent-encoded,"
            " and to be listed as trusted"
        )
    raise TemplateRuntimeError("a link needs a variable of type url")


def _encode(value: Any) -> str:
    return quote(unmark(str(check_printable(value))), safe="")


def _in_query(encoded: str) -> str:
    return f"{_URL_PART}{unmark(encoded)}"


def _in_path(encoded: str) -> str:
    return f"{_URL_PART}{_segment(encoded)}"


def _as_mailbox(value: Any) -> str:
    """A value after ``mailto:`` is one address or a part of one, and adds no other recipient."""
    text = unmark(str(check_printable(value)))
    if not (text.isprintable() and _MAILBOX.fullmatch(text)):
        raise TemplateRuntimeError("a value after mailto: must be one email address")
    return _in_path(quote(text, safe="@+"))


def _as_phone(value: Any) -> str:
    """A value after ``tel:`` has no service code, such as one that forwards calls."""
    text = unmark(str(check_printable(value)))
    if not _PHONE_NUMBER.fullmatch(text):
        raise TemplateRuntimeError("a value after tel: or sms: must be a phone number")
    # The zero in "+49 (0)30" is dialled only without the country's code.
    return _in_path(re.sub("[^+0-9]", "", text.replace("(0)", "") if "+" in text else text))


def _in_link_file(value: Any) -> str:
    return value if isinstance(value, CheckedUrl) else _segment(_encode(value))


def _segment(encoded: str) -> str:
    """A value stays within its segment of the path."""
    segment: str = unmark(encoded).replace("/", "%2F")
    if segment in (".", ".."):
        # Browsers resolve these even if they are percent-encoded.
        raise TemplateRuntimeError('a value in the path of a link must not be "." or ".."')
    return segment


SANITIZERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "link": _check_link,
    "_color": _check_color,
    "_query": lambda value: _in_query(_encode(value)),
    "_path": lambda value: _in_path(_encode(value)),
    "_mailbox": _as_mailbox,
    "_phone": _as_phone,
    "_encoded_mailbox": lambda encoded: _as_mailbox(unquote(unmark(encoded))),
    "_encoded_phone": lambda encoded: _as_phone(unquote(unmark(encoded))),
    "_encoded_query": _in_query,
    "_encoded_path": _in_path,
    "_link_part": _in_link_file,
    "_encoded_part": _segment,
}
