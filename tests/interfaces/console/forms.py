"""Reads the console's pages and submits their forms, without a browser."""

from contextlib import contextmanager
from dataclasses import dataclass
from html.parser import HTMLParser
from xml.etree.ElementTree import TreeBuilder

import httpx


class _Parser(HTMLParser):
    """The console's pages close every element that can have content."""

    def __init__(self):
        super().__init__()
        self.tree = TreeBuilder()
        self.handle_data, self.handle_endtag = self.tree.data, self.tree.end

    def handle_starttag(self, tag, attrs):
        self.tree.start(tag, {name: value or "" for name, value in attrs})
        if tag in ("meta", "link", "img", "input", "br", "hr", "wbr"):
            self.tree.end(tag)


def _find(response, path):
    parser = _Parser()
    parser.feed(response.text)
    return parser.tree.close().findall(path)


def _text(element):
    return " ".join("".join(element.itertext()).split())


@contextmanager
def console_of(deployment):
    url = deployment.console_url
    headers = {"Origin": url, "Accept": "text/html"}
    with httpx.Client(base_url=url, headers=headers, follow_redirects=True, timeout=90) as http:
        yield http


def text_of(response):
    return _text(*_find(response, ".//main"))


def links_of(response, ending=""):
    """The targets of the links whose text has this ending."""
    links = _find(response, ".//*[@id='content']//a")
    return [each.get("href") for each in links if _text(each).endswith(ending)]


@dataclass
class Form:
    action: str
    fields: dict[str, list[str]]

    def submit(self, http, *, follow=True, **typed):
        return http.post(self.action, data=self.fields | typed, follow_redirects=follow)


def forms_of(response, typed=None):
    """The forms that post, as a browser would send them. ``typed`` fills empty text fields."""
    found = []
    for form in _find(response, ".//*[@id='content']//form[@method='post']"):
        fields = {}
        for each in form.iter("input"):
            name, kind = each.get("name"), each.get("type")
            if kind != "checkbox" or "checked" in each.attrib:
                value = each.get("value") or ("" if kind else (typed or {}).get(name, ""))
                fields.setdefault(name, []).append(value)
        for each in form.iter("select"):
            chosen = each.findall("option[@selected]") or each.findall("option")
            fields[each.get("name")] = [chosen[0].get("value")]
        found.append(Form(form.get("action"), fields))
    return found


def submit(http, response, **typed):
    """Submits the only form of a page."""
    (form,) = forms_of(response)
    return form.submit(http, **typed)
