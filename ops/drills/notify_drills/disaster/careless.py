"""A round with a careless operator: a loss, a purged queue, and a second loss.

Both restores use the same backup, so the second shows if the first left each store complete.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from itertools import count
from typing import Final

from notify.config import WORKERS
from notify.errors import NotifyError
from notify.local.processes import wait_until_consumed
from notify.stores.broker.topology import work_queue
from notify_drills.disaster.advice import CarelessOperator
from notify_drills.disaster.mistakes import Incident, Mistakes, OperatorStep
from notify_drills.disaster.round import Round
from notify_drills.disaster.tally import REMOVED, RoundEvidence, take_second_tally
from notify_drills.disaster.traffic import RETRIED, Case, Fate, Phase, WaitsIn
from notify_drills.plan import Loss
from notify_drills.report import DrillScreen
from notify_drills.site import DrillSite
from notify_drills.tally import RecordTally

_COMMANDS: Final = {
    OperatorStep.DECLARE: "queues declare",
    OperatorStep.APPLY_COPY: "schedule apply --copy --yes",
    OperatorStep.RECOVER: "recover --yes",
}
# Seconds for which the processes are left to themselves before the operator's next step.
_UNATTENDED: Final = 8.0
_FIRST_OWNER: Final = 1000


class CarelessRound(Round):
    _operator: CarelessOperator
    _sequences = ()

    def __init__(self, mistakes: Mistakes, site: DrillSite, screen: DrillScreen) -> None:
        super().__init__(mistakes.first.loss, site, screen)
        self._mistakes = mistakes
        self._operator = CarelessOperator(site)
        self._owners = count(_FIRST_OWNER)
        self._opted_out: list[Case] = []
        self._wrong: dict[str, list[str]] = {}

    def run(self) -> RecordTally:
        self._screen.announce(f"careless operator: seed {self._mistakes.seed}")
        tally = self._first_loss() | self._second_loss()
        return tally | RecordTally(counts={}, wrong=self._wrong)

    def _first_loss(self) -> RecordTally:
        self._opt_out(Phase.BEFORE)
        self._fill_and_back_up()
        self._go_on()
        if self._loss is not Loss.HOST:  # No store would know of these.
            self._opt_out(Phase.AFTER)
        lost_at = self._suffer(self._mistakes.first, self._earlier)
        self._application.send(self._recovered)
        self._operator.replay_refused()
        if self._loss is Loss.HOST:  # The backup has brought it back.
            self._operator.notify("schedule", "remove", REMOVED, "--yes")
        if not self._settle():
            self._wrong["site has messages that never left"] = [self._loss]
        self._lose_a_queue()
        return self._take_tally(lost_at, (), careless=True)

    def _lose_a_queue(self) -> None:
        """The application repeats only what Notify reports as lost."""
        (case,) = self._new_cases([WaitsIn.QUEUE], Phase.RECOVERED)
        self._processes.suspend(*WORKERS)
        self._application.send([case])
        queue, delete = work_queue("sms", "normal"), self._mistakes.deletes_queue
        self._screen.announce(f"lost: {queue} is {'deleted' if delete else 'purged'}")
        self._operator.empty_queue(queue, delete=delete)
        self._take(OperatorStep.START, ())
        self._follow_advice()
        if self._application.status(case).get("reason") == "lost":
            self._application.send([case])
        self._cases.append(case)
        self._until_quiet()

    def _second_loss(self) -> RecordTally:
        incident, earlier = self._mistakes.second, [*self._cases]
        self._opt_out(Phase.RECOVERED)
        waiting = self._new_cases(RETRIED, Phase.AFTER)
        self._application.hold(waiting)
        self._let_wait(waiting)
        # As before the first loss. A send that a kill interrupts would rightly end as unknown.
        self._processes.suspend(*WORKERS)
        lost_at = self._suffer(incident, earlier + waiting)
        self._operator.replay_refused()
        new = self._new_cases([WaitsIn.QUEUE, *RETRIED], Phase.RECOVERED)
        self._application.send(new + self._opted_out)
        self._awaited = new
        if not self._until_quiet():
            self._wrong["site has messages that never left"] = [incident.loss]
        erased = (e for e in earlier if e.fate is Fate.ERASED and self._loss is not Loss.HOST)
        evidence = RoundEvidence(
            loss=incident.loss,
            lost_at=lost_at,
            received=self._site.gateways.received(),
            statuses={each: self._application.status(each) for each in waiting + new},
            readable=[*filter(self._application.can_read_person, erased)],
            careless=True,
        )
        if self._loss is Loss.HOST:
            earlier = [each for each in earlier if not each.is_stopped]
        return take_second_tally(evidence, earlier, self._opted_out)

    def _suffer(self, incident: Incident, cases: Sequence[Case]) -> float:
        """Loses a store, and gets the site going again. Returns the time of the loss."""
        if incident.keeps_running:
            self._processes.resume()
            wait_until_consumed(self._site.settings)
        self._until_archived()
        if not incident.keeps_running:
            self._processes.suspend(kill=True)
        lost_at = time.time()
        self._screen.announce(f"lost: {incident}")
        self._operator.destroy(incident.loss)
        if incident.loss.of_archive and OperatorStep.RESTORE_ARCHIVE not in incident.steps:
            self._operator.restore_archive()
        self._operator.restore_redis(incident.loss, marked=incident.marked)
        self._application.release_recipients(cases)
        wanted = [each for each in cases if not each.is_stopped]
        for step in incident.steps:
            self._take(step, wanted)
        self._follow_advice()
        wait_until_consumed(self._site.settings)
        self._api.wait_for_api()
        self._application.release(cases)
        self._application.send(wanted)
        return lost_at

    def _take(self, step: OperatorStep, cases: Sequence[Case]) -> None:
        if step is OperatorStep.START:
            self._processes.resume()
            time.sleep(_UNATTENDED)
        elif step is OperatorStep.REPEAT:
            with suppress(NotifyError):  # The API may be off, or lack its queues.
                self._application.send(cases)
                time.sleep(_UNATTENDED)
        elif step is OperatorStep.RESTORE_ARCHIVE:
            self._processes.suspend(kill=True)
            self._operator.restore_archive()
            self._take(OperatorStep.START, ())
        else:
            self._operator.attempt(_COMMANDS[step])

    def _follow_advice(self) -> None:
        if endless := self._operator.follow_advice():
            self._wrong["advice that did not help"] = endless

    def _opt_out(self, phase: Phase) -> None:
        """One number and one person opt out. They are written to at the end."""
        number, person = self._new_cases([WaitsIn.QUEUE, WaitsIn.RUN], phase)
        self._operator.notify("suppression", "add", "sms", number.recipient)
        self._application.opt_out(person)
        self._opted_out += [number, person]

    def _new_cases(self, waits: Sequence[WaitsIn], phase: Phase) -> list[Case]:
        cases = [
            Case(wait=e, phase=phase, fate=Fate.WAITS, owner=next(self._owners)) for e in waits
        ]
        self._application.store(cases)
        return cases
