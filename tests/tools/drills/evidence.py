"""What a drill has observed, to test its account with."""

from notify_drills.plan import Fault, FaultKind
from notify_drills.tally import Arrival, Evidence, OpenLetter

DELAY = 0.4
QUEUES = {
    "text": "sms-normal",
    "other": "sms-urgent",
    "mail": "email-normal",
    "hook": "webhook-urgent",
    "gone": "webhook-urgent",
}


def fault(kind: FaultKind = FaultKind.WORKER_KILL, queue: str = "", at: float = 100.0) -> Fault:
    return Fault(kind=kind, queue=queue, at=at, struck=at, until=at)


def arrival_of(
    id: str, at: float, *, accepted: bool = True, cut: bool = False, spare: bool = False
) -> Arrival:
    return Arrival(id=id, at=at, accepted=accepted, cut=cut, spare=spare)


def letter(id: str | None, reason: str, at: float = 110.0) -> OpenLetter:
    return OpenLetter(id=id, reason=reason, at=at)


# All five sent, but for the one that its recipient refuses.
GOOD = Evidence(
    published=tuple(QUEUES),
    refused=("gone",),
    queues=QUEUES,
    resending=("email", "webhook"),
    arrivals=(
        arrival_of("text", 90.0),
        arrival_of("other", 91.0),
        arrival_of("mail", 99.9),
        arrival_of("hook", 93.0),
        arrival_of("gone", 94.0, accepted=False),
    ),
    letters=(letter("gone", "endpoint_gone"),),
    faults=(fault(queue="email-normal"),),
    longest_delay=DELAY,
)
