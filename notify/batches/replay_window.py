"""The letters that a replay sends together, and what has become of each."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from notify.batches.batch import RowResult
from notify.batches.engine import TEMPORARY
from notify.batches.replay_rules import LeftOutReason
from notify.batches.store import FAILED, SENT, ReplayLetter
from notify.core.deadletter import DeadLetter
from notify.errors import NotifyError
from notify.stores.archive import ArchivedLetter


class ReplayWindow:
    """Collects the ``results`` to store. ``letters`` and ``results`` are by the replay's numbers.

    ``archived`` has the dead letters that have not been purged, by their own numbers.
    """

    def __init__(
        self, replay: str, letters: Sequence[ReplayLetter], archived: Mapping[int, ArchivedLetter]
    ) -> None:
        self.replay = replay
        self.letters = {letter.number: letter for letter in letters}
        self.archived = archived
        self.results: dict[int, ReplayLetter] = {}
        self._errors: dict[int, NotifyError] = {}

    def waiting(self) -> list[ReplayLetter]:
        """The letters that no earlier run has sent or left out."""
        return [letter for letter in self.letters.values() if letter.result in (None, FAILED)]

    def leave_out(
        self,
        number: int,
        reason: LeftOutReason,
        note: str = "",
        *,
        other: str | None = None,
        generation: int | None = None,
    ) -> None:
        """Notes that a letter is not sent. Without a ``generation``, another replay may take it."""
        self.results[number] = replace(
            self.letters[number],
            result=str(reason),
            generation=generation,
            other=other,
            note=reason.for_commands(note),
        )

    def mark_sent(self, number: int, generation: int) -> None:
        letter = self.letters[number]
        self.results[number] = replace(
            letter, result=SENT, generation=generation, other=None, note=""
        )

    def record_error(self, number: int, error: NotifyError) -> None:
        """Records that publishing has failed. After a temporary error, the letter stays taken."""
        self._errors[number] = error
        if not isinstance(error, TEMPORARY):
            # Released: the next replay takes the letter as the same generation.
            letter = self.letters[number]
            self.results[number] = replace(letter, generation=None, result=FAILED, note=str(error))

    def sent_letters(self) -> list[DeadLetter]:
        sent = (each for each in self.results.values() if each.result == SENT)
        return [self.archived[each.dead_seq].letter for each in sent]

    def row_results(self) -> Iterator[RowResult]:
        """Yields the result of every letter, for the batch."""
        for number, letter in (self.letters | self.results).items():
            id, row = letter.id or "", self.archived.get(letter.dead_seq)
            if number in self._errors:
                yield RowResult(number=number, id=id, error=self._errors[number])
            elif letter.result == SENT:
                yield RowResult(number=number, id=id, channel=(row and row.letter.channel) or "")
            else:
                yield RowResult(number=number, left_out=True)
