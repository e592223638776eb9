"""``notify person import`` and ``export``."""

import csv
import io
import json
import re
import tracemalloc
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify import People, load_settings
from notify.batches.recipient_file import csv_rows
from notify.core.directory.person import person_key
from notify.formats.tables import spreadsheet_damage
from notify.lookup.spreadsheets import original_text, reversible_cell
from notify.stores import Stores
from tests.stores.directory.people.values import EMAIL, NUMBER, PHONE, TABLET
from tests.support.directory.person_ids import IDS

pytestmark = pytest.mark.redis


def imported(run, text, *options):
    Path("people").write_text(text, encoding="utf-8")
    return run("person", "import", "people", "--yes", *options)


def test_an_import_fills_in_cells_and_can_be_repeated(run, people):
    people.put("007", language="fr", zone="UTC")
    text = (
        "Customers\n\nUser ID;E-Mail;Phone;Time Zone;locale;quiet;devices;preference.news\n"
        f'007;{EMAIL};+49 151 12345678;Asia/Tokyo;;"22:00-07:00; SUN 00:00-24:00";'
        f"{PHONE} {TABLET};No\n"
        "u43;;;;;;;ON\n"
    )
    Path("people").write_text(text)
    assert "nothing was imported" in run("person", "import", "people").out
    assert people.get("007").addresses == {}

    assert json.loads(imported(run, text, "--json").out)["changed"] == 2
    assert json.loads(imported(run, text, "--json").out)["changed"] == 0

    person = people.get("007")
    assert person.addresses == {"email": EMAIL, "sms": NUMBER}
    assert (person.language, person.zone) == ("fr", "Asia/Tokyo")
    assert person.quiet == ("22:00-07:00", "SUN 00:00-24:00")
    assert set(person.recipients("push")) == {PHONE, TABLET}
    assert not person.preference("news", "sms").enabled
    assert people.get("u43").preference("news", "sms").enabled


def test_json_may_have_numbers_lists_and_preferences(run, people):
    row = {"id": 42, "sms": None, "devices": [PHONE], "preferences": {"news": {"email": False}}}
    assert imported(run, json.dumps(row)).code == 0
    person = people.get("42")
    assert person.recipients("push") == (PHONE,)
    assert not person.preference("news", "email").enabled


def test_an_invalid_row_names_its_column_and_stops_the_import(run, people):
    rows = [
        ("id", {"email": EMAIL}),
        ("id", {"id": "a\tb"}),
        ("id", {"id": True}),
        ("id", {"id": "1.23457E+11"}),
        ("id", {"key": person_key("u1"), "email": EMAIL}),
        ("key", {"id": "7", "key": person_key("007")}),
        ("email", {"id": "u1", "email": "secret"}),
        ("email", {"id": "u1", "email": [EMAIL]}),
        ("zone", {"id": "u1", "zone": "+02:00"}),
        ("devices", {"id": "u1", "devices": "secret"}),
        ("devices", {"id": "u1", "devices": [{"address": PHONE}]}),
        ("preferences", {"id": "u1", "preferences": "secret"}),
        ("preferences", {"id": "u1", "preferences": [{"category": "a:b"}]}),
        ("preference.news", {"id": "u1", "preference.news": "secret"}),
        ("preference.news.fax", {"id": "u1", "preference.news.fax": "on"}),
        ("preference.account", {"id": "u1", "preference.account": "off"}),
    ]
    text = "".join(f"{json.dumps(row)}\n" for _, row in [*rows, ("", {"id": "good"})])

    stopped = imported(run, text)
    assert stopped.code == 2
    found = re.findall(r"people:(\d+): column (\S+):", stopped.err)
    assert found == [(str(number), column) for number, (column, _) in enumerate(rows, 1)]
    assert "secret" not in stopped.err
    assert [*people] == []

    assert imported(run, text, "--on-error", "skip").code == 5
    assert [each.id for each in people] == ["good"]


def test_a_file_without_ids_is_refused(run):
    assert "the column with the people's ids" in imported(run, f"email\n{EMAIL}\n").err


def test_an_export_has_no_formula_and_imports_into_an_equal_directory(
    run, people, stores, monkeypatch
):
    people.put("007", email="=1+1@example.com", sms=NUMBER, quiet=["22:00-07:00", "SUN 9:00-12:00"])
    people.put("a|=cmd", email="'+x@bücher.example", webhook="https://example.com/a;@b", zone="UTC")
    people.add_device("007", PHONE)
    stores.people.set_preferences(person_key("007"), {"news": {"*": False}}, by="=A1;=B1,=C1|@D")
    stores.people.set_preferences(person_key("guest"), {"gone": {"sms": False}}, by="recipient")

    assert run("person", "export", "all.csv").out == "3 exported\n"

    text = Path("all.csv").read_text(encoding="utf-8")
    for separator in ",;|\t":
        cells = [cell for row in csv.reader(io.StringIO(text), delimiter=separator) for cell in row]
        assert [each for each in cells if re.match(r' *"*[=+@-]', each) and each != NUMBER] == []
    monkeypatch.setenv("NOTIFY_REDIS_PREFIX", f"{stores.settings.redis.prefix}b")
    assert run("person", "import", "all.csv", "--yes").code == 0
    with People(load_settings()) as copy:
        assert {each.key: each for each in copy} == {each.key: each for each in people}


def test_any_id_is_exported_safely_and_imported_as_it_was(run, people, stores, monkeypatch):
    plain = [id for id in IDS if not spreadsheet_damage(id)]
    assert imported(run, "".join(f"{json.dumps({'id': id})}\n" for id in plain)).code == 0
    assert sorted(each.id for each in people) == sorted(plain)
    for id in IDS:
        people.put(id)
        stores.suppressions.add("inbox", id, reason="asked", source="test", by="test")
    for kind in ("person", "suppression"):
        run(kind, "export", f"{kind}.csv")
        text = Path(f"{kind}.csv").read_text(encoding="utf-8")
        cells = [cell for row in csv.reader(io.StringIO(text)) for cell in row]
        assert [each for each in cells if re.search(r'(^|[;|])[ "]*[=+@-]', each)] == []

    monkeypatch.setenv("NOTIFY_REDIS_PREFIX", f"{stores.settings.redis.prefix}b")
    for kind in ("person", "suppression"):
        assert run(kind, "import", f"{kind}.csv", "--yes").code == 0
    with Stores(load_settings()) as copy:
        assert sorted(each.id for each in copy.people.scan()) == sorted(IDS)
        assert sorted(each.recipient for each in copy.suppressions.scan("inbox")) == sorted(IDS)


@pytest.mark.parametrize(
    ("cell", "problem"),
    [
        ("-42.0", "with a decimal place"),
        ("\\N", "word for no value"),
        ("org/1 ", "a space"),
        (" org/1", "a space"),
        ('" org/1"', "a space"),
        ("org/1\u200b", "invisible"),
        ("'u1", "--apostrophes"),
    ],
)
def test_no_command_alters_an_id_in_a_file(run, cell, problem):
    for header, command in (
        ("id", ("person", "import", "ids")),
        ("recipient", ("suppression", "import", "ids", "--channel", "inbox")),
        ("recipient", ("send", "--file", "ids", "--channel", "inbox", "--preview")),
    ):
        Path("ids").write_text(f'note,{header}\n"a, b",{cell}\n', encoding="utf-8")
        ran = run(*command, "--ignore-extra-columns")
        assert (ran.code, f"ids:2: column {header}" in ran.err, problem in ran.err) == (
            2,
            True,
            True,
        )


def test_ids_that_release_0_3_read_are_still_read_and_suspect_ones_are_counted(run, people):
    rows = "".join(f"x,{cell}\n" for cell in (" u1", '"u2 "', "42.0", "NULL", "nan"))
    for header, command in (
        ("note,id", ("person", "import", "ids", "--yes")),
        ("note,recipient", ("suppression", "import", "ids", "--channel", "inbox")),
    ):
        Path("ids").write_text(f"{header}\n{rows}")
        ran = run(*command, "--ignore-extra-columns")
        assert ran.code == 0, ran.err
        assert "3 rows with a recipient or id such as NULL or 42.0, first in line 4" in ran.out
    lines = ["channel,body,recipient\n", *(f"inbox,{row}" for row in rows.splitlines(True))]
    sent = [row.notification.recipient for row in csv_rows(lines, "ids", "batch")]
    assert sent == ["u1", "u2", "42.0", "NULL", "nan"]
    assert imported(run, '{"id": " u3"}\n{"id": 4.5}\n').code == 0
    assert {each.id for each in people} == {"u1", "u2", "42.0", "NULL", "nan", "u3", "4.5"}


def test_spaces_around_ids_are_layout_if_the_header_has_them_too(run, people):
    assert imported(run, "language, id , zone\nde, org/7 a , UTC\n").code == 0
    assert [each.id for each in people] == ["org/7 a"]


def test_importing_an_old_export_keeps_a_newer_opt_out(run, people):
    people.set_preferences("u42", {"news": {"email": True}})
    run("person", "export", "all.csv")
    before = people.set_preferences("u42", {"news": {"email": False}})

    assert run("person", "import", "all.csv", "--yes").code == 0
    assert people.get("u42") == before


@given(st.text("'\"=+-@;| a1\uff1d"))
def test_an_escaped_cell_is_read_back_unchanged(text):
    assert original_text(reversible_cell(text)) == text


@pytest.mark.drill
@pytest.mark.latency
def test_memory_does_not_grow_with_the_number_of_people(run):
    def peak(count):
        rows = "".join(f"u{count}-{n},{n}-{'a' * 50}@example.com\n" for n in range(count))
        Path("people").write_text(f"id,email\n{rows}")
        tracemalloc.start()
        try:
            assert f"{count} stored" in run("person", "import", "people", "--yes").out
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    peak(1)
    small = peak(1000)
    # Keeping the rows would take about 1 kB each.
    assert peak(5000) - small < 4000 * 200


PAGE = "recipient (preference page)"
NEWS_OFF, EMAIL_OFF = {"news": {"*": False}}, {"news": {"email": False}}
LATER_ON = (
    '"[{""category"":""news"",""channel"":""*"",""enabled"":true,""by"":""crm"",'
    '""at"":""2999-01-01T00:00:00Z""}]"'
)


def gets_news(people, channel="email"):
    chosen = people.get("u1").preference("news", channel)
    return chosen is None or chosen.enabled


@pytest.mark.promise
@pytest.mark.parametrize("by", [PAGE, "api:shop"])
@pytest.mark.parametrize("opt_out", [NEWS_OFF, EMAIL_OFF])
@pytest.mark.parametrize(
    ("column", "cell"),
    [
        ("preference.news", "yes"),
        ("preference.news.email", "on"),
        ("preferences", '"{""news"":{""*"":null}}"'),
        ("preferences", LATER_ON),
    ],
)
def test_an_import_reverses_an_opt_out_only_on_request(
    run, people, stores, opt_out, column, cell, by
):
    stores.people.set_preferences(person_key("u1"), opt_out, by=by)
    text = f"id,email,{column}\nu1,u1@example.com,{cell}\nu2,u2@example.com,{cell}\n"
    Path("people").write_text(text)
    dry = run("person", "import", "people").out
    assert "1 against a stored opt-out: kept" in dry
    assert [each.id for each in people] == [None]

    assert json.loads(imported(run, text, "--json").out)["against_opt_outs"] == 1
    assert (gets_news(people), people.get("u1").addresses) == (False, {"email": "u1@example.com"})

    assert "stored opt-out: reversed" in imported(run, text, "--override-opt-outs").out
    assert gets_news(people)


@pytest.mark.parametrize("history", ["confirmed", "repeated by an import", "erased"])
def test_an_opt_out_stays_the_recipients(run, people, stores, history):
    off = "id,preference.news\nu1,off\n"
    if history == "confirmed":
        imported(run, off)
        stores.people.set_preferences(person_key("u1"), NEWS_OFF, by=PAGE)
    else:
        stores.people.set_preferences(person_key("u1"), EMAIL_OFF, by=PAGE)
        if history == "erased":
            people.erase("u1")
        else:
            assert "against" not in imported(run, off).out

    assert "1 against" in imported(run, "id,preference.news\nu1,on\n").out
    assert (gets_news(people), gets_news(people, "sms")) == (False, history == "erased")


def test_an_import_keeps_the_opt_out_of_an_earlier_import(run, people):
    imported(run, "id,preference.news\nu1,off\n")
    assert "1 against" in imported(run, "id,preference.news\nu1,on\n").out
    assert not gets_news(people)


def test_a_row_can_make_an_exception_to_its_own_opt_out(run, people):
    for _ in range(2):
        said = imported(run, "id,preference.news,preference.news.email\nu1,off,on\n").out
        assert "against" not in said
        assert (gets_news(people), gets_news(people, "sms")) == (True, False)


def test_preferences_are_not_imported_while_redis_lacks_opt_outs(run, people, stores):
    stores.change_sync.mark_lost()
    refused = imported(run, "id,preference.news\nu1,on\n")
    assert (refused.code, "has lost opt-outs" in refused.err, [*people]) == (4, True, [])


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ('{"id": "u1", "property.a": false, "property.b": 0, "property.c": "0"}', [False, 0, "0"]),
        ('{"id": "u1", "property.a": true, "property.b": 2.5, "property.c": 3.0}', [True, 2.5, 3]),
        ("id,property.a,property.b,property.c\nu1,FALSE,0,007\n", [False, 0, "007"]),
    ],
)
def test_an_imported_property_keeps_its_meaning(run, people, text, values):
    assert imported(run, text).code == 0
    assert run("person", "set", "u1", "--property", "d=false").code == 0
    assert repr([people.get("u1").properties[name] for name in "abcd"]) == repr([*values, False])


def test_every_name_and_property_comes_back_from_an_export(run, people):
    names = [
        "#N/A",
        "'#N/A",
        "NULL",
        "''None",
        "-1.2E+11",
        "#####",
        "=1;+2",
        "'=1",
        "'t Hart",
        "+49",
    ]
    names += ["false", "0", "a\u200db", "\u05d0\u200f", "a\u00a0b", "a\\u0041", 'a,"b"']
    for number, name in enumerate(names):
        people.put(number, name=name, properties={"a": name})
    assert run("person", "export", "all.csv").code == 0
    for number in range(len(names)):
        people.put(number, name=None, properties={})
    assert run("person", "import", "all.csv", "--yes").code == 0
    found = map(people.get, range(len(names)))
    assert [(e.name, e.properties["a"]) for e in found] == [(name, name) for name in names]


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ('topic,id\n7,u1\nNULL,NULL\n7.0,u2\nTRUE,u3\nt,"u1, u2"\nt,"cn=a,dc=b"\n', 4),
        ('{"topic": true, "id": "u1"}\n{"topic": "7.0", "id": "u1"}\n', 1),
    ],
)
def test_a_topic_import_warns_of_damaged_topics_and_lists_of_ids(run, text, count):
    Path("topics").write_text(text)
    ran = run("topic", "import", "topics", "--yes", "--json")
    assert json.loads(ran.out)["layout"]["suspect_rows"] == count
