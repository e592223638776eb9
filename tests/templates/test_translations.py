"""Language folders, their fallback order, and formats that follow the language."""

import re
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import pytest

from notify.config.zone_rules import load_zone
from notify.core.fields.segments import count
from notify.errors import InvalidNotification
from notify.intake import SendRequest, build
from notify.templates import Templates
from tests.support.intake.folders import declared, load, problems, write

PLAIN = {"template.toml": declared()}
TRANSLATED = PLAIN | {
    "sms.txt": "own",
    "subject.txt": "own",
    "text.txt": "own",
    "html.html": "own",
    "de/sms.txt": "de",
    "pt/sms.txt": "pt",
    "pt/subject.txt": "pt",
    "pt/text.txt": "pt",
    "pt-BR/sms.txt": "pt-BR",
    "zh_hant/sms.txt": "zh-Hant",
}
AT = datetime.fromisoformat("2027-03-01T17:00:00-08:00")
VALUES = {"at": AT, "day": date(2027, 3, 1), "total": Decimal("1234567.505"), "count": 21}


@pytest.mark.parametrize(
    ("language", "sms", "email"),
    [
        (None, "own", "own"),
        ("", "own", "own"),
        ("de", "de", "own"),
        ("de-AT", "de", "own"),
        ("pt-BR", "pt-BR", "pt"),
        (" PT_br", "pt-BR", "pt"),
        ("pt-PT", "pt", "pt"),
        ("zh-Hant-TW", "zh-Hant", "own"),
        ("zh", "own", "own"),
        ("fr", "own", "own"),
        ("xx-YY", "own", "own"),
    ],
)
def test_each_channel_comes_from_the_nearest_folder_that_has_it(tmp_path, language, sms, email):
    template = load(tmp_path, TRANSLATED)
    assert template.languages == ("de", "pt", "pt-BR", "zh-Hant")
    assert template.render("sms", {}, language=language).body == sms
    mail = template.render("email", {}, language=language)
    assert (mail.subject, mail.body, mail.html) == (email, email, None if email == "pt" else "own")


@pytest.mark.parametrize(
    ("folders", "requested", "expected"),
    [
        *(("zh-CN zh-TW", each, "zh-CN") for each in ("zh_Hans_CN", "zh-Hans", "zh", "zh-SG")),
        *(("zh-CN zh-TW", each, "zh-TW") for each in ("zh-Hant-TW", "zh-Hant", "zh-HK")),
        ("zh zh-Hant", "zh-TW", "zh-Hant"),
        ("zh", "zh-TW", "zh"),
        ("he", "iw-IL", "he"),
        ("nb", "no", "nb"),
        ("no nn", "nb-NO", "no"),
        ("id", "in", "id"),
        ("pt-BR", "pt", "pt-BR"),
        ("pt-BR pt", "pt", "pt"),
        ("de-AT de-DE", "de-CH", "de-DE"),
        ("sr sr-Latn", "sr-ME", "sr-Latn"),
        ("en-GB", "en-US", "own"),
        ("en-GB", "en-GB-oxendict", "en-GB"),
    ],
)
def test_other_spellings_of_a_language_find_its_folder(tmp_path, folders, requested, expected):
    files = PLAIN | {"sms.txt": "own"} | {f"{each}/sms.txt": each for each in folders.split()}
    assert load(tmp_path, files).render("sms", {}, language=requested).body == expected


def test_the_own_folder_counts_as_its_declared_language(tmp_path):
    files = {"template.toml": declared(settings='language = "pt-BR"'), "sms.txt": "own"}
    template = load(tmp_path, files | {"pt/sms.txt": "pt"})
    bodies = [template.render("sms", {}, language=each).body for each in ("pt-BR", "pt-PT")]
    assert bodies == ["own", "pt"]


def test_a_webhook_keeps_its_json_in_a_language_that_has_only_an_email(tmp_path):
    template = load(tmp_path, TRANSLATED | {"json.json": "[1]", "de/json.json": "[2]"})
    assert [template.render("webhook", {}, language=each).data for each in ("pt", "de")] == [
        [1],
        [2],
    ]


@pytest.mark.parametrize("language", ["German", "d", "de/..", "de,en", "de-", "\u212ao", 7, ["de"]])
@pytest.mark.parametrize("content", [{"template": "one"}, {"body": "Hello"}])
def test_a_malformed_language_is_refused(tmp_path, language, content):
    request = SendRequest(channel="sms", recipient="+491701234567", language=language, **content)
    with pytest.raises(InvalidNotification, match=r"^language: must be a language tag such as de"):
        build(request, Templates(write(tmp_path, TRANSLATED)))


def test_the_same_id_in_another_language_is_another_request():
    requests = [
        SendRequest(channel="sms", recipient="+491701234567", template="one", language=language)
        for language in (None, "de", "pt")
    ]
    assert len({each.hash(each.recipient) for each in requests}) == 3


def test_a_translation_and_its_shared_files_count_in_the_version(tmp_path):
    files = TRANSLATED | {"de/sms.txt": "{% include '_shared/de/a.txt' %}", "_shared/de/a.txt": "A"}
    changes = ({}, {"pt/sms.txt": "other"}, {"_shared/de/a.txt": "B"})
    assert len({load(tmp_path, files | change).version for change in changes}) == 3


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"de/sms.txt": "{{ name }}"}, "one/de/sms.txt:1: variable 'name' is not declared"),
        ({"de/sms.txt": "{{ 1|date }}"}, "one: sms in de with its samples: template: one: de/sms"),
        ({"pt/subject.txt": "a\nb"}, "one: email in pt with its samples: template: one: pt/subj"),
        ({"de/html.html": "a"}, "one/de: subject.txt is missing; all files for email come from"),
        ({"de/subject.txt": "a"}, "one/de: text.txt or html.html is missing"),
        ({"de/json.json": "1"}, "one/de: json.json is never used"),
        ({"de/template.toml": ""}, "one/de/template.toml: unknown file"),
        ({"german/sms.txt": "a"}, "one/german: unknown folder; name a translation by its language"),
        ({"old/sms.txt": "a"}, "one/old: unknown folder"),
        ({"pt_BR/sms.txt": "a"}, "one/pt_BR: is the same language as pt-BR"),
        (
            {"html.de.html": "a"},
            "one/html.de.html: unknown file; a translation belongs in de/html.html",
        ),
        (
            {"template.toml": declared(settings='language = "xx"')},
            "one/template.toml: language: is not a known language",
        ),
    ],
)
def test_the_check_covers_every_language(tmp_path, files, expected):
    assert problems(tmp_path, TRANSLATED | files)[0].startswith(expected)


def shown(tmp_path, text, language=None, **options):
    template = load(tmp_path, {"text.txt": text})
    return template.render("webhook", template.samples | VALUES, language=language, **options).body


RUSSIAN = '{{ %s|plural(one="товар", few="товара", many="товаров", other="товара") }}'


@pytest.mark.parametrize(
    ("text", "language", "expected"),
    [
        ('{{ at|date("%A, %-d. %B %Y") }}', "de", "Montag, 1. März 2027"),
        ('{{ at|date("%A, %-d. %B %Y") }}', None, "Monday, 1. March 2027"),
        ('{{ day|date("%-d %B") }}, {{ day|date("%B %Y") }}', "ru", "1 марта, март 2027"),
        ('{{ day|date("%^a %%B %x") }}', "de", "MO. %B 01.03.27"),
        ("{{ day|date }}", None, "2027-03-01"),
        ("{{ day|date }}", "de", "01.03.2027"),
        ('{{ at|date("long") }}', "pt-BR", "1 de março de 2027"),
        ('{{ at|date("full") }}', None, "Monday, March 1, 2027"),
        ('{{ at|date("long", "Europe/Berlin") }}', "de", "2. März 2027"),
        ('{{ at|time }} {{ at|time("short", "Europe/Berlin") }}', "de", "17:00 02:00"),
        ("{{ at|time }}", "en-US", "5:00\u202fPM"),
        ("{{ total|number(2) }}", None, "1234567.51"),
        ("{{ total|number(2) }}", "de", "1.234.567,51"),
        ("{{ total|number }}", "en-IN", "12,34,568"),
        ('{{ total|number(1, thousands="") }}', "de", "1234567,5"),
        ('{{ total|number(2, ".", " ") }}', "de", "1 234 567.51"),
        ("{{ 1000|number }} {{ count }} {{ total }}", "de", "1.000 21 1234567.505"),
        ("{{ total|number(2) }}", "xx", "1,234,567.51"),
        ('{{ total|currency("EUR") }}', "de", "1.234.567,51\u00a0€"),
        ('{{ total|currency("eur") }}', None, "€1,234,567.51"),
        ('{{ total|currency("JPY") }}', "en", "¥1,234,568"),
        ('{{ 1|plural(one="item", other="items") }}', None, "item"),
        ('{{ 0|plural(one="item", other="items") }}', "en", "items"),
        ('{{ 0|plural(one="article", other="articles") }}', "fr", "article"),
        (" ".join(RUSSIAN % n for n in ("count", 3, 11)), "ru", "товар товара товаров"),
        ("{{ language }} {{ text_direction }}", "he-IL", "he-IL rtl"),
        ("{{ language }} {{ text_direction }}", None, "en ltr"),
        ('{{ ["Januar", "Februar", "März"][day.month - 1] }} {{ count % 10 }}', None, "März 1"),
    ],
)
def test_formats_follow_the_language(tmp_path, text, language, expected):
    assert shown(tmp_path, text, language) == expected


@pytest.mark.parametrize(
    ("text", "zone", "expected"),
    [
        ('{{ at|date("%d.%m. %H:%M") }}', None, "01.03. 17:00"),
        ('{{ at|date }} {{ at|date("short") }}', None, "2027-03-01 3/1/27"),
        ('{{ at|date("%d.%m. %H:%M", "UTC") }}', None, "02.03. 01:00"),
        ('{{ at|date("%d.%m. %H:%M") }} {{ day|date("%d") }}', "Asia/Tokyo", "02.03. 10:00 01"),
        ('{{ at|time("%H:%M", "Europe/Berlin") }}', "Asia/Tokyo", "02:00"),
    ],
)
def test_a_time_keeps_its_offset_unless_a_zone_is_named(tmp_path, text, zone, expected):
    assert shown(tmp_path, text, zone=zone and load_zone(zone)) == expected


@pytest.mark.parametrize(
    ("settings", "language", "expected"),
    [
        ("", "de", "Januar 1.000"),
        ("", "de-AT", "Jänner 1.000"),
        ("", "fr", "January 1,000"),
        ("", None, "January 1000"),
        ('language = "es"', "fr", "enero 1.000"),
        ('language = "es"', None, "enero 1.000"),
        ('language = "es"', "es-MX", "enero 1,000"),
    ],
)
def test_formats_match_the_text_that_was_chosen(tmp_path, settings, language, expected):
    text = '{% import "_shared/m.txt" as m %}{{ m.month(day) }} {{ 1000|number }}'
    files = {
        "template.toml": declared(settings=settings, day="date"),
        "_shared/m.txt": '{% macro month(d) %}{{ d|date("%B") }}{% endmacro %}',
        "text.txt": text,
        "de/text.txt": text,
    }
    template = load(tmp_path, files)
    values = {"day": date(2027, 1, 1)}
    assert template.render("webhook", values, language=language).body == expected


@pytest.mark.parametrize("language", ["de", "de-CH", "en-US", "fr", "sv"])
def test_formats_do_not_force_an_sms_into_ucs_2(tmp_path, language):
    text = '{{ at|time }} {{ (0 - total)|number(2) }} {{ total|currency("EUR") }}'
    template = load(tmp_path, {"sms.txt": text})
    body = template.render("sms", template.samples, language=language).body
    assert count(body).encoding == "gsm-7"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{ total|currency(who) }}", "currency: needs an ISO 4217 code"),
        ('{{ count|plural(one="a") }}', "plural: needs other="),
        ('{{ count|plural(single="a", other="b") }}', "its forms are zero, one, two"),
        ("{{ day|time }}", "time: the value must be a datetime"),
    ],
)
def test_a_misused_format_is_explained(tmp_path, text, expected):
    (found,) = problems(tmp_path, {"text.txt": text})
    assert expected in found


def test_the_guides_example_gives_the_results_that_it_shows(tmp_path):
    guide = (Path(__file__).parents[2] / "ops/guides/templates.md").read_text(encoding="utf-8")
    files = dict(re.findall(r"^```\w+ config/templates/order/(\S+)\n(.*?)^```", guide, re.M | re.S))
    template = load(tmp_path, files)
    for language in ("de", "fr"):
        body = template.render("sms", template.samples, language=language).body
        assert f"| `{language}` | `{body}` |" in guide
