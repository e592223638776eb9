"""HTML is split as ``html.parser`` splits it, and malformed HTML as a browser does."""

from html.parser import HTMLParser

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify.templates.html_text import html_to_text
from notify.templates.html_tokens import attributes, tokens

ATTRIBUTES = st.lists(
    st.sampled_from(
        [
            " hidden",
            ' HREF="a?b&amp;c=>"',
            " alt='\"&euro; <b>'",
            "\nstyle = a:b",
            ' id=""',
            " x=/a/",
        ]
    ),
    unique=True,
).map("".join)
NAMES = st.sampled_from(["p", "A", "h1", "o:p", "styles", "br"])
OTHERS = [
    *("a", " ", "\n", "\ud800", "&lt;", "&#x41;", "& ", "1 < 2 > ", "<!doctype html>", "<?xml a?>"),
    *("<!-- <p> -- a -->", "<script a='>'>1<b>'</p>'</SCRIPT>", "<style>a>b{}</style >"),
]
PIECES = (
    st.builds("<{}{}>".format, NAMES, ATTRIBUTES)
    | st.builds("</{}>".format, NAMES)
    | st.sampled_from(OTHERS)
)


class Reference(HTMLParser):
    def __init__(self):
        super().__init__()
        self.found = []

    def handle_starttag(self, tag, attrs):
        if tag not in ("script", "style"):
            self.found.append((tag, {name: value or "" for name, value in attrs}))

    def handle_endtag(self, tag):
        self.found.append((f"/{tag}", {}))

    def handle_data(self, data):
        self.found += [] if self.cdata_elem else data


@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.lists(PIECES, max_size=12).map("".join))
def test_generated_html(html):
    reference, found = Reference(), []
    reference.feed(html)
    reference.close()
    for text, tag, source in tokens(html):
        found += [*text, *([(tag, attributes(source))] if tag else [])]
    assert found == reference.found


@pytest.mark.parametrize(
    ("html", "text"),
    [
        ('<a href="/?a&region=1&copy=2&amp;b&#61;">x</a>', "x (/?a&region=1&copy=2&b=)"),
        ("<a href=/a/>x</a>", "x (/a/)"),
        ('<a href="/1" href="/2">x</a>', "x (/1)"),
        ("<![if !mso]>a<![endif]><![odd]>b", "ab"),
        ("a<div hidden />b<p/>c", "ab\n\nc"),
        ('a<div\n\tstyle="display:none"\n/>b', "ab"),
        ("a<svg><path d='x' hidden/></svg>b", "ab"),
        ("a<!-->b<!-- c", "ab"),
        ("a<style>b", "a"),
        ('a<p class="b', "a"),
        ("a <", "a <"),
    ],
)
def test_unusual_html(html, text):
    assert html_to_text(html) == text


@pytest.mark.parametrize("unit", ["<a ", "<!--", "<a b='", "<a =\"'", "<style ", "<style>", "</"])
def test_a_megabyte_of_unfinished_markup_is_read_once(unit):
    """Reading on from each "<" again would take hours."""
    assert html_to_text("a" + unit * 250_000) == "a"
