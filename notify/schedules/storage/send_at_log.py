"""Logs each waiting ``send_at`` as its entry is written; see ``core.lifecycle.logged_send_at``."""

import json
from typing import Final

from notify.config import Settings
from notify.core.directory.changes import SCHEDULE_STOPS
from notify.core.labels import SECRET_LABEL, has_internal_prefix, without_labels
from notify.core.lifecycle.logged_send_at import OF_REQUEST, SEND_ATS, LoggedSendAt, RequestIdentity
from notify.core.workflows.conditions import without_conditions
from notify.schedules.schedule import recorded_labels
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.storage.stops import stop_subject
from notify.stores.directory.cancellations import hashed_selector
from notify.stores.ledger.cancellations import selectors

MAX_LOG: Final = 100_000
"""Nothing is added to a change log of this length, so that it cannot fill Redis."""

SEND_AT_FUNCTIONS: Final = f"""
local function log_send_at(argument)
  local action, subject, json = string.match(argument, '^(%S+) (%S+) (.*)')
  if not action then return end
  local site = string.sub(KEYS[1], 1, -#'beat::schedule' - 1)
  local log = site .. 'consent:log'
  redis.call('DEL', site .. subject) -- Release 0.8 restores it.
  if redis.call('XLEN', log) >= {MAX_LOG} then return end
  log_change(log, site .. subject, action, 'notify', action == 'accepted' and 'replace' or 'forget',
    cjson.decode(json), action == 'edited' and {{'{OF_REQUEST}'}} or nil)
end
"""
"""For scripts whose KEYS[1] is the sorted set of due entries. They need ``CHANGE_FUNCTIONS``."""


def send_at_subject(id: str) -> str:
    return SEND_ATS + stop_subject(id).removeprefix(SCHEDULE_STOPS)


def is_send_at(entry: Entry) -> bool:
    schedule = entry.schedule
    return schedule is not None and schedule.origin == "once" and not schedule.for_many


def ended_argument(id: str) -> str:
    """The argument of the Lua function ``log_send_at`` that deletes the subject."""
    return f"ended {send_at_subject(id)} {{}}"


def stored_argument(entry: Entry, request: RequestIdentity | None, settings: Settings) -> str:
    """The argument of ``log_send_at`` for a new ``request``, or without one for an edit."""
    schedule = entry.schedule
    if schedule is None or schedule.at is None:
        return ""
    labels, key = recorded_labels(schedule, schedule.at), recipient_key(schedule)
    own = selectors(entry.name, schedule.template, labels, key)
    labels = without_labels(without_conditions(labels), SECRET_LABEL)
    logged = LoggedSendAt(
        id=entry.name,
        at=schedule.at,
        accepted_at=entry.position.watermark,
        kept_until=int(schedule.at.timestamp() + settings.retention(schedule.channel)),
        channel=schedule.channel or "",
        priority=schedule.priority,
        template=schedule.template,
        callback=schedule.callback,
        recipient_key=key,
        selectors=[*map(hashed_selector, dict.fromkeys(own))],
        labels={name: value for name, value in labels.items() if has_internal_prefix(name)},
        request=request,
    )
    action = "accepted" if request else "edited"
    return f"{action} {send_at_subject(entry.name)} {json.dumps(logged.to_fields())}"
