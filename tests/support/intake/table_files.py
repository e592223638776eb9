"""Writes tables with libraries that we did not write, and reads them with ``Table``."""

import io
import zipfile
from tempfile import TemporaryFile

import openpyxl
import pytest
import xlwt

from notify.errors import InvalidInput
from notify.formats.tables import Columns, Table, cell_text, plain_name

NAMES = ("recipient", "text", "amount")
PHONE = "+491701234567"


def read(content, *, ignore_extra=False, **options):
    """Returns the rows and the layout of a table whose columns are ``NAMES``."""
    columns = Columns(
        name_of=lambda heading: name if (name := plain_name(heading)) in NAMES else None,
        key="recipient",
        known=", ".join(NAMES),
        ignore_extra=ignore_extra,
    )
    with TemporaryFile() as file:
        file.write(content.encode() if isinstance(content, str) else content)
        file.flush()
        table = Table(file, "list", columns, **options)
        return [*table.rows()], table.layout


def texts(content, **options):
    """Returns the cells of each row as text, by line. Every row must be valid."""
    rows, _ = read(content, **options)
    assert [row.problem for row in rows if row.problem] == []
    return {row.number: {k: cell_text(v) for k, v in row.cells.items()} for row in rows}


def problems(content, **options):
    rows, _ = read(content, **options)
    return [(row.number, row.column, row.problem) for row in rows if row.problem]


def refusal(content, **options):
    with pytest.raises(InvalidInput) as refused:
        read(content, **options)
    return str(refused.value)


def saved(book):
    file = io.BytesIO()
    book.save(file)
    return file.getvalue()


def workbook(**sheets):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    return book


def xlsx(rows):
    return saved(workbook(People=rows))


def xls(rows):
    book = xlwt.Workbook()
    sheet = book.add_sheet("People")
    for number, row in enumerate(rows):
        for column, cell in enumerate(row):
            if cell == "#REF!":
                sheet.row(number).set_cell_error(column, cell)
            elif cell is not None:
                sheet.write(number, column, cell)
    return saved(book)


def zipped(parts):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in parts.items():
            archive.writestr(name, content)
    return file.getvalue()


def unzipped(content):
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return {name: archive.read(name) for name in archive.namelist()}
