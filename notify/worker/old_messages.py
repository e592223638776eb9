"""Messages of release 0.1 that still wait in a work queue.

That release sent its own replays, schedule occurrences, reports and heartbeats through the
publishers' exchange. Any publisher can write such headers and ids, so they prove nothing. They only
tell what to look up, and a message counts as Notify's own if Redis has a trace of it. Every other
one is read as a publisher's.

Of a schedule that was changed or has ended, only the archive has a trace. Until ``notify prepare``
has copied that to Redis, such messages wait in a delay queue, marked to be checked again.
"""

import json
import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.core.lifecycle.heartbeats import HEARTBEAT, is_heartbeat
from notify.core.message import ATTEMPT, GENERATION, Envelope, decode, publishers_headers
from notify.stores.ledger import Ledger, LedgerEntry
from notify.stores.ledger.old_schedule_keys import BOOKKEEPING, PUBLISHED, has_signature, signature

# The ids that 0.1 gave its own notifications.
_OCCURRENCE: Final = re.compile(r"schedule:([a-z0-9_-]+):([0-9]{8}T[0-9]{6})(?:_[0-9]{6})?Z")
_ROW: Final = re.compile(r"(schedule-([a-z0-9_-]+)-([0-9]{8}T[0-9]{6})(?:[0-9]{6})?Z):([0-9]+)")
_REPORT: Final = re.compile(r"endpoint-disabled:([0-9a-f]{32}):[0-9-]{10}:(\w+)")
_OWN_PREFIXES: Final = ("schedule:", "endpoint-disabled:")
# The mark takes the place of a provider's name.
_UNVERIFIED: Final = "?unverified"
# The clock of the beat's host may be this far ahead.
_CLOCK_TOLERANCE: Final = timedelta(seconds=60)


def own_envelope(ledger: Ledger, headers: Mapping[str, Any], notification: Any) -> Envelope | None:
    """Returns the envelope of a message from the publishers' exchange, if Notify published it.

    An ordinary message causes no request to Redis. Raises ``MessageError`` and
    ``LedgerUnavailable``.
    """
    step = headers.get(GENERATION, 1), headers.get(ATTEMPT, 1)
    id = notification.get("id") if isinstance(notification, Mapping) else None
    if not isinstance(id, str) or (step == (1, 1) and not _is_own_id(id)):
        return None
    envelope = decode(publishers_headers(headers), notification)
    record = ledger.record(id)
    known = record is not None and record.content_hash == envelope.notification.content_hash
    if record is not None and known and step == _awaited_step(ledger, record):
        return envelope.evolve(
            generation=record.generation,
            attempt=record.attempt + 1,
            first_queued=datetime.fromisoformat(record.first_queued),
            provider=record.step.provider if record.step else "",
        )
    if not _is_own_id(id) or not _is_upgrading(ledger):
        return None
    # The conversion writes its list before it ends, so the list must be read after this.
    pending = bool(ledger.query("EXISTS", [f"beat:{key}" for key in BOOKKEEPING]))
    # A copy of what the ledger knows cannot take the place of another notification.
    if known or _was_published(ledger, id, notification, pending):
        return envelope
    scheduled = _OCCURRENCE.fullmatch(id) or _ROW.fullmatch(id)
    return envelope.evolve(provider=_UNVERIFIED) if pending and scheduled else None


def is_unverified(provider: str) -> bool:
    """Whether a message with this pinned provider must still be treated as a publisher's."""
    return provider == _UNVERIFIED


def is_old_heartbeat(ledger: Ledger, headers: Mapping[str, Any], notification: Any) -> bool:
    """Whether this looks like a heartbeat of 0.1's exporter. It has no recipient, so it can be
    dropped, and need not fill the archive. Raises ``LedgerUnavailable``."""
    if HEARTBEAT not in headers or not isinstance(notification, Mapping):
        return False
    id, channel, recipient = (str(notification.get(key)) for key in ("id", "channel", "recipient"))
    return is_heartbeat(headers, id, channel, recipient) and _is_upgrading(ledger)


def _is_own_id(id: str) -> bool:
    return id.startswith(_OWN_PREFIXES) or _ROW.match(id) is not None


def _awaited_step(ledger: Ledger, record: LedgerEntry) -> tuple[int, int] | None:
    """The generation and attempt whose message is due: the first of a replay, or a retry that the
    archiver has put back. A forged copy of that could change nothing."""
    if record.state != "waiting" or not record.first_queued:
        return None
    if record.step and record.changed_at + timedelta(seconds=record.step.seconds) > ledger.now():
        return None
    return record.generation, record.attempt + 1


def _is_upgrading(ledger: Ledger) -> bool:
    return bool(ledger.query("EXISTS", [f"beat:{key}" for key in (PUBLISHED, *BOOKKEEPING)]))


def _was_published(ledger: Ledger, id: str, notification: Mapping[str, Any], pending: bool) -> bool:
    if report := _REPORT.fullmatch(id):
        # Once the report is marked as published, Notify never uses its id again.
        key = f"b:webhook:{report[1]}"
        return bool(ledger.query("HMGET", [key], "reason", "unreported") == [report[2], None])
    if occurrence := _OCCURRENCE.fullmatch(id):
        schedule = _fired_schedule(ledger, *occurrence.groups()) if pending else None
        if schedule and "recipient" in schedule:
            return has_signature(notification, signature(schedule))
        expected = ledger.query("HGET", [f"beat:{PUBLISHED}"], id)
        return expected is not None and has_signature(notification, expected)
    if row := _ROW.fullmatch(id):
        batch, name, stamp, number = row.groups()
        schedule = _fired_schedule(ledger, name, stamp) if pending else None
        if schedule and "recipient" not in schedule:
            return True
        return int(number) <= int(ledger.query("HGET", [f"beat:{PUBLISHED}"], batch) or 0)
    return False


def _fired_schedule(ledger: Ledger, name: str, stamp: str) -> dict[str, Any] | None:
    """The schedule of this name, if it exists and that instant has come."""
    definition = ledger.query("HGET", [f"beat:{name}"], "definition")
    try:
        planned = datetime.strptime(stamp, "%Y%m%dT%H%M%S").replace(tzinfo=UTC)
        stored = json.loads(definition)["kwargs"]
        schedule = dict(json.loads(stored.get("spec") or stored["schedule"]))
    except (ValueError, TypeError, KeyError, AttributeError):
        return None
    return schedule if planned <= ledger.now() + _CLOCK_TOLERANCE else None
