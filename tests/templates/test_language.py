"""What a template may say, and where a value may stand: refused with file and line."""

from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import pytest

from notify.errors import InvalidNotification
from notify.templates import check_templates
from tests.support.intake.folders import load, problems

# Known ways out of Jinja2's sandbox, and what would let a value be more than text, or huge.
ESCAPES = [
    "{{ ''.__class__.__mro__[1].__subclasses__() }}",
    "{{ who.__class__ }}",
    "{{ who|attr('__class__') }}",
    "{{ tags|map('attr', '__class__')|join }}",
    "{{ tags|map(attribute='__class__')|join }}",
    "{{ lipsum.__globals__['os'].popen('id').read() }}",
    "{{ cycler.__init__.__globals__ }}",
    "{% for n in range(99999999) %}{% endfor %}",
    "{{ self.__init__.__globals__ }}",
    "{{ '{0.__class__}'.format(who) }}",
    "{{ '%999999999d' % count }}",
    "{{ 'a' * count }}",
    "{{ 10 ** count }}",
    "{{ who.ljust(count) }}",
    "{{ who|center(999999999) }}",
    "{{ who|safe }}",
    "{{ who|urlize }}",
    "{{ lines[0] }}",
    "{{ lines[0][who] }}",
    "{{ '' ~ who['upper'] }}",
    "{{ tags[count] }}",
    "{{ {'a': 1}[who] }}",
    "{{ who|_unmark }}",
    "{{ count % 0 }}",
    "{% for line in lines %}{{ line.__dict__ }}{% endfor %}",
    "{% include '../../notify.toml' %}",
    "{% include '_shared/../one/sms.txt' %}",
    "{% include 'sms.txt' %}",
    "{% include who %}",
    "{% extends who %}",
    "{% import '_shared/.a.txt' as a %}",
    "{% autoescape false %}{{ who }}{% endautoescape %}",
    "{{ urgent }}",
    "{{ tags }}",
    "{{ name }}",
    "{{ day|date('%H', 'Mars/Base') }}{{ at|date('%H', 'Mars/Base') }}",
    "{{ who|date }}",
    "{{ who|number }}",
    "{{ who|nosuch }}",
    "{{ who is nosuch }}",
    "{{ who",
    "{% if who %}",
    "{% nosuch %}",
    "{% for line in lines %}{{ line.size }}{% endfor %}",
    "{{ " + "(" * 9999,
    "{{ " + "9" * 9999 + " }}",
]


@pytest.mark.heavy
@pytest.mark.parametrize("text", ESCAPES, ids=lambda text: text[:60])
def test_what_could_lead_out_or_makes_no_sense_is_refused(tmp_path: Path, text: str) -> None:
    files = {"subject.txt": "Hi", "text.txt": f"Hello\n{text}\n", "html.html": f"Hello\n{text}\n"}
    found = " ".join(problems(tmp_path, files))
    assert "text.txt:" in found
    assert "html.html:" in found or "text.txt:2: " in found
    assert "Ada" not in found


MISPLACED = [
    "<{{ who }}>",
    "</{{ who }}>",
    "<a{{ who }}>",
    "<p {{ who }}>",
    "<p {{ who }}='x'>",
    "<p title={{ who }}>",
    "<p title=a{{ who }}>",
    "<p style='color: {{ who }}'>",
    "<p onclick='{{ who }}'>",
    "<p data-x='{{ who }}'>",
    "<meta http-equiv=refresh content='{{ link }}'>",
    "<img srcset='{{ link }}'>",
    "<iframe src='{{ link }}'></iframe>",
    "<base href='{{ link }}'>",
    "<a href='{{ link }}x'>",
    "<a href='x{{ link }}'>",
    "<a href='{{ link }}{{ link }}'>",
    "<a href='https://{{ who }}'>",
    "<a href='https://{{ who|urlencode }}/?a=b'>",
    "<a href='https://a.example{{ who|urlencode }}'>",
    "<a href='https://a.example:{{ count }}/'>",
    "<a href='/{{ who }}'>",
    "<a href='javascript:go({{ who|urlencode }})'>",
    "<a href='JavaScript://a.example/{{ who }}'>",
    "<a href='data://a/{{ who }}'>",
    "<a href='file://a/{{ who }}'>",
    "<a href='shop://{{ who }}'>",
    "<a href='{{ who }}://a/b'>",
    "<!--[if mso]><v:roundrect style='{{ who }}'><![endif]-->",
    "<!--[if mso]><style>{{ who }}</style><![endif]-->",
    "<!--[if mso]>{{ who }}><![endif]-->",
    "<!doctype {{ who }}>",
    "<script>{{ who }}</script>",
    "<style>{{ who }}</style>",
    "<p title='{% include '_shared/a.html' %}'>",
]


@pytest.mark.heavy
@pytest.mark.parametrize("text", MISPLACED)
def test_a_value_where_it_could_be_more_than_text_is_refused(tmp_path: Path, text: str) -> None:
    files = {"subject.txt": "Hi", "html.html": f"<p>\n\n{text}\n</p>", "_shared/a.html": "a"}
    found = problems(tmp_path, files)
    assert found
    assert all(each.startswith("one/html.html:3: a value is not allowed here") for each in found)


@pytest.mark.parametrize("link", ["{{ who }}", "{{ link|upper }}", "{{ link if count else who }}"])
def test_only_a_url_is_a_link(tmp_path: Path, link: str) -> None:
    """The last one is found by whoever sends with such a value, if no sample finds it."""
    files = {"subject.txt": "Hi", "html.html": f"<a href='{link}'>x</a>"}
    if "else" in link:
        template = load(tmp_path, files)
        with pytest.raises(InvalidNotification, match=r"html.html:1: a link needs a variable of"):
            template.render("email", {**template.samples, "count": 0})
    else:
        found = problems(tmp_path, files)
        assert found == [
            "one: email with its samples: template: one: html.html:1: a link needs a variable of"
            " type url"
        ]


@pytest.mark.parametrize(
    "text",
    [
        "<P Title = 'a {{ who }} b' class=\"{{ 'red' if urgent else 'blue' }}\" hidden>",
        "<a href='{{ link }}' title='{{ title }}'>{{ link }}</a><br/><hr />",
        '<img src="{{ link }}" alt="{{ title }}" width=\'{{ count }}\'>',
        "<a href='https://a.example/b/?c={{ who|urlencode }}&amp;d={{ note|urlencode }}#e'>x</a>",
        "{% for line in lines %}<a href='{{ line.where }}'>{{ line.what }}</a>{% endfor %}",
        "<a href='mailto:help@example.com?subject=Hello'>write</a><a href=#top>up</a>",
        "<title>{{ title }}{% if who %} for {{ who }}{% endif %}</title>",
        "<!-- a - with <b> --><!--[if mso]><table><tr><td><![endif]-->{{ who }}",
        "<![if !mso]>{{ who }}<![endif]><!--[if !mso]><!-->{{ who }}<!--<![endif]-->",
        "<!doctype html><html><head><style>p > a { color: red }</style></head></html>{{ who }}",
        "{% macro cell(text) %}<td title='{{ text }}'>{{ text }}</td>{% endmacro %}{{ cell(who) }}",
    ],
)
def test_what_mails_are_made_of_is_taken(tmp_path: Path, text: str) -> None:
    assert problems(tmp_path, {"subject.txt": "Hi", "html.html": text}) == []


def link_with(tmp_path: Path, href: str, title: str) -> str:
    files = {"subject.txt": "Hi", "html.html": f'<a href="{href}">'}
    template = load(tmp_path, files)
    html = template.render("email", {**template.samples, "title": title}).html or ""
    return html.removeprefix('<a href="').removesuffix('">')


@pytest.mark.parametrize(
    ("href", "title", "expected"),
    [
        ("mailto:{{ title }}", "a+b@example.com", "mailto:a+b@example.com"),
        ("mailto:{{ title|urlencode }}", "o'hara&co@a.de", "mailto:o%27hara%26co@a.de"),
        ("mailto:order-{{ title }}@a.de", "7", "mailto:order-7@a.de"),
        ("mailto:a@a.de?subject={{ title }}", "7&bcc=b", "mailto:a@a.de?subject=7%26bcc%3Db"),
        ("tel:{{ title }}", "+49 (0)30 123-45", "tel:+493012345"),
        ("sms:{{ title }}?body={{ who }}", "(555) 010.99", "sms:55501099?body=Ada"),
        ("shop://orders/{{ title }}", "../7?a", "shop://orders/..%2F7%3Fa"),
    ],
)
def test_a_value_may_follow_a_fixed_scheme(
    tmp_path: Path, href: str, title: str, expected: str
) -> None:
    assert link_with(tmp_path, href, title) == expected


@pytest.mark.parametrize(
    ("href", "title", "problem"),
    [
        ("mailto:{{ title }}", "a@a.de,b@b.de", "must be one email address"),
        ("mailto:{{ title }}", "a@a.de?bcc=b", "must be one email address"),
        ("tel:{{ title }}", "**21*123#", "must be a phone number"),
        ("{% if not who %}tel:{% endif %}{{ title }}", "1", "a link must begin with"),
        ("{% if not who %}a://b/{% endif %}javascript://b/{{ title }}", "1", "must begin with"),
    ],
)
def test_a_value_cannot_change_what_a_link_does(
    tmp_path: Path, href: str, title: str, problem: str
) -> None:
    with pytest.raises(InvalidNotification, match=problem):
        link_with(tmp_path, href, title)


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("{{#each lines}}{{what}}{{/each}}", "{% for item in items %}"),
        ("{{#if who}}{{#each lines}}", "{% if name %}…{% else %}"),
        ("{{^who}}a{{/who}}", "{% if not name %}"),
        ("{{> footer}}", "{% include"),
        ("{{{ who }}}", "always escaped"),
        ("{{ who # }}", ""),
    ],
)
def test_a_handlebars_tag_gets_its_jinja_form(tmp_path: Path, text: str, form: str) -> None:
    (found,) = problems(tmp_path, {"subject.txt": "Hi", "text.txt": f"Hi\n{text}"})
    assert found.startswith("one/text.txt:2: ") and form in found
    assert ("Handlebars" in found) == bool(form)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("<b>{{ who </b>\n{{ who }}", "{{ is not closed; end it with }}"),
        ("{{ who }\n\nBye", "{{ is not closed; end it with }}"),
        ("{% if who }}x{% endif %}", "{% is not closed; end it with %}"),
        ("{{ first name }}", "the expression should end before 'name'; a name has no spaces"),
        ("{# {{ x #}{{ '{{' }}{{ who| }}", "something is missing at the end of the expression"),
        ("{{ }}", "something is missing at the end of the expression"),
        ("{{ who? }}", "'?' cannot stand at this place of an expression"),
        ("{{ who|default(“x”) }}", 'write the straight quote " instead of “'),
        ('{{ who|default("x) }}', "a quote is never closed"),
        ("{% if who %}x", "a {% if %} is never closed; add {% endif %}"),
        ("{% if who %}x{% endfor %}", "{% endfor %} is unknown here; the open {% if %} ends with"),
    ],
)
def test_a_syntax_error_is_worded_for_an_author(tmp_path: Path, text: str, expected: str) -> None:
    (found,) = problems(tmp_path, {"subject.txt": "Hi", "text.txt": f"Hi\n{text}"})
    assert found.startswith(f"one/text.txt:2: {expected}")


@pytest.mark.parametrize(
    ("html", "expected"),
    [
        ("{% block contnet %}x{% endblock %}", "2: _shared/b.html has no block 'contnet'; it has"),
        ("{% block content %}x{% endblock %}\n\n Bye", "4: this text is never shown"),
        ("{% if who %}{{ who }}{% endif %}", "2: this text is never shown"),
        ("{% block content %}{% block own %}x{% endblock %}{% endblock %}\n{# y #}\n", None),
        ("{% set a %}x{% endset %}{% block title %}y{% endblock %}", None),
        ("{% macro m() %}x{% endmacro %}{% block content %}y{% endblock %}", None),
        ("{% block a %}x{% endblock %}{% block content %}{{ self.a() }}{% endblock %}", None),
    ],
)
def test_what_a_layout_would_drop_fails_the_check_but_still_loads(
    tmp_path: Path, html: str, expected: str | None
) -> None:
    files = {
        "subject.txt": "Hi",
        "html.html": f"{{% extends '_shared/b.html' %}}\n{html}",
        "_shared/a.html": "{% block title %}{% endblock %}{% block body %}{% endblock %}",
        "_shared/b.html": "{% extends '_shared/a.html' %}"
        "{% block body %}<p>{% block content %}{% endblock %}</p>{% endblock %}",
    }
    found = [*load(tmp_path, files).layout_problems()]
    assert check_templates(tmp_path) == found
    assert [f"one/html.html:{expected}" in each for each in found] == [True] * bool(expected)


def test_markup_of_a_macro_does_not_end_an_attribute(tmp_path: Path) -> None:
    html = "{% macro a(b) %}<b title='{{ b }}'>{% endmacro %}<p title='{{ a(who) }}'>"
    template = load(tmp_path, {"subject.txt": "Hi", "html.html": html})
    html = template.render("email", template.samples).html or ""
    assert html == "<p title='&lt;b title=&#39;Ada&#39;&gt;'>"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"a": "{{ who }}"}', "one/json.json:2: a value must not be in quotes"),
        (
            '{"a": "x {% if who %}{{ who }}{% endif %}"}',
            "one/json.json:2: a value must not be in quotes",
        ),
        ("{ {{ who }}: 1}", "one/json.json:2: a value must not be in quotes or be the name of a"),
        ('{"a": {{ who }},}', "one: webhook with its samples: template: one: json.json: is not"),
        (
            '{"a": {{ count }}{{ count }}}',
            "one: webhook with its samples: template: one: json.json",
        ),
        ('{"a": NaN}', "one: webhook with its samples: data: must be a JSON value"),
        ("[" * 50_000, "one: webhook with its samples: template: one: json.json: is nested"),
        ("{{ coupon }}", "one: webhook with the required samples: data: data or body is required"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_what_is_no_json_or_would_paste_a_value_is_refused(
    tmp_path: Path, text: str, expected: str
) -> None:
    found = problems(tmp_path, {"json.json": f"\n{text}"})
    assert found
    assert all(problem.startswith(expected) for problem in found), found


def test_every_type_becomes_its_json(tmp_path: Path) -> None:
    text = """{
      "who": {{ who }}, "greeting": {{ "Hello " ~ who ~ "!" }}, "count": {{ count }},
      "total": {{ total }}, "shown": {{ total|number(2) }}, "urgent": {{ urgent }},
      "day": {{ day }}, "at": {{ at }}, "tags": {{ tags }}, "lines": {{ lines }},
      "coupon": {{ coupon }}, "kind": {{ 1 }}, "rate": {{ 0.5 }},
      "each": [{% for line in lines %}{{ line.what }}{% if not loop.last %},{% endif %}{% endfor %}]
    }"""
    template = load(tmp_path, {"json.json": text})
    note = 'a"}, {{ who }} \\ </script> 👩🏽‍💻'
    item = {"what": note, "price": 2.5, "where": "https://example.com/tea"}
    values = {**template.samples, "tags": [note], "lines": [item], "coupon": None}
    assert template.render("webhook", values).data == {
        "who": "Ada",
        "greeting": "Hello Ada!",
        "count": 3,
        "total": 1234.5,
        "shown": "1234.50",
        "urgent": True,
        "day": "2027-03-01",
        "at": "2027-03-01T09:00:00+01:00",
        "tags": [note],
        "lines": [item],
        "coupon": None,
        "kind": 1,
        "rate": 0.5,
        "each": [note],
    }


def test_shared_files_are_checked_as_they_are_used(tmp_path: Path) -> None:
    files = {
        "subject.txt": "{{ title }} {{ note }}",
        "html.html": "{% extends '_shared/page.html' %}{% block a %}{{ note }}{% endblock %}",
        "text.txt": "{% include '_shared/none.txt' %}",
        "_shared/page.html": "<p>\n{% block a %}{% endblock %}<b {{ who }}></b></p>",
    }
    found = problems(tmp_path, files)
    assert [problem[:62] for problem in found] == [
        "one/subject.txt:1: 'note' can contain line breaks; give it the",
        "_shared/page.html:2: a value is not allowed here. It may appea",
        "_shared/none.txt: cannot be read: No such file or directory",
    ]


def test_what_is_allowed_works(tmp_path: Path) -> None:
    text = (
        "{{ who|upper }} {{ count * 2 }} {{ total|number(2, point=',', thousands='.') }}\n"
        "{{ day }} {{ day|date('%-d.%-m.%y') }} {{ at|date('%d.%m.%Y %H:%M', 'Asia/Kolkata') }}\n"
        "{% for line in lines if line.price > 1 %}\n"
        "{{ loop.index }}/{{ loop.length }} {{ line.what }} {{ line.price + 1 }}\n"
        "{% else %}\nnothing\n{% endfor %}\n"
        "{{ tags|join(' & ') }} {{ tags|length }} {{ coupon|default('none') }}\n"
        "{{ 'yes' if urgent and not coupon else 'no' }} {{ lines|sum('price') }}\n"
    )
    template = load(tmp_path, {"text.txt": text, "subject.txt": "Hi"})
    values = {**template.samples, "coupon": None}
    assert (template.render("email", values).body or "").splitlines() == [
        "ADA 6 1.234,50",
        "2027-03-01 1.3.27 01.03.2027 13:30",
        "1/1 Tea 3.5",
        "a & b 2 none",
        "yes 2.5",
    ]


def test_what_is_joined_is_what_is_shown(tmp_path: Path) -> None:
    text = "{{ total ~ '|' ~ at ~ '|' ~ day }}\n{{ total }}|{{ at }}|{{ day }}"
    files = {"subject.txt": "Hi", "text.txt": text, "json.json": text.partition("\n")[0]}
    template = load(tmp_path, files)
    at = datetime(2027, 3, 1, 9, 0, 0, 123456, tzinfo=UTC)
    for total, shown in ((Decimal("0.00000000"), "0.00000000"), (1e-7, "0.0000001"), (9, "9")):
        values = {**template.samples, "total": total, "at": at}
        expected = f"{shown}|2027-03-01 09:00:00+00:00|2027-03-01"
        assert (template.render("email", values).body or "").splitlines() == [expected] * 2
        assert template.render("webhook", values).data == expected


def test_what_fails_with_certain_values_says_where_and_not_with_which(tmp_path: Path) -> None:
    text = (
        "Hello\n{% if count > 3 and who > count %}{% endif %}"
        "{% for a in tags %}{% for b in tags %}{{ note }}{{ note }}{% endfor %}{% endfor %}"
    )
    template = load(tmp_path, {"text.txt": text})
    huge = {"tags": ["x"] * 100, "note": "secret" * 1000}
    for values, problem in (
        ({"count": 4, "who": "Secret"}, "cannot be rendered with these values"),
        (huge, "more than 1000000 characters"),
    ):
        with pytest.raises(InvalidNotification) as refused:
            template.render("webhook", {**template.samples, **values})
        assert str(refused.value).startswith("template: one: text.txt")
        assert str(refused.value).endswith(problem)


def test_what_was_not_given_cannot_be_shown_by_mistake(tmp_path: Path) -> None:
    found = problems(tmp_path, {"text.txt": "Code:\n{{ coupon }}"})
    assert found == [
        "one: webhook with the required samples: template: one: text.txt:2: 'coupon' is undefined"
    ]
