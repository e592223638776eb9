"""What a replay needs to know about the schedules of its dead letters.

``schedules.failed.replaying`` has the rule, and the function that builds ``Replays``.
"""

from collections.abc import Sequence
from typing import Protocol

from notify.batches.replay_rules import CurrentOccurrence
from notify.core.deadletter import DeadLetter


class OccurrenceSource(Protocol):
    """Methods raise ``Unavailable``."""

    def current(
        self, letters: Sequence[DeadLetter], *, named: bool
    ) -> list[CurrentOccurrence | None]:
        """Says what each letter's schedule sends now, or None to replay the letter as it is.

        ``named`` says that somebody has selected the letters one by one.
        """

    def mark_sent(self, letters: Sequence[DeadLetter]) -> None:
        """Tells their schedules that these letters are published."""
