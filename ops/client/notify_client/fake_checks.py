"""The API's rules for input that depend on no configuration, for ``FakeClient`` and the outbox.

Functions raise ``InvalidRequest``. The contract suite keeps them in step with the API.
"""

import json
import re
from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Any, Final

from notify_client.errors import InvalidRequest
from notify_client.sequences import SequenceFields

_BREAKS_LINE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
_FIRST: Final = "beginning with a letter or digit"
_TYPE_RULE: Final = "1 to 128 letters, digits, '_', '.' or '-', not beginning with '.' or '-'"
_TYPE: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_RESERVED_LABEL: Final = (
    r"batch|replay|schedule|planned|callback"
    r"|notify\.(batch|run|person|until|application|tenant|broadcast|reply_from|resend_of"
    r"|required_always|replanned|sequence|about)"
)
_RESERVED_HEADER: Final = (
    "(webhook|content|proxy)-.*|accept(-encoding)?|connection|expect|host|http2-settings|te"
    "|idempotency-key|keep-alive|trace(parent|state)|trailer|transfer-encoding|upgrade|user-agent"
)
EMAIL_HEADER: Final = (
    "(?i)x-[a-z0-9][a-z0-9_-]{0,61}|in-reply-to|references|thread-(index|topic)|list-id"
    "|importance|priority|sensitivity|precedence"
)
_EMAIL_HEADER_RULE: Final = (
    "X- followed by at most 62 letters, digits, '-' or '_', or one of In-Reply-To, References,"
    " Thread-Index, Thread-Topic, List-Id, Importance, Priority, Sensitivity and Precedence"
)
ACKNOWLEDGE_VARIABLES: Final = ("acknowledge_url", "acknowledge_code")
"""Notify sets these for the steps of a sequence."""
_CHATS: Final = "discord|google-chat|mattermost|slack|teams"
# Without a template, a channel needs one field of each group.
_REQUIRED: Final[Mapping[str, list[list[str]]]] = {
    "sms": [["body", "provider_template"]],
    "whatsapp": [["body", "provider_template"]],
    "email": [["subject"], ["body", "html"]],
    "inbox": [["body"]],
    "person": [["template"]],
}


def require(holds: object, field: str, problem: str) -> None:
    if not holds:
        raise InvalidRequest(f"{field}: {problem}", type="invalid", fields={field: problem})


def check_fields(given: Mapping[str, Any], known: Collection[str]) -> None:
    if unknown := {name: "is not a field" for name in given if name not in known}:
        raise InvalidRequest(f"Unknown: {sorted(unknown)}", type="invalid", fields=unknown)


def check_notification(new: Mapping[str, Any], full_id: str) -> None:
    for name in ("channel", "recipient"):
        require(new.get(name), name, "is required")
    channel = new["channel"]
    require(isinstance(channel, str), "channel", "must be text")
    _check_request(new, full_id, *((110, 16) if channel == "person" else (128, 20)))
    if new.get("template"):
        for name in ("subject", "body", "html", "link", "data"):
            require(new.get(name) is None, name, "comes from the template")
        return
    for group in _REQUIRED.get(channel, ()):
        require(any(map(new.get, group)), group[0], f"is required for {channel}")
    require(not new.get("variables"), "variables", "need a template")


def check_broadcast(new: Mapping[str, Any], full_id: str) -> None:
    _check_request(new, full_id, 80, 16)
    require(new["topics"] or new["people"], "topics", "or people must name somebody")
    for name, limit in (("topics", 100), ("people", 1000), ("exclude", 1000)):
        require(len(new[name]) <= limit, name, f"must be at most {limit}")
    for each in new["topics"]:
        check_topic(each, "topics")


def check_sequence(new: Mapping[str, Any], full_id: str) -> None:
    check_fields(new, {"sequence", "person", "variables", *SequenceFields.__annotations__})
    _check_request(new, full_id, 108, 11)  # A step's id is at least two characters longer.
    rule = f"1 to 64 lower-case letters, digits, '_' or '-', {_FIRST}"
    _match("sequence", "[a-z0-9][a-z0-9_-]{0,63}", new["sequence"] or "", rule)
    require(isinstance(new["variables"], dict), "variables", "must be an object")
    for name in ACKNOWLEDGE_VARIABLES:
        require(name not in new["variables"], f"variables/{name}", "is set by Notify")
    for name in _table(new, "roles", 20):
        rule = "1 to 32 lower-case letters, digits, '_' or '-', beginning with a letter"
        _match_name("roles", "[a-z][a-z0-9_-]{0,31}", name, rule)


def check_event(new: Mapping[str, Any], full_id: str) -> None:
    _check_request(new, full_id, 80, 16)
    _match("type", _TYPE, new["type"] or "", _TYPE_RULE)
    require(isinstance(new["data"], dict), "data", "must be an object")
    text = json.dumps(new["data"], ensure_ascii=False, separators=(",", ":"))
    require(len(text.encode(errors="replace")) < 131_072, "data", "makes the event too large")


def check_label(name: str, value: Any) -> None:
    rule = f"1 to 64 letters, digits, '_', '.' or '-', {_FIRST}"
    _match_name("labels", "[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", name, rule)
    require(not re.fullmatch(_RESERVED_LABEL, name), "labels", f"{name} is set by Notify")
    is_number = type(value) in (int, float)
    require(is_number or isinstance(value, str), "labels", f"{name} must be text or a number")
    _check_line("labels", str(value), 256, f"{name} ")


def check_topic(name: Any, field: str = "topic") -> None:
    rule = f"1 to 128 letters, digits or signs out of _.:@=+~-, {_FIRST}"
    _match_name(field, r"[A-Za-z0-9][A-Za-z0-9_.:@=+~-]{0,127}", name, rule)


def check_tenant_id(id: str | None, field: str) -> None:
    rule = f"1 to 64 letters, digits, '_', '.' or '-', {_FIRST}"
    _match(field, r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", id, rule)


def check_profile(fields: Mapping[str, Any]) -> None:
    """For a person's or a tenant's fields."""
    if (name := fields.get("name")) is not None:
        require(isinstance(name, str), "name", "must be text")
        _check_line("name", name, 128)
    _match("color", "|#([0-9a-fA-F]{3}){1,2}", fields.get("color"), "a color such as #3049bd")
    _match("logo_url", "|https://[A-Za-z0-9.:-]+/[!-~]*", fields.get("logo_url"), "an https URL")
    properties = _table(fields, "properties", 40)
    for name, value in properties.items():
        rule = "1 to 40 lower-case letters, digits or '_', beginning with a letter"
        _match_name("properties", "[a-z][a-z0-9_]{0,39}", name, rule)
        if value is not None and not isinstance(value, int | float):
            field = f"properties/{name}"
            require(isinstance(value, str), field, "must be text, a number, true or false")
            _check_line(field, value, 256)
    count = sum(value not in (None, "") for value in properties.values())
    require(count <= 20, "properties", "must be at most 20 names with values")


def check_endpoint(fields: Mapping[str, Any]) -> None:
    """For a new endpoint, a change or a rotation."""
    rule = f"1 to 40 letters, digits, '_' or '-', {_FIRST}"
    _match("id", "[A-Za-z0-9][A-Za-z0-9_-]{0,39}", fields.get("id"), rule)
    _match("url", r"(?i)\s*https?://\S+\s*", fields.get("url"), "an http or https URL")
    _match("profile", _CHATS, fields.get("profile"), f"one of {_CHATS.replace('|', ', ')}")
    rule = "24 to 64 bytes in base64, with or without whsec_ in front"
    _match("secret", "(whsec_)?[A-Za-z0-9+/]{32,86}={0,2}", fields.get("secret"), rule)
    require(not (fields.get("profile") and fields.get("secret")), "secret", "is not used by a chat")
    codes = fields.get("success_codes") or []
    is_valid = isinstance(codes, list) and all(each in (302, 303) for each in codes)
    require(is_valid, "success_codes", "must be a list of the statuses 302 and 303")
    require(not (fields.get("profile") and codes), "success_codes", "is not used by a chat")
    events = fields.get("events") or ()
    require(len(events) <= 100, "events", "must be at most 100 types")
    for number, each in enumerate(events):
        rule = "an event's type such as order.paid, a prefix such as order.*, or *"
        _match(f"events/{number}", rf"\*|{_TYPE}((?<=\.)\*)?", each or "", rule)
    headers, seen = _table(fields, "headers", 10), set()
    for name, value in headers.items():
        field, folded = f"headers/{name}", name.lower().replace("_", "-")
        rule = f"1 to 64 letters, digits, '_', '.' or '-', {_FIRST}"
        _match_name("headers", "[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", name, rule)
        require(not re.fullmatch(_RESERVED_HEADER, folded), field, "is reserved for Notify")
        require(folded not in seen, field, "is given twice")
        rule = "printable ASCII, without a space at either end"
        _match(field, "[!-~]([ -~]*[!-~])?", value or "", rule)
        seen.add(folded)
    size = sum(len(name + value) for name, value in headers.items())
    require(size <= 8192, "headers", "must be at most 8192 bytes in all")


def _check_request(new: Mapping[str, Any], full_id: str, max_id: int, max_labels: int) -> None:
    _match("id", "[A-Za-z0-9_:-]+", new["id"], "one or more letters, digits, '_', ':' or '-'")
    require(len(full_id) <= max_id, "id", f"must be at most {max_id} characters with its prefix")
    _match("priority", "urgent|normal|bulk", new.get("priority"), "urgent, normal or bulk")
    for name, value in _table(new, "labels", max_labels).items():
        check_label(name, value)
    for name in _table(new, "headers", 20):
        _match_name("headers", EMAIL_HEADER, name, _EMAIL_HEADER_RULE)
    for name in ("send_at", "expires_at"):
        if new.get(name) is not None and not new.get("zone"):
            require(_has_offset(new[name]), name, "must be a time with a UTC offset")


def _has_offset(time: Any) -> bool:
    try:
        return datetime.fromisoformat(time).tzinfo is not None
    except (TypeError, ValueError):
        return False


def _table(fields: Mapping[str, Any], name: str, limit: int) -> Mapping[str, Any]:
    table = fields.get(name) or {}
    require(
        isinstance(table, dict) and len(table) <= limit, name, f"must map at most {limit} names"
    )
    return table


def _check_line(field: str, text: str, limit: int, item: str = "") -> None:
    require(len(text) <= limit, field, f"{item}must have at most {limit} characters")
    problem = f"{item}must not contain control characters or line breaks"
    require(not _BREAKS_LINE.search(text), field, problem)
    require(not _SURROGATE.search(text), field, f"{item}contains an unpaired surrogate")


def _match(field: str, pattern: str, value: Any, rule: str) -> None:
    """None passes, as a field that was not given. ``rule`` is the pattern in words."""
    fits = value is None or (isinstance(value, str) and re.fullmatch(pattern, value))
    require(fits, field, f"must be {rule}")


def _match_name(field: str, pattern: str, name: Any, rule: str) -> None:
    """Like ``_match``, for one of several names. Unlike a value, the error quotes it."""
    if not (isinstance(name, str) and re.fullmatch(pattern, name)):
        require(False, field, f"the name {repr(name)[:80]} must be {rule}")
