"""Finds the further recipients of a finished email, whom a cancellation of its first id covers."""

from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.intake.finished_limits import MAX_RECIPIENTS
from notify.stores.ledger import Ledger


def unsent_recipients(id: str, ledger: Ledger) -> list[str]:
    """Returns the ids of those that may still be sent. Raises ``LedgerUnavailable``."""
    if ledger.admission(f"{id}:2") or ledger.record(f"{id}:2"):
        ids = [f"{id}:{number}" for number in range(2, MAX_RECIPIENTS + 1)]
    else:
        ids = ledger.further_recipients(id)
    notes, records = ledger.admissions(ids), ledger.records(ids)
    labels = {each: note.labels for each, note in notes.items()}
    labels |= {
        each: record.details.get("labels")
        for each, record in records.items()
        if record.state in (State.SENDING, State.WAITING) or record.is_lost
    }
    return [each for each, own in labels.items() if InternalLabels(own).first_id == id]
