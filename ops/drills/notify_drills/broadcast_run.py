"""Runs the drill ``broadcast``: each fault strikes while a broadcast and some events fan out.

It passes only if all of this holds:

- **Each person gets one email of each broadcast,** although two topics or the list lead to some of
  them. A repeat is excused as in the drill ``people``: only if nobody knew that it had been sent.
- **Each endpoint gets each of its tenant's events once,** with the same exception, and signed with
  its own secret.
- **None of the** ``excuses`` **applies,** because both channels resend and refuse nobody.
- **Nobody who was excluded gets any.**
- **Cancelling stops the rest.** The last broadcast is cancelled while the mail server refuses
  everything. None of its emails may arrive when the server has recovered.
- **Each status and result is true,** by the rules of ``status_tally`` and ``result_comparison``.
"""

import time
from collections.abc import Callable, Collection, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from notify.client import Client
from notify.core.directory.person import person_key
from notify.core.family import message_id, run_id
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.broadcasts import MAX_LISTED
from notify.errors import PublishError, Unavailable
from notify.local.processes import count_consumers
from notify.operations.cancelling.by_id import cancel_id
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify.stores.directory.people import PersonUpdate
from notify_drills.events import DrillEndpoints, take_event_tally
from notify_drills.people_changes import AUTHOR, PeopleChanges
from notify_drills.people_tally import LEASE, LOST, PeopleEvidence, excused_repeats
from notify_drills.people_traffic import ANNOUNCEMENT
from notify_drills.plan import DrillPlan, Fault, FaultKind
from notify_drills.report import MAX_IDS, DrillScreen, fault_list, recovery_dict, save_tally
from notify_drills.run import open_letters
from notify_drills.settling import DrillProgress, changed_records, wait_until_settled
from notify_drills.site import DrillSite, start_site
from notify_drills.status_evidence import compare_statuses
from notify_drills.tally import RecordTally, unknown_reasons

_TOPICS: Final = ("drill:a", "drill:b")
_TIMEOUT: Final = 300.0
# A page takes only some tenths of a second.
_POLL_SECONDS: Final = 0.02


def run_broadcast_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Like ``run_people_drill``. ``plan.count`` is the number of people."""
    started = time.monotonic()
    with screen:
        with (
            start_site(plan, (), directory, screen.announce) as site,
            Stores(site.settings) as stores,
            Client(site.settings) as client,
            closing(Management(site.settings.broker)) as api,
        ):
            drill = _BroadcastDrill(plan, site, stores, client, screen)
            drill.store_audiences()
            drill.broadcast_with_faults()
            drill.cancel_a_broadcast()
            settled = wait_until_settled(api, drill.poll, screen.announce)
            screen.announce("queues: empty; stopping the processes" if settled else "giving up")
            site.processes.stop()
            report = drill.result(settled, time.monotonic() - started)
        screen.finish(report, save_tally(report, directory))
    return bool(report["passed"])


def take_broadcast_tally(
    wanted: Mapping[str, str], excluded: Collection[str], cancelled: str, evidence: PeopleEvidence
) -> RecordTally:
    """``wanted`` has the address for each email's id, and ``cancelled`` is a broadcast's id."""
    sent = evidence.deliveries
    wrong = {
        LOST: [id for id in wanted if id not in sent],
        "sent to somebody who was excluded": [
            str(each.id) for each in evidence.received if each.recipient in excluded
        ],
        "sent after the cancellation": [id for id in sent if id.startswith(f"{cancelled}:")],
        "sent to another person": [
            id
            for id, copies in sent.items()
            if not id.startswith(f"{cancelled}:")
            and any(each.recipient != wanted.get(id) for each in copies)
        ],
        "sent again although the outcome was known": [
            id
            for id, copies in sent.items()
            if len(copies) - 1 > excused_repeats(id, copies, evidence)
        ],
        "archived": [
            str(each.id) for each in evidence.letters if not str(each.id).startswith(cancelled)
        ],
    }
    counts = {
        "emails wanted": len(wanted),
        "emails received": len(sent),
        "sent more than once": sum(len(copies) > 1 for copies in sent.values()),
        **{what: len(ids) for what, ids in wrong.items() if what != "archived"},
    }
    return RecordTally(counts=counts, wrong={what: ids for what, ids in wrong.items() if ids})


def _address(person: str) -> str:
    return f"{person}@example.com"


class _BroadcastDrill:
    def __init__(
        self, plan: DrillPlan, site: DrillSite, stores: Stores, client: Client, screen: DrillScreen
    ) -> None:
        self._plan = plan
        self._site = site
        self._stores = stores
        self._client = client
        self._screen = screen
        self._people = [f"person-{number}" for number in range(plan.count)]
        self._excluded = self._people[9::10][:MAX_LISTED]
        self._reached = sorted({*self._people} - {*self._excluded})
        self._cancelled = f"{plan.application}:cancelled"
        self._endpoints = DrillEndpoints(stores, client)
        self._wanted: dict[str, str] = {}
        self._parents: dict[str, float] = {}  # when each broadcast and event was first published
        self._faults: list[Fault] = []
        self._during_fan_outs = 0
        self._records: dict[str, NotificationRecord] = {}
        self._last_change = "0"
        self._begun = time.time()

    def store_audiences(self) -> None:
        """A third of the people follow both topics."""
        self._endpoints.store(self._site.gateways.sandbox.http_url)
        people, third = self._people, len(self._people) // 3
        updates = (
            PersonUpdate(key=person_key(id), id=id, fields={"email": _address(id)}) for id in people
        )
        self._stores.people.update_many(updates, by=AUTHOR)
        for topic, ids in zip(_TOPICS, (people[: 2 * third], people[third:]), strict=True):
            self._stores.topics.change(((topic, id, True) for id in ids), by=AUTHOR)
        self._until(PeopleChanges(self._stores, ()).is_durable, "the people are on Redis's disk")
        self._site.gateways.accept_all()
        self._screen.announce(f"people: {len(people)} stored, {len(self._excluded)} to be excluded")

    def broadcast_with_faults(self) -> None:
        for number, planned in enumerate(self._plan.once(), 1):
            id = f"{self._plan.application}:{number}"
            for person in self._reached:
                self._wanted[message_id(run_id(id, person_key(person)), "email")] = _address(person)
            self._during_fan_outs += self._begin(id) < len(self._reached)
            for event in self._endpoints.plan(id):
                self._publish(event)
            victim = "normal" if planned.kind is FaultKind.WORKER_KILL else ""
            self._screen.announce(f"{planned.kind}: during broadcast {number}")
            self._faults.append(self._site.injector.inject(planned, victim))
            self._until(lambda: all(count_consumers(self._site.settings).values()), "consumers")
            self.poll()

    def cancel_a_broadcast(self) -> None:
        self._site.gateways.be_busy()
        published = self._begin(self._cancelled)
        cancel_id(self._cancelled, self._stores.ledger, self._site.settings, by=AUTHOR)
        self._screen.announce(f"cancelled: the last broadcast, after {published} runs")
        time.sleep(LEASE)  # every send that was claimed before has ended then
        self._site.gateways.accept_all()

    def _begin(self, id: str) -> int:
        """Sends a broadcast, and returns the number of its runs once there are some."""
        audience: dict[str, Any] = {"people": self._people[:20], "exclude": self._excluded}
        self._publish(
            lambda: self._client.broadcast(ANNOUNCEMENT, id=id, topics=_TOPICS, **audience)
        )
        return int(self._until(lambda: self._stores.fan_outs.get(id), "a first page").published)

    def _publish(self, send: Callable[[], str]) -> None:
        begun = time.time()
        self._parents[self._until(send, "a confirm")] = begun

    def _until(self, reached: Callable[[], Any], what: str) -> Any:
        deadline = time.monotonic() + _TIMEOUT
        while time.monotonic() < deadline:
            with suppress(Unavailable, PublishError):  # a server may still be starting
                if result := reached():
                    return result
            time.sleep(_POLL_SECONDS)
        raise Unavailable(f"waited in vain for {what}; see the logs")

    def poll(self) -> DrillProgress:
        evidence, wanted = self._evidence(), {*self._wanted, *self._endpoints.wanted}
        count, sent = len(wanted), len(evidence.deliveries.keys() & wanted)
        self._screen.show(count, published=count, sent=sent, archived=len(evidence.letters))
        arrivals = len(evidence.received) + len(evidence.letters)
        return DrillProgress(count=count, published=count, sent=sent, arrivals=arrivals)

    def result(self, settled: bool, seconds: float) -> dict[str, Any]:
        """Takes the tally. All processes must have ended."""
        plan, evidence, faults = self._plan, self._evidence(), self._faults
        excluded = {*map(_address, self._excluded)}
        emails, webhooks = (
            replace(evidence, received=[e for e in evidence.received if e.channel == channel])
            for channel in ("email", "webhook")
        )
        people = take_broadcast_tally(self._wanted, excluded, self._cancelled, emails)
        events = take_event_tally(self._endpoints.wanted, webhooks)
        tally = people | events | compare_statuses([*self._parents], evidence, self._stores)
        tally |= unknown_reasons(evidence.records.values())
        problems = [f"{len(ids)} {what}" for what, ids in tally.wrong.items()]
        problems += [] if settled else ["not all messages left the queues"]
        arrivals = [each.at for each in evidence.received if each.accepted]
        recovered = [
            min((at - fault.at for at in arrivals if at > fault.until), default=None)
            for fault in faults
        ]
        return {
            "drill": plan.name,
            "run": plan.run,
            "passed": not problems,
            "problems": problems,
            "account": {"faults during a fan-out": self._during_fan_outs, **tally.counts},
            "recovery": recovery_dict(faults, recovered),
            "hosts": [],
            "faults": fault_list(faults, recovered, self._begun),
            "ended by themselves": list(self._site.processes.ended_by_themselves),
            "wrong ids": {what: sorted(ids)[:MAX_IDS] for what, ids in tally.wrong.items()},
            "count": plan.count,
            "rabbitmq": self._site.broker_version,
            "seconds": round(seconds, 1),
        }

    def _evidence(self) -> PeopleEvidence:
        changes, self._last_change = changed_records(self._stores.records, None, self._last_change)
        self._records |= {each.id: each for each in changes}
        return PeopleEvidence(
            runs=(),
            begun=self._parents,
            opted_out={},
            received=self._site.gateways.received(),
            records=self._records,
            letters=open_letters(self._stores.dead_letters),
            faults=self._faults,
        )
