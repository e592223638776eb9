"""The archiver's job that erases dead letters which are stored after their recipient's erasure.

An erasure deletes a person's data, including their dead letters (messages that could not be
delivered) in the SQL archive. Workers drop an erased person's notification when they claim it for
sending. But a dead letter may still arrive later: it may have been in RabbitMQ already, may be made
without a claim, or may have been queued by release 0.3 or earlier.

This job checks letters after they are stored, so that storing them needs no Redis. An erasure
writes its marks (which say what was erased, and when) to Redis before it searches the archive, so
either the erasure or this job finds each letter.
"""

import logging
from collections.abc import Mapping
from datetime import datetime

from notify.archiver.poller import Poll
from notify.core.deadletter import DeadLetter
from notify.core.directory.person import Person
from notify.core.kinds import Kind
from notify.runtime.telemetry.logs import event
from notify.stores import Stores
from notify.stores.archive import PrivacyStore
from notify.stores.archive.erasing import LetterHead
from notify.stores.erasure_check import redis_has_all_erasures

log = logging.getLogger(__name__)


def has_unchecked_letters(poll: Poll) -> bool:
    """Whether the archive has letters, and its last one is not the last that was checked."""
    return poll.archive.last_letter not in (0, poll.checked_letter)


class LateLetters:
    """The job that erases dead letters which reach the archive after their recipient's erasure.

    It reads the letters in order, and notes in Redis the number of the last one that it has
    checked. If Redis loses that number, it starts again with the first letter. Checking a letter
    twice does no harm, so several archivers may run this job at once.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._archive = PrivacyStore(stores.database)

    def step(self) -> bool:
        """Checks a page of letters, and returns whether it had any. Raises ``Unavailable``."""
        stores = self._stores
        # A head has a letter's number (``seq``), and the hashes of everybody whom it concerns.
        # ``keys`` are addresses: the recipient's (``key``), and an email's cc and bcc. ``person``
        # is the person to whom a workflow sent it, ``listed`` are the people whom a broadcast
        # lists, and ``about`` is explained at ``_check_step``.
        heads = self._archive.heads(stores.erasures.checked())
        # After a loss of data, Redis may lack erasures. Check nothing until it has them again.
        if not heads or not redis_has_all_erasures(stores):
            return False
        # Addresses and people are erased separately, so read the times of both.
        marks = stores.erasures.times({key for each in heads for key in each.keys})
        people = stores.people.get_many(
            {key for each in heads for key in (each.person, each.about) if key}
        )
        for head in heads:
            person = people.get(head.person or "")
            if (person and person.erased_at) or not marks.keys().isdisjoint(head.keys):
                for row in stores.dead_letters.get(head.seq):
                    if row.letter.kind is not Kind.BROADCAST:  # its recipient is a placeholder
                        self._check(head, row.letter, person, marks)
            if head.listed:
                self._unlist(head)
            if head.about and people[head.about].erased_at:
                self._check_step(head, people[head.about])
        stores.erasures.mark_checked(heads[-1].seq)
        return True

    def _check_step(self, head: LetterHead, about: Person) -> None:
        """Erases a letter that went to somebody else but is about a person who has been erased.

        Such a letter is a step of a sequence (notifications that are planned together for one
        person), such as an escalation to a colleague. It is erased if it is older than the erasure
        of ``about``, the person for whom the sequence was started.
        """
        for row in self._stores.dead_letters.get(head.seq):
            if about.erased_since(row.letter.created_at):
                self._archive.erase([head.seq])
                log.info("dead letter about an erased person erased", extra=event(seq=head.seq))

    def _unlist(self, head: LetterHead) -> None:
        """Removes from a dead broadcast's recipients those who were erased after its acceptance."""
        people = self._stores.people.get_many(head.listed)
        for row in self._stores.dead_letters.get(head.seq):
            if keys := [
                k for k, each in people.items() if each.erased_since(row.letter.created_at)
            ]:
                self._archive.erase_copies_in_letter(keys, head.seq, None)

    def _check(
        self,
        head: LetterHead,
        letter: DeadLetter,
        person: Person | None,
        marks: Mapping[str, datetime],
    ) -> None:
        """Erases a letter whose person or recipient was erased after the letter was created.

        If only cc or bcc addresses were erased, just those are removed from it. ``marks`` has the
        time of each address's erasure, by its hash.
        """
        created_at = letter.created_at
        erased = [key for key in head.keys if key in marks and created_at <= marks[key]]
        # If the address is stored for the letter's person, its erasure is ignored, because that may
        # have concerned a former owner of the address.
        stored = person and person.has(letter.channel or "", letter.recipient or "")
        if (person and person.erased_since(created_at)) or (head.key in erased and not stored):
            if letter.id is not None:
                self._stores.ledger.erase(letter.id)
            self._archive.erase([head.seq])
            log.info("dead letter of an erased person erased", extra=event(seq=head.seq))
        elif copies := [key for key in erased if key != head.key]:
            self._archive.erase_copies_in_letter(copies, head.seq, letter.id)
