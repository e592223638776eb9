"""Fans a tenant's event out to its endpoints, as a broadcast is to people."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, NoReturn

from notify.config import ChannelSettings
from notify.core.broadcasts import Via
from notify.core.endpoints import StoredEndpoint, check_event, delivery_of
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped
from notify.core.runs import ROUTER
from notify.core.tenant import Tenant, tenant_failure
from notify.delivery.claiming import Turn
from notify.delivery.evaluating import EvaluatingPipeline
from notify.delivery.pipeline import Attempt, history_entry
from notify.delivery.reservation import Reservation
from notify.errors import InvalidNotification
from notify.stores import Stores
from notify.workflows.fan_out import AudienceMember, AudiencePage, FanOut, FanOutOutcome


@dataclass(frozen=True, slots=True)
class EndpointAudience:
    """The endpoints that get an event, in the order of their ids. They fit on one page."""

    event: Notification
    ids: Sequence[str]

    @property
    def size(self) -> int:
        return len(self.ids)

    def page(self, after: str, limit: int, due: datetime) -> AudiencePage:
        members = [AudienceMember(id, partial(self._build, id)) for id in self.ids if id > after]
        return AudiencePage(members, None)

    def _build(self, id: str, _priority: str, via: Via) -> Notification:
        return delivery_of(self.event, id, via.due)


@dataclass(slots=True)
class _Nobody:
    """An event takes nothing of a provider's limits."""

    name: str = ROUTER

    def send(self, notification: Notification, *, deadline: float) -> NoReturn:
        raise NotImplementedError("an event is fanned out by EventPipeline")


class EventPipeline(EvaluatingPipeline):
    """Thread-safe."""

    def __init__(
        self, name: str, settings: ChannelSettings, *, stores: Stores, **parts: Any
    ) -> None:
        super().__init__(name, settings, **parts)
        self._stores = stores
        self._fan_out = FanOut(stores)

    def _problem(self, notification: Notification) -> str | None:
        try:
            check_event(notification.data)
        except InvalidNotification as error:
            return str(error)
        return None

    def _reserve(self, envelope: Envelope, on_trial: bool) -> Reservation:
        return Reservation(provider=_Nobody())

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> str:
        id = envelope.notification.tenant or ""
        tenant = self._stores.tenants.get_command(id)
        endpoints = self._stores.endpoints.of_tenant_command(id)
        turn = self.take_turn(
            envelope, [tenant, endpoints], redelivered=redelivered, on_trial=on_trial
        )
        if not isinstance(turn, Turn):
            return turn
        envelope, claim, reserved, _ = turn
        started = self.now()
        outcome: FanOutOutcome
        if isinstance(reserved, PermanentFailure):
            outcome = reserved
        else:
            evaluate = partial(self._evaluate, envelope, tenant.reply, endpoints.reply)
            outcome = self.until_durable(evaluate)
        if isinstance(outcome, Routed):
            event = self.until_durable(partial(self._fan_out.last_event, envelope, started))
            return self.close(envelope, claim, outcome, [event], ())
        if not isinstance(outcome, PermanentFailure):
            return self.record_step(envelope, claim, self.next_step(envelope, outcome), (), None)
        failed = history_entry(claim, Attempt(outcome, started, ROUTER))
        if isinstance(outcome, Skipped):
            return self.close(envelope, claim, outcome, [failed], ())
        return self.record_step(envelope, claim, self.next_step(envelope, outcome), (), failed)

    def _evaluate(
        self, envelope: Envelope, tenant: Tenant, endpoints: Sequence[StoredEndpoint]
    ) -> FanOutOutcome:
        event, ids = envelope.notification, []
        if not self.ledger.consent.waiting:  # otherwise the fan-out waits for the restore
            if failure := tenant_failure(tenant, event.created_at):
                return failure
            if not (ids := self._wanted(event, endpoints)):
                return Skipped(Reason.NO_ENDPOINT, "no enabled endpoint wants its type")
        audience = EndpointAudience(event, ids)
        return self._fan_out.step(envelope, audience, self.now(), retention=self.terms.retention)

    def _wanted(self, event: Notification, endpoints: Sequence[StoredEndpoint]) -> list[str]:
        matching = [
            each
            for each in endpoints
            if each.created_at <= event.created_at and each.wants(event.data["type"])
        ]
        if not matching:
            return []
        disabled = self.suppressions.get_many([(self.name, each.address) for each in matching])
        return [each.id for each, off in zip(matching, disabled, strict=True) if not off]
