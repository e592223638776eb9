"""Collects what Notify reports after a drill, for ``status_tally`` and ``result_comparison``.

A lookup takes several queries, so most states come from the archive's records, as in a list. The
real lookup is used for the families, and for whatever has no final record.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from random import Random
from typing import Final

from notify.core.family import message_id, message_ids, parent_id
from notify.core.kinds import Kind
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import PENDING_STATES, SENT_STATES
from notify.core.outcomes import Reason
from notify.core.workflows.runs import HistoryKind
from notify.lookup.status import look_up
from notify.lookup.status_report import status_report
from notify.lookup.story import Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify_drills.people_tally import LEASE, PeopleEvidence
from notify_drills.people_traffic import RunCase
from notify_drills.result_comparison import ObservedResult, take_result_tally
from notify_drills.status_tally import ObservedFamily, ObservedStatus, take_status_tally
from notify_drills.tally import LATE_LOG, RecordTally

# Of the families whose members are all accounted for, so many are looked up.
_SAMPLE: Final = 200
_UNFINISHED: Final = (None, State.SENDING, *PENDING_STATES)


def compare_statuses(
    parents: Sequence[str], evidence: PeopleEvidence, stores: Stores
) -> RecordTally:
    """Judges every record, and the families of these ``parents``. Raises ``Unavailable``."""
    with Schedules(stores.settings) as schedules:
        read = partial(look_up, stores=stores, schedules=schedules)
        statuses, members = observe_members(parents, evidence, read)
        sample = {*Random(0).sample(parents, min(_SAMPLE, len(parents)))}
        families = [
            observe_family(read(id), members[id])
            for id in parents
            if id in sample or not all(each.is_settled for each in members[id])
        ]
        stored = evidence.records.values()
        broadcasts = {e.id: count_reached(read(e.id)) for e in stored if e.kind is Kind.BROADCAST}
    results = take_result_tally([*_observe_results(statuses, evidence)], broadcasts)
    return take_status_tally(statuses, families) | results


def count_reached(broadcast: Story) -> int:
    """The number of people whom a broadcast's status counts as reached."""
    return broadcast.descendants.results.get(Result.REACHED, 0)


def _observe_results(
    statuses: Collection[ObservedStatus], evidence: PeopleEvidence
) -> Iterator[ObservedResult]:
    """Yields the stored result of each run. In the drills, only an SMS waits for a receipt."""
    by_id, children = {each.id: each for each in statuses}, _children(evidence)
    undelivered = {run.id for run in evidence.runs if run.run_case is RunCase.UNDELIVERED}
    for id, record in evidence.records.items():
        if record.kind is not Kind.RUN:
            continue
        family = [by_id[each] for each in family_ids(id, children)]
        has_lost_an_end = any(each.state in _UNFINISHED for each in family)
        yield ObservedResult(
            id=id,
            result=record.result,
            received=by_id[id].listed or message_id(id, "email") in evidence.deliveries,
            may_count=message_id(id, "sms") in evidence.deliveries and id not in undelivered,
            in_doubt=any(each.in_doubt for each in family)
            or (has_lost_an_end and bool(evidence.redis_kills)),
        )


def observe_family(parent: Story, members: Collection[ObservedStatus]) -> ObservedFamily:
    """It needs attention only if both the field and the advice of ``notify status`` say so."""
    report = status_report(parent, (), ())
    advises = report["advice"] and report["advice"]["calls_for_action"]
    return ObservedFamily(
        id=parent.id,
        needs_attention=bool(report["needs_attention"] and advises),
        counted_as_sent=sum((report["descendants"] or {}).get(state, 0) for state in SENT_STATES),
        members=members,
    )


def observe_members(
    parents: Sequence[str], evidence: PeopleEvidence, read: Callable[[str], Story]
) -> tuple[list[ObservedStatus], dict[str, list[ObservedStatus]]]:
    """Returns the status of everything that has left a trace, and each parent's family."""
    children = _children(evidence)
    listed = {run.id for run in evidence.runs if run.number in evidence.listings}
    # An erasure deletes the reasons and attempts of whatever was on its way.
    runs = (
        r.id for r in evidence.runs if r.id in evidence.opted_out and r.run_case is RunCase.ERASED
    )
    erased = {id for run in runs for id in (run, message_id(run, "email"))}
    statuses = {}
    for id in {*parents, *evidence.records, *evidence.deliveries}.union(*children.values()):
        record = evidence.records.get(id)
        source = record if record and record.state is not State.WAITING else read(id)
        statuses[id] = ObservedStatus(
            id=id,
            state=source.state,
            reason=source.reason or (Reason.ERASED if id in erased else None),
            arrived=id in evidence.deliveries,
            listed=id in listed,
            replaced=message_id(id.rpartition(":")[0], "email") in evidence.deliveries,
            in_doubt=id in erased or _is_in_doubt(source, evidence),
        )
    members = {}
    for id in parents:
        family = (statuses[each] for each in family_ids(id, children))
        members[id] = [each for each in family if not _may_have_lost_its_end(each, id, evidence)]
    return [*statuses.values()], members


def family_ids(id: str, children: Mapping[str, Iterable[str]]) -> set[str]:
    """The id, and those of all its descendants."""
    return {id}.union(*(family_ids(each, children) for each in children.get(id, ())))


def _children(evidence: PeopleEvidence) -> dict[str, set[str]]:
    """Takes each link from both ends, because either record may be lost or erased."""
    children = defaultdict[str, set[str]](set)
    for id, record in evidence.records.items():
        if parent := parent_id(id, record.labels):
            children[parent].add(id)
        joins = (each for each in record.attempts if each.get("reason") == HistoryKind.DIGEST)
        children[id] |= {*message_ids(record.attempts), *(each["code"] for each in joins)} - {id}
    for id in evidence.deliveries:
        while ":" in id:  # no id of a drill collides with a derived one
            child, id = id, id.rpartition(":")[0]
            children[id].add(child)
    for run in evidence.runs:
        children[run.id].update(each.id for each in evidence.listings.get(run.number, ()))
    return children


def _is_in_doubt(source: NotificationRecord | Story, evidence: PeopleEvidence) -> bool:
    return any(each.get("outcome") == "unknown" for each in source.attempts) or any(
        kill.at - LATE_LOG <= copy.at <= kill.struck + LEASE
        for kill in evidence.redis_kills
        for copy in evidence.deliveries.get(source.id, ())
    )


def _may_have_lost_its_end(member: ObservedStatus, parent: str, evidence: PeopleEvidence) -> bool:
    """Redis loses its last outcomes when it is killed. The drill's own tally finds lost sends."""
    last_kill = max((each.struck for each in evidence.redis_kills), default=-inf)
    is_open = member.state in _UNFINISHED and not member.arrived
    return is_open and evidence.begun.get(parent, 0) < last_kill
