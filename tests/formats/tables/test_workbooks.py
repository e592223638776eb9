"""Workbooks: typed cells, the choice of a sheet, formula errors, and limits.

The files in ``samples`` have the rows of ``SAMPLE``, and were saved by the programs in their names.
"""

from datetime import date, datetime, time, timedelta
from pathlib import Path

import pytest
import xlwt

from notify.formats.tables import cell_text, survey
from tests.support.intake.table_files import (
    PHONE,
    problems,
    read,
    refusal,
    saved,
    texts,
    unzipped,
    workbook,
    xls,
    xlsx,
    zipped,
)

SAMPLES = Path(__file__).with_name("samples")
SAMPLE = {
    4: {"recipient": PHONE, "text": "Grüße", "amount": "2.5"},
    5: {"recipient": "1701234568", "text": "2027-12-24", "amount": "1234.125"},
    6: "is a formula error (#N/A)",
    7: {"recipient": PHONE, "amount": "3"},
    8: "is a formula error (#DIV/0!)",
}
HEAD = ["recipient", "text"]
LIST = [HEAD, [PHONE, "Hi"]]
ROWS = {2: {"recipient": PHONE, "text": "Hi"}}


@pytest.mark.parametrize("suffix", ["xlsx", "xls", "ods"])
def test_files_that_libreoffice_saved(suffix):
    rows, layout = read((SAMPLES / f"libreoffice.{suffix}").read_bytes())
    found = {
        row.number: row.problem.partition(";")[0]
        or {name: cell_text(cell) for name, cell in row.cells.items()}
        for row in rows
    }
    assert (found, layout.sheet) == (SAMPLE, "People")


@pytest.mark.parametrize("write", [xlsx, xls])
def test_rows_and_columns_keep_their_positions(write):
    rows = [[], [None, "Customers"], [], [None, "Recipient", None, "TEXT"], []]
    rows += [[None, PHONE, None, "a\nb"], [None, PHONE, "stray"], [None, PHONE, None, "#REF!"]]
    found, _ = read(write(rows))
    assert (found[0].number, found[0].cells) == (6, {"recipient": PHONE, "text": "a\nb"})
    assert [(row.number, row.column, row.problem.partition(";")[0]) for row in found[1:]] == [
        (7, "number 3", "has a value, but no name in the header"),
        (8, "text", "is a formula error (#REF!)"),
    ]


@pytest.mark.parametrize(
    ("cell", "text"),
    [
        (552104, "552104"),
        (447723456789, "447723456789"),
        (0.1 + 0.2, "0.3"),
        (1e-7, "0.0000001"),
        (0, "0"),
        (False, "FALSE"),
        (date(2027, 12, 24), "2027-12-24"),
        (datetime.fromisoformat("2027-12-24T09:30"), "2027-12-24 09:30"),
        (time(9, 30), "09:30"),
        (timedelta(hours=26), "26:00:00"),
        ("007", "007"),
    ],
)
def test_typed_cells_as_text(cell, text):
    assert texts(xlsx([HEAD, [PHONE, cell]]))[2]["text"] == text


@pytest.mark.parametrize(
    ("cell", "expected"),
    [
        ("#N/A", "is a formula error (#N/A)"),
        ("=1+1", "is a formula without a saved result; open the workbook"),
        (1234567890123456789, "has lost digits"),
    ],
)
def test_a_cell_without_a_usable_value_is_not_taken_for_empty(cell, expected):
    found = problems(xlsx([HEAD, [PHONE, cell], [None, cell]]))
    assert [(line, column, said[: len(expected)]) for line, column, said in found] == [
        (2, "text", expected),
        (3, "text", expected),
    ]


def test_the_only_visible_sheet_with_a_header_is_read():
    book = workbook(Notes=[["Read me"]], Old=[HEAD, ["x", "y"]], March=LIST, Empty=[])
    book["Old"].sheet_state = "hidden"
    assert texts(saved(book)) == ROWS


def test_several_lists_need_a_choice():
    content = saved(workbook(February=[HEAD], March=LIST))
    assert refusal(content) == (
        "list: has several sheets with recipients: 'February', 'March'; choose one with --sheet"
    )
    for sheet in ("March", " march", "2"):
        assert texts(content, sheet=sheet) == ROWS
    assert refusal(content, sheet="May") == "list: has no sheet 'May'; it has 'February', 'March'"


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (xlsx([]), "list: is empty"),
        (saved(workbook(A=[["phone"]], B=[])), "list: no visible sheet has a column 'recipient'"),
        (xlsx(LIST)[:-100], "list: is a damaged workbook"),
        (xls(LIST)[:600], "list: is a damaged workbook"),
        (zipped(unzipped(xlsx(LIST)) | {"xl/worksheets/sheet1.xml": "<a"}), "list: is a damaged"),
        (zipped({"people.csv": "recipient"}), "list: is a ZIP archive or a document, not a"),
        (zipped({"xl/workbook.bin": ""}), "list: is a binary Excel workbook (.xlsb); save it as"),
        (b"\xd0\xcf\x11\xe0" + "EncryptedPackage".encode("utf-16-le"), "list: is protected by a"),
    ],
    ids=["empty", "no header", "cut", "cut xls", "xml", "zip", "xlsb", "password"],
)
def test_a_refused_workbook_names_the_cause(content, expected):
    assert refusal(content).startswith(expected)


def test_a_stray_cell_far_away_is_refused_before_the_sheet_is_loaded():
    book = workbook(People=LIST)
    book["People"]["CA1000000"] = "x"
    assert refusal(saved(book)).startswith(
        "list: has more than 5000000 cells: sheet 'People' reaches row 1000000 and column 79"
    )


def test_a_merged_cell_has_its_value_only_in_its_first_row():
    book = workbook(People=[*LIST, [PHONE]])
    book["People"].merge_cells("B2:B3")
    assert texts(saved(book)) == ROWS | {3: {"recipient": PHONE}}


def test_formatting_far_away_does_not_count():
    book = workbook(People=LIST)
    book["People"]["CA1000000"].number_format = "0.00"
    assert texts(saved(book)) == ROWS


def test_repeated_rows_of_opendocument_count():
    parts = unzipped((SAMPLES / "libreoffice.ods").read_bytes())
    row = (
        b'<table:table-row table:number-rows-repeated="1000000"><table:table-cell'
        b' table:number-columns-repeated="50" office:value-type="float" office:value="1"/>'
        b"</table:table-row></table:table>"
    )
    parts["content.xml"] = parts["content.xml"].replace(b"</table:table>", row, 1)
    assert refusal(zipped(parts)).startswith("list: has more than 5000000 cells")


def test_the_unpacked_size_is_limited(monkeypatch):
    monkeypatch.setattr(survey, "MAX_UNPACKED", 1 << 20)
    padded = zipped(unzipped(xlsx(LIST)) | {"padding": bytes(2 << 20)})
    # The text is stored once, but each cell gets a copy.
    repeated = [HEAD, *[[PHONE, "x" * 30_000]] * 40]
    for content in (padded, xlsx(repeated), xls(repeated)):
        assert len(content) < 100_000
        assert refusal(content).startswith("list: has more than 1 MiB when unpacked; save the list")


def opendocument(rows):
    """LibreOffice's file with other rows."""
    parts = unzipped((SAMPLES / "libreoffice.ods").read_bytes())
    start = parts["content.xml"].partition(b"<table:table ")[0].decode()
    end = "</table:table></office:spreadsheet></office:body></office:document-content>"
    parts["content.xml"] = f'{start}<table:table table:name="People">{rows}{end}'
    return zipped(parts)


def ods_row(content, attributes=""):
    cell = f'<table:table-cell office:value-type="string">{content}</table:table-cell>'
    return f"<table:table-row {attributes}>{cell}</table:table-row>"


def test_opendocument_keeps_tabs_and_line_breaks():
    content = (
        "<office:annotation><text:p>a<text:tab/>comment</text:p></office:annotation>"
        '<text:p>a<text:tab/><text:span>b</text:span><text:s text:c="2"/>c</text:p>'
        "<text:p>d<text:line-break/>e</text:p>"
    )
    file = opendocument(ods_row("<text:p>recipient</text:p>") + ods_row(content))
    assert texts(file) == {2: {"recipient": "a\tb  c\nd\ne"}}


def test_hidden_rows_of_opendocument_and_xls_are_counted():
    rows = [
        ods_row("<text:p>recipient</text:p>"),
        ods_row("<text:p>a</text:p>", 'table:visibility="filter" table:number-rows-repeated="2"'),
        ods_row("<text:p>b</text:p>"),
        ods_row("<text:p>c</text:p>", 'table:visibility="collapse"'),
        '<table:table-row table:visibility="filter" table:number-rows-repeated="1000000">'
        "<table:table-cell/></table:table-row>",
    ]
    assert read(opendocument("".join(rows)))[1].hidden_rows == 3

    book = xlwt.Workbook()
    sheet = book.add_sheet("People")
    for number, cell in enumerate(("recipient", "a", "b")):
        sheet.write(number, 0, cell)
    sheet.row(2).hidden = True
    assert read(saved(book))[1].hidden_rows == 1
