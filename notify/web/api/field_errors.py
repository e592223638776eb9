"""Describes validation errors in the terms of JSON, without quoting a value."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from notify.web.api.models import FieldError

# Any other name may be personal data that was sent as a key by mistake.
_FIELD_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,39}|[0-9]{1,3}")
_OBJECT: Final = "must be a JSON object"
_INTEGER: Final = "must be a whole number"
_BOOLEAN: Final = "must be true or false"
_TIME: Final = "must be a date and time such as 2027-03-01T09:00:00Z"
# By pydantic's error type. The placeholders are filled from the error's context.
_MESSAGES: Final = {
    "missing": "is required",
    "extra_forbidden": "is not a field of this request",
    "value_error": "{error}",
    "model_type": _OBJECT,
    "dict_type": _OBJECT,
    "list_type": "must be a JSON array",
    "too_short": "must not be empty",
    "too_long": "must have at most {max_length} items",
    "string_type": "must be a string",
    "string_unicode": "contains an unpaired surrogate",
    "string_pattern_mismatch": "must match the pattern {pattern}",
    "enum": "must be {expected}",
    "literal_error": "must be {expected}",
    "int_type": _INTEGER,
    "int_parsing": _INTEGER,
    "int_from_float": _INTEGER,
    "int_parsing_size": "is too large",
    "greater_than_equal": "must be at least {ge}",
    "less_than_equal": "must be at most {le}",
    "bool_type": _BOOLEAN,
    "bool_parsing": _BOOLEAN,
    "datetime_type": _TIME,
    "datetime_parsing": _TIME,
    "datetime_from_date_parsing": _TIME,
    "timezone_aware": "must have a UTC offset, such as Z or +01:00",
}


def describe_invalid(item: Mapping[str, Any]) -> str:
    """Returns our wording of one item of a pydantic ``ValidationError``."""
    return _MESSAGES.get(item["type"], "is not valid").format_map(item.get("ctx", {}))


def field_error(location: Sequence[str | int], detail: str) -> FieldError:
    """``location`` starts with "body", "query" or "path"."""
    source, *path = (str(part) for part in location if _FIELD_NAME.fullmatch(str(part)))
    if source == "body":
        return FieldError(pointer="/".join(["#", *path]), detail=detail)
    return FieldError(parameter=path[0] if path else source, detail=detail)
