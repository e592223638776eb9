"""Runs a drill: publish while things break, wait until the queues are empty, count."""

import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Final

from notify.config import Settings
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from notify.local.application import CALLBACK_PATH, SampleApplication, callback_events
from notify.local.processes import wait_until_consumed
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.archive.records import RecordStore
from notify.stores.broker.management import Management
from notify.testing.sandbox import read_record
from notify_drills.faults import FaultThread, noisy_record
from notify_drills.hosts import DrillHosts
from notify_drills.plan import AT_ONCE, DrillPlan, Fault, FaultKind
from notify_drills.power_loss import lose_power
from notify_drills.receipts import take_receipt_tally
from notify_drills.replay import ReplayReport, replay
from notify_drills.report import (
    DrillResult,
    DrillScreen,
    latencies,
    latencies_of_others,
    save_tally,
)
from notify_drills.settling import POLL_SECONDS, DrillProgress, changed_records, wait_until_settled
from notify_drills.site import (
    RECORD,
    RETRIED_FOR,
    SPARE_RECORD,
    DrillSite,
    start_site,
    start_three_hosts,
)
from notify_drills.stopping import Stop, Stopper, sent_after_stop
from notify_drills.tally import (
    Arrival,
    Evidence,
    OpenLetter,
    RecordTally,
    take_record_tally,
    take_tally,
    unknown_reasons,
)
from notify_drills.threads import DrillThread
from notify_drills.traffic import (
    LONGEST_DELAY,
    URGENT_RATE,
    TrafficItem,
    TrafficPublisher,
    TrafficScheduler,
    power_loss_traffic,
    traffic,
    urgent_traffic,
)
from notify_drills.usage_tally import take_usage_tally

_OPEN: Final = DeadLetterFilter(state="open", limit=None)
_UNKNOWN: Final = replace(_OPEN, reason=Reason.UNKNOWN_OUTCOME)
# On three hosts, one notification in so many is scheduled.
_SCHEDULED_EVERY: Final = 7


def run_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Runs the drill with its data below ``directory``; returns whether it passed.

    Raises ``UsageError`` and ``Unavailable`` with one line that says what is wrong.
    """
    items, started = traffic(plan), time.monotonic()
    start = start_three_hosts if plan.drill.three_hosts else start_site
    with screen:
        with (
            start(plan, items, directory, screen.announce) as site,
            closing(_DrillRun(plan, items, site, screen)) as run,
        ):
            run.publish_with_faults()
            run.wait_until_settled()
            if plan.drill.replayed:
                run.replay_dead_letters()
                run.wait_until_settled()
            if plan.drill.power_loss and run.settled:
                run.publish_during_power_loss()
                run.wait_until_settled()
            screen.announce("queues: empty; stopping the processes" if run.settled else "giving up")
            site.processes.stop()
            result = run.result(time.monotonic() - started)

        report = result.to_dict()
        screen.finish(report, save_tally(report, directory))
    return result.passed


def open_letters(store: DeadLetterStore) -> list[OpenLetter]:
    return [
        OpenLetter(
            id=row.letter.id,
            reason=row.letter.reason,
            at=row.archived_at.timestamp(),
            unanswered=any(each.get("outcome") == "unknown" for each in row.letter.attempts),
        )
        for row in store.find(_OPEN)
    ]


class _DrillRun:
    """The phases of one drill, and what they observe for its result."""

    def __init__(
        self, plan: DrillPlan, items: Sequence[TrafficItem], site: DrillSite, screen: DrillScreen
    ) -> None:
        self._plan = plan
        self._site = site
        self._screen = screen
        self._api = Management(site.settings.broker)
        self._store = DeadLetterStore(site.settings.archive.url)
        self._records = RecordStore(site.settings.archive.url)
        self._states: dict[str, State] = {}
        self._last_change = "0"
        self._cases = {item.id: item.case for item in items if item.case}
        self._fault_threads = [
            FaultThread(faults, site.injector, screen.announce)
            for faults in (plan.recurring(), plan.once())
        ]
        self._hosts = site.injector if isinstance(site.injector, DrillHosts) else None
        self._publishers: list[TrafficPublisher] = []

        def publish(
            share: Sequence[TrafficItem],
            kind: type[TrafficPublisher] = TrafficPublisher,
            settings: Settings = site.settings,
            application: SampleApplication | None = None,
        ) -> None:
            publisher = kind(
                settings,
                share,
                http_url=site.gateways.sandbox.http_url,
                rate=plan.publish_rate * len(share) / len(items),
                noisy_urls={name: each.http_url for name, each in site.gateways.noisy.items()},
                application=application,
            )
            self._publishers.append(publisher)

        if self._hosts is not None:
            # Each channel has an application that prefers another host, so every fault strikes one.
            hosts = self._hosts.settings.values()
            for channel, own in zip(plan.drill.channels, hosts, strict=True):
                its = [item for item in items if item.channel == channel]
                publish([item for n, item in enumerate(its) if n % _SCHEDULED_EVERY], settings=own)
                publish(its[::_SCHEDULED_EVERY], TrafficScheduler, own)
        elif plan.drill.receipts:
            publish(items, application=site.application)
        elif site.application is not None:
            publish(items[::2])
            publish(items[1::2], application=site.application)
        else:
            publish(items, TrafficScheduler if plan.drill.scheduled else TrafficPublisher)
        self._stopper = None
        if plan.drill.loses_shards:
            self._stopper = Stopper(site.settings, items, self._publishers[0].confirmed)
        self._replay: ReplayReport | None = None
        self._last_faults: list[Fault] = []
        self._begun = time.time()
        self.settled = False

    def close(self) -> None:
        self._store.close()
        self._records.close()
        self._api.close()

    def publish_with_faults(self) -> None:
        """Injects faults until little is left to deliver and every kind has occurred.

        Whatever was broken is repaired when this returns.
        """
        plan, hosts = self._plan, self._hosts
        amount = "until the last fault is over" if hosts else f"{plan.count} notifications"
        self._screen.announce(
            f"publishing: {amount}, {plan.publish_rate:g} a second; faults begin (seed {plan.seed})"
        )
        if plan.drill.replayed:
            self._site.gateways.be_busy()
        with ExitStack() as running:
            for publisher in self._publishers:
                publisher.start()
                running.callback(publisher.stop)
            for thread in self._threads():
                thread.start()
                running.callback(thread.stop)
            if hosts:
                running.callback(hosts.abort)
            while not (
                (self._poll().enough_faults or hosts)
                and plan.drill.kinds <= {fault.kind for fault in self._faults()}
            ):
                time.sleep(POLL_SECONDS)
            for publisher in self._publishers:
                publisher.finish()
        self._screen.announce("faults: finished; waiting for the last notifications")
        if plan.drill.receipts:
            # Callbacks wait for the archiver in SQL, where no queue shows them.
            wait_until_consumed(self._site.settings)

    def wait_until_settled(self) -> None:
        """Waits until nothing changes any more; ``settled`` says whether the queues are empty."""
        self.settled = wait_until_settled(self._api, self._poll, self._screen.announce)

    def replay_dead_letters(self) -> None:
        """Brings the provider back, and replays what died while urgent texts flow."""
        site, announce = self._site, self._screen.announce
        site.gateways.accept_all()
        died = self._publishers[0].items
        urgent = TrafficPublisher(
            site.settings, urgent_traffic(self._plan), http_url="", rate=URGENT_RATE
        )
        self._publishers.append(urgent)
        announce(f"urgent: {URGENT_RATE:g} a second")
        urgent.start()
        try:
            self._replay = replay(site, died, self._plan.rate, announce=announce, poll=self._poll)
            urgent.finish()
        finally:
            urgent.stop()

    def publish_during_power_loss(self) -> None:
        """Publishes further SMS while Redis is down. Everything earlier must have settled."""
        site, items = self._site, power_loss_traffic(self._plan)
        earlier = (item for item in self._publishers[0].items if item.channel == "sms")
        sent = [item for item in earlier if self._states.get(item.id) is State.SENT]
        publisher = TrafficPublisher(site.settings, items, http_url="", rate=AT_ONCE)
        self._publishers.append(publisher)
        self._screen.announce(f"{FaultKind.REDIS_POWER_LOSS}: {len(items)} SMS while Redis is down")
        self._last_faults.append(lose_power(site, sent, publisher))

    def result(self, seconds: float) -> DrillResult:
        """Takes the tally; all processes must have ended."""
        items = [item for each in self._publishers for item in each.items]
        arrivals, faults = self._read_arrivals(items), self._faults()
        evidence = self._evidence(items, arrivals, faults)
        measured = self._latencies(items, evidence)
        records, _ = changed_records(self._records, self._plan.application, "0")
        states = [(each.id, each.state) for each in records]
        checked = self._check_records(items, evidence, states)
        return DrillResult(
            plan=self._plan,
            broker=self._site.broker_version,
            tally=take_tally(evidence),
            records=unknown_reasons(records) | checked | take_usage_tally(self._records),
            evidence=evidence,
            begun=self._begun,
            seconds=seconds,
            repeats=sum(each.repeats for each in self._publishers),
            settled=self.settled,
            ended_by_themselves=self._site.processes.ended_by_themselves,
            latencies=measured,
            replay=self._replay,
        )

    def _evidence(
        self, items: Sequence[TrafficItem], arrivals: Sequence[Arrival], faults: Sequence[Fault]
    ) -> Evidence:
        channels = self._site.settings.channels
        return Evidence(
            published={id for each in self._publishers for id in each.confirmed},
            refused={item.id for item in items if item.fate == "refused"},
            queues={item.id: item.worker for item in items},
            resending={c for c, own in channels.items() if own.send.unknown == "resend"},
            spared={
                c
                for c, own in channels.items()
                if len(own.providers) > 1 and self._plan.drill.spare
            },
            arrivals=arrivals,
            letters=open_letters(self._store),
            faults=faults,
            longest_delay=LONGEST_DELAY,
            scheduled={
                id
                for each in self._publishers
                if isinstance(each, TrafficScheduler)
                for id in each.begun
            },
            begun={id: at for each in self._publishers for id, at in each.begun.items()},
            stopped=self._stopper.requested if self._stopper else (),
            expiring={item.id for item in items if item.fate == "too late"},
            slots={
                f"{channel}-{worker}": count
                for channel in self._plan.drill.channels
                for worker, count in self._site.slots(channel).items()
            },
            retried_for=RETRIED_FOR,
        )

    def _latencies(
        self, items: Sequence[TrafficItem], evidence: Evidence
    ) -> dict[str, list[float]]:
        """Measures the latencies by which this drill is judged, if there are any."""
        begun, arrivals = self._publishers[-1].begun, evidence.arrivals
        if self._plan.drill.noisy:
            return latencies_of_others(items, begun, arrivals, evidence.faults)
        if self._hosts:
            # What was archived may never arrive; the tally answers for those.
            untimed = {*evidence.scheduled, *(letter.id for letter in evidence.letters)}
            urgent = {item.id for item in items if item.priority == "urgent"} - untimed
            return {"urgent": latencies({id: evidence.begun[id] for id in urgent}, arrivals)}
        if self._replay is None:
            return {}
        start, end = self._replay.begun, self._replay.ended
        before = {id: at for id, at in begun.items() if at < start}
        during = {id: at for id, at in begun.items() if start <= at < end}
        return {
            "urgent before": latencies(before, arrivals),
            "urgent during": latencies(during, arrivals),
        }

    def _check_records(
        self, items: Sequence[TrafficItem], evidence: Evidence, records: list[tuple[str, State]]
    ) -> RecordTally:
        if self._stopper:
            return self._check_stops(evidence, records, self._stopper.stops)
        if not self._plan.drill.receipts:
            return take_record_tally(evidence, records)
        with Stores(self._site.settings) as stores:
            suppressed = {item.id for item in items if stores.suppressions.get("sms", item.address)}
        sandbox = self._site.gateways.sandbox
        return take_receipt_tally(
            self._cases,
            posted=sandbox.receipts(),
            stored={
                id: [each.receipt for each in self._records.receipts([id]).get(id, ())]
                for id in self._cases
            },
            states=dict(records),
            callbacks=callback_events(sandbox.received()),
            suppressed=suppressed,
            open_letters={letter.id for letter in evidence.letters},
        )

    def _check_stops(
        self, evidence: Evidence, records: list[tuple[str, State]], stops: Mapping[str, Stop]
    ) -> RecordTally:
        """Also checks that following the archive's changes has shown each record's final state."""
        tally = take_record_tally(evidence, records)
        self._states.update(self._changes(self._last_change)[0])
        deadline = max(each.send.deadline for each in self._site.settings.channels.values())
        wrong = {
            "sent after a cancellation or an opt-out": sent_after_stop(
                stops, evidence.arrivals, deadline
            ),
            "missed by changed_after": [id for id, end in records if self._states.get(id) != end],
        }
        return RecordTally(
            counts={**tally.counts, "cancelled or opted out": len(stops)},
            wrong={**tally.wrong, **{what: ids for what, ids in wrong.items() if ids}},
        )

    def _threads(self) -> list[DrillThread]:
        return [*self._fault_threads, *([self._stopper] if self._stopper else [])]

    def _changes(self, after: str) -> tuple[list[tuple[str, State]], str]:
        """Returns id and state of the records that changed after a cursor, and the next cursor."""
        records, after = changed_records(self._records, self._plan.application, after)
        return [(each.id, each.state) for each in records], after

    def _poll(self) -> DrillProgress:
        """Shows and returns the progress; raises the error of a thread that failed."""
        errors = [each.error for each in self._publishers]
        errors += [each.error for each in self._threads()]
        for error in filter(None, errors):
            raise error

        received = self._site.gateways.received()
        # With receipts the gateway takes every text, also one on which it hangs up.
        taken = (each for each in received if each.accepted or each.id in self._cases)
        sent = {each.id for each in taken if each.recipient != CALLBACK_PATH}
        changes, self._last_change = self._changes(self._last_change)
        self._states.update(changes)
        # A notification with an unknown outcome may be sent and archived: count it once.
        unknown = {row.letter.id for row in self._store.find(_UNKNOWN)}
        progress = DrillProgress(
            count=sum(len(each.items) for each in self._publishers),
            published=sum(len(each.confirmed) for each in self._publishers),
            sent=len(sent),
            archived=self._store.count(_OPEN) - len(unknown & sent),
            arrivals=len(received),
            receipts=len(self._site.gateways.sandbox.receipts()),
            unrecorded=sum(self._states.get(id, State.WAITING) is State.WAITING for id in sent),
        )
        self._screen.show(
            progress.published if self._hosts else progress.count,
            published=progress.published,
            sent=progress.sent,
            archived=progress.archived,
        )
        return progress

    def _faults(self) -> list[Fault]:
        injected = (fault for thread in self._fault_threads for fault in thread.faults)
        return sorted((*injected, *self._last_faults), key=lambda fault: fault.at)

    def _read_arrivals(self, items: Sequence[TrafficItem]) -> list[Arrival]:
        """Reads the records of all sandboxes."""
        main, spare = self._site.directory / RECORD, self._site.directory / SPARE_RECORD
        records = [main, *(noisy_record(main, each) for each in self._site.gateways.noisy)]
        if self._plan.drill.spare:
            records.append(spare)
        # A mail that is refused before its content does not show its id.
        by_address = {item.address: item.id for item in items}
        return [
            Arrival(
                id=request.id or by_address.get(request.recipient, ""),
                at=request.at,
                accepted=request.accepted or request.id in self._cases,
                cut=request.answered == "reset",
                spare=record == spare,
            )
            for record in records
            for request in read_record(record)
            if request.recipient != CALLBACK_PATH
        ]
