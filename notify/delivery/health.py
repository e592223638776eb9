"""Tracks which of a channel's providers work, and shares that among workers through Redis.

Four things can take a provider out of use or lower its rank. Its *mode* is what an operator has
set, such as disabled. Its *circuit breaker* opens when too many sends fail; when half open, it lets
one trial send through, which needs a permit. A *streak* is a series of failures without a success,
for the whole provider or for one route (a sender and a destination country or domain). Its *daily
cap* limits how much it sends in a day.

The queues of a channel share one ``ProviderHealth``. It collects the outcomes of sends in samples,
and once a second reports them to Redis and reads back the resulting states. So choosing a provider
without rate limits needs no round trip to Redis.

A failure in a streak has a ``FailureKind``, also called its evidence. These kinds matter here:

    OUTAGE     no connection, or a server error
    SILENCE    no response, so that the outcome is unknown
    LIMITED    a rate limit
    ACCOUNT    a refusal that blames the account with which the message was sent
    RECIPIENT  a refusal that blames the recipient or the content
"""

import logging
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from enum import Enum, auto
from typing import Final

from notify.config import AnyProvider, BreakerSettings
from notify.core.message import Envelope
from notify.core.outcomes import Accepted, DeliveryFailure, FaultScope, Outcome, Reason
from notify.core.time.times import micros
from notify.delivery.probes import Probes
from notify.delivery.reservation import Reservation
from notify.errors import LedgerUnavailable
from notify.formats.recipients import hash_recipient
from notify.formats.recipients.routes import Route
from notify.runtime.loop import Lock
from notify.runtime.telemetry.logs import event
from notify.stores.limits import Limits, ProviderRef, ProviderState, Sample
from notify.stores.limits.availability import Availability, ProviderStatus, describe, status_of
from notify.stores.limits.evidence import FailureKind, evidence_of
from notify.stores.limits.limits import Report
from notify.stores.limits.provider_health import ProviderCondition, conditions_of, streaks_of
from notify.stores.limits.streak_lines import Failure, Success
from notify.stores.limits.streaks import Streak
from notify.stores.limits.values import SendResult

log = logging.getLogger(__name__)

# After this many failures the report to Redis is made at once, because the workers go on using the
# provider until they learn of its failures.
_MANY_FAILURES: Final = 5
# How long to wait before asking again for a trial permit that another worker has.
_PERMIT_RETRY: Final = 1.0


class Consuming(Enum):
    """How many messages a worker may take from a queue, given the providers' health."""

    NOTHING = auto()
    ONE_ON_TRIAL = auto()
    """A single trial message, because a provider's breaker is half open."""
    EVERYTHING = auto()


def keeps_consuming(statuses: Sequence[ProviderStatus]) -> bool:
    """Whether a queue whose providers have these statuses needs no pause.

    The queue goes on if a provider is usable, lets urgent sends bypass its open breaker, or sends
    through the own accounts of tenants (customer organizations), which fail separately.
    """
    return any(
        each.bypass or each.has_accounts or each.availability is Availability.USABLE
        for each in statuses
    )


def _breaker_of(provider: AnyProvider) -> BreakerSettings:
    """Returns the provider's breaker settings.

    The breaker is disabled if tenants bring their own accounts, because each account has its own.
    """
    if provider.has_accounts:
        return provider.breaker.model_copy(update={"enabled": False})
    return provider.breaker


def breaker_result(outcome: Outcome, first_attempt: bool) -> SendResult:
    """Returns how an outcome counts for the provider's circuit breaker.

    "ok" means that the provider works, even if this message has failed. "failed" is an outage,
    "refused" a refusal of the site's vendor account, and "error" an error that the message itself
    may have caused. Such an error counts as "refused" if the message has failed before, because the
    message is then the likely cause.

    A rate limit is no outage, because a campaign can cause it, and slowing down deals with it. A
    limit on connections or logins does count as an outage.
    """
    # ``fault`` says who is to blame: this message, the vendor account, or an outage.
    if isinstance(outcome, Accepted) or outcome.fault is FaultScope.MESSAGE:
        return "ok"
    if outcome.limits_vendor_account or outcome.fault is FaultScope.ACCOUNT:
        return "refused"
    if outcome.may_be_provoked:
        return "error" if first_attempt else "refused"
    return "failed"


def _strikes_any_route(failure: DeliveryFailure, evidence: FailureKind) -> bool:
    """Whether the failure counts for the whole provider, so that a success on any route ends it."""
    # Outages and rate limits do not depend on the route, unless the message itself may have
    # provoked them. Refusals that blame the recipient or the content form one streak per provider.
    is_general = (
        evidence in (FailureKind.OUTAGE, FailureKind.LIMITED) and not failure.may_be_provoked
    )
    return is_general or evidence is FailureKind.RECIPIENT


class ProviderHealth:
    """The modes, breakers, streaks and daily caps of a channel's providers, across all workers.

    Thread-safe. ``owner`` names this worker; ``lease`` is the seconds after which a trial permit
    expires, and must be longer than any send.

    ``limits`` is the store in Redis. ``report_soon`` is called when failures pile up, to ask for a
    report before the next regular one. A ``Reservation``, which several methods take, describes one
    send: its provider, its route, when it began, and how it got past the breaker.
    """

    def __init__(
        self,
        channel: str,
        providers: Sequence[AnyProvider],
        limits: Limits,
        *,
        owner: str,
        lease: float,
        report_soon: Callable[[], None] = lambda: None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.channel = channel
        self._providers = {provider.name: provider for provider in providers}
        self._limits = limits
        self._owner = owner
        self._lease = lease
        self._clock = clock
        self._states = {name: ProviderState() for name in self._providers}
        # The providers that have recently asked for a lower sending rate.
        self._slowed: set[str] = set()
        self._derive_statuses()
        self._permit_lock = Lock()
        # By provider, the earliest time at which this worker asks for another trial permit.
        self._next_permit: dict[str, float] = {}
        self._samples_lock = threading.Lock()
        self._samples = {name: Sample() for name in self._providers}
        self._reporting = Lock()
        self._report_soon = report_soon
        self._probes = Probes(channel, limits, lambda: self._clock())

    def adopt(self, providers: Sequence[AnyProvider]) -> None:
        """Applies reloaded settings. Providers may be added or reordered, but not removed."""
        added = {provider.name for provider in providers} - self._providers.keys()
        with self._reporting, self._samples_lock:
            self._states = self._states | {name: ProviderState() for name in added}
            self._samples |= {name: Sample() for name in added}
            self._providers = {provider.name: provider for provider in providers}
            self._derive_statuses()

    def report(self) -> None:
        """Writes this worker's samples to Redis, and reads the states that result.

        Raises ``LedgerUnavailable``, and keeps the samples for the next report then.
        """
        with self.reporting() as report:
            self.record_states(self._limits.report(self.channel, *report))

    @contextmanager
    def reporting(self) -> Iterator[Report]:
        """Yields the samples and breaker settings for one report to Redis.

        The samples are put back if the block raises ``LedgerUnavailable``.
        """
        with self._reporting:
            with self._samples_lock:
                samples = {name: each for name, each in self._samples.items() if each != Sample()}
                self._samples |= {name: Sample() for name in samples}
            try:
                yield samples, {name: _breaker_of(each) for name, each in self._providers.items()}
            except LedgerUnavailable:
                with self._samples_lock:
                    for name, sample in samples.items():
                        self._samples[name] += sample
                raise

    def record_states(self, states: dict[str, ProviderState]) -> None:
        """Adopts the result of a report, and logs the changes. Call it within ``reporting``."""
        for name, state in states.items():
            before = self._states[name]
            # Treat open and half open alike, so that a failed trial is not logged as a change.
            down = state.breaker != "closed"
            if (before.breaker != "closed", before.mode) != (down, state.mode):
                log.log(
                    logging.ERROR if down else logging.WARNING,
                    "provider changed",
                    extra=event(
                        channel=self.channel,
                        provider=name,
                        breaker=state.breaker,
                        mode=state.mode,
                        by=state.by,
                    ),
                )
        self._slowed = {name for name, state in states.items() if state.slowed}
        self._states = states
        self._derive_statuses()

    def record(self, reservation: Reservation, outcome: Outcome, seconds: float) -> None:
        """Counts a send for the next report.

        A trial send, or an urgent send that has bypassed an open breaker, is reported at once.
        """
        name, is_sent = reservation.name, isinstance(outcome, Accepted)
        result = breaker_result(outcome, reservation.first_attempt)
        failed, refused = result != "ok", result in ("refused", "error")
        # A refused retry does not count for the breaker, because the message may be at fault.
        is_evidence = reservation.first_attempt or not refused
        with self._samples_lock:
            sample = self._samples[name]
            # The breaker judges only sends that began since its state last changed. The others are
            # counted as late, which is only for the statistics.
            if is_evidence and reservation.breaker_epoch == self.breaker_epoch(name):
                sample.ok += not failed
                sample.failed += failed
                sample.refused += refused
            else:
                sample.late_ok += not failed
                sample.late_failed += failed
            sample.seconds += seconds
            if is_sent and reservation.route is not None:
                sample.results.succeed(reservation.route, Success(reservation.at, reservation.at))
            if reservation.trial:
                sample.trial = result
            if sample.failed >= _MANY_FAILURES:
                self._report_soon()
            if reservation.bypass and (is_sent or failed):
                self._samples[name] += Sample(bypass=result)
        if reservation.trial or reservation.bypass:
            with suppress(LedgerUnavailable):
                self.report()
        if reservation.trial:
            with self._permit_lock:
                self._next_permit.pop(name, None)

    def record_failure(
        self,
        reservation: Reservation,
        failure: DeliveryFailure,
        envelope: Envelope,
        *,
        overdue: bool,
        retry_in: float,
        used_up_deadline: bool = False,
    ) -> None:
        """Adds a failed attempt to the provider's streaks. Call it once the next step is decided.

        A second try (an undelivered message, sent through another provider) does not count. Second
        tries often go to dead numbers, and a standby provider that gets no other messages would
        seem to be failing. Nor does a message count that the provider blocked on purpose, as for
        suspected fraud, because a streak would move the fraudulent traffic to the standby.

        ``overdue`` says that the notification was given up, or has been retried for minutes, so
        that a rate limit or greylisting is no longer excused as a passing problem. ``retry_in`` is
        the seconds until the retry. With ``used_up_deadline``, the attempt took nearly all of its
        time, and counts like a timeout.
        """
        if (route := reservation.route) is None or envelope.is_second_try or failure.is_blocked:
            return
        evidence, now = evidence_of(failure, overdue=overdue), self._limits.instant()
        of_any_route = _strikes_any_route(failure, evidence)
        if used_up_deadline and evidence is not FailureKind.RECIPIENT:
            evidence = FailureKind.SILENCE
        failed, first_queued = envelope.notification, micros(envelope.retrying_since)
        # A retry is dated to when the notification's attempts began. A message that always fails
        # thus does not count against a provider that has sent others since.
        at = reservation.at if reservation.first_attempt else max(0, min(first_queued, now))
        recipient = hash_recipient(failed.channel, failed.recipient)
        due, code = now + round(retry_in * 1e6), failure.code or failure.reason
        with self._samples_lock:
            results = self._samples[reservation.name].results
            results.fail(
                Failure(failed.id, at, now, due, evidence, code, route, recipient),
                of_any_route=of_any_route,
            )
            is_news = len(results.failures) == _MANY_FAILURES
        # Report early if the unreported failures reach ``_MANY_FAILURES`` and the route has no
        # known streak. This may be a new one, and the report lets other workers avoid the provider
        # too.
        if is_news and evidence is not FailureKind.RECIPIENT and not self.against(route):
            self._report_soon()

    def record_failing_account(
        self, reservation: Reservation, failure: DeliveryFailure, name: str, *, retry_in: float
    ) -> None:
        """Adds the failure of a tenant's own account to the provider's streak.

        A tenant is a customer organization. ``name`` identifies the failure's source, normally the
        tenant. Failures with the same name count as one, and any success at the provider ends the
        streak.
        """
        assert reservation.route is not None
        now, code = self._limits.instant(), failure.code or failure.reason
        # Only a server error or a timeout is an outage. Any other failure, such as rejected
        # credentials, counts as a problem of the account.
        is_outage = evidence_of(failure) in (FailureKind.OUTAGE, FailureKind.SILENCE)
        is_brief = is_outage and failure.reason is not Reason.PROVIDER_DENIED
        evidence = FailureKind.OUTAGE if is_brief else FailureKind.ACCOUNT
        due = now + round(retry_in * 1e6)
        line = Failure(name, reservation.at, now, due, evidence, code, reservation.route)
        with self._samples_lock:
            self._samples[reservation.name].results.fail(line, of_any_route=True)

    def against(self, route: Route) -> Mapping[str, Sequence[Streak]]:
        """Returns the streaks that affect a route, for each provider that has any.

        A provider whose breaker is disabled is left out, because its streaks are only shown to
        operators, and move no traffic.
        """
        found = ((name, each.against(route)) for name, each in self._streaks.items())
        return {name: streaks for name, streaks in found if streaks}

    def take_probe(self, name: str, streaks: Sequence[Streak], *, urgent: bool) -> bool:
        """Returns whether the caller may try a failing provider first, to see if it has recovered.

        Raises ``LedgerUnavailable``.
        """
        every = self._providers[name].breaker.open_for
        return self._probes.take(name, streaks, every, urgent=urgent)

    def condition(self, name: str) -> ProviderCondition:
        with self._samples_lock:
            providers, states = [*self._providers.values()], self._states
        return conditions_of(self.channel, providers, states)[name]

    @property
    def names(self) -> Collection[str]:
        return self._providers.keys()

    def breaker_open(self, name: str) -> bool:
        """Whether the provider counts as down, half-open included."""
        return self._states[name].breaker != "closed"

    def breaker_epoch(self, name: str) -> int:
        """Returns a number that changes whenever the state of the provider's breaker does."""
        return self._states[name].epoch

    def slowed(self, name: str) -> bool:
        """Whether the provider has recently asked for a lower sending rate."""
        return name in self._slowed

    def pause_left(self, name: str) -> float:
        """Returns how many seconds remain of a pause that the provider has asked for."""
        return self._states[name].pause_left

    def statuses(self, *, urgent: bool) -> Sequence[ProviderStatus]:
        """Returns the status of every provider, in the order of the configuration."""
        return self._statuses[urgent]

    def _derive_statuses(self) -> None:
        providers = self._providers.values()
        self._statuses = {
            urgent: [status_of(each, self._states[each.name], urgent=urgent) for each in providers]
            for urgent in (False, True)
        }
        self._streaks = {
            each.name: streaks
            for each in providers
            if (streaks := streaks_of(self.channel, each, self._states[each.name])).failing
            and _breaker_of(each).enabled
        }

    def bypass_in(self, name: str) -> float | None:
        """Returns the seconds until an urgent send may pass the open breaker, or None for never.

        Urgent sends may pass a breaker that was opened by refusals, but not by an outage. This asks
        Redis, because another worker may just have been refused. Raises ``LedgerUnavailable``.
        """
        self.report()
        state = self._states[name]
        if state.breaker == "closed":
            return 0.0
        return state.bypass_in if state.refusing else None

    def take_permit(self, name: str) -> bool:
        """Returns whether the caller may try a provider whose breaker is half open.

        No other delivery or worker may until ``record`` or ``return_permit`` is called. Raises
        ``LedgerUnavailable``.
        """
        with self._permit_lock:
            if self._clock() < self._next_permit.get(name, 0.0):
                return False
            provider_ref = ProviderRef(channel=self.channel, provider=name)
            granted = self._limits.take_trial_permit(provider_ref, self._owner, self._lease)
            self._next_permit[name] = self._clock() + (self._lease if granted else _PERMIT_RETRY)
            return granted

    def return_permit(self, name: str) -> None:
        """Gives back a permit that was not used, so that any worker can take it. Never raises."""
        provider_ref = ProviderRef(channel=self.channel, provider=name)
        with self._permit_lock, suppress(LedgerUnavailable):
            self._next_permit.pop(name, None)
            self._limits.return_trial_permit(provider_ref, self._owner)

    def consuming(self, *, urgent: bool) -> tuple[Consuming, str]:
        """Returns how many messages a worker may consume, and the providers' states as the reason.

        Raises ``LedgerUnavailable``.
        """
        self.report()
        statuses = self.statuses(urgent=urgent)
        if keeps_consuming(statuses):
            return Consuming.EVERYTHING, describe(statuses)
        if any(each.availability is Availability.ON_TRIAL for each in statuses):
            return Consuming.ONE_ON_TRIAL, describe(statuses)
        return Consuming.NOTHING, describe(statuses)
