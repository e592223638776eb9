"""What keeps a schedule from firing after a backup has brought it back.

The subject ``schedule-stop:HASH`` has the watermarks that the schedule of that name had when it was
``removed`` or ``paused``, in microseconds. An entry with a later watermark was added or resumed
since, so no clocks are compared.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime
from hashlib import blake2b
from typing import Final, Literal

from notify.core.directory.changes import SCHEDULE_STOPS
from notify.core.directory.tenant import Tenant
from notify.core.fields.email_fields import COPY_FIELDS
from notify.core.labels import InternalLabels
from notify.core.time.times import micros
from notify.core.workflows.broadcasts import without_people
from notify.formats.recipients import hash_recipient
from notify.formats.recipients.copies import without_copies
from notify.schedules.schedule import Schedule
from notify.schedules.storage.recipient_index import recipient_keys
from notify.stores.directory.changes import CHANGE_FUNCTIONS
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS

TENANT_DELETED: Final = "its tenant was deleted, so it is paused"
StopEvent = Literal["removed", "paused", "started"]

STOP_FUNCTIONS: Final = (
    CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + """
local function log_stop(argument)
  local event, subject, watermark = string.match(argument, '(%S+) (%S+) (%S+)')
  if not event then return end
  local site = string.sub(KEYS[1], 1, -#'beat::schedule' - 1)
  local fact = read_hash(site .. subject)
  if event ~= 'started' then
    fact[event], fact.kept_until = watermark, seconds_from_now(FACT_KEPT)
  elseif next(fact) then
    fact.paused = nil
    fact.removed = fact.removed and string.format('%.0f', math.min(fact.removed, watermark - 1))
  else
    return
  end
  log_fact(site .. 'consent:log', site .. subject, event, 'notify', fact)
end
"""
)
"""For scripts whose KEYS[1] is the sorted set of due entries."""


def stop_subject(name: str) -> str:
    return SCHEDULE_STOPS + blake2b(name.encode(errors="replace"), digest_size=16).hexdigest()


def stop_argument(event: StopEvent | None, name: str, watermark: datetime) -> str:
    """The argument of the Lua function ``log_stop``."""
    return f"{event} {stop_subject(name)} {micros(watermark)}" if event else ""


@dataclass(frozen=True, slots=True)
class Stops:
    """The ``subjects`` of some schedules by name, and when their recipients were ``erased``.

    ``tenants`` are those of the recurring ones, by id.
    """

    subjects: dict[str, Mapping[str, str]]
    erased: dict[str, datetime]
    tenants: dict[str, Tenant]

    def apply(self, schedule: Schedule, watermark: datetime) -> tuple[Schedule | None, str]:
        """Returns what remains of a schedule, and the reason if that is less than all of it."""
        fields, reason = self.subjects[schedule.name], ""
        covers = {event for event, at in fields.items() if micros(watermark) <= int(at)}
        own = self.erased.keys() & recipient_keys(schedule) if self.erased else ()
        if keys := [key for key in own if watermark <= self.erased[key]]:
            if is_only_to(schedule, keys):
                return None, "its recipient was erased"
            if others := without_recipients(schedule, keys):
                schedule, reason = others, "one of its recipients was erased, and is left out"
        if "removed" in covers:
            return None, "it was removed"
        if "paused" in covers and not schedule.paused:
            return schedule.evolve(paused=True), "it was paused, and is paused again"
        tenant = self.tenants.get(schedule.tenant or "")
        if tenant and tenant.deleted_at and schedule.origin != "once" and not schedule.paused:
            is_gone = tenant.deleted_since(watermark) or not tenant.stored
            if is_gone:
                return schedule.evolve(paused=True), TENANT_DELETED
        return schedule, reason


def is_only_to(schedule: Schedule, keys: Collection[str]) -> bool:
    """Whether erasing these hashes removes the schedule. One from a configuration file stays: it
    belongs to the file's author, and the next ``schedule apply`` would bring it back."""
    if schedule.recipient is None or schedule.origin == "file":
        return False
    if schedule.is_step and InternalLabels(schedule.labels).about in keys:
        return True
    # A broadcast's recipient is a placeholder.
    return (
        not schedule.broadcast
        and hash_recipient(schedule.channel or "", schedule.recipient) in keys
    )


def without_recipients(schedule: Schedule, keys: Collection[str]) -> Schedule | None:
    """Returns the schedule without these copies or listed people, if erasing removes any."""
    if schedule.broadcast:
        others = without_people(schedule.broadcast, keys)
        return None if others == schedule.broadcast else schedule.evolve(broadcast=others)
    if schedule.origin == "file" or not (schedule.cc or schedule.bcc):
        return None
    copies = {name: getattr(schedule, name) for name in COPY_FIELDS}
    kept = without_copies(copies, keys)
    changes = {name: tuple(kept.get(name, ())) for name in COPY_FIELDS}
    return None if changes == copies else schedule.evolve(**changes)
