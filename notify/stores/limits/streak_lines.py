"""A provider's successes and failures as values, and as the lines of text that Redis stores.

Each process collects its ``Results`` and reports them to Redis, where the Lua code of the module
``streak_functions`` merges the lines. The module ``streaks`` reads them back to find a *streak*: a
series of failures that no success has followed, which marks the provider as failing. The lines are
a stored format.

Each line has a key, and a success ends the earlier failures with the same key. A key consists of:

- a letter for the *source*: ``a`` for an attempt to send, or ``r`` for a receipt, which is the
  provider's later report on the delivery
- a letter for the *scope*: ``r`` for a route, which is a sender and a destination such as a
  country, ``s`` for a sender, or ``*`` for the whole provider
- the hash of the route or the sender

A success is stored under all three scopes, and a failure under one.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from notify.formats.recipients.routes import Route, one_line
from notify.stores.limits.evidence import OF_ANY_DESTINATION, OF_RECEIPTS, FailureKind

MOST_FAILURES: Final = 200
"""The number of a provider's latest failures that are kept for each source."""
MOST_FAILURES_PER_KEY: Final = 20
"""The most failures that are kept for one key, besides the key's first failure."""
MOST_SUCCESSES: Final = 50
"""The number of routes, and of senders, whose latest success is kept for each source."""
LONGEST_LAG: Final = 300_000_000
"""A success ends only the failures of messages that were sent at most this many microseconds after
the successful message.
"""
_ASSUMED: Final = "assumed"
_KINDS: Final = {each.value: each for each in FailureKind}


class Success(NamedTuple):
    """When a notification was sent (``at``), and when Notify learned of its success (``seen``).

    Times are microseconds. On some routes, receipts report only failures. There, a message without
    a final receipt is taken to be delivered after a while, which ``is_assumed`` marks.
    """

    at: int
    seen: int
    is_assumed: bool = False


class Failure(NamedTuple):
    """A notification that has failed. Times are microseconds; ``id`` is a hash.

    ``at`` is the time of the first attempt, ``seen`` that of the latest failure, and ``due`` that
    of the retry, if one follows. ``evidence`` is the kind of failure, and ``code`` the provider's
    error code. ``recipient`` is the start of the recipient's hash, which is kept too short to
    identify anybody.
    """

    id: str
    at: int
    seen: int
    due: int
    evidence: FailureKind
    code: str
    route: Route
    recipient: str = ""

    def follows(self, success: Success | None) -> bool:
        """Returns whether this failure still counts against the provider despite a success.

        It counts if it was both sent and reported after the success, or was sent more than
        ``LONGEST_LAG`` after it. "Sent" refers to the first attempt, so one message that fails on
        every retry does not count against a provider that has sent others since. The order of the
        reports matters because receipts of failures may simply arrive faster than those of
        successes.
        """
        if success is None or self.at > success.at + LONGEST_LAG:
            return True
        return self.at > success.at and self.seen > success.seen


class Keys(NamedTuple):
    """The keys of a route's results, in each scope."""

    route: str
    sender: str
    provider: str


@lru_cache(maxsize=1024)
def keys_of(route: Route, of_receipts: bool) -> Keys:
    source = "r" if of_receipts else "a"
    return Keys(f"{source}r{_hash(str(route))}", f"{source}s{_hash(route.sender)}", f"{source}*")


@dataclass(slots=True)
class Results:
    """What one process has learned about one provider since its last report."""

    # The latest success, by its route and by whether it comes from receipts.
    successes: dict[tuple[Route, bool], Success] = field(default_factory=dict)
    # Each failure with the key of its line.
    failures: list[tuple[str, Failure]] = field(default_factory=list)

    def succeed(self, route: Route, success: Success, *, of_receipts: bool = False) -> None:
        if (earlier := self.successes.get((route, of_receipts))) is not None:
            at, seen = max(earlier.at, success.at), max(earlier.seen, success.seen)
            success = Success(at, seen, earlier.is_assumed and success.is_assumed)
        self.successes[route, of_receipts] = success

    def fail(self, failure: Failure, *, of_any_route: bool = False) -> None:
        """Adds a failure. A success on its route ends it, or any success with ``of_any_route``.

        In Redis, it replaces an earlier failure of the same notification. If the destination may be
        the cause, it replaces an earlier failure of the same recipient instead, so that a person
        who asks for a login code again and again counts only once.
        """
        # ``OF_RECEIPTS`` are the kinds of failure that receipts report. ``OF_ANY_DESTINATION`` are
        # those that the destination cannot explain, such as an outage. Redis keeps one failure for
        # each stored ``id``.
        keys = keys_of(failure.route, failure.evidence in OF_RECEIPTS)
        recipient = failure.recipient[:3]
        id = failure.id if failure.evidence in OF_ANY_DESTINATION else recipient or failure.id
        stored = failure._replace(id=_hash(id), code=one_line(failure.code), recipient=recipient)
        self.failures.append((keys.provider if of_any_route else keys.route, stored))

    def __add__(self, later: "Results") -> "Results":
        both = Results(dict(self.successes), [*self.failures, *later.failures][-MOST_FAILURES:])
        for (route, of_receipts), success in later.successes.items():
            both.succeed(route, success, of_receipts=of_receipts)
        return both

    def encode(self) -> tuple[str, str]:
        """Returns the lines of the failures, and those of the successes."""
        failures = ("\t".join(map(str, (key, *each))) for key, each in self.failures)
        successes = (
            f"{key}\t{each.at}\t{each.seen}" + f"\t{_ASSUMED}" * each.is_assumed
            for scope, each in self.successes.items()
            for key in keys_of(*scope)
        )
        return "\n".join(failures), "\n".join(successes)


def read_failures(text: str) -> Iterator[tuple[str, Failure]]:
    """Yields each stored failure with its key. Kinds that a later release has added are skipped."""
    for line in filter(None, text.split("\n")):
        key, id, at, seen, due, kind, code, route, recipient, *_ = line.split("\t")
        if kind in _KINDS:
            yield (
                key,
                Failure(
                    id,
                    int(at),
                    int(seen),
                    int(due),
                    _KINDS[kind],
                    code,
                    Route.parse(route),
                    recipient,
                ),
            )


def read_successes(text: str) -> dict[str, Success]:
    lines = (line.split("\t") for line in text.split("\n") if line)
    return {key: Success(int(at), int(seen), _ASSUMED in rest) for key, at, seen, *rest in lines}


def _hash(text: str) -> str:
    return hashlib.blake2b(text.encode(errors="replace"), digest_size=6).hexdigest()
