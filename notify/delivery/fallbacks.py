"""Finds out whether a run's fallback is still needed when its turn comes."""

from notify.core.family import message_channel
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.outcomes import Reason, Skipped
from notify.core.workflows.conditions import Conditions
from notify.errors import LedgerUnavailable
from notify.stores.ledger.runs import Runs


def needless_fallback(envelope: Envelope, runs: Runs) -> Skipped | None:
    """Returns how a message ends if an earlier step of its run has reached the person.

    Only a fallback costs a read. If that fails, the message is sent. So are a replay, and a message
    that a provider may have accepted, whose status must not say that it was skipped.
    """
    labels = envelope.notification.labels
    if envelope.is_replay or envelope.provider or envelope.redelivered:
        return None
    if not (awaited := Conditions.unless_of(labels)) or not (run := InternalLabels(labels).run):
        return None
    try:
        state = runs.get(run)
    except LedgerUnavailable:
        return None
    for id, is_delivered in state.receipts.items():
        if is_delivered and (channel := message_channel(id)) in awaited:
            detail = f"not needed: the {channel} message of an earlier step was delivered"
            return Skipped(Reason.ALREADY_DELIVERED, detail)
    if state.read and Conditions.READ in awaited:
        return Skipped(Reason.ALREADY_READ, "not needed: the person has read it in the inbox")
    return None
