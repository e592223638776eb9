"""Other products' exports, through ``send --file`` and both imports.

The headings are the vendors'. The people are invented.
"""

import csv
import gzip
import io
import json
import re
import shlex
from pathlib import Path

import pytest

from tests.support.intake.table_files import saved, workbook

pytestmark = pytest.mark.redis

ADA, BO, LANDLINE, MOBILE = (
    "ada@example.com",
    "o'hara@example.com",
    "+49301234567",
    "+4915112345678",
)
AUTH0 = [
    ["user_id", "email", "email_verified", "name", "phone_number", "created_at"],
    ["'auth0|5f7c", f"'{ADA}", "true", "'Ada", f"'{MOBILE}", "2026-03-01T09:00:00.000Z"],
    ["'google-oauth2|108", f"'{BO}", "false", "'Bo", "'", "2026-03-02T09:00:00.000Z"],
]
MAILCHIMP = [
    ["Email Address", "First Name", "Address", "Phone Number", "TIMEZONE", "CC", "LEID", "EUID"],
    [ADA, "Ada", "1 Main St  Köln", f"'{MOBILE}", "asia/jakarta", "ID", "1538", "a1b2c3"],
    [BO, "Bo", "", "", "", "DE", "1539", "d4e5f6"],
]
HUBSPOT = [
    ["Record ID", "First Name", "Email", "Phone Number", "Mobile Phone Number", "Time Zone"],
    ["101", "Jürgen", ADA, LANDLINE, MOBILE, "asia_slash_jakarta"],
    ["102", "Person", BO, "", "", ""],
]
GOOGLE = [
    ["First Name", "E-mail 1 - Label", "E-mail 1 - Value", "Phone 1 - Label", "Phone 1 - Value"],
    ["Zoë", "* Home", ADA, "Mobile", MOBILE],
    ["Bo", "* Other", BO, "", ""],
]
EXPORTS = {"auth0": AUTH0, "mailchimp": MAILCHIMP, "hubspot": HUBSPOT, "google": GOOGLE}
IDS = {
    "auth0": ("auth0|5f7c", "google-oauth2|108"),
    "mailchimp": ("a1b2c3", "d4e5f6"),
    "hubspot": ("101", "102"),
    "google": (ADA, BO),
}
OPTION = re.compile(
    r"--(?:(?:skip-)?column (?:'[^']+'|[\w=]+)|ignore-extra-columns|apostrophes strip"
    r"|encoding [\w-]+)"
)
PEOPLE, SUPPRESS = ("person", "import", "list"), ("suppression", "import", "list")
SEND = ("send", "--file", "list", "--channel", "email", "--template", "hello", "--preview")


def text(rows, **dialect):
    file = io.StringIO()
    csv.writer(file, **dialect).writerows(rows)
    return file.getvalue()


FORMS = {
    "csv": lambda rows: text(rows).encode(),
    "quoted gzip": lambda rows: gzip.compress(text(rows, quoting=csv.QUOTE_ALL).encode()),
    "excel": lambda rows: text([["Contacts", ""], [], *rows], delimiter=";").encode("cp1252"),
    "utf-16": lambda rows: text(rows, delimiter="\t", quoting=csv.QUOTE_ALL).encode("utf-16"),
    "xlsx": lambda rows: saved(workbook(Contacts=[["Contacts"], *rows])),
}


@pytest.fixture(autouse=True)
def _template(run):
    folder = Path("templates/hello")
    folder.mkdir(parents=True)
    (folder / "template.toml").write_text('description = "Test"\n')
    for name in ("subject.txt", "text.txt"):
        (folder / name).write_text("Hello")


def write(content):
    Path("list").write_bytes(content if isinstance(content, bytes) else content.encode())


def advised(run, *command):
    """Repeats a command with the first option that each error names, and returns its JSON."""
    options = []
    while (ran := run(*command, *options, "--json")).code:
        found = OPTION.search(ran.err)
        assert ran.code == 2 and found and len(options) < 10, ran.err
        options += shlex.split(found[0])
    return json.loads(ran.out)


def suppressed(stored, channel="email"):
    return {each.recipient for each in stored.scan(channel)}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("vendor", EXPORTS)
def test_the_options_that_errors_name_lead_to_the_right_result(run, people, stored, vendor, form):
    write(FORMS[form](EXPORTS[vendor]))

    advised(run, *SUPPRESS, "--yes")
    assert (suppressed(stored), suppressed(stored, "sms")) == ({ADA, BO}, set())

    advised(run, *PEOPLE, "--yes")
    ada, bo = IDS[vendor]
    assert {each.id: each.addresses["email"] for each in people} == {ada: ADA, bo: BO}
    assert people.get(ada).addresses.get("sms") == (None if vendor == "google" else MOBILE)
    assert people.get(ada).zone == ("Asia/Jakarta" if vendor in ("mailchimp", "hubspot") else None)

    masked = [each["recipient"] for each in advised(run, *SEND)["messages"]]
    assert masked == ["a***@example.com", "o***@example.com"]


@pytest.mark.parametrize(("command", "key"), [(PEOPLE, "id"), (SUPPRESS, "recipient")])
def test_a_dry_run_lists_the_columns_and_counts_hidden_rows(run, command, key):
    extra = [f"Extra {number}" for number in range(12)]
    book = workbook(People=[["Who", "Channel", *extra], [ADA, "web"], [BO, "shop"], ["cy@a.de"]])
    for number in (3, 4, 9):
        book.active.row_dimensions[number].hidden = True
    write(saved(book))
    options = ("--column", "who", "--skip-column", "channel", "--ignore-extra-columns")

    said = run(*command, *options).out
    assert f"used columns: 'Who' as {key}\nignored columns: 'Channel', 'Extra 0'," in said
    assert "'Extra 11'\n2 hidden rows included" in said
    layout = json.loads(run(*command, *options, "--json").out)["layout"]
    assert (layout["used"], layout["ignored"]) == ({key: "Who"}, ["Channel", *extra])
    assert layout["hidden_rows"] == 2


def test_a_hidden_row_is_not_sent(run):
    book = workbook(People=[["Who", "Extra"], [ADA], [BO]])
    book.active.row_dimensions[9].hidden = True
    write(saved(book))
    command = (*SEND, "--column", "who", "--ignore-extra-columns")
    shown = run(*command)
    assert shown.code == 0
    assert "used columns: 'Who' as recipient\nignored columns: 'Extra'" in shown.out

    book.active.row_dimensions[3].hidden = True
    write(saved(book))
    refused = run(*command)
    assert (refused.code, "is hidden or filtered out" in refused.err) == (2, True)
    facts = json.loads(run(*command, "--on-error", "skip", "--json").out)
    assert (facts["rows"], facts["rejected"]) == (2, 1)


@pytest.mark.parametrize("command", [PEOPLE, SUPPRESS, SEND])
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (("--column", "Whom"), "has no column 'Whom', which --column names"),
        (("--column", "Who", "--skip-column", "CC"), "no column 'CC', which --skip-column names"),
        (("--column", "Who", "--column", "colour=Note"), "is given twice"),
        (("--column", "Who", "--skip-column", "who"), "--column also names 'Who'"),
        ((), "choose it with --column"),
    ],
)
def test_a_wrong_choice_of_columns_is_refused(run, command, options, problem):
    write(f"Who,Note\n{ADA},Mobile\n" if options else f"Who,Note\n{ADA},Hello\n")
    ran = run(*command, *options)
    assert (ran.code, problem in ran.err, ADA in ran.err) == (2, True, False), ran.err


def test_a_chosen_heading_in_another_encoding_leads_to_that_option(run):
    write(f"Ad;Müşteri\nAda;{ADA}\n".encode("cp1254"))
    assert "--encoding" in run(*SUPPRESS, "--column", "Müşteri").err


def test_an_import_names_the_encoding_that_it_has_detected(run, people):
    write("id;name\nu1;Jürgen Weiß\n".encode("cp1252"))
    assert "encoding: cp1252 (detected)" in run(*PEOPLE, "--yes").out
    assert people.get("u1").name == "Jürgen Weiß"


def test_the_keys_of_json_are_mapped_too(run, people):
    write(json.dumps({"Record ID": 7, "Work Email": ADA, "phone": "none", "email": BO}))
    options = ("--column", "Record ID", "--skip-column", "phone", "--ignore-extra-columns")
    assert "has no column 'Mail'" in run(*PEOPLE, *options, "--column", "email=Mail").err
    assert run(*PEOPLE, *options, "--column", "email=Work Email", "--yes").code == 0
    assert people.get("7").addresses == {"email": ADA}


def test_a_heading_in_the_environment_may_have_spaces(run, stored, monkeypatch):
    write(f"Email Address,Address\n{ADA},1 Main St\n")
    monkeypatch.setenv("NOTIFY_SUPPRESSION_IMPORT_COLUMN", "Email Address")
    assert run(*SUPPRESS, "--yes", "--ignore-extra-columns").code == 0
    assert suppressed(stored) == {ADA}


@pytest.mark.parametrize("phone", [MOBILE, "0987", f"{MOBILE} ::: {LANDLINE}"])
def test_a_label_is_not_taken_for_the_header(run, phone):
    write(text([GOOGLE[0], ["Ada", "", "", "Mobile", phone]]))
    ran = run(*SUPPRESS, "--ignore-extra-columns")
    assert (ran.code, "--column 'recipient=E-mail 1 - Value'" in ran.err) == (2, True)


def test_several_addresses_in_a_cell_are_all_suppressed_but_not_sent_to(run, stored):
    write(f"Who\n{ADA} ::: {BO}\n")
    assert (run(*SUPPRESS, "--column", "Who", "--yes").code, suppressed(stored)) == (0, {ADA, BO})
    assert "has several values" in run(*SEND, "--column", "Who").err
    write(f"id,sms\nu1,{MOBILE} ::: {LANDLINE}\n")
    assert "column sms: has several values" in run(*PEOPLE).err


def test_mailchimps_complaint_stays_protected(run, stored):
    write(f"Email Address,UNSUB_REASON\n{ADA},SPAM\n{BO},NORMAL\n")
    run(*SUPPRESS, "--yes")
    assert [stored.get("email", each).protected for each in (ADA, BO)] == [True, False]


def test_an_apostrophe_can_belong_to_the_value(run, people):
    write(f"id,email\n't Hooft,'{ADA}\n")
    assert run(*PEOPLE, "--yes").code == 2
    assert run(*PEOPLE, "--yes", "--apostrophes", "keep").code == 0
    assert people.get("'t Hooft").addresses == {"email": f"'{ADA}"}


def test_an_escaped_phone_number_does_not_hide_escaped_texts(run):
    write(f"recipient,channel,body\n'{MOBILE},sms,'Hello\n")
    assert "--apostrophes strip" in run("send", "--file", "list", "--preview").err


def test_a_word_for_no_value_changes_nothing(run, people):
    before = people.put("u1", sms=MOBILE, language="de")
    write("id,key,sms,language,zone,devices,preference.news\nu1,NULL,NULL,None,\\N,NaN,NULL\n")
    assert (run(*PEOPLE, "--yes").code, people.get("u1")) == (0, before)
    write("id,Preference: news\nu1,None\n")
    assert "must be on or off" in run(*PEOPLE).err


def test_a_preference_may_have_a_colon_in_its_heading(run, people):
    write("id,Preference: news\nu1,off\n")
    run(*PEOPLE, "--yes", "--ignore-extra-columns")
    assert not people.get("u1").preference("news", "email").enabled


def test_a_large_attachment_is_refused_with_a_remedy(run):
    row = {"recipient": ADA, "attachments": [{"filename": "a.pdf", "content": "A" * 1_200_000}]}
    for content in (row, [row]):
        write(json.dumps(content))
        assert "send a large attachment through the API" in run(*SEND).err


CONSENT = "Accepts Email Marketing"
SHOPIFY = [["Email", "Tax Exempt", CONSENT], [ADA, "no", "yes"], [BO, "no", "no"]]
BY_EMAIL = ("--column", "Email", "--ignore-extra-columns")


def as_json(rows):
    return json.dumps([dict(zip(rows[0], row, strict=True)) for row in rows[1:]])


@pytest.mark.parametrize("form", [text, FORMS["xlsx"], as_json])
@pytest.mark.parametrize("command", [SEND, PEOPLE])
def test_a_column_of_consent_is_refused_until_it_is_named(run, command, form):
    write(form(SHOPIFY))
    refused = run(*command, *BY_EMAIL, "--on-error", "skip")
    assert refused.code == 2 and f"column '{CONSENT}' looks like consent" in refused.err
    assert f"--skip-column '{CONSENT}'" in refused.err
    assert run(*command, *BY_EMAIL, "--skip-column", CONSENT).code == 0
    assert run(*SUPPRESS, *BY_EMAIL).code == 0


def test_a_column_of_consent_becomes_a_preference_but_is_never_reversed(run, people):
    write(text([["Email", "Unsubscribed"], [BO, "true"]]))
    refused = run(*PEOPLE, *BY_EMAIL, "--column", "preference.news=Unsubscribed", "--yes")
    assert refused.code == 2 and "where yes means off" in refused.err
    write(text(SHOPIFY))
    ran = run(*PEOPLE, *BY_EMAIL, "--column", f"preference.news.email={CONSENT}", "--yes")
    assert ran.code == 0, ran.err
    assert [people.get(id).preferences[0].enabled for id in (ADA, BO)] == [True, False]
