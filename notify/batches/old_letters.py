"""What a replay may do with a dead letter that has outlived its ``guard_retention``. Pure."""

from collections.abc import Sequence
from datetime import datetime

from notify.config import Settings
from notify.core.deadletter import DeadLetter
from notify.core.family import message_ids
from notify.core.kinds import Kind
from notify.core.lifecycle.guard_retention import GUARDS, Guard, due_time, is_later_use
from notify.core.notification import Notification
from notify.core.time.times import read_time
from notify.core.workflows.runs import joined_a_digest
from notify.errors import InvalidNotification
from notify.stores.archive import ArchivedLetter


def latest_letter(rows: Sequence[ArchivedLetter], settings: Settings) -> ArchivedLetter:
    """Returns the letter that an id stands for: the last generation of the id's latest use."""
    accepted = max(row.letter.first_queued or row.letter.dead_at for row in rows)

    def rank(row: ArchivedLetter) -> tuple[bool, int, int]:
        letter = row.letter
        is_former = is_later_use(accepted, letter.dead_at, settings.retention(letter.channel))
        return not is_former, letter.generation, row.seq

    return max(rows, key=rank)


def age_obstacle(letter: DeadLetter, settings: Settings, now: datetime) -> str | None:
    """Returns why a replay would only expire again, if it would."""
    if letter.kind is Kind.DIGEST and _last_code(letter) == Guard.DIGEST_ITEMS:
        return GUARDS[Guard.DIGEST_ITEMS].detail
    claims = GUARDS[Guard.CLAIMS]
    return claims.detail if letter.kind in claims.ends and _is_old(letter, settings, now) else None


def may_repeat_steps(letter: DeadLetter, settings: Settings, now: datetime) -> bool:
    """Whether it is a run that would start anew, and may have made a message before."""
    if letter.kind is not Kind.RUN or not _is_old(letter, settings, now):
        return False
    if was_never_queued(letter):  # the ledger had no record then, but may have forgotten one
        return _is_old(letter, settings, letter.dead_at)
    history = letter.attempts
    if not history or message_ids(history) or joined_a_digest(history):
        return True
    # An interrupted evaluation may have published a message without noting it.
    if _last_code(letter) == Guard.CLAIMS or any(e.get("outcome") == "unknown" for e in history):
        return True
    # The history expires too, and may have lost its beginning before the run ended.
    first, was_old = history[0], _is_old(letter, settings, letter.dead_at)
    return was_old and (first.get("generation"), first.get("attempt")) != (1, 1)


def _is_old(letter: DeadLetter, settings: Settings, now: datetime) -> bool:
    try:
        due = due_time(Notification.from_dict(letter.notification))
    except InvalidNotification:
        return False
    since = due if was_never_queued(letter) else min(due, letter.first_queued or due)
    return (now - since).total_seconds() > settings.retention(letter.channel)


def was_never_queued(letter: DeadLetter) -> bool:
    """Whether the beat has ended it. A ``send_at``'s ``first_queued`` is when it was stored."""
    name, id = letter.labels.get("schedule"), letter.id or ""
    planned = read_time(letter.labels.get("planned"))
    is_occurrence = planned is not None and id.endswith(f":{planned:%Y%m%dT%H%M%SZ}")
    is_untouched = not letter.attempts and letter.first_queued == letter.created_at
    return (name == id or is_occurrence) and is_untouched


def _last_code(letter: DeadLetter) -> object:
    return letter.attempts[-1].get("code") if letter.attempts else None
