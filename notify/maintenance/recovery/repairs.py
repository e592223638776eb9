"""What the steps of a recovery report.

A step is a generator of ``Repair``. It reads its stores a page at a time, and writes only if it is
told to apply. It may be interrupted anywhere and run again, and on a healthy site it yields
nothing.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

OnExamined = Callable[[int], None]
"""Is told after each page how many more entries a step has examined."""


class RepairAction(StrEnum):
    """What is done about one difference between the stores."""

    RESTORE_CHANGE = "restore_fact"
    """Redis gets back a person, an opt-out, a cancellation or another logged change."""
    RESTORE_SCHEDULE = "restore_schedule"
    """Redis gets back a schedule, or its later version, from this host's copy."""
    CHECK_COPY = "check_copy"
    """This host's copy of the schedules, or one line of it, is damaged or too old to apply."""
    DROP_FINISHED = "drop_finished"
    """A restored ``send_at`` or digest is dropped, because the archive shows it as finished."""
    DROP_STOPPED = "drop_stopped"
    """A restored schedule is dropped, because it was removed, cancelled or erased since."""
    ADVANCE_SCHEDULE = "advance_schedule"
    """A recurring schedule moves past the occurrences that the archive shows as finished."""
    ERASE_AGAIN = "erase_again"
    """An erasure is applied to the restored archive."""
    COPY_CHANGE = "copy_change"
    """The restored archive gets a change or a removal that only Redis has."""
    ADVANCE_COUNTER = "advance_counter"
    """The archive's change counter moves past every cursor that was handed out."""
    RESTORE_RESULT = "restore_result"
    """The ledger gets back a result that the archive has, so that nothing is sent again."""
    END_LOST = "end_lost"
    """It has lost its message, and ends as ``failed`` with the reason ``lost``."""
    END_UNKNOWN = "end_unknown"
    """It has lost its message and may have been sent, so it ends as ``unknown``."""
    END_STOPPED = "end_stopped"
    """It has lost its message, and was cancelled or erased anyway."""
    RECORD_FAILURE = "record_failure"
    """It had failed, and its dead letter was lost on the way to the archive."""
    RESEND_CALLBACK = "resend_callback"
    """A callback has lost its message, and is published again from the archive."""
    REPUBLISH_DIGEST = "republish_digest"
    """An open digest has lost its message, and is published again from Redis."""
    COPY_RESULT = "copy_result"
    """A record that the restored archive shows as waiting or failed gets the ledger's result."""
    CHECK_BATCH = "check_batch"
    """Nothing is changed: a batch had published rows that no worker has seen."""
    POSSIBLY_LOST = "possibly_lost"
    """Nothing is changed: no worker has claimed it, and its queue, the ``detail``, is empty."""
    WILL_SEND = "will_send"
    """Nothing is changed: the schedule is due, and fires when the processes start."""


@dataclass(frozen=True, slots=True)
class Repair:
    """One change that a recovery makes, or would make.

    ``subject`` is an id, a schedule's name or a hash. No field holds personal data.
    """

    action: RepairAction
    subject: str
    detail: str = ""
