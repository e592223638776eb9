"""The tally of the drill ``people``: the runs, against what the sandbox and the archive have.

The drill passes only if all of this holds:

- **No run is lost.** Its person gets the email, unless the SMS was delivered or they opted out. It
  has a final record, and no dead letter; nor has its email.
- **Each SMS arrives, or has one of the** ``excuses``. The email does not make up for it. A step
  that has had its time is always an excuse, since a backlog can outlast the fault that caused it.
- **No message is sent twice that we could know about.** An email may be repeated once for each
  attempt with an unknown outcome. Any message may be repeated if Redis was killed within two
  seconds of its claim, because Redis may lose so much. A failover excuses no repeat.
- **Each digest item is listed exactly once,** in an email to its own person.
- **Nobody who had opted out receives anything** on the channels that they switched off. For those
  who opt out while their run waits, this counts if Redis had the change on disk before the wait
  could be over. The same holds for people who are erased while their run waits.
- **No push is tried on a device that has moved** to another person, once a send that was claimed
  before the move must have begun. The run falls back to the email.
- **Edits of the templates lose nothing.** All of the above holds while their wording and variables
  change, and while they are broken.
- **Each status and result is true,** by the rules of ``status_tally`` and ``result_comparison``.

No rule asks how soon something happened, so a slow machine changes no verdict. A delivered SMS may
be followed by the email, as it is when the receipt comes late.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import pairwise
from math import inf
from typing import Final

from notify.core.family import message_id
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.outcomes import Reason
from notify.testing.sandbox import Received
from notify_drills.excuses import UNEXCUSED, UNSEEN, MissingMessage, check_excuses
from notify_drills.people_traffic import STEP_SECONDS, PlannedRun, RunCase, listed_items
from notify_drills.plan import Fault, FaultKind
from notify_drills.tally import LATE_LOG, OpenLetter, RecordTally

LOST: Final = "lost"
UNRECORDED: Final = "without a final record"
_REPEATED: Final = "sent again although the outcome was known"
_LISTED_AGAIN: Final = "listed more than once"
_UNWANTED: Final = "sent after an opt-out"
_MISDIRECTED: Final = "sent to another person"
_FORMER_DEVICE: Final = "sent to a former device"
_ARCHIVED: Final = "archived"
# A send begins at most so many seconds after its claim: the drill's lease.
LEASE: Final = 8.0
# An SMS is given up so many seconds before its step ends, if its retry would come too late.
_BACKOFF: Final = 4.0
_SWITCHED_OFF: Final[Mapping[RunCase, tuple[str, ...]]] = {
    RunCase.SMS_OFF: ("sms",),
    RunCase.STOPPED: ("sms",),
    RunCase.OPTED_OUT: ("sms", "email"),
    RunCase.OPTED_OUT_ITEM: ("sms", "email"),
}


@dataclass(frozen=True, kw_only=True)
class PeopleEvidence:
    """All that the tally is made of. Times are epoch seconds.

    ``begun`` has the time at which each run was first published. ``opted_out`` has the time from
    which the opt-out or erasure of a waiting run's person was durable, or infinity if it was only
    attempted. ``moved`` has the same for the move of a device. ``slots`` has the number of SMS
    that each worker can hold at once.
    """

    runs: Sequence[PlannedRun]
    begun: Mapping[str, float]
    opted_out: Mapping[str, float]
    received: Sequence[Received]
    records: Mapping[str, NotificationRecord]
    letters: Collection[OpenLetter]
    faults: Sequence[Fault]
    moved: Mapping[str, float] = field(default_factory=dict)
    slots: Mapping[str, int] = field(default_factory=dict)

    @cached_property
    def deliveries(self) -> Mapping[str, list[Received]]:
        """The accepted requests for each message id, in order."""
        found = defaultdict(list)
        for each in self.received:
            if each.accepted:
                found[each.id].append(each)
        return dict(found)

    @cached_property
    def listings(self) -> Mapping[int, list[Received]]:
        """The emails that list each item. Equal copies of one email count as one."""
        found = defaultdict(list)
        for copies in self.deliveries.values():
            for email in {each.body: each for each in copies}.values():
                for number in listed_items(email.body):
                    found[number].append(email)
        return dict(found)

    @cached_property
    def contacted(self) -> Mapping[str, float]:
        """The time of the last request for each address and device, whatever its response."""
        return {each.recipient: each.at for each in self.received}

    @cached_property
    def redis_kills(self) -> Sequence[Fault]:
        return [each for each in self.faults if each.kind is FaultKind.REDIS_KILL]

    def got(self, run: PlannedRun, channel: str) -> bool:
        return message_id(run.id, channel) in self.deliveries

    def opted_out_in_time(self, run: PlannedRun) -> bool:
        return run.id in self.opted_out and (
            self.opted_out[run.id] < self.begun[run.id] + STEP_SECONDS
        )


def run_problems(run: PlannedRun, evidence: PeopleEvidence) -> Iterator[str]:
    """Yields what is wrong with one run. ``LOST`` and ``UNRECORDED`` may still change."""
    case, addresses = run.run_case, run.addresses
    unwanted = ("email",) if evidence.opted_out_in_time(run) else _SWITCHED_OFF.get(case, ())
    if any(addresses[channel] in evidence.contacted for channel in unwanted):
        yield _UNWANTED
    if run.id in evidence.moved and (
        evidence.contacted.get(run.device, 0) > evidence.moved[run.id] + LEASE
    ):
        yield _FORMER_DEVICE

    if case.is_item:
        messages = evidence.listings.get(run.number, [])
        arrived = bool(messages)
        if len(messages) > 1:
            yield _LISTED_AGAIN
    else:
        ids = (message_id(run.id, channel) for channel in addresses)
        messages = [each for id in ids for each in evidence.deliveries.get(id, ())]
        arrived = evidence.got(run, "email") or (
            case is RunCase.DELIVERED and evidence.got(run, "sms")
        )
    if any(each.recipient != addresses[each.channel] for each in messages):
        yield _MISDIRECTED
    if not (arrived or "email" in unwanted or run.id in evidence.opted_out):
        yield LOST

    record = evidence.records.get(run.id)
    if case is RunCase.ERASED and run.id in evidence.opted_out:
        return  # the erasure may have deleted its record
    if record is None or record.state is State.WAITING:
        yield UNRECORDED
    elif record.state not in _final_states(run, evidence):
        yield "with a wrong state"


def _final_states(run: PlannedRun, evidence: PeopleEvidence) -> Collection[State]:
    if run.run_case is RunCase.OPTED_OUT:
        return (State.SKIPPED,)
    if run.run_case is RunCase.OPTED_OUT_ITEM or run.id in evidence.opted_out:
        return State.SKIPPED, State.ROUTED
    return (State.ROUTED,)


def take_people_tally(evidence: PeopleEvidence) -> RecordTally:
    """Applies the rules of this module's docstring to the evidence."""
    wrong, right, records_lost = defaultdict(list), Counter[str](), 0
    last_kill = max((each.struck for each in evidence.redis_kills), default=-inf)
    for run in evidence.runs:
        problems = [*run_problems(run, evidence)]
        # A record is written to Redis with the run's end, and can be lost with its last seconds.
        if problems == [UNRECORDED] and evidence.begun[run.id] < last_kill:
            problems, records_lost = [], records_lost + 1
        for problem in problems:
            wrong[problem].append(run.id)
        right[f"correct: {run.run_case}"] += not problems
    missing = [*_missing_sms(evidence)]
    excuses = check_excuses(missing, evidence.faults, evidence.slots)
    messages = {
        _REPEATED: [*_repeated_without_excuse(evidence)],
        _ARCHIVED: [*_archived_without_excuse(evidence)],
        UNEXCUSED: [*excuses.unexcused],
    }
    wrong |= {problem: ids for problem, ids in messages.items() if ids}
    counts = {
        "runs": len(evidence.runs),
        **dict(sorted(right.items())),
        **_traffic_counts(evidence),
        "records lost with Redis": records_lost,
        "SMS whose step ended first": sum(
            each.reason == Reason.EXPIRED and each.out_of_time for each in missing
        ),
        UNSEEN: len(excuses.unseen),
        **{what: len(wrong.get(what, ())) for what in (_LISTED_AGAIN, _UNWANTED, UNEXCUSED, LOST)},
    }
    return RecordTally(counts=counts, wrong=dict(wrong))


def _repeated_without_excuse(evidence: PeopleEvidence) -> Iterator[str]:
    """Yields the id of each message that was sent again although its outcome was known."""
    # Only its record could show that an email had an unknown outcome.
    erased = {message_id(r.id, "email") for r in evidence.runs if r.run_case is RunCase.ERASED}
    for id, copies in evidence.deliveries.items():
        is_unrecorded = id in erased and id not in evidence.records
        if not is_unrecorded and len(copies) - 1 > excused_repeats(id, copies, evidence):
            yield id


def _archived_without_excuse(evidence: PeopleEvidence) -> Iterator[str]:
    """Yields the id of each dead letter, except an SMS that was refused or may have arrived."""
    refused = {message_id(r.id, "sms") for r in evidence.runs if r.run_case is RunCase.REFUSED}
    for letter in evidence.letters:
        id = letter.id or ""
        unknown = letter.unanswered or letter.reason == Reason.UNKNOWN_OUTCOME
        if id not in refused and not (unknown and id.endswith(":sms")):
            yield id


def _traffic_counts(evidence: PeopleEvidence) -> dict[str, int]:
    """Counts what has happened in the drill, whether rightly or not."""
    delivered = [run for run in evidence.runs if run.run_case is RunCase.DELIVERED]
    in_time = Counter(run.run_case for run in evidence.runs if evidence.opted_out_in_time(run))
    return {
        "messages": len(evidence.deliveries),
        "digests": len({each.id for emails in evidence.listings.values() for each in emails}),
        "emails after a late receipt": sum(
            evidence.got(run, "sms") and evidence.got(run, "email") for run in delivered
        ),
        "opt-outs while a run waited": in_time[RunCase.OPTS_OUT],
        "erasures while a run waited": in_time[RunCase.ERASED],
        "devices moved": sum(at < inf for at in evidence.moved.values()),
        "sent more than once": sum(len(copies) > 1 for copies in evidence.deliveries.values()),
    }


def _missing_sms(evidence: PeopleEvidence) -> Iterator[MissingMessage]:
    """Yields each wanted SMS that the sandbox never saw. It accepts or refuses all others."""
    letters = {each.id: each for each in evidence.letters}
    for run in evidence.runs:
        case, id = run.run_case, message_id(run.id, "sms")
        has_sms = not (case.is_item or case in _SWITCHED_OFF or case is RunCase.DEVICE_MOVES)
        if not has_sms or run.addresses["sms"] in evidence.contacted:
            continue
        letter, begun = letters.get(id), evidence.begun[run.id]
        emails = evidence.deliveries.get(message_id(run.id, "email"))
        fell_back = emails[0].at if emails else inf
        # An SMS that expires with its step has no dead letter.
        yield MissingMessage(
            id=id,
            reason=letter.reason if letter else Reason.EXPIRED,
            worker=run.worker.partition("-")[2],
            begun=begun,
            ended=letter.at if letter else fell_back,
            out_of_time=fell_back >= begun + STEP_SECONDS - _BACKOFF,
        )


def excused_repeats(id: str, copies: Sequence[Received], evidence: PeopleEvidence) -> int:
    """Returns how often a message may be repeated, because nobody knew that it had been sent."""
    claims_lost = sum(
        any(
            kill.at - LATE_LOG <= first.at <= kill.struck + LEASE and kill.at <= second.at
            for kill in evidence.redis_kills
        )
        for first, second in pairwise(copies)
    )
    record = evidence.records.get(id)
    attempts = record.attempts if record and record.channel in ("email", "webhook") else ()
    return claims_lost + [each.get("outcome") for each in attempts].count("unknown")
