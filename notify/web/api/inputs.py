"""Field types that accept the ways in which different languages write the same value."""

import math
import re
from datetime import datetime
from typing import Annotated, Any, Final

from pydantic import (
    AfterValidator,
    AwareDatetime,
    BeforeValidator,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    WrapValidator,
)

from notify.core.channels import PERSON_ID, recipient_kind
from notify.core.directory.tenant import read_tenant_id
from notify.core.workflows.broadcasts import read_topic
from notify.errors import InvalidNotification

_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")


def read_row(item: Any) -> Any:
    """Returns a row of a batch or alert group. In a large body, this is when the row is parsed.

    Raises ``ProblemError`` if the row exceeds its limits.
    """
    return item() if callable(item) else item


def empty_as_map(value: Any) -> Any:
    """Go and Java write an empty map as ``null``, and PHP and Lua write it as ``[]``."""
    return {} if value is None or value == [] else value


def as_list(value: Any) -> Any:
    """Takes ``null``, or Lua's ``{}``, for an empty list, and one string for a list of one."""
    if value is None or value in ({}, ""):
        return []
    return [value] if isinstance(value, str) else value


def number_as_text(value: Any) -> Any:
    if type(value) is int or (isinstance(value, float) and math.isfinite(value)):
        return str(value)
    return value


def integer_as_text(value: Any) -> Any:
    """For ids. A float is refused, because it may have been rounded to another id."""
    return str(value) if type(value) is int else value


def _person_id_as_text(value: Any, info: ValidationInfo) -> Any:
    """A phone number is never an integer, because it would have lost its plus or its zero."""
    is_person = recipient_kind(info.data.get("channel", "")) is PERSON_ID
    return integer_as_text(value) if is_person else value


def _from_iso(value: Any) -> datetime:
    """pydantic would also take a day for its midnight, and guess the unit of a number."""
    try:
        if len(value) > len("2027-03-01"):
            return datetime.fromisoformat(value)
    except (TypeError, ValueError):
        pass
    raise ValueError("must be a date and time such as 2027-03-01T09:00:00Z")


def _time_or_date(value: Any, validate: ValidatorFunctionWrapHandler) -> Any:
    if isinstance(value, str) and _DATE.fullmatch(value):
        value += "T00:00:00Z"
    try:
        return validate(value)
    except ValueError:
        raise ValueError(
            "must be a date such as 2027-03-01, or a time with an offset such as"
            " 2027-03-01T09:00:00Z (write + as %2B in a URL)"
        ) from None


def _tenant_id(value: Any) -> str:
    try:
        return read_tenant_id(value)
    except InvalidNotification as error:
        raise ValueError(error.problem) from None


def _topic_name(value: str) -> str:
    try:
        return read_topic(value)
    except InvalidNotification as error:
        raise ValueError(error.problem) from None


TopicName = Annotated[str, AfterValidator(_topic_name)]
TenantId = Annotated[str, BeforeValidator(_tenant_id)]
RecipientText = Annotated[str, BeforeValidator(_person_id_as_text)]
"""It must follow the field ``channel``."""
IsoTime = Annotated[datetime, BeforeValidator(_from_iso)]
IsoTimeWithOffset = Annotated[AwareDatetime, BeforeValidator(_from_iso)]
TimeOrDate = Annotated[AwareDatetime, WrapValidator(_time_or_date)]
"""A date stands for its start in UTC."""
