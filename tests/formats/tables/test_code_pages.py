"""A table that is not in UTF-8 is read correctly, or its rows are refused with the remedy."""

import gzip
from itertools import combinations

import pytest

from tests.support.intake.table_files import PHONE, problems, read, texts

NAMES = {
    "cp1252": "Müller, Jörg, Weiß, Käthe, Schröder, Özil, Jürgen, Groß, Bäcker, Rüdiger",
    "cp1250": "Łukasz, Michał, Żaneta, Wójcik, Dąbrowski, Zieliński, Małgorzata, Jędrzej,"
    " Paweł, Bożena, Król, Kamiński, Woźniak, Żółć, Bąk, Sławomir, Stanisław, Śliwa, Kozłowski",
    "cp1254": "Ayşe, Yılmaz, Çağrı, İbrahim, Gül, Öztürk, Şahin, Doğan, Uludağ, Barış, Yıldız,"
    " Aydın, Kılıç, Tuğba, Yaşar, Işık, Oğuz, Fırat, Yıldırım, Erdoğan",
    "cp1251": "Иван, Ольга, Петрова, Сергей, Наталья, Смирнов",
}
# The detector prefers another encoding for each of these.
MISLEADING = "Hélène, Niccolò, Donà, Vajèn, Muñoz, François, Boldù, Borzomì"


def table(names, encoding):
    return "".join(["recipient;text\r\n", *(f"{PHONE};{each}\r\n" for each in names)]).encode(
        encoding
    )


@pytest.mark.parametrize("encoding", NAMES)
@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_excels_csv_needs_no_option(encoding, pack):
    names = NAMES[encoding].split(", ")
    rows, layout = read(pack(table(names, encoding)))
    assert ([row.cells.get("text") for row in rows], layout.detected_encoding) == (names, encoding)


@pytest.mark.parametrize(("encoding", "names"), [*NAMES.items(), ("cp1252", MISLEADING)])
def test_short_names_are_never_misread(encoding, names):
    for chosen in (each for size in (1, 2) for each in combinations(names.split(", "), size)):
        for row, name in zip(read(table(chosen, encoding))[0], chosen, strict=True):
            assert row.cells.get("text") == name or "--encoding" in row.problem


def test_an_unsure_detector_names_the_likely_encodings():
    content = table(["Ada", "Ayşe"], "cp1254")
    ((line, _, problem),) = problems(content)
    assert (line, problem.partition("; ")[0]) == (3, "is not UTF-8, and may be cp1252 or cp1254")
    assert texts(content, encoding="cp1254")[3]["text"] == "Ayşe"


@pytest.mark.parametrize("names", NAMES.values())
def test_utf_8_stays_utf_8(names):
    for name in names.split(", "):
        (row,), layout = read(table([name], "utf-8"))
        assert (row.cells["text"], layout.detected_encoding) == (name, "")


def test_a_file_that_is_partly_utf_8_is_not_read_in_another_encoding():
    content = table(NAMES["cp1252"].split(", "), "cp1252") + f"{PHONE};Köln".encode()
    *others, last = read(content)[0]
    assert last.cells["text"] == "Köln"
    assert all(row.problem.startswith("is not UTF-8; name the encoding") for row in others)


def test_a_letter_at_the_end_of_a_long_file_counts():
    names = [
        f"Müller{number:x}".translate(str.maketrans("0123456789", "ghijklmnop"))
        for number in range(15_000)
    ]
    last = read(table([*names, "Ayşe"], "cp1254"))[0][-1]
    assert last.cells.get("text") == "Ayşe" or "--encoding" in last.problem
