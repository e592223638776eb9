"""Runs the drill ``people``: fallbacks, digests and changes, while everything is killed."""

import time
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from notify.client import Client
from notify.core.directory.person import person_key
from notify.core.family import message_id
from notify.core.lifecycle.record import NotificationRecord
from notify.errors import BrokerUnavailable, Unavailable
from notify.local.processes import count_consumers
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify.stores.directory.people import Choices, PersonUpdate
from notify.testing.sandbox import Answer
from notify_drills.people_changes import ALL_OFF, AUTHOR, PeopleChanges
from notify_drills.people_tally import (
    LOST,
    UNRECORDED,
    PeopleEvidence,
    run_problems,
    take_people_tally,
)
from notify_drills.people_traffic import CATEGORY, PlannedRun, RunCase, people_traffic
from notify_drills.plan import DrillPlan, Fault, PlannedFault
from notify_drills.report import MAX_IDS, DrillScreen, fault_list, recovery_dict, save_tally
from notify_drills.run import open_letters
from notify_drills.settling import POLL_SECONDS, DrillProgress, changed_records, wait_until_settled
from notify_drills.site import DrillSite, start_site
from notify_drills.status_evidence import compare_statuses
from notify_drills.tally import Arrival, Evidence, recoveries, unknown_reasons
from notify_drills.traffic import LONGEST_DELAY, TrafficItem, TrafficPublisher, delays

_RECOVERY_TIMEOUT: Final = 300.0
_CHOICES: Final[Mapping[RunCase, Choices]] = {
    RunCase.SMS_OFF: {CATEGORY: {"sms": False}},
    RunCase.OPTED_OUT: ALL_OFF,
    RunCase.OPTED_OUT_ITEM: ALL_OFF,
}
# How the SMS gateway responds, unless it accepts and then reports a delivery.
_RESPONSES: Final[Mapping[RunCase, Mapping[str, Any]]] = {
    RunCase.UNDELIVERED: {"receipts": "undelivered"},
    RunCase.NOT_STORED: {"receipts": "undelivered"},
    RunCase.NO_RECEIPT: {"receipts": "none"},
    RunCase.OPTS_OUT: {"receipts": "none"},
    RunCase.ERASED: {"receipts": "none"},
    RunCase.REFUSED: {"status": 400},
}


def run_people_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Runs the drill with its data below ``directory``, and returns whether it passed.

    Raises ``UsageError`` and ``Unavailable`` with one line that says what is wrong.
    """
    started = time.monotonic()
    with screen:
        with (
            start_site(plan, (), directory, screen.announce) as site,
            Stores(site.settings) as stores,
            closing(Management(site.settings.broker)) as api,
        ):
            drill = _PeopleDrill(plan, site, stores, screen)
            drill.store_people()
            drill.publish_with_faults()
            settled = wait_until_settled(api, drill.poll, screen.announce)
            screen.announce("queues: empty; stopping the processes" if settled else "giving up")
            site.processes.stop()
            report = drill.result(settled, time.monotonic() - started)
        screen.finish(report, save_tally(report, directory))
    return bool(report["passed"])


class _PeopleDrill:
    """The phases of the drill, and what they observe for its tally."""

    def __init__(
        self, plan: DrillPlan, site: DrillSite, stores: Stores, screen: DrillScreen
    ) -> None:
        self._plan = plan
        self._site = site
        self._stores = stores
        self._screen = screen
        self._runs = people_traffic(plan)
        self._publisher = _LimitedPublisher(site.settings, self._runs, http_url="", rate=plan.rate)
        self._faults: list[Fault] = []
        self._records: dict[str, NotificationRecord] = {}
        self._last_change = "0"
        self._changes = PeopleChanges(stores, self._runs)
        self._begun = time.time()

    def store_people(self) -> None:
        """Stores people, preferences and suppressions, and scripts the gateway for each number."""
        people = {run.person: run for run in self._runs}
        updates = [
            PersonUpdate(
                key=person_key(id),
                id=id,
                fields=run.addresses,
                choices=_CHOICES.get(case, {}),
                register=[run.device] if case is RunCase.DEVICE_MOVES else (),
            )
            for id, run in people.items()
            if (case := run.run_case) is not RunCase.NOT_STORED
        ]
        self._stores.people.update_many(updates, by=AUTHOR)
        for run, delay in zip(people.values(), delays(self._plan.seed), strict=False):
            number = run.addresses["sms"]
            if run.run_case is RunCase.STOPPED:
                self._stores.suppressions.add("sms", number, reason="opted_out", source=AUTHOR)
            if run.run_case is RunCase.DEVICE_MOVES:
                self._site.gateways.sandbox.script(run.device, then=Answer(status=500))
            if response := _RESPONSES.get(run.run_case):
                self._site.gateways.sandbox.script(number, then=Answer(delay=delay, **response))
        while not self._changes.is_durable():
            time.sleep(POLL_SECONDS)
        self._screen.announce(f"people: {len(updates)} stored")

    def publish_with_faults(self) -> None:
        """Spreads the faults evenly over the runs, however long a recovery takes.

        Publishing goes on during a fault, but stops halfway to the next one until the workers are
        back. So each fault strikes while runs are flowing.
        """
        plan, publisher, announce = self._plan, self._publisher, self._screen.announce
        schedule = _schedule(plan)
        share = plan.count / (len(schedule) + 1)
        amount = f"{plan.count} runs, {plan.rate:g} a second"
        announce(f"publishing: {amount}, with {len(schedule)} faults (seed {plan.seed})")
        self._begun = time.time()
        publisher.start()
        try:
            for number, planned in enumerate(schedule, 1):
                publisher.limit = (number + 0.5) * share
                self._poll_until_published(number * share)
                victim = self._site.injector.victim(planned)
                announce(f"{planned.kind}: {victim}" if victim else f"{planned.kind}")
                self._faults.append(self._site.injector.inject(planned, victim))
                self._wait_for_consumers()
            publisher.limit = plan.count
            self._poll_until_published(plan.count)
        finally:
            publisher.stop()
        self._changes.stop_editing()
        announce("faults: finished; waiting for the last notifications")

    def _poll_until_published(self, count: float) -> None:
        while self.poll().published < count:
            time.sleep(POLL_SECONDS)

    def _wait_for_consumers(self) -> None:
        """Raises ``Unavailable`` if workers or the archiver do not come back."""
        deadline = time.monotonic() + _RECOVERY_TIMEOUT
        while time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            self.poll()
            with suppress(BrokerUnavailable):  # It may still be recovering its queues.
                if all(count_consumers(self._site.settings).values()):
                    return
        raise Unavailable(f"not all consumers are back after {self._faults[-1].kind}; see the logs")

    def poll(self) -> DrillProgress:
        """Shows and returns the progress. Raises the error of a publisher that failed."""
        if self._publisher.error:
            raise self._publisher.error
        evidence = self._evidence()
        self._changes.make(evidence)
        unfinished = {LOST, UNRECORDED}
        progress = DrillProgress(
            count=len(self._runs),
            published=len(self._publisher.confirmed),
            sent=sum(unfinished.isdisjoint(run_problems(run, evidence)) for run in self._runs),
            arrivals=len(evidence.received),
        )
        self._screen.show(
            progress.count,
            published=progress.published,
            sent=progress.sent,
            archived=len(evidence.letters),
        )
        return progress

    def result(self, settled: bool, seconds: float) -> dict[str, Any]:
        """Takes the tally. All processes must have ended."""
        plan, evidence = self._plan, self._evidence()
        tally = take_people_tally(evidence)
        tally |= compare_statuses([run.id for run in self._runs], evidence, self._stores)
        tally |= unknown_reasons(evidence.records.values())
        problems = [f"{len(ids)} {what}" for what, ids in tally.wrong.items()]
        if not settled:
            problems.append("not all messages left the queues")
        recovered = _recoveries(self._runs, evidence)
        return {
            "drill": plan.name,
            "run": plan.run,
            "passed": not problems,
            "problems": problems,
            "account": {**tally.counts, "edits of the templates": self._changes.edits},
            "recovery": recovery_dict(evidence.faults, recovered),
            "hosts": [],
            "faults": fault_list(evidence.faults, recovered, self._begun),
            "publishes repeated": self._publisher.repeats,
            "ended by themselves": list(self._site.processes.ended_by_themselves),
            "wrong ids": {what: sorted(ids)[:MAX_IDS] for what, ids in tally.wrong.items()},
            "count": plan.count,
            "every": plan.every,
            "rate": plan.rate,
            "seed": plan.seed,
            "rabbitmq": self._site.broker_version,
            "seconds": round(seconds, 1),
        }

    def _evidence(self) -> PeopleEvidence:
        changes, self._last_change = changed_records(self._stores.records, None, self._last_change)
        self._records |= {each.id: each for each in changes}
        return PeopleEvidence(
            runs=self._runs,
            begun=self._publisher.begun,
            opted_out=self._changes.opted_out,
            moved=self._changes.moved,
            received=self._site.gateways.received(),
            records=self._records,
            letters=open_letters(self._stores.dead_letters),
            faults=self._faults,
            slots=self._site.slots("sms"),
        )


class _LimitedPublisher(TrafficPublisher):
    """Pauses before the run whose number is ``limit``, until that is raised."""

    limit = 0.0

    def _publish(self, client: Client, items: Sequence[TrafficItem]) -> None:
        while items[0].number >= self.limit and not self._stopping.wait(POLL_SECONDS):
            pass
        super()._publish(client, items)


def _schedule(plan: DrillPlan) -> list[PlannedFault]:
    """The faults in order: as many as fit the publishing time, and each kind at least once."""
    recurring = max(len(plan.drill.recurring), int(plan.span / plan.every))
    spread = (
        replace(fault, after=plan.span * number / (recurring + 1))
        for number, fault in enumerate(islice(plan.recurring(), recurring), 1)
    )
    return sorted((*plan.once(), *spread), key=lambda fault: fault.after)


def _recoveries(runs: Sequence[PlannedRun], evidence: PeopleEvidence) -> list[float | None]:
    """For each fault, the seconds until the next message of a fallback arrived."""
    workers = {
        message_id(run.id, channel): run.worker.partition("-")[2]
        for run in runs
        for channel in run.addresses
    }
    return recoveries(
        Evidence(
            published=(),
            queues=workers,
            resending=(),
            arrivals=[Arrival(id=r.id, at=r.at, accepted=r.accepted) for r in evidence.received],
            letters=list(evidence.letters),
            faults=evidence.faults,
            longest_delay=LONGEST_DELAY,
        )
    )
