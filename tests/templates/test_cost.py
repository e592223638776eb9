"""Rendering takes work in proportion to its input, whatever a comment's author has written."""

import sys
import unicodedata

import pytest

from notify.core.fields.segments import count, prepare_text
from notify.templates import Template, links, positions
from notify.templates.html_text import html_to_text
from notify.templates.workflow import DigestContent

pytestmark = pytest.mark.heavy

FILTERS = "capitalize forceescape lower title trim upper urlencode truncate(900)"
EACH = "{%% for item in items %%}%s{%% endfor %%}"
FILES = {
    "template.toml": 'description = "Comments"\ninline_css = true\ntext_from_html = true\n'
    'variables.text = { type = "text", sample = "Hi" }',
    "workflow.toml": 'category = "news"\ndigest = { wait = "1m" }\n'
    'steps = [{ send = ["email", "sms", "push", "webhook"] }]',
    "subject.txt": "Comments",
    "html.html": "<style>p { color: red }</style>" + EACH % "<p>{{ item.text }}</p>",
    "sms.txt": EACH % "{{ item.text }}",
    "push.txt": EACH % "".join(f"{{{{ item.text|{each} }}}}" for each in FILTERS.split()),
    "json.json": "[" + EACH % "{{ item.text }}," + "0]",
}
HOSTILE = [
    *("a.", "ab.", "a.co ", ".", "/", "// a", ":", "1.1/a", "a@", "&", "<", "\nx", "[.", "😎."),
    *("éé.", "中中。", "\ufdfa.", "\uff41\uff42\uff0e\u200b", "\u2019a.co", "\u0301\u0316"),
]


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    folder = tmp_path_factory.mktemp("templates") / "comments"
    folder.mkdir()
    for name, text in FILES.items():
        (folder / name).write_text(text)
    return Template(folder)


def render(template, channel, text, items=1):
    digest = DigestContent(items=[{"text": text}] * items, count=items)
    return template.render(channel, {"text": "Hi"}, digest=digest)


def calls(work, *arguments):
    """The number of calls of functions, in Python or in C."""
    work(*arguments)  # fills the caches
    counted = 0

    def profile(frame, event, argument):
        nonlocal counted
        counted += event in ("call", "c_call")

    sys.setprofile(profile)
    try:
        work(*arguments)
    finally:
        sys.setprofile(None)
    return counted


@pytest.mark.parametrize("unit", HOSTILE, ids=ascii)
def test_four_times_the_text_takes_at_most_four_times_the_calls(template, unit):
    for channel in template.channels:
        small, large = (calls(render, template, channel, unit * n) for n in (100, 400))
        assert large <= 4.1 * small, channel


@pytest.mark.parametrize("unit", ["a.", ".", ":", "a/", "é."])
def test_punctuation_that_cannot_form_a_link_is_not_examined_one_by_one(template, unit):
    text = unit * 5000
    assert calls(render, template, "email", text, 50) < len(text) * 50 / 20


def test_no_long_text_is_normalised_at_once(template, monkeypatch):
    """That would take quadratic time, during which no other thread runs."""
    normalize, lengths = unicodedata.normalize, []

    def measured(form, text):
        lengths.append(len(text))
        return normalize(form, text)

    monkeypatch.setattr(unicodedata, "normalize", measured)
    text = "a.b" + "\u0301" * 4998 + "\u0316" * 4998
    prepare_text(render(template, "sms", text, 3).body, transliterate=True)
    assert 0 < max(lengths) <= 256


def test_a_link_with_many_values_is_read_once(monkeypatch):
    search, read = positions._AFTER_HOST.search, []

    class Counting:
        def search(self, text, start):
            read.append(len(text) - start)
            return search(text, start)

    monkeypatch.setattr(positions, "_AFTER_HOST", Counting())
    html = '<a href="https://example.com/?' + positions.SANITIZERS["_query"]("a" * 100) * 500 + '">'
    assert positions.verify_links(html).count("a") > 50_000
    assert sum(read) < 2 * len(html)


def test_many_line_breaks_become_one_empty_line():
    assert html_to_text("a" + "<br> " * 5000 + "b") == "a\n\nb"


@pytest.mark.parametrize("link", ["evil.com", "ev\u200bil.\u200bｃｏｍ", "a://b", " //a.b"])
def test_a_link_is_broken_wherever_it_lies_in_a_long_text(link):
    alone = links.break_links(links.mark(link))
    assert alone != link
    for length in range(links._BLOCK - 15, links._BLOCK + 2):
        assert links.break_links(" " * length + links.mark(link)) == " " * length + alone


@pytest.mark.parametrize(
    ("text", "segments", "left"),
    [("€" * 760, 10, 1), ("a" * 152 + "€" * 5, 2, 143), ("😎" * 330 + "a", 10, 0)],
)
def test_a_long_text_is_counted_without_splitting_a_character(text, segments, left):
    assert (count(text).segments, count(text).left) == (segments, left)
