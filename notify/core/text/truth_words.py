"""Recognizes TRUE and FALSE in a CSV file, in the languages in which spreadsheets write them.

A German spreadsheet, for example, exports its booleans as WAHR and FALSCH.
"""

from typing import Final

_PAIRS: Final = """
true false  wahr falsch  vrai faux  verdadero falso  verdadeiro falso  vero falso  waar onwaar
sant falskt  sand falsk  sann usann  tosi epätosi  prawda fałsz  pravda nepravda  igaz hamis
doğru yanliş  истина ложь
"""
_WORDS: Final = {word.upper(): n % 2 == 0 for n, word in enumerate(_PAIRS.split())}
# These are also names or ordinary words in other languages.
_ALSO_NAMES: Final = frozenset(("VERO", "SANT", "SAND", "SANN", "TOSI", "PRAVDA", "DOĞRU", "HAMIS"))


def truth_of(word: str) -> bool | None:
    """The value of a spreadsheet's word for TRUE or FALSE, in any case. None for other text."""
    return _WORDS.get(word.upper())


def may_be_name(word: str) -> bool:
    """Whether a word for TRUE or FALSE is more likely a name, like Vero.

    Spreadsheets write booleans in capitals, so VERO is not taken for a name.
    """
    return word.upper() in _ALSO_NAMES and not word.isupper()
