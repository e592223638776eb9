"""One round of the drill ``disaster``, in which the operator follows the runbook."""

import json
import math
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from typing import Final

from notify.config import WORKERS
from notify.core.lifecycle.record import State
from notify.errors import Unavailable
from notify.local.processes import Supervisor, wait_until_consumed
from notify.maintenance.recovery.repairs import RepairAction
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify_drills.disaster.application import DisasterApplication
from notify_drills.disaster.runbook import DrillOperator
from notify_drills.disaster.sequences import (
    SEQUENCE_CASES,
    TOMORROW,
    SequenceCase,
    SequenceEvidence,
    StartsAt,
    Summaries,
    due_times,
    take_sequence_tally,
)
from notify_drills.disaster.tally import (
    KEPT,
    REMOVED,
    RoundEvidence,
    arrivals,
    take_round_tally,
)
from notify_drills.disaster.traffic import (
    LONG_WAIT,
    RETRIED,
    SCHEDULED,
    Case,
    Fate,
    Phase,
    WaitsIn,
    disaster_cases,
)
from notify_drills.faults import API
from notify_drills.plan import Loss
from notify_drills.report import DrillScreen
from notify_drills.settling import POLL_SECONDS, DrillProgress, changed_records, wait_until_settled
from notify_drills.site import DrillSite
from notify_drills.tally import RecordTally, unknown_reasons

_TIMEOUT: Final = 120.0
# Seconds from a step's time until a worker has sent its message, on a busy machine.
_ON_ITS_WAY: Final = 5.0


class Round:
    _sequences: Sequence[SequenceCase] = SEQUENCE_CASES

    def __init__(self, loss: Loss, site: DrillSite, screen: DrillScreen) -> None:
        assert site.application is not None
        assert isinstance(site.processes, Supervisor)
        self._loss = loss
        self._site = site
        self._screen = screen
        self._processes = site.processes
        self._api = site.application
        self._application = DisasterApplication(site.application, site.gateways.sandbox)
        self._operator = DrillOperator(site)
        self._awaited: Sequence[Case] = ()
        self._backed_up_at = math.inf
        self._recovered_at = math.inf
        self._missing: Sequence[Case] = ()
        self._recovered_sequences: Summaries = {}
        self._workers_stopped_at: list[float] = []
        self._workers_resumed_at = math.inf
        self._cases = disaster_cases()
        self._before, self._after, self._recovered = (
            [each for each in self._cases if each.phase is phase] for phase in Phase
        )
        self._earlier = self._before + self._after

    def run(self) -> RecordTally:
        self._fill_and_back_up()
        self._go_on()
        self._processes.suspend(kill=True)
        lost_at = time.time()
        waiting = len(self._unsent([each for each in self._earlier if each.fate is Fate.WAITS]))
        self._screen.announce(f"lost: {self._loss}, while {waiting} requests wait")
        self._operator.replace_stores(self._loss)
        repairs = self._operator.recover(self._loss)
        self._recovered_at = time.time()
        self._screen.announce(f"recover: {len(repairs)} repairs; killed halfway, and repeated")
        due = [each["subject"] for each in repairs if each["action"] == RepairAction.WILL_SEND]
        self._start_and_repeat()
        counts = {"requests": len(self._cases), "waiting at the loss": waiting}
        wrong = {} if self._settle() else {"site has messages that never left": [self._loss]}
        tally = RecordTally(counts=counts, wrong=wrong) | self._take_tally(lost_at, due)
        return tally | self._take_sequence_tally(lost_at)

    def _fill_and_back_up(self) -> None:
        with Stores(self._site.settings) as stores:
            # Otherwise Redis waits five seconds for further replicas.
            stores.redis.client.config_set("repl-diskless-sync-delay", 0)
        self._application.store(self._cases)
        self._application.store_roles()
        self._application.hold(self._earlier)
        for name in (KEPT, REMOVED):
            options = "--body", name, "--every", "5s"
            self._operator.notify("schedule", "add", name, "sms", "+491711234567", *options)
        self._start_sequences(StartsAt.BACKUP)
        self._let_wait(self._before)
        self._stop_workers_and_queue(self._before)
        self._backed_up_at = time.time()
        self._operator.back_up()
        self._screen.announce(
            f"backup: taken while {len(self._unsent(self._before))} requests wait"
        )

    def _go_on(self) -> None:
        """The last export of the schedules is older than the cancellations and erasures."""
        scheduled = [each for each in self._after if each.wait is WaitsIn.SEND_AT]
        self._application.send(scheduled)
        self._start_sequences(StartsAt.EXPORT)
        self._operator.notify("schedule", "export")
        self._stop(self._before, by_label=False)
        self._stop(scheduled, by_label=True)
        self._processes.resume()
        # The workers' start must not use up the timers of the next requests.
        wait_until_consumed(self._site.settings)
        self._workers_resumed_at = time.time()
        self._application.acknowledge(e for e in self._sequences if e.starts is not StartsAt.LOSS)
        others = [each for each in self._after if each not in scheduled]
        self._stop(self._let_wait(others), by_label=True)
        self._operator.notify("schedule", "remove", REMOVED, "--yes")
        self._application.acknowledge(self._start_sequences(StartsAt.LOSS))

        sent = [each for each in self._earlier if each.fate is Fate.SENT]
        self._application.release(sent)
        self._application.send(each for each in sent if each not in self._application.first_made)
        dead = [self._application.status(e)["id"] for e in sent if e.wait is WaitsIn.DEAD_LETTER]
        self._operator.notify("dead", "replay", *dead, "--yes")
        self._until_none("to be sent", lambda: self._unsent(sent))
        self._application.stop(self._stop_workers_and_queue(self._after))
        self._until_archived()

    def _start_sequences(self, starts: StartsAt) -> list[SequenceCase]:
        sequences = [each for each in self._sequences if each.starts is starts]
        self._application.start(sequences)
        return sequences

    def _stop(self, cases: Sequence[Case], *, by_label: bool) -> None:
        self._application.stop(cases, by_label=by_label)
        if time.time() > min(self._application.first_made[each] for each in cases) + LONG_WAIT:
            raise Unavailable("the machine is too busy: timers ended before their cancellation")

    def _let_wait(self, cases: Sequence[Case]) -> list[Case]:
        """Makes the requests that need a worker, and returns them once each is where it waits."""
        made = [each for each in cases if each.wait is not WaitsIn.QUEUE]
        self._application.send(made)
        pending = [*made]

        def moving() -> list[str]:
            pending[:] = (each for each in pending if not self._is_waiting(each))
            return [each.id for each in pending]

        self._until_none("to reach a worker", moving)
        return made

    def _is_waiting(self, case: Case) -> bool:
        if case.wait in RETRIED:
            return bool(self._site.gateways.sandbox.received(case.recipient))
        return self._application.status(case).get("state") not in (State.QUEUED, State.SENDING)

    def _stop_workers_and_queue(self, cases: Sequence[Case]) -> list[Case]:
        self._workers_stopped_at.append(time.time())
        self._processes.suspend(*WORKERS)
        queued = [each for each in cases if each not in self._application.first_made]
        self._application.send(queued)
        return queued

    def _until_archived(self) -> None:
        """The guarantees admit the loss of what the archiver has not copied yet."""
        with Stores(self._site.settings) as stores:
            backlogs = {"records": stores.stream, "changes": stores.changes}
            self._until_none("to be archived", lambda: [n for n, e in backlogs.items() if e])

    def _start_and_repeat(self) -> None:
        self._processes.resume(API)
        self._api.wait_for_api()
        waiting = (e for e in self._earlier if e.wait in SCHEDULED and e.fate is Fate.WAITS)
        self._missing = [e for e in waiting if "state" not in self._application.status(e)]
        self._recovered_sequences = self._application.sequences()
        known = [each for each in self._sequences if not each.is_forgotten(self._loss)]
        if self._loss is Loss.HOST:
            # The runbook has these repeated from the operator's own records.
            self._application.stop(self._earlier, by_label=True)
            self._application.acknowledge(known)
            self._operator.notify("schedule", "remove", REMOVED, "--yes")
            # Some of its due occurrences were sent after the backup.
            self._operator.notify("schedule", "pause", KEPT)
            self._operator.notify("schedule", "resume", KEPT)
        self._application.release(self._earlier)
        self._processes.resume()
        wait_until_consumed(self._site.settings)
        self._screen.announce("started: repeating the requests, and making new ones")
        # Where Redis has forgotten its id, a request that was stopped would be a new one.
        self._application.send(
            each for each in self._earlier if not (each.is_stopped and self._loss.of_redis)
        )
        self._application.start(e for e in self._sequences if e in known or not e.is_acknowledged)
        self._application.send(self._recovered)
        self._operator.replay_refused()

    def _wait_for_timers(self) -> None:
        """No queue shows a ``send_at`` or a step."""
        plans = (due_times(e) for e in self._application.sequences().values() if "steps" in e)
        steps = (at for each in plans for name, at in each.items() if name != TOMORROW)
        time.sleep(max(0.0, max([*self._send_times().values(), *steps]) + 1 - time.time()))

    def _send_times(self) -> dict[Case, int]:
        made = self._application.first_made.items()
        return {case: int(at) + case.seconds for case, at in made if case.wait in SCHEDULED}

    def _settle(self) -> bool:
        """Removes the recurring schedule, which would never let the queues rest."""
        self._wait_for_timers()
        # This fails if the recovery has left the copy looking like that of lost schedules.
        self._operator.notify("schedule", "export")
        self._operator.notify("schedule", "remove", KEPT, "--yes")
        return self._until_quiet()

    def _until_quiet(self) -> bool:
        with closing(Management(self._site.settings.broker)) as api:
            return wait_until_settled(api, self._poll, self._screen.announce)

    def _poll(self) -> DrillProgress:
        count, published = len(self._cases), len(self._application.first_made)
        sent = count - len(self._unsent(self._cases))
        self._screen.show(count, published=published, sent=sent, archived=0)
        # Many are not meant to arrive, so only the queues tell when the round is over.
        # Their statistics lag on a busy machine, so whatever is still to arrive extends the wait.
        count = sent + len(self._unsent(self._awaited))
        return DrillProgress(count=count, published=count, sent=sent)

    def _take_tally(
        self, lost_at: float, due: Collection[str], *, careless: bool = False
    ) -> RecordTally:
        self._until_archived()
        erased = (each for each in self._cases if each.fate is Fate.ERASED)
        evidence = RoundEvidence(
            loss=self._loss,
            lost_at=lost_at,
            backed_up_at=self._backed_up_at,
            due=due,
            missing=self._missing,
            overdue=[e for e, at in self._send_times().items() if at <= self._recovered_at],
            careless=careless,
            received=self._site.gateways.received(),
            statuses={each: self._application.status(each) for each in self._cases},
            readable=[*filter(self._application.can_read_person, erased)],
        )
        # The site is gone by the time that somebody looks into a wrong id.
        statuses = {case.id: status for case, status in evidence.statuses.items()}
        (self._site.directory / "log" / "statuses.json").write_text(json.dumps(statuses, indent=2))
        with Stores(self._site.settings) as stores:
            records, _ = changed_records(stores.records, None, "0")
        return take_round_tally(evidence) | unknown_reasons(records)

    def _take_sequence_tally(self, lost_at: float) -> RecordTally:
        stops = (at - _ON_ITS_WAY for at in self._workers_stopped_at)
        evidence = SequenceEvidence(
            loss=self._loss,
            lost_at=lost_at,
            recovered_at=self._recovered_at,
            received=self._site.gateways.received(),
            started=self._application.started,
            recovered=self._recovered_sequences,
            ended=self._application.sequences(),
            acknowledged_at=self._application.acknowledged_at,
            unconsumed=[*zip(stops, (self._workers_resumed_at, lost_at), strict=True)],
        )
        shown = {e.id: [evidence.recovered[e], last] for e, last in evidence.ended.items()}
        (self._site.directory / "log" / "sequences.json").write_text(json.dumps(shown, indent=2))
        return take_sequence_tally(evidence)

    def _unsent(self, cases: Sequence[Case]) -> list[str]:
        received = self._site.gateways.received()
        return [each.id for each in cases if not arrivals(each.text, received)]

    def _until_none(self, what: str, remaining: Callable[[], Collection[str]]) -> None:
        deadline = time.monotonic() + _TIMEOUT
        while names := remaining():
            if time.monotonic() > deadline:
                raise Unavailable(f"waited in vain for {', '.join(names)} {what}; see the logs")
            self._poll()
            time.sleep(POLL_SECONDS)
