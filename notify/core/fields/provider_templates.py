"""The fields with which a message to a phone names a template that is stored at its provider.

Aliyun, Tencent and WhatsApp send only templates that they have approved. These are unrelated to
Notify's own templates, which are rendered before a notification is published.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from notify.errors import InvalidNotification

PROVIDER_TEMPLATE_FIELDS: Final = ("provider_template", "provider_variables", "provider_language")
MAX_PROVIDER_VARIABLES: Final = 50
TEMPLATE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]{0,127}")
VARIABLE_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
LANGUAGE: Final = re.compile(r"[A-Za-z]{2,3}(?:[_-][A-Za-z0-9]{2,8}){0,2}")
_NUMBER: Final = re.compile(r"[0-9]+")
_UNSENDABLE: Final = re.compile(r"[\x00\ud800-\udfff]")


def read_provider_template(name: Any, variables: Any, language: Any) -> dict[str, Any]:
    """Returns the stored form of the three fields. Raises ``InvalidNotification``."""
    if isinstance(name, int) and not isinstance(name, bool):  # Tencent's ids are numbers
        name = str(name)
    if name is not None and not (isinstance(name, str) and TEMPLATE_NAME.fullmatch(name)):
        problem = "must be 1 to 128 letters, digits, '_', '.', ':' or '-'"
        raise InvalidNotification("provider_template", problem)
    if language is not None and not (isinstance(language, str) and LANGUAGE.fullmatch(language)):
        raise InvalidNotification("provider_language", "must be a language code, such as en_US")
    read = {
        "provider_template": name,
        "provider_variables": read_provider_variables(variables),
        "provider_language": language,
    }
    for field, value in read.items():
        if value and name is None:
            raise InvalidNotification(field, "needs provider_template")
    return read


def read_provider_variables(variables: Any) -> dict[str, str]:
    """Reads values by name, or a list of values, which get the names "1", "2" and so on.

    Numbered values are returned in order. Raises ``InvalidNotification``.
    """
    if variables is None:
        return {}
    if not isinstance(variables, Mapping | list | tuple):
        raise _invalid("must be an object or a list")
    if len(variables) > MAX_PROVIDER_VARIABLES:
        raise _invalid(f"must be at most {MAX_PROVIDER_VARIABLES} values")
    numbers = [str(number) for number in range(1, len(variables) + 1)]
    if not isinstance(variables, Mapping):
        variables = dict(zip(numbers, variables, strict=True))
    elif variables.keys() == set(numbers):
        variables = {number: variables[number] for number in numbers}
    elif any(isinstance(name, str) and _NUMBER.fullmatch(name) for name in variables):
        raise _invalid("must all have names, or be numbered from 1 without a gap")
    elif not all(isinstance(name, str) and VARIABLE_NAME.fullmatch(name) for name in variables):
        raise _invalid("a name must be 1 to 64 letters, digits or '_', and not begin with a digit")
    return {name: _read_value(name, value) for name, value in variables.items()}


def is_numbered(variables: Mapping[str, str]) -> bool:
    """Whether variables in their stored form have numbers instead of names."""
    return "1" in variables


def _read_value(name: str, value: Any) -> str:
    # A fraction is refused, because its text would depend on how the caller's JSON was written.
    if isinstance(value, bool) or not isinstance(value, str | int):
        raise _invalid(f"{name} must be text or a whole number")
    if _UNSENDABLE.search(str(value)):
        raise _invalid(f"{name} must not contain NUL or an unpaired surrogate")
    return str(value)


def _invalid(problem: str) -> InvalidNotification:
    return InvalidNotification("provider_variables", problem)
