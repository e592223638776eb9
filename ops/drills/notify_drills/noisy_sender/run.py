"""Runs the drill ``noisy-sender``. A phase ends when all its messages are sent."""

import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from notify.core.directory.person import person_key
from notify.errors import NotifyError
from notify.stores import Stores
from notify.stores.directory.people import PersonUpdate
from notify.testing.sandbox import EVERYONE, Answer
from notify_drills.noisy_sender.scenario import (
    NOISY,
    QUIET_RATE,
    REFUSED_RATE,
    REFUSING_SECONDS,
    SENDER_RATE,
    NoisyPhase,
    accepting,
    at_provider,
    phases,
    quiet_traffic,
)
from notify_drills.noisy_sender.tally import PhaseEvidence, take_phase_tally
from notify_drills.noisy_sender.vendor_queue import departures
from notify_drills.people_changes import AUTHOR
from notify_drills.plan import DrillPlan
from notify_drills.report import MAX_IDS, DrillScreen, save_tally
from notify_drills.site import DrillSite, start_site
from notify_drills.tally import RecordTally
from notify_drills.traffic import TrafficPublisher

# An urgent success soon closes a breaker again, so it is looked at often.
_POLL_SECONDS: Final = 0.1
# After so long without a wanted arrival, the rest counts as not sent.
_PATIENCE: Final = 60.0


def run_noisy_sender_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Like ``run_drill``. ``plan.count`` is the audience of the large broadcast."""
    started = time.monotonic()
    tally = RecordTally(counts={}, wrong={})
    with screen:
        with (
            start_site(plan, (), directory, screen.announce) as site,
            Stores(site.settings) as stores,
        ):
            site.gateways.sandbox.script(EVERYONE, then=accepting())
            for number, phase in enumerate(phases(plan.count)):
                screen.announce(f"phase: {phase.name}")
                running = _RunningPhase(phase, number, site, stores, screen)
                tally |= take_phase_tally(running.conduct(plan.application))
        report = {
            "drill": plan.name,
            "run": plan.run,
            "passed": not tally.wrong,
            "problems": [f"{len(ids)} {what}" for what, ids in tally.wrong.items()],
            "account": dict(tally.counts),
            "recovery": {},
            "hosts": [],
            "faults": [],
            "ended by themselves": list(site.processes.ended_by_themselves),
            "wrong ids": {what: sorted(ids)[:MAX_IDS] for what, ids in tally.wrong.items()},
            "count": plan.count,
            "rabbitmq": site.broker_version,
            "seconds": round(time.monotonic() - started, 1),
        }
        screen.finish(report, save_tally(report, directory))
    return not tally.wrong


class _RunningPhase:
    def __init__(
        self, phase: NoisyPhase, number: int, site: DrillSite, stores: Stores, screen: DrillScreen
    ) -> None:
        self._phase = phase
        self._number = number
        self._site = site
        self._sandbox = site.gateways.sandbox
        self._stores = stores
        self._screen = screen
        self._opened: set[str] = set()

    def conduct(self, application: str) -> PhaseEvidence:
        """Makes the phase's trouble while the quiet ``application`` sends."""
        quiet = TrafficPublisher(
            self._site.settings,
            quiet_traffic(application, self._number),
            http_url=self._sandbox.http_url,
            rate=QUIET_RATE,
            application=self._site.application,
        )
        quiet.start()
        try:
            unsent = self._broadcast() if self._phase.audience else self._send_refused()
            quiet.finish()
        finally:
            quiet.stop()
        if quiet.error:
            raise quiet.error
        self._wait_for([item.address for item in quiet.items])
        return PhaseEvidence(
            phase=self._phase,
            begun={item: quiet.begun[item.id] for item in quiet.items},
            arrivals=[*departures(self._sandbox.received(), SENDER_RATE)],
            unsent=unsent,
            opened=self._opened,
        )

    def _send_refused(self) -> set[str]:
        """Sends what the providers refuse, and then has it accepted. Returns who got nothing."""
        recipients: list[str] = []
        for second in range(REFUSING_SECONDS):
            due = time.monotonic() + 1
            for refusal in self._phase.refusals:
                batch = [refusal.request(second * REFUSED_RATE + n) for n in range(REFUSED_RATE)]
                recipients += (each["recipient"] for each in batch)
                self._script(recipients[-REFUSED_RATE:], refusal.answer)
                self._post("/v1/notifications/batch", {"notifications": batch})
            while time.monotonic() < due:
                self._watch_breakers()
        # Vonage also refuses with HTTP 200, so only its time tells that a request was accepted.
        repaired = time.time()
        self._script(recipients, accepting())
        return self._wait_for(recipients, since=repaired)

    def _broadcast(self) -> set[str]:
        """Broadcasts to new people, and returns the numbers that got nothing."""
        topic = f"phase-{self._number}"
        phones = {
            f"{topic}-{n}": f"+49172{self._number}{n:07d}" for n in range(self._phase.audience)
        }
        updates = (
            PersonUpdate(key=person_key(id), id=id, fields={"sms": phone})
            for id, phone in phones.items()
        )
        self._stores.people.update_many(updates, by=AUTHOR)
        self._stores.topics.change(((topic, id, True) for id in phones), by=AUTHOR)
        self._script(phones.values(), accepting(self._phase.response_time))
        self._post("/v1/broadcasts", {"id": topic, "template": NOISY, "topics": [topic]})
        return self._wait_for([*phones.values()])

    def _script(self, recipients: Iterable[str], answer: Answer) -> None:
        for each in recipients:
            self._sandbox.script(at_provider(each), then=answer)

    def _post(self, path: str, fields: Mapping[str, Any]) -> None:
        assert self._site.noisy_application
        response = self._site.noisy_application.request("POST", path, fields)
        if "detail" in response or response.get("refused"):
            raise NotifyError(f"the API has refused a request to {path}: {response}")

    def _wait_for(self, recipients: Sequence[str], since: float = 0.0) -> set[str]:
        """Waits for a request for each recipient, and returns those who had none."""
        missing, total = {*map(at_provider, recipients)}, len(recipients)
        progressed = time.monotonic()
        while missing and time.monotonic() - progressed < _PATIENCE:
            self._watch_breakers()
            arrived = {each.recipient for each in self._sandbox.received() if each.at >= since}
            if missing & arrived:
                missing, progressed = missing - arrived, time.monotonic()
            self._screen.show(total, published=total, sent=total - len(missing), archived=0)
        return missing

    def _watch_breakers(self) -> None:
        """Notes which breakers are open, and pauses briefly."""
        for channel in ("sms", "email"):
            names = [each.name for each in self._site.settings.channel(channel).providers]
            states = self._stores.limits.states(channel, names).values()
            if any(each.breaker == "open" for each in states):
                self._opened.add(channel)
        time.sleep(_POLL_SECONDS)
