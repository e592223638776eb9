"""Validates the ``name`` and ``properties`` of a person or a tenant (a customer organization).

Properties are a few small custom values, such as ``{"plan": "pro"}``, which templates print and the
conditions of workflows test. They are untrusted and may be personal, so errors name the field and
never quote a value.
"""

import math
import re
from collections.abc import Mapping
from typing import Any, Final, TypeAlias

from notify.core.fields.email_fields import MAX_NAME, has_unsafe_characters
from notify.core.text.truth_words import may_be_name, truth_of
from notify.errors import InvalidNotification

MAX_PROPERTIES: Final = 20
MAX_PROPERTY_LENGTH: Final = 256
TOO_MANY_PROPERTIES: Final = f"must be at most {MAX_PROPERTIES} names with values"
PropertyValue: TypeAlias = str | int | float | bool

PROPERTY_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,39}")
MAX_PROPERTY_NUMBER: Final = 10**15
_FULL_WIDTH: Final = str.maketrans("\uff10\uff0e\uff0c", "0.,")
_WHOLE_ZERO: Final = re.compile("[-+\u2212]?0")
# Matches a zero with decimals, or with an exponent as databases and spreadsheets write it: 0E-8 and
# 0.00E+00.
_DECIMAL_ZERO: Final = re.compile("[-+\u2212]?(?:0?[.,]0+|0)(?:[eE][-+][0-9]+)?")
# Texts that may mean false or zero. They cause a warning, and are not converted: "no" is also the
# code for Norwegian, "f" a sex or a grade, and "0 %" needs its unit when it is printed.
_MAY_MEAN_FALSE: Final = re.compile(
    r"(?i:no|n|f|off|nein|non|nee|não)"
    r"|(?:[A-Z]{3}\s|R(?=\$))?\W*0(?:[.,]0+)?\W*(?:\s[^\W\d]{2,3}\.?)?"
)


def read_name(name: Any) -> str | None:
    """Validates and returns the name of a person or a tenant.

    Returns None for an empty name. Raises ``InvalidNotification``.
    """
    if name is None:
        return None
    if not isinstance(name, str):
        raise InvalidNotification("name", "must be text")
    return _read_text("name", name, MAX_NAME) or None


def read_properties(properties: Any) -> dict[str, PropertyValue | None]:
    """Validates and returns the properties of a person or a tenant.

    An empty value becomes None. Raises ``InvalidNotification``.
    """
    if not isinstance(properties, Mapping):
        raise InvalidNotification("properties", 'must be an object such as {"plan": "pro"}')
    # Allow twice the limit, because one request may remove every property and add as many new ones.
    if len(properties) > 2 * MAX_PROPERTIES:
        raise InvalidNotification("properties", TOO_MANY_PROPERTIES)
    read = {}
    for name, value in properties.items():
        if not isinstance(name, str) or not PROPERTY_NAME.fullmatch(name):
            problem = (
                "a name must be 1 to 40 lower-case letters, digits or '_', beginning with a letter"
            )
            raise InvalidNotification("properties", problem)
        read[name] = _read_value(f"properties.{name}", value)
    if sum(value is not None for value in read.values()) > MAX_PROPERTIES:
        raise InvalidNotification("properties", TOO_MANY_PROPERTIES)
    return read


def property_from_text(text: str) -> PropertyValue:
    """Converts a property's text to a boolean or to zero, if the text spells such a value.

    CSV and the command line have no types, and any text would be true in a condition. Other numbers
    stay text, because they may be postcodes or ids.
    """
    word = text.strip().translate(_FULL_WIDTH)
    if _WHOLE_ZERO.fullmatch(word):
        return 0
    if _DECIMAL_ZERO.fullmatch(word):
        return 0.0
    # ``truth`` is None unless the word means true or false. A word that is more likely a name, such
    # as "Vero" (Italian for true), stays text.
    truth = truth_of(word)
    return text if truth is None or may_be_name(word) else truth


def property_warnings(properties: Mapping[str, Any]) -> list[str]:
    """A warning for each property whose text may have been meant as false."""
    return [
        f"the property {name} has a text such as no, f, off or $0.00, which is true in a"
        " condition; write false or 0 if you mean that"
        for name, value in properties.items()
        if isinstance(value, str) and _may_mean_false(value.strip()[:MAX_PROPERTY_LENGTH])
    ]


def _may_mean_false(text: str) -> bool:
    return truth_of(text) is False or _MAY_MEAN_FALSE.fullmatch(text) is not None


def _read_value(field: str, value: Any) -> PropertyValue | None:
    if isinstance(value, str):
        return _read_text(field, value, MAX_PROPERTY_LENGTH) or None
    if value is None or isinstance(value, bool):
        return value
    if not isinstance(value, int | float):
        raise InvalidNotification(field, "must be text, a number, true or false")
    if abs(value) > MAX_PROPERTY_NUMBER or not math.isfinite(value):
        raise InvalidNotification(
            field, f"must be between -{MAX_PROPERTY_NUMBER} and {MAX_PROPERTY_NUMBER}"
        )
    return value


def _read_text(field: str, text: str, limit: int) -> str:
    if len(text) > limit:
        raise InvalidNotification(field, f"must have at most {limit} characters")
    # Allow direction marks: names in right-to-left scripts often have them, and they are harmless.
    if has_unsafe_characters(re.sub("[\u061c\u200e\u200f]", "", text)):
        raise InvalidNotification(field, "must not contain control characters or line breaks")
    return text.strip()
