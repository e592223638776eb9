"""Validates and normalises a person's addresses, language, time zone and quiet hours.

These fields arrive as user input in two places: when a person is stored, and in the field ``to`` of
a request to send to a person, where they override the stored values for that request. Both use
``read_to``.
"""

from collections.abc import Mapping
from typing import Any

from notify.config.languages import read_language
from notify.config.zonenames import zone
from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.person import check_to
from notify.core.directory.quiet_hours import parse_quiet_hours, size_problem
from notify.core.fields.recipient_syntax import trim
from notify.core.placeholders import url_reserved_for
from notify.errors import InvalidNotification
from notify.formats.recipients import canonical, read_recipient


def read_to(to: Any, region: str | None, prefix: str = "to.") -> dict[str, Any]:
    """Normalises and checks a person's fields, and returns the non-empty fields as plain JSON.

    ``region`` is assumed for a phone number without a country code. Raises ``InvalidNotification``
    with ``prefix`` before the field's name, as in "to.email".
    """
    if not isinstance(to, Mapping):
        return check_to(to, prefix)
    read = {}
    for name, value in to.items():
        try:
            read[name] = _read_value(name, value, region)
        except InvalidNotification as error:
            raise InvalidNotification(prefix + name, error.problem) from None
        except ValueError as error:
            raise InvalidNotification(prefix + name, str(error)) from None
    return check_to(read, prefix)


def _read_value(name: str, value: Any, region: str | None) -> Any:
    """Normalises the value of a person's field.

    A value of the wrong type, or of an unknown field, is left for ``check_to`` to refuse.
    """
    if name == "quiet" and value:
        if problem := size_problem(value):
            raise ValueError(problem)
        return parse_quiet_hours(value)
    if name == "push" and isinstance(value, list | tuple):
        return [_read_text(name, each, region) for each in value]
    return _read_text(name, value, region)


def _read_text(name: str, value: Any, region: str | None) -> Any:
    if not isinstance(value, str):
        return value
    if not (text := trim(value)):
        return ""
    if name == "language":
        return read_language(text)
    if name == "zone":
        return zone(text).key
    if name not in (*ADDRESS_CHANNELS, "push"):
        return text
    if "***" in text:
        raise ValueError("is masked; give it in full")
    recipient = read_recipient(name, text, region)
    # Refuse the URLs that stand for applications' callbacks and tenants' endpoints. Otherwise, one
    # application could cause failed sends to another's callback, and so get that callback put on
    # the suppression list (the recipients that are no longer sent to).
    if name == "webhook" and (use := url_reserved_for(canonical(name, recipient))):
        raise ValueError(f"is reserved for {use}")
    return recipient
