"""The ways in which a search's text can be meant, and why one cannot be understood. Pure."""

import re
from collections.abc import Iterable
from typing import Final

from notify.core.fields.recipient_syntax import person_id_problem, trim
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidInput, InvalidNotification
from notify.formats.recipients.pasted import (
    pasted_label,
    pasted_recipient,
    resembles_recipient,
    unwrapped,
    valid_pasted,
)

LABEL: Final = re.compile(r"([A-Za-z0-9][A-Za-z0-9_.-]*)=(.*)")
# What an id, a provider's id, a topic and a schedule's name consist of.
_WORD: Final = re.compile(r"[\w.:/+=~-]+")
_NATIONAL: Final = re.compile(r"(?!00)\(?\d(?:[\s()./-]{0,3}\d){6,14}")
_UNKNOWN: Final = (
    "is no phone number, address, id or label, and no tenant has this name. A person cannot be"
    " found by their name"
)


def readings(text: str) -> list[str]:
    """Returns the texts to search for, the most likely first.

    Labels, URLs and people's ids may really have the punctuation that a paste brings along.
    Providers' ids and dead letters' recipients may too, so the text as it is always counts.
    """
    text = trim(text)
    bare = unwrapped(text)
    if label := LABEL.fullmatch(pasted_label(bare)):
        found = [pasted_label(text), label[0], f"{label[1]}={unwrapped(label[2])}", text]
    elif names_a_person(bare):
        found = [text, bare, f"{PERSON}:{unwrapped(bare.partition(':')[2])}"]
    else:
        found = [text, bare] if "://" in bare else []
        found += [pasted_recipient(text), text]
    return [*dict.fromkeys(filter(None, found))] or [text]


def names_a_person(text: str) -> bool:
    return text.lower().startswith(f"{PERSON}:")


def may_be_national_number(text: str) -> bool:
    """Whether a text has the digits of a phone number, and nothing that marks a country code."""
    return _NATIONAL.fullmatch(text) is not None


def check_label_names(names: Iterable[str]) -> None:
    """Raises ``InvalidInput`` for a name that no notification can have."""
    if not all(LABEL.fullmatch(f"{each}=") for each in names):
        raise InvalidInput("must have a name of letters, digits, '_', '.' and '-'", field="label")


def check_understood(text: str, region: str | None, *, may_be_name: bool) -> None:
    """Raises ``InvalidInput`` unless "nothing was found" is a true answer for this text.

    The caller has found it to be no valid phone number.
    """
    bare, meant, problem = unwrapped(text), pasted_recipient(text), None
    if names_a_person(bare):
        problem = person_id_problem(trim(bare.partition(":")[2]))
    elif not LABEL.fullmatch(pasted_label(bare)):
        try:
            valid_pasted(meant, region)
        except InvalidNotification as error:
            if resembles_recipient(meant):
                problem = error.problem
            elif not (may_be_name or _WORD.fullmatch(meant)):
                problem = _UNKNOWN
    if problem:
        raise InvalidInput(problem, field="recipient")
