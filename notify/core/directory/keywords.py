"""Recognizes keywords in a person's reply to an SMS or a chat message.

A stop word, such as STOP, opts the person out, and a start word opts them in again. People rarely
send the bare word, so "Stop texting me please" counts too, while "Stop by tomorrow" does not.
``is_answer`` does the same for the words that answer a question, such as YES.
"""

import re
import unicodedata
from collections.abc import Collection
from typing import Final

from notify.core.text.normal_forms import normalized

# These stop words count only as the whole reply. "Please cancel" is more likely about an
# appointment than about all SMS.
_ONLY_ALONE: Final = ("CANCEL", "END")
# These words do not count as keywords on a button. The sender chooses a button's label, so they
# answer the message's question: "Cancel" a visit, "Revoke" a login, or "Start" a survey.
_NOT_ON_BUTTONS: Final = (*_ONLY_ALONE, "QUIT", "REVOKE", "START")
_COURTESY: Final = (
    *("PLEASE", "PLS", "PLZ", "KINDLY", "SORRY", "HI", "HELLO", "CHEERS"),
    *("THANKS", "THANK YOU", "THANK U", "THANKYOU", "THX", "MANY THANKS", "THANKS A LOT"),
    *("THANK YOU VERY MUCH", "THANK YOU SO MUCH", "MERCI", "SVP", "S IL VOUS PLAIT"),
)
_COURTESY_IN_ANSWERS: Final = (
    *(
        "BITTE",
        "DANKE",
        "VIELEN DANK",
        "DANKE SCHON",
        "GERNE",
        "HALLO",
        "BONJOUR",
        "MERCI BEAUCOUP",
    ),
    *("GRACIAS", "MUCHAS GRACIAS", "POR FAVOR", "HOLA", "GRAZIE", "PER FAVORE", "CIAO"),
    *("OBRIGADO", "OBRIGADA", "BEDANKT", "DANK JE", "DANK U", "GRAAG"),
)
# Words that may qualify an answer, as in "Yes -- Maybe". After a dash they are not taken for a
# signature, as the name in "Yes -- Anna" is.
_RESERVATIONS: Final = frozenset(
    (
        *("NO", "NOT", "CANNOT", "BUT", "MAYBE", "PROBABLY", "LATE", "LATER", "TOMORROW"),
        *("CANCEL", "RESCHEDULE", "CHANGE", "WRONG", "NEIN", "NON", "VIELLEICHT"),
        *("YES", "JA", "OUI", "SI"),
    )
)
_QUESTION_MARKS: Final = "?¿？؟⁇⁈⁉‽"
_FROWN: Final = re.compile(r":'?-?\(")
_APPROVING: Final = "👍👌✅✔☑🙏🙂😊☺😀😃❤♥"
# Words that may accompany a stop word, as in "Stop texting me".
_COMPLEMENTS: Final = (
    *("ME", "NOW", "TEXTING", "MESSAGING", "CONTACTING", "SENDING", "THIS NUMBER"),
    *("TEXTS", "MESSAGES", "THESE TEXTS", "THESE MESSAGES"),
)
# Phones turn two hyphens into an em dash.
_SIGNATURE: Final = re.compile(r"--|\u2014|\bsent\s+from\b", re.IGNORECASE)


def keyword_form(text: str) -> str:
    """Returns a text as keywords are compared: its words in capitals, without accents.

    Punctuation and symbols separate words, unless the text has nothing else.
    """
    letters = (
        each if unicodedata.category(each)[0] in "LMN" else " "
        for each in normalized("NFKD", text)
        if not "\u0300" <= each <= "\u036f" and not "\ufe00" <= each <= "\ufe0f"
    )
    words = normalized("NFC", "".join(letters)).split() or text.split()
    return " ".join(words).upper()


def find_keyword(
    text: str, stop_words: Collection[str], start_words: Collection[str]
) -> str | None:
    """Returns the keyword that a reply stands for. Both lists are in ``keyword_form``.

    A start word counts only alone. A stop word also counts if the rest is courtesy, repetition, a
    complement such as "texting me", or a signature.
    """
    whole = keyword_form(text)
    if whole in stop_words or whole in start_words:
        return whole
    unsigned = keyword_form(_SIGNATURE.split(text, maxsplit=1)[0])
    return _stop_word_in(unsigned, stop_words) or _stop_word_in(whole, stop_words)


def find_button_keyword(
    label: str, stop_words: Collection[str], start_words: Collection[str]
) -> str | None:
    """Like ``find_keyword``, for the label of a button that the person has tapped."""
    stops, starts = ({*words}.difference(_NOT_ON_BUTTONS) for words in (stop_words, start_words))
    return find_keyword(label, stops, starts)


def is_answer(text: str, words: Collection[str]) -> bool:
    """Whether a reply says one of these words, and casts no doubt on it.

    Like a stop word, it may come with courtesy, repetition or a signature. A question mark or a
    symbol that is not known to approve is doubt.
    """
    if text.strip().upper() in words:  # such as a word that is an emoji
        return True
    if any(map(_casts_doubt, text)) or _FROWN.search(text):
        return False
    forms = [keyword_form(text)]
    # Also try the reply without its signature. One that begins with "sent from" is always dropped.
    # The text after a dash may qualify the answer, so it is dropped only if it is a name.
    if (start := _SIGNATURE.search(text)) and (
        start[0][0].isalpha() or _is_name(text[start.end() :])
    ):
        forms.append(keyword_form(text[: start.start()]))
    known = {*words, *_COURTESY, *_COURTESY_IN_ANSWERS}
    return any(each in words for form in forms for each in _phrases(form, known))


def _is_name(text: str) -> bool:
    return text.istitle() and _RESERVATIONS.isdisjoint(keyword_form(text).split())


def _casts_doubt(character: str) -> bool:
    is_symbol = unicodedata.category(character) == "So"
    return character in _QUESTION_MARKS or (is_symbol and character not in _APPROVING)


def _phrases(words: str, known: Collection[str]) -> list[str]:
    """Splits a text into known phrases. Returns an empty list if it contains anything else."""
    longest_first = "|".join(map(re.escape, sorted(known, key=len, reverse=True)))
    phrases: list[str] = re.findall(rf"(?:{longest_first})(?!\S)|\S+", words)
    return phrases if all(each in known for each in phrases) else []


def _stop_word_in(words: str, stop_words: Collection[str]) -> str | None:
    phrases = _phrases(words, {*stop_words, *_COURTESY, *_COMPLEMENTS})
    return next((each for each in phrases if each in stop_words and each not in _ONLY_ALONE), None)
