"""An untrusted value in a webhook's JSON cannot notify a whole chat, but the author can."""

import pytest

from tests.support.intake.folders import load

DECLARED = """
description = "For tests."
variables.v = { type = "line", links = "defuse", sample = "a", default = "" }
variables.own = { type = "line", links = true, sample = "a", default = "" }
"""
USES = "{% if v or own %}{% endif %}"
MENTIONS = [
    *("<!channel>", "<!HERE|here>", "<!everyone>", "<!group>", "<!subteam^S012|team>"),
    *("@everyone", "x@everyone", "@here", "@all", "@channel", "@room", "@**all**", "<@&4711>"),
    *("<users/all>", '<at user_id="all">x</at>', "<at id=all></at>", "<@all>"),
    *("&#64;all", "&#x40;all", "&commat;channel", "@&#97;ll"),
]


def rendered(tmp_path, expression, **values):
    files = {"template.toml": DECLARED, "json.json": f'{{"text": {expression}}}{USES}'}
    return load(tmp_path, files).render("webhook", values).data["text"]


@pytest.mark.parametrize("mention", MENTIONS)
def test_only_a_trusted_value_keeps_its_mention(tmp_path, mention):
    expression = '{{ "New ticket: " ~ v ~ own }}'
    text = rendered(tmp_path, expression, v=mention)
    assert mention not in text
    assert text.replace("\u200b", "") == f"New ticket: {mention}"
    assert rendered(tmp_path, expression, own=mention) == f"New ticket: {mention}"


@pytest.mark.parametrize(
    ("expression", "values", "expected"),
    [
        ('{{ "<!here> " ~ v }}', {"v": "<!here>"}, "<!here> <\u200b!here>"),
        ('"@channel"', {"v": "@channel"}, "@channel"),
        ('{{ ("@all " if v == "@all" else "") ~ v }}', {"v": "@all"}, "@all @\u200ball"),
        ('{{ ("@all " if own else "") ~ v }}', {"v": "@all"}, "@\u200ball"),
        ('{{ "@" ~ v }}', {"v": "all"}, "@\u200ball"),
        ('{{ "@" ~ v }}', {"v": "alla"}, "@alla"),
        ('{{ "<users/" ~ v ~ ">" }}', {"v": "all"}, "<\u200busers/all>"),
        ("{{ v|lower ~ v[1:] }}", {"v": "xALL @"}, "xall @\u200bALL @"),
        ('{{ "<@" ~ v ~ ">" }}', {"v": "U012"}, "<@U012>"),
        ('{{ "<!" ~ own ~ ">" }}', {"own": "here"}, "<!here>"),
        ("{{ own ~ v }}", {"own": "all is well ", "v": "@all"}, "all is well @\u200ball"),
        ("{{ v }}", {"v": "R&D <b> 5 @ 3 €"}, "R&D <b> 5 @ 3 €"),
    ],
)
def test_a_mention_must_come_from_the_author(tmp_path, expression, values, expected):
    assert rendered(tmp_path, expression, **values) == expected


def test_a_url_with_a_mention_stays_a_url(tmp_path):
    files = {
        "template.toml": 'description = "For tests."\n'
        'variables.u = { type = "url", hosts = ["a.example"], sample = "https://a.example/" }',
        "json.json": '{"url": {{ u }}, "text": {{ "<" ~ u ~ "|see> @" ~ "all" }}}',
    }
    data = load(tmp_path, files).render("webhook", {"u": "https://a.example/@hereford?by=@bo"}).data
    url = "https://a.example/%40hereford?by=@bo"
    assert data == {"url": url, "text": f"<{url}|see> @\u200ball"}


def test_the_data_of_other_channels_is_left_alone(tmp_path):
    files = {
        "template.toml": DECLARED,
        "push.txt": f"Hello{USES}",
        "push.json": '{"a": {{ v }}, "b": "@all"}',
    }
    assert load(tmp_path, files).render("push", {"v": "@here"}).data == {"a": "@here", "b": "@all"}
