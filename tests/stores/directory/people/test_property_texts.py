"""A property from a file or an option is false if its cell means zero or FALSE."""

import pytest

from notify.core.directory.properties import property_from_text, property_warnings
from notify.formats.tables.notation import Notation
from tests.support.cli.running import offline as offline

ZEROS = [
    "0",
    "-0",
    "0.0",
    "0.00",
    "0,00",
    "0,000",
    "-0.00",
    "\u22120,00",
    ".00",
    "0E-8",
    "0.00E+00",
]
FALSE = ["FALSE", "False", "FALSCH", "falsch", "FAUX", "FALSO", "ONWAAR", "FAŁSZ", "YANLIŞ", "ЛОЖЬ"]
TRUE = ["TRUE", "true", "WAHR", "Wahr", "VRAI", "VERDADERO", "VERO", "WAAR", "SANT", "ИСТИНА"]
DOUBTFUL = ["no", "NO", "n", "f", "F", "off", "Nein", "$0.00", "0,00 €", "0%", "EUR 0.00", "0 kr."]
TEXTS = ["1", "000", "00.00", "0.01", "10.00", "0.0.0", "0e8", "B0", "Vero", "sand", "yes", "pro"]


@pytest.mark.parametrize("text", [*ZEROS, "\uff10", "\uff10\uff0e\uff10\uff10"])
def test_every_zero_is_a_number(text):
    value = property_from_text(f" {text} ")
    assert value == 0 and not isinstance(value, bool)


@pytest.mark.parametrize("word", FALSE + TRUE)
def test_a_word_means_the_same_as_a_property_and_as_a_variable(word):
    assert property_from_text(word) is (word in TRUE)
    assert Notation().boolean(word) == str(word in TRUE).lower()


@pytest.mark.parametrize("text", DOUBTFUL + TEXTS)
def test_anything_else_stays_text(text):
    assert property_from_text(text) == text
    assert bool(property_warnings({"overdue": text})) == (text in DOUBTFUL)


def test_an_import_warns_once_of_each_doubtful_column(offline, tmp_path):
    file = tmp_path / "people.csv"
    file.write_text("id;property.overdue;property.due\nu1;f;0,00\nu2;no;FALSCH\nu3;t;1\n")
    ran = offline("person", "import", str(file))
    (line,) = (each for each in ran.err.splitlines() if "the property" in each)
    assert "overdue" in line and "(rows: 2)" in line
