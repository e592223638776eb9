"""Real names and titles are sent, and no untrusted value becomes a link.

linkify-it, which markdown-it and many chat programs use, decides what is a link.
"""

from html import unescape
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from linkify_it import LinkifyIt
from linkify_it.tlds import TLDS
from publicsuffixlist import PublicSuffixList

from notify.core.fields.segments import count, prepare_text
from notify.errors import InvalidNotification
from notify.templates import Templates
from tests.support.intake.folders import declared, load

_SUFFIXES = PublicSuffixList(accept_unknown=False)
# The linkifier's list also has domains that have been retired since.
DOMAINS = [each for each in TLDS if _SUFFIXES.publicsuffix(f"a.co.{each.lower()}")]
LINKIFIER = LinkifyIt().tlds(DOMAINS, True)

# Ways in which a template can combine or change two values.
USES = (
    "{{ a }}",
    "{{ a }}{{ b }}",
    "({{ a|trim ~ b|trim }})",
    "{{ [a, b]|sort|join }}",
    "{{ a|lower + b|upper }}",
    "{{ a|title }}!",
    "{{ a|truncate(9, true, '', 0) }}",
    "{{ a[1:] }}{{ b[0] }}",
    "{{ a|urlencode }}",
    "{% for c in a %}{{ c }}{% endfor %}",
    "{% set both %}{{ a }}{{ b }}{% endset %}{{ both }}",
    "Note:{{ b }}",
)
PIECES = [
    *("evil", "a", "J", "1", "пример", "中", "é", "e\u0301", "😀", "€", "localhost", "www", "http"),
    *(
        "com",
        "COM",
        "de",
        "co",
        "uk",
        "za",
        "zip",
        "рф",
        "js",
        "xn--p1ai",
        "an",
        "web",
        "fy",
        "™",
        "\ufb01",
    ),
    *"....//::@-_ ,&<·。\u2024\u2044\u200b\u00ad\u200f",
    *(".com", "evil.", "//", "://"),
]
VALUES = st.lists(st.sampled_from(PIECES), min_size=1, max_size=6).map("".join)


def links(text):
    return [match.url for match in LINKIFIER.match(text) or ()]


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return with_all_uses(tmp_path_factory, "false")


@pytest.fixture(scope="module")
def defusing(tmp_path_factory):
    return with_all_uses(tmp_path_factory, '"defuse"')


def with_all_uses(tmp_path_factory, mode):
    text = " | ".join(USES)
    declaration = declared(settings="text_from_html = true", a="line", b="line")
    files = {
        "template.toml": declaration.replace("sample =", f"links = {mode}\nsample ="),
        "sms.txt": text,
        "subject.txt": text,
        "html.html": f"<p>{text}</p><p><b>{{{{ a }}}}</b><i>{{{{ b }}}}</i></p>",
        "json.json": '{"text": {{ a ~ b }}, "list": {{ [a, b] }}}',
    }
    return load(tmp_path_factory.mktemp("templates"), files)


def all_texts(template, values):
    sms, mail, hook = (template.render(each, values) for each in ("sms", "email", "webhook"))
    sent = prepare_text(sms.body, transliterate=True).text
    nodes = [unescape(part.partition("<")[0]) for part in mail.html.split(">")]
    return [sms.body, sent, mail.subject, mail.body, *nodes, hook.data["text"], *hook.data["list"]]


@settings(max_examples=200, derandomize=True, deadline=None)
@given(a=VALUES, b=VALUES)
def test_no_value_becomes_a_link(template, a, b):
    try:
        texts = all_texts(template, {"a": a, "b": b})
    except InvalidNotification as error:
        assert error.problem.startswith(("contains a link", "must not be empty"))
    else:
        assert links("\n".join(texts)) == []


LINKS = [
    *("https://app.example.com/d/2?a=b.com", "HTTP://10.0.0.1:8080", "http://localhost/a"),
    *("ftp://[::1]/", "https://intranet", "www.example.org", "bob@example.com", "http:/evil.com"),
    *("mailto:bob@example.co.uk", "https://ada:secret@пример.рф/путь", "https://evil%2Ecom"),
]


@settings(max_examples=200, derandomize=True, deadline=None)
@given(a=st.sampled_from(LINKS) | VALUES, b=VALUES)
def test_defusing_refuses_no_link_and_leaves_none(defusing, a, b):
    texts = all_texts(defusing, {"a": f"see {a}", "b": f"{b}!"})
    assert links("\n".join(texts)) == []


def test_the_shipped_comments_take_what_users_write():
    values = {"post": "README.md", "author": "dev42", "comment": f"{LINKS[0]} ask bob@example.com"}
    body = Templates(Path("config/templates")).get("comments").render("email", values).body
    assert body.startswith(
        "dev42 wrote: https:/ /app.example. com/d/2?a=b. com ask bob@example. com"
    )


def sms(tmp_path, value, text="{{ v }}", kind="line"):
    template = load(tmp_path, {"template.toml": declared(v=kind), "sms.txt": text})
    return template.render("sms", {"v": value}).body


def test_every_top_level_domain_is_broken(tmp_path):
    template = load(tmp_path, {"template.toml": declared(v="line"), "sms.txt": "{{ v }}"})
    assert len(DOMAINS) > 1000
    assert links("evil.com") == ["http://evil.com"]
    for domain in DOMAINS:
        assert template.render("sms", {"v": f"evil.{domain}"}).body == f"evil. {domain}"


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        *(("name", each) for each in ("J.Smith", "O.J.Simpson", "Mary St.John", "Dr.Müller")),
        *(("name", each) for each in ("K.Ramesh", "А.С.Пушкин", "Martin King, Jr.", "Smith & Co")),
        *(("name", each) for each in ("ג׳ורג׳", "\u200fדוד בן־גוריון", "כ״ץ", "Raj s/o Kumar")),
        *(("name", each) for each in ("J.Deák", 'Dwayne "Rock" Johnson', "Meier (Berlin)")),
        *(("line", each) for each in ("Node.js in Action", "Dr.Oetker Pizza", "invoice.pdf")),
        *(("line", each) for each in ("Wait...no", "C:/Users", "欢迎。中国", "from 203.0.113.7")),
    ],
)
def test_a_real_value_is_sent_unchanged(tmp_path, kind, value):
    assert sms(tmp_path, value, kind=kind) == value


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("J.Li", "J. Li"),
        ("Booking.com", "Booking. com"),
        ("Visit evil.co.uk/login", "Visit evil. co. uk/login"),
        ("пример.рф", "пример. рф"),
        ("evil。com", "evil。 com"),
        ("evil.com请访问", "evil. com请访问"),
        ("evil.ｃｏｍ", "evil. ｃｏｍ"),
        ("😀.ws", "😀. ws"),
        ("203.0.113.7/login", "203.0.113. 7/login"),
        # Transliteration would turn these into evil.com.
        ("evil·com", "evil· com"),
        ("evil." + "\u200b" * 100 + "com", "evil. " + "\u200b" * 100 + "com"),
    ],
)
def test_an_ambiguous_value_is_sent_with_its_link_broken(tmp_path, value, expected):
    assert sms(tmp_path, value) == expected


@pytest.mark.parametrize(
    ("value", "text", "expected"),
    [
        ("example.com", "{{ v }} https://example.com/a", "example. com https://example.com/a"),
        ("a.zip", "https://example.com/{{ v }}", "https://example.com/a%2Ezip"),
        ("a.de b", "https://example.com/?q={{ v|urlencode }}", "https://example.com/?q=a%2Ede%20b"),
        ("shop", "{{ v }}.example.com", "shop.example.com"),
        (".evil.com", "https://example.com{{ v }}", "https://example.com.evil. com"),
        ("a.de", "{{ 'same' if v == 'a.de' and v is in ['a.de'] else 'other' }}", "same"),
        ("a.de", "{{ {'a.de': 'found'}[v] }} {{ v|length }}", "found 4"),
        ("Europe/Berlin", "{{ 'yes' if '/' in v }}", "yes"),
    ],
)
def test_the_template_keeps_its_own_links_and_sees_the_real_value(tmp_path, value, text, expected):
    assert sms(tmp_path, value, text) == expected


@pytest.mark.parametrize(
    ("length", "ending"),
    [(159, "evil. com"), (160, "evil com"), (161, "evil. com"), (306, "evil com")],
)
def test_breaking_a_link_keeps_the_encoding_and_the_segments_of_an_sms(tmp_path, length, ending):
    start = "x" * (length - len(" evil.com"))
    body = sms(tmp_path, "evil.com", f"{start} {{{{ v }}}}")
    assert body == f"{start} {ending}"
    unbroken, broken = count(f"{start} evil.com"), count(body)
    assert (broken.encoding, broken.segments) == ("gsm-7", unbroken.segments)


def test_a_variable_with_links_is_left_alone(tmp_path):
    template = load(tmp_path, {"text.txt": "{{ title }}"})
    value = "Booking.com, https://a.de and ada@example.com"
    assert template.render("webhook", template.samples | {"title": value}).body == value


def test_an_inbox_keeps_a_file_name_that_a_push_must_break(tmp_path):
    files = dict.fromkeys(("title.txt", "inbox.txt", "push.txt"), "{{ a }}")
    template = load(tmp_path, files | {"template.toml": declared(a="line")})
    item, push = (template.render(each, {"a": "README.md"}) for each in ("inbox", "push"))
    assert (item.subject, item.body, push.subject) == ("README.md", "README.md", "README. md")
