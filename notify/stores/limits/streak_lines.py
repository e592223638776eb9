"""The successes and failures of a provider's notifications, as processes exchange them.

Each result has a key, which is a letter for its source, a letter for its scope, and a hash. The
sources are ``a`` for attempts and ``r`` for receipts. The scopes are ``r`` for a route, ``s`` for a
sender and ``*`` for the whole provider. A success has all three scopes, and a failure has one.
``streak_functions`` merges the lines of this module in Redis. They are a stored format.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, NamedTuple

from notify.formats.recipients.routes import Route, one_line
from notify.stores.limits.evidence import OF_ANY_DESTINATION, OF_RECEIPTS, FailureKind

MOST_FAILURES: Final = 200
"""So many of a provider's latest failures are kept for each source."""
MOST_FAILURES_PER_KEY: Final = 20
"""So many of them may have one key. The first failure with that key is kept too."""
MOST_SUCCESSES: Final = 50
"""So many routes that have succeeded are kept for each source, and as many senders."""
LONGEST_LAG: Final = 300_000_000
"""A delivery says nothing about what was sent so many microseconds later."""
_ASSUMED: Final = "assumed"
_KINDS: Final = {each.value: each for each in FailureKind}


class Success(NamedTuple):
    """When a notification was sent, and when Notify learned that it succeeded. Microseconds.

    A delivery ``is_assumed`` on a route that has never reported one, if no receipt denies it.
    """

    at: int
    seen: int
    is_assumed: bool = False


class Failure(NamedTuple):
    """A notification that has failed. Times are microseconds; ``id`` is a hash.

    ``at`` is the time of the first attempt, ``seen`` that of the latest failure, and ``due`` that
    of the retry, if one follows. ``recipient`` is the start of the recipient's hash, which is kept
    too short to identify anybody.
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
        """Whether it was both sent and reported after the success, or was sent long after it.

        So a message that fails again and again says nothing against a provider that sends others.
        Nor do failed receipts that merely come sooner than those of deliveries.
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

    successes: dict[tuple[Route, bool], Success] = field(default_factory=dict)
    failures: list[tuple[str, Failure]] = field(default_factory=list)

    def succeed(self, route: Route, success: Success, *, of_receipts: bool = False) -> None:
        if (earlier := self.successes.get((route, of_receipts))) is not None:
            at, seen = max(earlier.at, success.at), max(earlier.seen, success.seen)
            success = Success(at, seen, earlier.is_assumed and success.is_assumed)
        self.successes[route, of_receipts] = success

    def fail(self, failure: Failure, *, of_any_route: bool = False) -> None:
        """Adds a failure. With ``of_any_route``, a success on any route ends it.

        It replaces an earlier failure of the same notification. If the destination may be the
        cause, it replaces that of the same recipient, who may ask for a code again and again.
        """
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
    """Yields each stored failure with its key, except for those of a later release's kinds."""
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
