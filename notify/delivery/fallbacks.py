"""Checks, just before sending, whether a workflow's fallback message is still needed.

A run (one workflow sent to one person) falls back to its next step, such as an SMS after a push, if
the earlier message is not delivered or read in time. The fallback may then wait in a queue or for a
retry, and the earlier message may reach the person meanwhile. The worker calls this module to skip
the fallback in that case.
"""

from notify.core.family import message_channel
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.outcomes import Reason, Skipped
from notify.core.workflows.conditions import Conditions
from notify.errors import LedgerUnavailable
from notify.stores.ledger.runs import Runs


def needless_fallback(envelope: Envelope, runs: Runs) -> Skipped | None:
    """Returns ``Skipped`` if an earlier step of the message's run has reached the person, or None.

    Redis is read only for a fallback, and if that read fails, the message is sent. A message that
    an operator has replayed is never skipped. Nor is one that a provider may already have accepted,
    because the status "skipped" could then be false.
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
