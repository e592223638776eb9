"""Reads the cells of one sheet of an Excel or OpenDocument workbook."""

import io
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, BinaryIO, Final
from zipfile import ZipFile

from python_calamine import CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from notify.errors import InvalidInput, NotifyError
from notify.formats.tables.damage import LOST_DIGITS, Unreadable
from notify.formats.tables.grid import GridLine, find_header
from notify.formats.tables.headings import Columns, shown_name
from notify.formats.tables.rows import Layout
from notify.formats.tables.survey import (
    ODS_PART,
    XLSX_PART,
    Survey,
    TooLarge,
    check_unpacked,
    survey_ods,
    survey_xls,
    survey_xlsx,
)

# Spreadsheets keep 15 digits of a number, and replace the others with zeros.
_EXACT_BELOW: Final = 10**15
_ENCRYPTED_XLSX: Final = "EncryptedPackage".encode("utf-16-le")
_PROTECTED: Final = "is protected by a password; save a copy without one"


def sheet_lines(
    file: BinaryIO, name: str, sheet: str, columns: Columns, layout: Layout
) -> Iterator[GridLine]:
    """Yields every row of the sheet. If none is named, the only visible one with a header is read.

    Raises ``InvalidInput``.
    """
    with _translate_errors(name):
        survey = _survey(file, name)
        file.seek(0)
        with CalamineWorkbook.from_filelike(file) as book:
            layout.sheet = (
                _named_sheet(book, name, sheet)
                if sheet
                else _only_list(book, name, columns, survey)
            )
            yield from _lines(book, layout.sheet, survey)


def _survey(file: BinaryIO, name: str) -> Survey:
    check_unpacked(file.seek(0, io.SEEK_END))
    file.seek(0)
    if file.read(2) != b"PK":
        file.seek(0)
        content = file.read()
        if _ENCRYPTED_XLSX in content:
            raise InvalidInput(f"{name}: {_PROTECTED}")
        return survey_xls(content)
    with ZipFile(file) as archive:
        check_unpacked(sum(part.file_size for part in archive.infolist()))
        parts = archive.namelist()
        if XLSX_PART in parts:
            return survey_xlsx(archive)
        if "mimetype" in parts and b"spreadsheet" in archive.read("mimetype"):
            is_encrypted = ODS_PART not in parts or b"encryption-data" in archive.read(
                "META-INF/manifest.xml"
            )
            if is_encrypted:
                raise InvalidInput(f"{name}: {_PROTECTED}")
            return survey_ods(archive)
    if "xl/workbook.bin" in parts:
        raise InvalidInput(f"{name}: is a binary Excel workbook (.xlsb); save it as .xlsx or CSV")
    raise InvalidInput(
        f"{name}: is a ZIP archive or a document, not a workbook;"
        " unpack it, or save the list as .xlsx or CSV"
    )


def _named_sheet(book: CalamineWorkbook, name: str, sheet: str) -> str:
    """Case and surrounding spaces do not matter. A number that names no sheet is a position."""
    names = book.sheet_names
    by_name = {str(position): each for position, each in enumerate(names, 1)}
    by_name |= {each.strip().casefold(): each for each in names}
    found = sheet if sheet in names else by_name.get(sheet.strip().casefold())
    if found is None:
        raise InvalidInput(f"{name}: has no sheet {shown_name(sheet)}; it has {_listed(names)}")
    return found


def _only_list(book: CalamineWorkbook, name: str, columns: Columns, survey: Survey) -> str:
    visible = [
        each.name
        for each in book.sheets_metadata
        if each.visible == SheetVisibleEnum.Visible and each.typ == SheetTypeEnum.WorkSheet
    ]
    if len(visible) == 1:
        return visible[0]
    lists = [sheet for sheet in visible if find_header(_lines(book, sheet, survey), columns)[0]]
    if len(lists) > 1:
        raise InvalidInput(
            f"{name}: has several sheets with recipients: {_listed(lists)}; choose one with --sheet"
        )
    if not lists:
        raise InvalidInput(
            f"{name}: no visible sheet has a column {columns.key!r}; give this name to the column"
            f" with {columns.key_holds}, or {columns.key_remedy()};"
            f" sheets: {_listed(book.sheet_names)}"
        )
    return lists[0]


def _listed(sheets: Sequence[str]) -> str:
    return ", ".join(map(shown_name, sheets))


def _lines(book: CalamineWorkbook, name: str, survey: Survey) -> Iterator[GridLine]:
    """Rows and columns keep the positions that a spreadsheet program shows."""
    sheet = book.get_sheet_by_name(name, load_merged_cells=False)
    if sheet.start is None or sheet.end is None:
        return
    # calamine's rows begin at the top, but at the first column that has a value.
    margin, rows = [""] * sheet.start[1], sheet.iter_rows()
    corrected = survey.corrected[name]
    height = max([sheet.end[0] + 1, *corrected])
    width = max([sheet.end[1] + 1, *(max(marked) for marked in corrected.values())])
    hidden = {
        row for rows in survey.hidden[name] for row in rows[: max(0, height + 1 - rows.start)]
    }
    for number in range(1, height + 1):
        cells = [*margin, *map(_exact, next(rows, ()))]
        cells += [""] * (width - len(cells))
        for column, cell in corrected.get(number, {}).items():
            cells[column - 1] = cell
        yield GridLine(number, cells, hidden=number in hidden)


def _exact(cell: Any) -> Any:
    is_rounded = isinstance(cell, int | float) and abs(cell) >= _EXACT_BELOW
    return Unreadable(LOST_DIGITS) if is_rounded else cell


@contextmanager
def _translate_errors(name: str) -> Iterator[None]:
    """The libraries raise many kinds of errors for a damaged file, and may quote its content."""
    try:
        yield
    except TooLarge as error:
        raise InvalidInput(f"{name}: {error}") from None
    except (NotifyError, MemoryError):
        raise
    except BaseException as error:
        # A panic in Rust arrives as a class that cannot be imported, and is no Exception.
        if not isinstance(error, Exception) and type(error).__name__ != "PanicException":
            raise
        if str(error) == "Workbook is encrypted":
            raise InvalidInput(f"{name}: {_PROTECTED}") from None
        raise InvalidInput(
            f"{name}: is a damaged workbook or another kind of Office file;"
            " open it in a spreadsheet program and save it as .xlsx or CSV"
        ) from error
