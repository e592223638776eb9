"""CSV and JSON as people and programs save them: the same rows, or an error with its cause."""

import csv
import gzip
import io
import json
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.errors import InvalidInput
from tests.support.intake.table_files import PHONE, problems, read, refusal, texts
from tests.support.plugins.budgets import check_budget

HEAD = "recipient,text\n"
ROW = {"recipient": PHONE, "text": 'Grüße, "Ada"; à bientôt'}
TITLES = {
    "none": [],
    "empty line": [[]],
    "empty row": [["", ""]],
    "title": [["Customers in March; draft, unchecked", ""], []],
    "export date": [["2027-03-01", "exported"], ["Recipients:", "2"]],
}


@pytest.mark.parametrize("separator", [",", ";", "\t", "|"])
@pytest.mark.parametrize(
    ("encoding", "declared"),
    [("utf-8", ""), ("utf-8-sig", ""), ("utf-8-sig", "utf8"), ("utf-16", ""), ("cp1252", "cp1252")],
)
@pytest.mark.parametrize("titles", TITLES.values(), ids=TITLES)
def test_csv_gives_the_same_row_however_it_is_saved(separator, encoding, declared, titles):
    for end, case in (("\n", str.lower), ("\r\n", str.upper), ("\r", str.title)):
        text = io.StringIO()
        rows = [*titles, map(case, ROW), ROW.values()]
        csv.writer(text, delimiter=separator, lineterminator=end).writerows(rows)
        content = text.getvalue().encode(encoding)
        assert texts(content, encoding=declared) == {len(titles) + 2: ROW}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("case", [str.lower, str.title])
def test_json_gives_the_same_rows_however_it_is_saved(encoding, end, case):
    row = {case(key): value for key, value in ROW.items()}
    line = json.dumps(row, ensure_ascii=False)
    for text, numbers in (
        (f"\n{line}\n\n{line}\n", [2, 4]),
        (f"[{line}, {line}]", [1, 2]),
        (json.dumps([row, row], indent=2) + "\n", [2, 6]),
    ):
        content = text.replace("\n", end).encode(encoding)
        assert texts(content) == texts(gzip.compress(content)) == dict.fromkeys(numbers, ROW)


def test_the_layout_says_what_was_skipped():
    content = f'"Spring" campaign\n\nName,Recipient,,"Last\ncall"\nAda,{PHONE},7,#N/A\n'
    rows, layout = read(content, ignore_extra=True)
    assert [(row.number, row.cells) for row in rows] == [(5, {"recipient": PHONE})]
    assert (layout.header_line, layout.title_rows) == (3, 1)
    assert layout.ignored == ["Name", "Last\ncall"]


def test_an_unquoted_separator_does_not_lose_text_to_an_ignored_column():
    ((_, _, problem),) = problems(f"recipient,text,note\n{PHONE},Hi, all,\n", ignore_extra=True)
    assert problem.startswith("has 4 cells, the header has 3; put quotation marks around")


def test_extra_keys_are_refused_or_ignored():
    line = json.dumps(ROW | {"remarks": "x"})
    ((_, column, problem),) = problems(line)
    assert (column, "--ignore-extra-columns" in problem) == ("remarks", True)
    assert texts(line, ignore_extra=True) == {1: ROW}


@pytest.mark.parametrize(
    ("content", "options", "expected"),
    [
        (
            "recipient,First name\n",
            {},
            "list:1: unknown column 'First name'; rename or remove it, or use"
            " --ignore-extra-columns; known: recipient, text, amount",
        ),
        (
            "recipient" + ",x" * 10_000,
            {},
            "list:1: unknown columns 'x', 'x', 'x', 'x', 'x' and 9995 more",
        ),
        (
            "recipient" + ",x" * 20_000,
            {"ignore_extra": True},
            "list:1: has more than 16384 columns",
        ),
        (
            "Recipient,recipient \n",
            {},
            "list:1: column 'recipient' appears twice, as 'Recipient' and 'recipient'",
        ),
        ("March\nphone;text\n", {}, "list:2: column 'recipient' is missing; give this name to"),
        (f"{PHONE},Hi\n", {}, "list: has no header"),
        ("title\n" * 100 + HEAD, {}, "list: has no header; one of the first 100 lines"),
        (f"{PHONE},Hi\n{HEAD}", {}, "list:1: has a recipient, but is above the header in line 2"),
        (f"ada@example.com,Hi\n{HEAD}", {}, "list:1: has a recipient, but is above the header"),
        (HEAD, {"sheet": "March"}, "list: is not a workbook, so it has no sheets; remove --sheet"),
        (
            HEAD.encode("utf-8-sig"),
            {"encoding": "cp1252"},
            "list: is UTF-8, not cp1252; remove --encoding",
        ),
        (
            HEAD.encode("utf-16"),
            {"encoding": "cp1252"},
            "list: is UTF-16, not cp1252; remove --encoding",
        ),
        (HEAD.encode("utf-16-be"), {}, "list: is UTF-16; use --encoding utf-16-be"),
        (HEAD, {"encoding": "utf-16"}, "list: is not utf-16; remove or correct --encoding"),
        ("%PDF-1.7\n", {}, "list: is a PDF file; save the list as CSV or .xlsx"),
        ("<html><table><tr><td>recipient", {}, "list: is an HTML or XML file"),
        (json.dumps(ROW, indent=1), {}, "list:1: has a JSON object that spans several lines"),
        (f"Customers\n{json.dumps(ROW)}\n", {}, "list:1: has text before its JSON"),
        (f"[\n{json.dumps(ROW)},\n", {}, "list:2: is not valid JSON: the array is not closed"),
        ("[]\n[]", {}, "list:1: is not valid JSON: the array ends here, but the file does not"),
        (f"[{json.dumps(ROW)}}}", {}, "list:1: is not valid JSON: the array ends here"),
        ('[{"text": "' + "x" * 2_000_000 + '"}]', {}, "list:1: the row has more than 1048576"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_refused_file_names_the_cause_and_the_remedy(content, options, expected):
    message = refusal(content, **options)
    assert message.startswith(expected)
    assert "1234567" not in message


@pytest.mark.parametrize(
    ("cell", "expected"),
    [
        *((error, f"is a formula error ({error})") for error in ("#N/A", "#REF!", "#DIV/0!")),
        *((error, f"is a formula error ({error})") for error in ("#NV", "#¡VALOR!", "Err:502")),
        (" #NAME? ", "is a formula error (#NAME?)"),
        ("########", "is a value that the spreadsheet could not show"),
        ("1.23457E+11", "has lost digits"),
        ("1,23457E+11", "has lost digits"),
        ("1E+12", "has lost digits"),
    ],
)
def test_a_spreadsheets_placeholder_is_refused(cell, expected):
    for content in (f'{HEAD}{PHONE},"{cell}"', "\n" + json.dumps({"text": cell})):
        ((line, column, problem),) = problems(content)
        assert (line, column, problem[: len(expected)]) == (2, "text", expected)


@pytest.mark.parametrize("cell", ["#SALE!", "#1", "See #N/A above", "N/A", "1.2345E+03", "NULL"])
def test_similar_text_is_kept(cell):
    assert texts(f"{HEAD}{PHONE},{cell}")[2]["text"] == cell


@pytest.mark.parametrize("declared", ["cp1252", "latin-1", "gb18030"])
def test_utf_8_is_not_read_in_the_encoding_of_an_earlier_version_of_the_file(declared):
    content = HEAD + f"{PHONE},Hello\n" * 5000 + f"{PHONE},Grüße\n"
    expected = f"is UTF-8, not {declared}; remove --encoding"
    assert problems(content, encoding=declared) == [(5002, "text", expected)]


def test_a_cell_that_is_valid_utf_8_by_chance_keeps_the_declared_encoding():
    content = f"{HEAD}{PHONE},Gruß“\n{PHONE},Köln\n".encode("cp1252")
    assert texts(content, encoding="cp1252")[2]["text"] == "Gruß“"


def test_bad_items_of_an_array_do_not_hide_the_good_ones():
    rows, _ = read(f'[{{"text": }}, 5, {json.dumps(ROW)}]')
    assert [row.problem.partition(":")[0] for row in rows] == [
        "is not valid JSON", "is not a JSON object", "",
    ]  # fmt: skip


@given(st.lists(st.text('ab"\\[]{},\n😎')), st.sampled_from([None, 1]), st.integers(0, 40))
def test_an_array_is_split_correctly_wherever_a_chunk_ends(values, indent, shift):
    items = [{"text": text} for text in ["x" * (65_536 - shift), *values]]
    rows, _ = read(json.dumps(items, indent=indent), ignore_extra=True)
    assert [row.cells for row in rows] == items


@pytest.mark.heavy
@pytest.mark.budgeted
def test_a_row_of_many_lines_is_refused_at_the_limit():
    content = gzip.compress(f"{HEAD}{PHONE},".encode() + b'"ab\n",' * 1_000_000, compresslevel=1)
    tracemalloc.start()
    try:
        message = refusal(content)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert message.startswith("list:2: the row has more than 1048576 characters")
    check_budget(peak, 25_000_000)


def test_thousands_of_empty_columns_are_read():
    assert texts(f"recipient{',' * 10_000}\n{PHONE}{',' * 10_000}\n") == {2: {"recipient": PHONE}}


@given(
    st.sampled_from([b"", b"[", b"[{", b"{", b"\xff\xfe", b"PK\3\4", b"\xd0\xcf\x11\xe0"]),
    st.binary(),
)
def test_any_bytes_are_read_or_refused(start, rest):
    try:
        read(start + rest)
    except InvalidInput as error:
        assert str(error).startswith("list:")
