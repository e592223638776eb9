"""What cells mean: typed variables, empty values, and the fields of other channels."""

import json
from datetime import date, datetime

import pytest

from notify.batches.columns import COLUMNS, file_columns
from notify.batches.recipient_file import FileFormat, open_recipient_file
from notify.config import load_settings
from notify.core.channels import CHANNELS
from notify.intake.request import FIELDS, TIMING
from notify.templates import Templates
from tests.support.intake.bills import PHONE, configure
from tests.support.intake.table_files import xlsx

pytestmark = pytest.mark.essential

BILL = {"channel": "sms", "template": "bill"}
TWO_WAYS = "can be read in two ways"


@pytest.fixture(scope="module")
def read(tmp_path_factory):
    """Returns the only row of a file."""
    root = tmp_path_factory.mktemp("columns")
    configure(root)
    settings = load_settings(root, {})
    templates, path = Templates(settings.templates), root / "people"

    def only_row(content, **options):
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        file_format = FileFormat(path="people", **options)
        with (
            path.open("rb") as source,
            open_recipient_file(file_format, source, settings, templates) as file,
        ):
            (row,) = file.rows("b")
        return row

    return only_row


def variable(kind, cell):
    return f"recipient;var.{kind}\n{PHONE};{cell}\n"


def shown(row):
    assert row.notification, row.problem
    return row.notification.body.removeprefix("Got").strip()


@pytest.mark.parametrize(
    ("kind", "cells", "expected"),
    [
        ("number", ["12.50", "12,50", "１２．５０"], "12.50"),
        ("number", ["1234.50", "1234,50", "1.234,50", "1,234.50", "1'234.50"], "1234.50"),
        ("number", ["1 234,50", "1\u00a0234,50", "1\u202f234.50"], "1234.50"),
        ("number", ["1.234.567", "1,234,567", "12,34,567"], "1234567"),
        ("number", ["0.500", "0,500"], "0.500"),
        ("number", ["-2,5", "\u22122.5", "-2.5e0"], "-2.5"),
        ("number", ["1234.567", "1.234567E+03"], "1234.567"),
        ("integer", ["2", "2.0", "2,00", "+2"], "2"),
        ("integer", ["1 200", "1.200,00"], "1200"),
        ("boolean", ["TRUE", "True", "true", "WAHR", "1", "1.0", "Yes"], "yes"),
        ("boolean", ["FALSE", "False", "FAUX", "0", "no"], "no"),
        ("date", ["24.12.2027", "12/24/2027", "24/12/2027", "2027/12/24"], "2027-12-24"),
        (
            "date",
            ["2027-12-24 00:00:00", "2027-12-24T00:00:00.000", "24.12.2027 00:00"],
            "2027-12-24",
        ),
        ("date", ["24 Dec 2027", "December 24, 2027", "12/24/2027 12:00:00 AM"], "2027-12-24"),
        ("date", ["3.3.2027", "03/03/2027"], "2027-03-03"),
        ("number", ["", "null", "NULL", "NaN", "\\N"], ""),
        ("date", ["null", "NaT", "<NA>"], ""),
        ("line", ["2.500"], "2.500"),
        ("line", ["NULL"], "NULL"),
    ],
)
def test_values_as_spreadsheets_and_pandas_write_them(read, kind, cells, expected):
    found = {cell: shown(read(variable(kind, cell), defaults=BILL)) for cell in cells}
    assert found == dict.fromkeys(cells, expected)


@pytest.mark.parametrize(
    ("kind", "cell", "options", "expected"),
    [
        ("number", "2.500", {"decimal": "comma"}, "2500"),
        ("number", "2.500", {"decimal": "point"}, "2.500"),
        ("number", "2,500", {"decimal": "comma"}, "2.500"),
        ("integer", "2,500", {"decimal": "point"}, "2500"),
        ("date", "01.02.2027", {"date_order": "dmy"}, "2027-02-01"),
        ("date", "01/02/2027", {"date_order": "mdy"}, "2027-01-02"),
        ("date", "2027-01-02", {"date_order": "dmy"}, "2027-01-02"),
    ],
)
def test_a_declared_notation_decides(read, kind, cell, options, expected):
    assert shown(read(variable(kind, cell), defaults=BILL, **options)) == expected


@pytest.mark.parametrize(
    ("kind", "cell", "options", "expected"),
    [
        ("number", "2.500", {}, f"{TWO_WAYS}, as thousands or as decimals; use --decimal comma"),
        ("number", "-12,345", {}, TWO_WAYS),
        ("integer", "2.000", {}, TWO_WAYS),
        ("number", "12.50", {"decimal": "comma"}, "must be a number like 1234,50"),
        ("number", "12,50", {"decimal": "point"}, "must be a number like 1234.50"),
        ("number", "12,50 €", {}, "must be a number like 1234.50, without a unit"),
        ("number", "15%", {}, "must be a number like 1234.50, without a unit"),
        ("number", "1.2.3", {}, "must be a number like"),
        ("number", "Infinity", {}, "must be a number like"),
        ("number", "1.23457E+11", {}, "has lost digits"),
        ("line", "1.23457E+11", {}, "has lost digits"),
        ("line", "#N/A", {}, "is a formula error (#N/A)"),
        ("integer", "2.5", {}, "must be a whole number"),
        ("integer", "007", {}, "must be a whole number without leading zeros"),
        ("boolean", "maybe", {}, "must be true or false"),
        (
            "date",
            "01/02/2027",
            {},
            f"{TWO_WAYS}, with the day or the month first; use --date-order",
        ),
        ("date", "01.02.2027", {}, TWO_WAYS),
        ("date", "24/12/2027", {"date_order": "mdy"}, "must be a date like 2027-12-24"),
        ("date", "24.12.27", {}, "must be a date like 2027-12-24, with four digits for the year"),
        ("date", "30.02.2027", {}, "must be a date like"),
        ("date", "2027-12-24 09:30:00", {}, "must be a date like"),
        ("datetime", "2027-12-24 09:30:00", {}, "must be a date and time with its UTC offset"),
    ],
)
def test_what_could_be_misread_is_refused_with_line_and_column(read, kind, cell, options, expected):
    row = read(variable(kind, cell), defaults=BILL, **options)
    assert str(row.error("people")).startswith(f"people:2: column var.{kind}: {expected}")


def test_typed_cells_of_a_workbook_need_no_notation(read):
    head = ["Recipient", "var.line", "var.number", "var.integer", "var.date", "var.boolean"]
    midnight = datetime.fromisoformat("2027-01-02")
    for day in (date(2027, 1, 2), midnight):
        content = xlsx([head, [1701234567, 552104, 2.125, 2.0, day, True]])
        for decimal in ("", "comma"):
            row = read(content, defaults=BILL, decimal=decimal)
            assert shown(row) == "552104 2.125 2 2027-01-02 yes"
            assert row.notification.recipient == PHONE


def test_text_cells_of_a_workbook_are_read_like_csv(read):
    row = read(xlsx([["recipient", "var.number"], [PHONE, "2.500"]]), defaults=BILL)
    assert row.problem.startswith(TWO_WAYS)


@pytest.mark.parametrize("write", [xlsx, lambda rows: f"recipient\n{rows[1][0]}\n"])
def test_a_foreign_number_without_its_plus_is_refused(read, write):
    row = read(write([["recipient"], [447723456789]]), defaults=BILL)
    assert (row.column, row.problem[: len(TWO_WAYS)]) == ("recipient", TWO_WAYS)


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"var": {"number": "2.500", "integer": 2.0, "boolean": "TRUE"}}, "2.500 2 yes"),
        ({"variables": {"number": 2.5, "date": "2027-12-24T00:00:00.000"}}, "2.5 2027-12-24"),
        ({"var.number": "12,50", "var.integer": None, "var.date": float("nan")}, "12.50"),
        ({"var": {"number": None}, "body": None}, ""),
    ],
)
def test_values_in_json(read, values, expected):
    assert shown(read(json.dumps([{"recipient": PHONE} | values]), defaults=BILL)) == expected


def test_a_formula_error_among_json_variables_is_refused(read):
    row = read(json.dumps({"recipient": PHONE, "var": {"line": "#N/A"}}), defaults=BILL)
    assert (row.column, row.problem[:18]) == ("var.line", "is a formula error")


# A row is one notification for one recipient, and is rendered and published at once.
NOT_IN_ROWS = {*TIMING, "template_version", "broadcast"}


@pytest.mark.parametrize(
    "key", sorted({*FIELDS, "var"} - {"channel", "recipient", "body", *NOT_IN_ROWS})
)
def test_null_is_the_same_as_leaving_a_key_out(read, key):
    values = {"channel": "sms", "recipient": PHONE, "body": "x"}
    plain = read(json.dumps(values)).notification
    row = read(json.dumps(values | {key: None}))
    assert row.problem == ""
    assert (row.notification.id, row.notification.content_hash) == ("b:1", plain.content_hash)


def test_headings_may_have_capitals_spaces_and_hyphens(read):
    row = read(
        "Channel,Recipient,Subject,Body,Expires At,LABEL.City,Reply-To,CC,Header.X-Shop,Priority\n"
        "EMAIL,a@example.com,s,b,2199-01-01 09:00:00+00:00,Köln,Shop <r@example.com>,"
        '"b@example.com; c@example.com",7,NULL\n'
    )
    email = row.notification
    assert (email.expires_at.year, dict(email.labels)) == (2199, {"City": "Köln"})
    assert (email.reply_to, email.cc) == (
        "Shop <r@example.com>",
        ("b@example.com", "c@example.com"),
    )
    assert (dict(email.headers), email.priority) == ({"X-Shop": "7"}, "normal")


def test_every_field_of_a_request_is_a_column_or_has_a_reason_not_to_be():
    name_of = file_columns({}).name_of
    mappings = {"labels": "label", "variables": "var", "headers": "header"}
    mappings |= {"provider_variables": "provider_variable", "to": "to"}
    assert all(name_of(f"{prefix}.x") for prefix in mappings.values())
    without = {*NOT_IN_ROWS, "attachments", "created_at"}
    assert set(FIELDS) - set(COLUMNS) - set(mappings) == without


def test_a_providers_template_has_a_column_for_each_variable(read):
    head = ["recipient", "provider_template", "provider_variable.2", "Provider Variable.1"]
    row = read(xlsx([head, [PHONE, "login", 5, "Ada"]]), defaults={"channel": "sms"})
    assert [*row.notification.provider_variables.items()] == [("1", "Ada"), ("2", "5")]


def test_a_misspelt_channel_is_named_and_not_quoted(read):
    row = read(f"channel,recipient\n{PHONE},sms\n", defaults={"template": "bill"})
    assert (row.column, row.problem) == ("channel", f"must be one of {', '.join(CHANNELS)}")
