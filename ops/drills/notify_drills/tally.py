"""The tally of a drill: what was published, against what the sandboxes and the archive have.

Nothing here comes from the pipeline's own counters or its ledger. Per id:

- *sent once*, or *more than once*: how often the sandbox accepted it, or both of them
  together where the drill has a spare one;
- *archived*, by reason: its open dead letters. A notification can be sent and archived
  as ``unknown_outcome``;
- *lost*: published with a confirm, but neither sent nor archived.

A send is *in flight at a fault* when nobody but the gateway may know what came of it. A send
is seen when its request arrives; its answer leaves at most ``longest_delay`` later, and then
the worker needs a moment to write the outcome down. So it is in flight when

    fault.at - longest_delay - SETTLING <= arrival <= fault.until + TRANSIT

and the fault is one that can leave an outcome unknown: the send's own worker was killed,
Redis was killed, or the gateway hung up on everyone. A restart of RabbitMQ is none of these
(the outcome is in the ledger before the message is acknowledged), nor is the archiver's
death, nor a provider that takes nothing new before it goes. A request that the gateway itself
answered with a reset is in flight too. Nothing hangs up at the spare gateway: what was sent
there is in flight only when its worker or Redis was killed.

A host that is killed or cut off takes workers and Redis's primary with it. Only that instant counts
(``fault.struck`` in place of ``fault.until``): nothing is excused while it is away or returns.
The loss of a shard excuses nothing at all: its workers live, and its replica has every claim.

*Unknown* is the number of notifications archived as ``unknown_outcome`` plus the number of
deliveries beyond the first. The drill passes only when

- nothing is lost, and whatever was archived instead of sent has one of the ``excuses``;
- every delivery that was followed by another one was in flight at a fault, and its channel
  sends again when the outcome is unknown (``unknown = "resend"``);
- every delivery of what is archived all the same was in flight at a fault;
- of a channel with a spare provider nothing is archived but what its recipient refuses for
  good, and as ``unknown_outcome`` what was in flight at a fault;
- unknown is not more than the number of sends that were in flight.

The second rule holds for both gateways as for one: what the first accepted and the spare
accepted as well must have been in flight at the first, and may be sent again.

A request that a killed worker had claimed but not yet sent is unknown and was never seen:
the first and the last rule limit how many there may be. Redis may answer before its log
is written while it waits for a slow disk, for up to two seconds (``appendfsync everysec``).
So a send that came so long before Redis was killed is excused by the second, third and
fourth rule, but it is not counted by the last.

``conflict``, ``delivery_limit`` and ``unknown_outcome`` stand in the tally as they are in
the archive; nothing is subtracted for them anywhere.

Each notification must also have exactly one *record*, which agrees with the sandbox and its dead
letter. A worker writes the record into Redis together with the outcome, so a Redis that is killed
with its log unwritten loses both. Such records are counted, and are the only ones that may be
missing. A lost host excuses none: there an outcome counts only when a replica has it.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from typing import Final

from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify_drills.excuses import UNEXCUSED, MissingMessage, check_excuses
from notify_drills.plan import RECOVERY_LIMITS, Fault, FaultKind

SETTLING: Final = 0.25
TRANSIT: Final = 0.1
LATE_LOG: Final = 2.0
# So many seconds without a delivery mean that a steady flow has stalled.
STALL: Final = 5.0
_OF_ARCHIVE: Final = (FaultKind.ARCHIVER_KILL, FaultKind.DISK_FULL)
_LEAVE_UNKNOWN: Final = (FaultKind.WORKER_KILL, FaultKind.REDIS_KILL, FaultKind.GATEWAY_CLOSED)
_REFUSALS: Final = (Reason.REFUSED, Reason.RECIPIENT_REFUSED, Reason.ENDPOINT_GONE)


@dataclass(frozen=True, kw_only=True, slots=True)
class Arrival:
    """A request that arrived at a sandbox, at the ``spare`` one or the first.

    ``cut`` when it was answered with a reset.
    """

    id: str
    at: float
    accepted: bool
    cut: bool = False
    spare: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class OpenLetter:
    """An open dead letter; ``at`` is when it was archived."""

    id: str | None
    reason: str
    at: float
    unanswered: bool = False
    """Whether one of its attempts had an unknown outcome."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Evidence:
    """All that a tally is made of. ``queues`` says which queue each id went through.

    ``refused`` are the ids that no gateway will ever accept. Channels that send again when the
    outcome is unknown are ``resending``; ``spared`` are those with a spare provider.
    """

    published: Collection[str]
    refused: Collection[str] = ()
    queues: Mapping[str, str]
    resending: Collection[str]
    spared: Collection[str] = ()
    arrivals: Sequence[Arrival]
    letters: Sequence[OpenLetter]
    faults: Sequence[Fault]
    longest_delay: float
    scheduled: Collection[str] = ()
    """The ids that a beat had to fire."""
    begun: Mapping[str, float] = field(default_factory=dict)
    """When each id was first published."""
    stopped: Collection[str] = ()
    """The ids that the drill cancelled, or whose recipients it opted out."""
    expiring: Collection[str] = ()
    """The ids that meet an outage, and expire before their first retry."""
    slots: Mapping[str, int] = field(default_factory=dict)
    """How many messages the workers of each queue can hold at once."""
    retried_for: float = inf
    """The least number of seconds after which retries can run out."""

    def channel(self, id: str) -> str:
        return self.queues.get(id, "").partition("-")[0]


@dataclass(frozen=True, kw_only=True, slots=True)
class DrillTally:
    """The verdict. It keeps ids rather than counts, so that a failure can be looked into."""

    published: frozenset[str]
    once: frozenset[str]
    deliveries: Mapping[str, int]
    by_spare: Mapping[str, int]
    """Of each channel with a spare provider, how many that one sent."""
    archived: Mapping[str, int]
    lost: frozenset[str]
    unexcused: frozenset[str]
    unseen: frozenset[str]
    unknown: int
    in_flight: int
    wrongly_repeated: frozenset[str]
    wrongly_archived: frozenset[str]
    needlessly_archived: frozenset[str]

    @property
    def repeated(self) -> int:
        return sum(1 for times in self.deliveries.values() if times > 1)

    @property
    def problems(self) -> tuple[str, ...]:
        """Why the drill fails, one line each; empty when it passes."""
        found = [
            (len(self.lost), "lost"),
            (len(self.unexcused), UNEXCUSED),
            (len(self.wrongly_repeated), "sent again without a fault or against the policy"),
            (len(self.wrongly_archived), "archived although the outcome was known"),
            (len(self.needlessly_archived), "archived although another provider could deliver"),
        ]
        lines = [f"{number} {what}" for number, what in found if number]
        if self.unknown > self.in_flight:
            lines.append(f"{self.unknown} unknown, but only {self.in_flight} sends in flight")
        return tuple(lines)


def take_tally(evidence: Evidence) -> DrillTally:
    """Applies the rules of this module's docstring to the evidence."""
    in_flight = _in_flight(evidence)
    excused = _in_flight(evidence, late_log=LATE_LOG)
    accepted = _by_id(arrival for arrival in evidence.arrivals if arrival.accepted)
    archived = {letter.id for letter in evidence.letters}
    published = frozenset(evidence.published)
    unknown = {x.id for x in evidence.letters if x.reason == Reason.UNKNOWN_OUTCOME}

    # Every delivery but the last must be one whose outcome could be unknown.
    wrongly_repeated = frozenset(
        id
        for id, sends in accepted.items()
        if len(sends) > 1
        and not (
            evidence.channel(id) in evidence.resending
            and all(send in excused for send in sends[:-1])
        )
    )
    # If a notification was sent and archived, none of its deliveries may have been known.
    wrongly_archived = frozenset(
        id
        for id, sends in accepted.items()
        if id in archived and not all(send in excused for send in sends)
    )
    by_spare = Counter(
        evidence.channel(id) for id, sends in accepted.items() if any(send.spare for send in sends)
    )
    excuses = check_excuses(_missing(excused, evidence), evidence.faults, evidence.slots)
    return DrillTally(
        published=published,
        once=frozenset(id for id, sends in accepted.items() if len(sends) == 1),
        deliveries={id: len(sends) for id, sends in accepted.items()},
        by_spare={channel: by_spare[channel] for channel in sorted(evidence.spared)},
        archived=Counter(letter.reason for letter in evidence.letters),
        lost=frozenset(published - accepted.keys() - archived),
        unexcused=excuses.unexcused,
        unseen=excuses.unseen,
        unknown=len(unknown) + sum(len(sends) - 1 for sends in accepted.values()),
        in_flight=len(in_flight),
        wrongly_repeated=wrongly_repeated,
        wrongly_archived=wrongly_archived,
        needlessly_archived=_needlessly_archived(excused, evidence),
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordTally:
    """The verdict on the records: rows for the report, and ids by what is wrong."""

    counts: Mapping[str, int]
    wrong: Mapping[str, Collection[str]]

    def __or__(self, other: "RecordTally") -> "RecordTally":
        return RecordTally(
            counts={**self.counts, **other.counts}, wrong={**self.wrong, **other.wrong}
        )


def take_record_tally(evidence: Evidence, records: Iterable[tuple[str, State]]) -> RecordTally:
    """Checks the records of a drill without receipts, each given as its id and its state."""
    states, wrong = defaultdict(list), defaultdict(list)
    for id, state in records:
        states[id].append(state)
    accepted = _by_id(arrival for arrival in evidence.arrivals if arrival.accepted)
    allowed = {id: {State.SENT} for id in accepted}
    for letter in evidence.letters:
        if letter.id is not None:
            unknown = letter.unanswered or letter.reason == Reason.UNKNOWN_OUTCOME
            ended = State.CANCELLED if letter.reason == Reason.CANCELLED else State.FAILED
            allowed.setdefault(letter.id, set()).add(State.UNKNOWN if unknown else ended)
    archived = {letter.id for letter in evidence.letters}
    kills = [fault for fault in evidence.faults if fault.kind is FaultKind.REDIS_KILL]
    before = evidence.longest_delay + SETTLING + LATE_LOG

    right = lost = 0
    for id in {*evidence.published, *states}:
        if id not in states:
            at = accepted[id][-1].at if id in accepted and id not in archived else inf
            if any(kill.at - before <= at <= kill.struck for kill in kills):
                lost += 1
            else:
                wrong["without a record"].append(id)
        elif len(states[id]) > 1:
            wrong["with several records"].append(id)
        elif states[id][0] not in allowed.get(id, ()):
            wrong["with a wrong state"].append(id)
        else:
            right += 1
    counts = {"records that agree": right} | ({"records lost with Redis": lost} if kills else {})
    return RecordTally(counts=counts, wrong=dict(wrong))


def unknown_reasons(records: Iterable[NotificationRecord]) -> RecordTally:
    """Counts the attempts with an unknown outcome. They explain a verdict, and excuse nothing."""
    rows = Counter(
        f"unknown outcomes: {record.channel}, {attempt.get('reason')}"
        for record in records
        for attempt in record.attempts
        if attempt.get("outcome") == "unknown"
    )
    return RecordTally(counts=dict(sorted(rows.items())), wrong={})


def recoveries(evidence: Evidence) -> list[float | None]:
    """For each fault, the seconds to the first delivery after it; None where none came.

    For a fault of the archive: to the first letter archived after it. What was under way
    when the fault struck does not count as recovery.
    """
    archived = sorted(letter.at for letter in evidence.letters)
    sent: dict[str, list[float]] = {}
    for arrival in sorted(evidence.arrivals, key=lambda each: each.at):
        if arrival.accepted:
            for queue in {"", evidence.queues.get(arrival.id, "")}:
                sent.setdefault(queue, []).append(arrival.at)
    seconds = []
    for fault in evidence.faults:
        times = archived if fault.kind in _OF_ARCHIVE else sent.get(fault.queue, [])
        position = bisect_right(times, fault.struck + TRANSIT)
        seconds.append(times[position] - fault.at if position < len(times) else None)
    return seconds


@dataclass(frozen=True, kw_only=True, slots=True)
class HostRecovery:
    """How deliveries went on without a host. Times are seconds, of the slowest channel.

    ``urgent`` and ``scheduled`` run from the fault to the end of the last stall, so a few
    deliveries between two stalls are no recovery. None means: not before the host returned.
    """

    fault: Fault
    urgent: float | None
    scheduled: float | None
    pause_at_return: float
    """The longest time without an urgent delivery while the host rejoined."""
    slowest_retry: float
    """The longest time from a failed attempt to the next one; it has no limit."""

    @property
    def problems(self) -> Iterator[str]:
        kind, limit = self.fault.kind, RECOVERY_LIMITS[self.fault.kind]
        if self.urgent is None or self.urgent > limit:
            yield f"{kind}: urgent notifications did not arrive again within {limit:g} s"
        if self.scheduled is None:
            yield f"{kind}: scheduled notifications did not arrive again while the host was away"
        if self.pause_at_return > limit:
            yield f"{kind}: urgent notifications stopped for over {limit:g} s at the host's return"


def host_recoveries(evidence: Evidence) -> Iterator[HostRecovery]:
    """Measures the recovery from each fault that struck a host."""
    scheduled: dict[str, list[float]] = {evidence.channel(id): [] for id in evidence.scheduled}
    urgent: dict[str, list[float]] = {
        queue: [] for queue in evidence.queues.values() if queue.endswith("-urgent")
    }
    for arrival in evidence.arrivals:
        if arrival.accepted and arrival.id in evidence.scheduled:
            scheduled[evidence.channel(arrival.id)].append(arrival.at)
        elif arrival.accepted and (queue := evidence.queues.get(arrival.id, "")) in urgent:
            urgent[queue].append(arrival.at)

    retries = [
        (first.at, second.at)
        for sends in _by_id(evidence.arrivals).values()
        for first, second in pairwise(sends)
        if not first.accepted
    ]

    def gaps(flows: Iterable[list[float]], begin: float, end: float) -> list[tuple[float, float]]:
        within = (sorted(at for at in flow if begin < at < end) for flow in flows)
        return [gap for times in within for gap in pairwise([begin, *times, end])]

    def resumed(flows: Iterable[list[float]], fault: Fault) -> float | None:
        begin = fault.struck + TRANSIT
        away = gaps(flows, begin, fault.returned)
        at = max(end for start, end in away if start == begin or end - start >= STALL)
        return at - fault.at if at < fault.returned else None

    for fault in evidence.faults:
        if fault.host:
            rejoining = gaps(urgent.values(), fault.returned, fault.until)
            yield HostRecovery(
                fault=fault,
                urgent=resumed(urgent.values(), fault),
                scheduled=resumed(scheduled.values(), fault),
                pause_at_return=max(end - start for start, end in rejoining),
                slowest_retry=max(
                    (
                        end - start
                        for start, end in retries
                        if end > fault.at and start < fault.returned
                    ),
                    default=0.0,
                ),
            )


def _in_flight(evidence: Evidence, *, late_log: float = 0.0) -> set[Arrival]:
    hung_up = [fault for fault in evidence.faults if fault.kind is FaultKind.GATEWAY_CLOSED]
    elsewhere = [fault for fault in evidence.faults if fault not in hung_up]
    at_first = _windows(evidence.faults, evidence.longest_delay, late_log)
    at_spare = _windows(elsewhere, evidence.longest_delay, late_log)
    return {
        arrival
        for arrival in evidence.arrivals
        if arrival.cut
        or any(
            begin <= arrival.at <= end
            for queue in ("", evidence.queues.get(arrival.id, ""))
            for begin, end in (at_spare if arrival.spare else at_first).get(queue, ())
        )
    }


def _windows(
    faults: Sequence[Fault], longest_delay: float, late_log: float
) -> dict[str, list[tuple[float, float]]]:
    """For each queue, when a send has to arrive to be in flight at a fault of that queue."""
    found: dict[str, list[tuple[float, float]]] = {}
    for fault in faults:
        if fault.kind in _LEAVE_UNKNOWN:
            late = late_log if fault.kind is FaultKind.REDIS_KILL else 0.0
            begin = fault.at - longest_delay - SETTLING - late
            found.setdefault(fault.queue, []).append((begin, fault.until + TRANSIT))
        elif fault.host:
            begin = fault.at - longest_delay - SETTLING
            found.setdefault("", []).append((begin, fault.struck + TRANSIT))
    return found


def _by_id(arrivals: Iterable[Arrival]) -> dict[str, list[Arrival]]:
    """Groups arrivals by id, each group in order of time."""
    found: dict[str, list[Arrival]] = {}
    for each in sorted(arrivals, key=lambda each: each.at):
        found.setdefault(each.id, []).append(each)
    return found


def _missing(in_flight: Collection[Arrival], evidence: Evidence) -> Iterator[MissingMessage]:
    """Yields what the drill knows of each notification that was archived instead of sent."""
    arrivals = _by_id(evidence.arrivals)
    for letter in evidence.letters:
        id = letter.id or ""
        sends = arrivals.get(id, [])
        if id in evidence.published and not any(send.accepted for send in sends):
            yield MissingMessage(
                id=id,
                reason=letter.reason,
                worker=evidence.queues[id],
                begun=evidence.begun.get(id, 0.0),
                ended=letter.at,
                resends=evidence.channel(id) in evidence.resending,
                refused=bool(sends) and id in evidence.refused,
                unanswered=bool(sends) and sends[-1] in in_flight,
                stopped=id in evidence.stopped,
                out_of_time=id in evidence.expiring,
                retried_for=evidence.retried_for,
            )


def _needlessly_archived(excused: Collection[Arrival], evidence: Evidence) -> frozenset[str]:
    """Returns the archived ids that a spare provider should have sent."""
    arrivals = _by_id(evidence.arrivals)
    needless = set()
    for letter in evidence.letters:
        if letter.id is None or evidence.channel(letter.id) not in evidence.spared:
            continue
        sends = arrivals.get(letter.id, [])
        refused = letter.reason in _REFUSALS and letter.id in evidence.refused
        # An unknown outcome without any arrival is left to the rule that counts sends in flight.
        unknown = letter.reason == Reason.UNKNOWN_OUTCOME and (
            not sends or any(send in excused for send in sends)
        )
        if not refused and not unknown:
            needless.add(letter.id)
    return frozenset(needless)
