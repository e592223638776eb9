"""Which dead letters a cancellation covers. Only a deliberate replay sends those."""

from collections.abc import Sequence
from typing import assert_never

from notify.core.deadletter import DeadLetter
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.formats.recipients import hash_recipient
from notify.stores import Stores
from notify.stores.cancellations import Candidate, covering_each, emptying
from notify.stores.ledger.cancellations import AcceptedAs, Cancellation


def letter_cancellations(
    letters: Sequence[DeadLetter], stores: Stores
) -> list[Cancellation | None]:
    """Returns the cancellation that covers each letter, in their order. Raises ``Unavailable``.

    A digest and its messages are also covered once all its items are. A replay overrules the
    cancellations before it. ``stores.cancellations.known_cancellations`` looks up selectors.
    """
    candidates, digests = [*map(_candidate, letters)], [*map(_digest_of, letters)]
    found = covering_each(candidates, stores)
    emptied = emptying({*filter(None, digests)}, stores)
    # The messages of a replayed digest are in their own first generation, and as old as the replay.
    records = stores.records.get_many(emptied.keys()) if emptied else {}
    replayed = {id for id, own in records.items() if own and own[-1].generation > 1}
    for index, (accepted, *_) in enumerate(candidates):
        last = emptied.get(digests[index] or "")
        follows_replay = accepted.generation > 1 or digests[index] in replayed
        if last and (not follows_replay or last.covers_accepted(accepted)):
            found[index] = found[index] or last
    return found


def _candidate(letter: DeadLetter) -> Candidate:
    created_at, template = letter.created_at, (letter.notification or {}).get("template")
    first_queued = letter.first_queued or created_at
    return Candidate(
        AcceptedAs(letter.id or "", letter.labels, created_at, first_queued, letter.generation),
        template if isinstance(template, str) else None,
        hash_recipient(letter.channel or "", letter.recipient or ""),
    )


def _digest_of(letter: DeadLetter) -> str | None:
    match kind := letter.kind:
        case Kind.DIGEST:
            return letter.id
        case Kind.MESSAGE:
            labels = InternalLabels(letter.labels)
            return labels.run if labels.of_digest else None
        case Kind.RUN | Kind.BROADCAST | Kind.EVENT | Kind.DELIVERY:
            return None
        case Kind.PLAIN | Kind.CALLBACK | Kind.HEARTBEAT:
            return None
        case _:
            assert_never(kind)
