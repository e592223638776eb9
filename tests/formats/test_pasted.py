"""A look-up reads what was pasted, and never takes it for somebody else."""

import pytest

from notify.errors import InvalidNotification
from notify.formats.recipients.pasted import looked_up_recipient, pasted_label, unwrapped

ANN = "ann@example.com"


def read(text, stored=(), channel=None):
    return looked_up_recipient(text, "DE", stored.__contains__, channel)


@pytest.mark.parametrize(
    "form",
    [
        *("Ann Lee <{}>", "<{}>", "mailto:{}", '"{}"', "'{}'", "\u201c{}\u201d", "{},", "{};"),
        *("{}.", "{}\u200b", "({})", '"Lee, Ann" <{}>;', "From: Ann <{}>", "To: {}", "{} (Ann)"),
        *("Ann [mailto:{}]", "{0}<mailto:{0}>", "MAILTO:{}?subject=Hi", "Ann ({})", "'{0}' <{0}>"),
    ],
)
def test_an_address_is_found_in_its_wrapping(form):
    assert read(form.format(ANN)) == ANN


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("Pat <o'hara@example.com>", "o'hara@example.com"),
        ("mailto:ann%2Bnews@example.com", "ann+news@example.com"),
        ("'ann@example.com", "'ann@example.com"),
        ("Ann <+49 170 1234567>", "+491701234567"),
        ("0170 1234567,", "+491701234567"),
        ("<https://example.com/a@b.c>", "https://example.com/a@b.c"),
        ("https://example.com/hook;", "https://example.com/hook;"),
    ],
)
def test_what_belongs_to_a_recipient_stays(text, meant):
    assert read(text) == meant


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("ann lee@example.com", "must be an email address"),
        ("ann,lee@example.com", "must be an email address"),
        ("ann@example", "must be an email address"),
        ("ann\u200b@example.com", "invisible character"),
        (f"{ANN}, Bo <bo@example.com>", "several addresses"),
        (f"{ANN}; bo@example.com", "several addresses"),
        ("+49 170 1234567 ext 3", "extension"),
        ("<" * 9000 + "@", "must be an email address"),
    ],
    ids=range(8),
)
def test_anything_else_is_refused_unless_it_is_stored(text, problem):
    with pytest.raises(InvalidNotification, match=problem):
        read(text)
    assert read(text, stored=[text]) == text


def test_a_persons_id_may_have_quotation_marks():
    assert read('"u42"', channel="inbox") == '"u42"'


def test_ids_and_labels():
    assert {*map(unwrapped, ['"shop:7"', "shop:7\u200b", "`shop:7`,", "[shop:7]"])} == {"shop:7"}
    assert [*map(unwrapped, ['"', "", "(a", "<>"])] == ['"', "", "(a", ""]
    assert {*map(pasted_label, ["order = 7", " order=7", "order =7 "])} == {"order=7"}
    assert pasted_label("note= a = b ") == "note= a = b "
