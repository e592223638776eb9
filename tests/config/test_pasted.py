"""What copying adds to a setting is removed or named, and ordinary values stay as they are."""

import pytest

from notify.config.hints import host_problem, repeated_path
from notify.config.profiles import shipped
from notify.config.providers_add.pasted import clean_pasted, paste_problem, secret_problem
from notify.config.providers_add.tables import with_tables

WRAPPINGS = (
    *('"{}"', "'{}'", "`{}`", "“{}”", "„{}“", "‘{}’", "«\xa0{}\xa0»", '"{}",', "'{}';"),
    *(
        '"{}"  # a "comment"',
        "{}\u200b",
        "\ufeff{}",
        "\u202a{}\u202c",
        '\u200e"{}\u2060"',
        "{}\xa0",
    ),
)


@pytest.mark.parametrize("wrapping", WRAPPINGS)
def test_what_surrounds_a_value_is_removed_and_named(wrapping):
    for value in ("smtp.example.com", "587", "+1 202-555-0100"):
        text = wrapping.format(value)
        assert clean_pasted(text) == clean_pasted(text, is_name=True) == value
        assert value not in secret_problem(text)


def test_only_a_name_keeps_its_inside():
    assert clean_pasted("+1\xa0202\u2011555\xad0100,") == "+1 202-5550100"
    for name in ('"A" and "B"', "Joes'", "'t Hoekje", "👩\u200d💻", "می\u200cرود", "Hello,"):
        assert clean_pasted(name, is_name=True) == name


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("abcd\xa0efgh", "U+00A0 (no-break space)"),
        ("abcd\u202fefgh", "U+202F"),
        ("ab\x1b[Dc", "arrow key"),
        ("\x16", "Ctrl-V"),
        ("a\tb", "a tab"),
        ("a\udce4", "not UTF-8"),
        ('abc"', "one end"),
        ("“abc", "one end"),
        *((each, "one end") for each in ("'shop@example.com", "shop@example.com'")),
        *((e, "name of a setting") for e in ("USERNAME=a", "SMTP_USER = a", "Password: a")),
        ("export SMTP_USER=shop", "name of a setting"),
        ('username = "shop"', "name of a setting"),
        ('"user": "shop",', "name of a setting"),
    ],
)
def test_a_mistake_is_named(text, problem):
    assert problem in paste_problem(text)


def test_ordinary_secrets_have_no_problem():
    for text in (
        "abcd efgh",
        "pä$$'",
        'a"b',
        "AB_CD==",
        '{"a": "b"}',
        "1:AA-b",
        "-\n\tkey\n-\n",
        "",
    ):
        assert secret_problem(text) is None


def test_a_host_is_a_name_or_an_address():
    good = ("mail", "mail_1", "Mail.test.", "bücher.test", "हिन्दी.test", "[::1]", "fe80::1%eth0")
    bad = ("a..test", ".test", "a.test;", "a,test", "<a.test>", "*.test", "a–b.test", "a" * 64)
    assert tuple(filter(host_problem, good + bad)) == bad


@pytest.mark.parametrize(
    ("name", "path", "is_repeated"),
    [
        ("kannel", "/cgi-bin/sendsms", True),
        ("kannel", "/gateway/cgi-bin/", True),
        ("mailgun-api", "/v3/example.com", True),
        ("twilio", "/2010-04-01", True),
        ("kannel", "/cgi-bin/proxy", False),
        ("whatsapp", "/v21.0", False),
        ("aliyun", "/", False),
    ],
)
def test_a_base_url_must_not_have_the_profiles_path(name, path, is_repeated):
    assert bool(repeated_path(shipped(name), f"https://vendor.test{path}")) == is_repeated


@pytest.mark.parametrize(
    "value",
    [
        *('"#]"', r'"\"#["', r"'\'", '""', "''", '""""a"\n#[""""', "'''\n'#{'''''", r'"""\\"""'),
        *('"""a\\\n b"""', '{ a = [\n1,\n], "}" = 2 }', "[\n" + '["#"],\n' * 1000 + "]"),
    ],
    ids=lambda value: value[:12],
)
def test_editing_removes_a_value_of_any_form(value):
    text = f"[[providers]]\n# it's [kept\nold = {value}\nname = 'a'"
    assert with_tables(text, [{"name": "a"}]) == "[[providers]]\n# it's [kept\nname = 'a'\n"


def test_a_removed_provider_leaves_the_comment_above_the_next_one():
    first = '[[providers]]\nname = "a"\n[providers.limits]\nrate = "1/s"\n\n'
    second = '# The backup.\n[[providers]]\nname = "b"\n'
    assert with_tables(first + second, [None, {"name": "b"}]) == second
