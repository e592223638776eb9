"""The arguments and results of ``Limits``, the rate limits and circuit breakers that workers share.

A worker asks to send through a provider (``ProviderRef``), and gets ``Granted`` or ``Denied``. For
a recipient's own URL, such as a webhook, it gets a ``ReceiverPermit``. It regularly reports its
results as a ``Sample``, and gets back the ``ProviderState`` that all workers see.

After many failures, a provider's circuit breaker opens and stops its sends. Later the breaker is
half open, and lets one send through as a *trial*. A *streak* is a series of failures that no
success has followed, which reveals a failing provider even when there is little traffic.
"""

from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, NamedTuple

from notify.core.time.times import instant
from notify.stores.limits.streak_lines import Results
from notify.stores.limits.streaks import NO_STREAKS, Streaks, read_streaks

Mode = Literal["enabled", "draining", "disabled"]
BreakerState = Literal["closed", "open", "half_open"]
SendResult = Literal["ok", "failed", "error", "refused"]
"""The result of a send, for the breaker. "failed" is an outage, "error" an error that the message
may have caused, and "refused" a refusal of our vendor account."""
DenialReason = Literal["rate", "concurrency", "quota", "daily", "slowed", "priority", "suppressed"]
"""Why nothing was reserved. The first four name a provider's limit. "slowed" means that the
provider has asked us to slow down, "priority" that a bulk send gives way to a more urgent one, and
"suppressed" that the recipient must get no messages."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderRef:
    """Identifies one provider of one channel, which has its own limits and breaker."""

    channel: str
    provider: str


@dataclass(kw_only=True, slots=True)
class Granted:
    """A reservation: the caller may send in ``wait`` seconds, and not before.

    The other fields are for ``Limits.release``. ``token`` identifies the send among those in
    flight, and ``day`` the day whose cap its ``cost`` (in messages, SMS segments or bytes) counts
    towards. ``before`` and ``after`` are the times of the rate's next free slot before and after
    this reservation.
    """

    wait: float
    token: str
    urgent: bool
    cost: float
    day: str
    before: str
    after: str
    lease_end: str = ""
    """Set only if the provider has a quota (a limit per rolling period): when the reservation
    expires. The quota counts the send at that time, until ``release`` gives the actual time.
    """

    @property
    def at(self) -> float:
        """The slot's time by the Redis server's clock, in epoch seconds; 0 without a rate."""
        return float(self.before or 0) / 1e6


@dataclass(frozen=True, kw_only=True, slots=True)
class Denied:
    """Nothing was reserved; the caller may ask again in ``wait`` seconds."""

    wait: float
    reason: DenialReason


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceiverPermit:
    """The answer to whether a notification may be sent to a recipient's own URL.

    If ``wait`` is not 0, the URL is paused for that many seconds. ``suppressed`` says that the URL
    must get no messages at all. ``silent`` says that its last send got no response. ``known`` says
    that Redis has an entry for the URL or its server, so a response must be reported. ``trial``
    says that no other send is allowed until this one is reported.
    """

    wait: float = 0.0
    silent: bool = False
    known: bool = False
    trial: bool = False
    suppressed: bool = False


@dataclass(kw_only=True, slots=True)
class Sample:
    """The results of one process's sends through one provider since its last report.

    ``ok`` and ``failed`` count the sends that began since the breaker last changed, including a
    trial. ``late_ok`` and ``late_failed`` count the sends that began earlier. These appear in the
    statistics, but the breaker ignores them, because they say nothing about the provider's present
    condition. A retry whose result is "error" or "refused" also counts as late, because the message
    itself may be at fault.

    ``refused`` counts those of the ``failed`` sends whose result is "error" or "refused".
    ``seconds`` is the sum of all latencies. ``results`` are for the streaks.

    ``trial`` is the result of a trial, if there was one. ``bypass`` is the result of an urgent send
    that has passed an open breaker.
    """

    ok: int = 0
    failed: int = 0
    seconds: float = 0.0
    late_ok: int = 0
    late_failed: int = 0
    refused: int = 0
    trial: SendResult | None = None
    bypass: SendResult | None = None
    results: Results = field(default_factory=Results)

    def __add__(self, later: "Sample") -> "Sample":
        return Sample(
            ok=self.ok + later.ok,
            failed=self.failed + later.failed,
            seconds=self.seconds + later.seconds,
            late_ok=self.late_ok + later.late_ok,
            late_failed=self.late_failed + later.late_failed,
            refused=self.refused + later.refused,
            trial=later.trial or self.trial,
            bypass="ok" if self.bypass == "ok" else later.bypass or self.bypass,
            results=self.results + later.results,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderState:
    """The state of a provider, as all processes see it.

    ``mode`` is the operator's choice, in which "draining" allows only the retries of messages that
    the provider may have already. ``by`` is the operator's comment, and ``until`` the time at which
    that choice ends.

    ``opened_at`` is when the breaker left "closed". ``open_for`` is how many seconds it stays open
    before the next trial, and ``retry_in`` how many of them are left. ``epoch`` changes whenever
    the breaker does.

    ``ok``, ``failed`` and the mean ``latency_ms`` cover the breaker's window. ``rate`` is sends per
    second over the last ten full seconds, not counting idle seconds before the first send.
    ``daily_used`` is in units of cost, and ``in_flight`` counts the sends that hold a place of the
    concurrency limit.

    After the provider has asked us to slow down, ``pause_left`` is the rest of the pause in
    seconds, and ``factor`` (0.05 to 1) is the share of the usual rate that is allowed.
    """

    mode: Mode = "enabled"
    by: str = ""
    until: datetime | None = None
    breaker: BreakerState = "closed"
    opened_at: datetime | None = None
    open_for: float = 0.0
    retry_in: float = 0.0
    trial_running: bool = False
    epoch: int = 0
    ok: int = 0
    failed: int = 0
    latency_ms: float = 0.0
    rate: float = 0.0
    factor: float = 1.0
    pause_left: float = 0.0
    daily_used: float = 0.0
    in_flight: int = 0
    daily_normal: float = 0.0
    """The part of ``daily_used`` that was not urgent."""
    refusing: bool = False
    """Whether the breaker is open or half open only for "error" and "refused" results."""
    bypass_in: float = 0.0
    """The seconds until an urgent notification may again pass a ``refusing`` breaker."""
    rate_reached: bool = False
    """Whether sends are waiting for a slot of the rate."""
    quota_reached: bool = False
    """Whether a quota has turned the last send away, and has no room in the next five seconds."""
    streaks: Streaks = NO_STREAKS

    @property
    def slowed(self) -> bool:
        """Whether sends need a reservation even if the provider has no configured limits."""
        return self.factor < 1 or self.pause_left > 0


class StateReply(NamedTuple):
    """The raw reply of the Lua function ``state`` in the module ``scripts``.

    The function's return statement is generated from these fields, so each must be named like one
    of its local variables. ``ProviderState`` explains them. Times are microseconds, and flags are
    "1" or "0".
    """

    mode: Mode
    mode_by: str
    phase: BreakerState
    mode_until: str
    opened_at: str
    open_for: str
    retry_in: str
    trial_running: str
    epoch: str
    ok: str
    failed: str
    busy: str
    """The sum of the sends' latencies."""
    rate: str
    factor: str
    pause_left: str
    daily_used: str
    in_flight: str
    daily_normal: str
    refusing: str
    bypass_in: str
    rate_reached: str
    quota_reached: str
    streaks: Any


def read_state(values: list[Any]) -> ProviderState:
    """Reads a state from the values of a ``StateReply``."""
    reply = StateReply(*values)
    ok, failed = int(reply.ok), int(reply.failed)
    return ProviderState(
        mode=reply.mode,
        by=reply.mode_by,
        until=instant(int(float(reply.mode_until)) or None),
        breaker=reply.phase,
        opened_at=instant(int(float(reply.opened_at)) or None),
        open_for=float(reply.open_for) / 1e6,
        retry_in=float(reply.retry_in) / 1e6,
        trial_running=reply.trial_running == "1",
        epoch=int(reply.epoch),
        ok=ok,
        failed=failed,
        latency_ms=float(reply.busy) / 1000 / (ok + failed) if ok + failed else 0.0,
        rate=float(reply.rate),
        factor=float(reply.factor),
        pause_left=float(reply.pause_left) / 1e6,
        daily_used=float(reply.daily_used),
        in_flight=int(reply.in_flight),
        daily_normal=float(reply.daily_normal),
        refusing=reply.refusing == "1",
        bypass_in=float(reply.bypass_in) / 1e6,
        rate_reached=reply.rate_reached == "1",
        quota_reached=reply.quota_reached == "1",
        streaks=read_streaks(reply.streaks),
    )


class CapWindow(NamedTuple):
    """A cap on the messages to ``group``, which is a country or a prefix of phone numbers.

    It allows at most ``messages`` of these ``priorities`` in any ``per`` seconds.
    """

    group: str
    priorities: frozenset[str]
    per: float
    messages: int
    channel: str = "sms"
