"""Digests: many runs of one workflow, sent to their person as one.

A run that is digested is an *item*. It joins the open digest of its group, or opens one, and ends.
The digest is a run of its own: it waits for its time and for the end of quiet hours, closes its
list, and goes through the workflow's steps.

Until then only Redis has the items, and a crash can take the last two seconds of its writes. So
nothing depends on a join or a close before an evaluation has found it to be ``SETTLED`` old, by
Redis's clock. An evaluation that finds the write missing makes it again.

Before its first step, a digest drops the items that were cancelled, or whose topics the person has
left. If no version of the template can render all the others, it splits off a second digest, which
settles like a close.
"""

import hashlib
import json
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import chain
from typing import Any, Final

from notify.config import cron
from notify.core.broadcasts import BroadcastOrigin
from notify.core.kinds import Kind
from notify.core.labels import (
    DIGEST_LABEL,
    TENANT_LABEL,
    InternalLabels,
)
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.person import person_key
from notify.core.preferences import ERASED_TEXT
from notify.core.quiet_hours import quiet_period
from notify.core.record import State
from notify.core.runs import PASSED_FIELDS, PERSON, HistoryKind, joined_a_digest
from notify.core.tenant import Tenant
from notify.errors import LedgerUnavailable
from notify.intake.runs import check_digest_item, digest_obstacle, require_workflow
from notify.ledger.cancellations import selectors
from notify.ledger.digests import Digest, DigestItem, Member, Membership
from notify.stores import Stores
from notify.templates import Template
from notify.templates.workflow import DigestContent, DigestRule
from notify.workflows.evaluation import Evaluation
from notify.workflows.rendering import Renderer
from notify.workflows.routing import held

SETTLED: Final = timedelta(seconds=4)
_LOST: Final = PermanentFailure(Reason.INVALID, "Redis no longer has the items of this digest")

DigestOutcome = Waiting | Routed | PermanentFailure | None


class Digests:
    """The router's part for digests. Thread-safe. ``publish`` returns after RabbitMQ's confirm."""

    def __init__(
        self, stores: Stores, renderer: Renderer, publish: Callable[[Iterable[Notification]], None]
    ) -> None:
        self._renderer = renderer
        self._store = stores.digests
        self._stores = stores
        self._ledger = stores.ledger
        self._publish = publish

    def evaluate(self, evaluation: Evaluation, retention: float) -> DigestOutcome:
        """Takes an item or a digest as far as it can go now. None means that the run goes through
        the steps, as do all other runs.

        The workflow may have been edited, so what a run has done counts before what that says now.
        """
        run, rule = evaluation.run, evaluation.workflow.digest
        if run.kind is Kind.DIGEST:
            return self._close(evaluation, retention)
        if run.is_urgent or evaluation.state.current:
            return None
        if rule is None and not joined_a_digest(evaluation.history):
            return None
        membership = self._store.membership(run.id)
        if membership is None:
            if rule is None or self._predates_the_digest(evaluation):
                return None
            membership = self._join(evaluation, rule, retention)
        if membership is None:
            return Skipped(Reason.ERASED, ERASED_TEXT)
        return self._finish_item(evaluation, membership)

    def leave(self, run: Notification) -> bool:
        """Takes a cancelled run out of its digest, if any. Returns False if it is too late."""
        membership = self._store.membership(run.id)
        return membership is None or self._ledger.withdraw(run.id, membership.digest)

    def _predates_the_digest(self, evaluation: Evaluation) -> bool:
        """Whether a run was accepted with another version, and cannot be an item."""
        if evaluation.run.template_version in (None, evaluation.template.version):
            return False
        fitting = self._renderer.newest_fitting(evaluation, for_digest=True)
        return fitting is None or digest_obstacle(evaluation.run) is not None

    def _join(
        self, evaluation: Evaluation, rule: DigestRule, retention: float
    ) -> Membership | None:
        item, template = evaluation.run, evaluation.template
        # A program in another language may have published it unchecked. It must fail by itself,
        # and not together with the whole digest.
        check_digest_item(item)
        fitting = self._renderer.newest_fitting(evaluation, for_digest=True)
        if fitting is None:
            template.check_variables(evaluation.variables)
        by = _by_value(fitting or template, evaluation.variables)
        group, application = _group(item, by, evaluation.tenant), _application(item)
        current = self._store.open_digest(group)
        name = f"digest-{secrets.token_hex(12)}"
        return self._store.join(
            item,
            group,
            new_id=f"{application}:{name}" if application else name,
            due=due_time(rule, evaluation.now, evaluation.zone),
            max_items=rule.max_items,
            retention=retention,
            avoid=current.id if current and self._is_abandoned(current, item.tenant) else "",
            member=Member.of(evaluation.envelope),
        )

    def _is_abandoned(self, digest: Digest, tenant: str | None) -> bool:
        """Whether an open digest was cancelled or has failed, so that a new item would be lost."""
        own = selectors(digest.id, digest.workflow, _labels(tenant))
        cancellations = self._ledger.cancellations(*own)
        if any(digest.opened_at < each.before for each in cancellations.values()):
            return True
        record = self._ledger.record(digest.id)
        return record is not None and record.state not in (State.SENDING, State.WAITING)

    def _finish_item(self, evaluation: Evaluation, membership: Membership) -> DigestOutcome:
        """Publishes the digest once the join has settled, and with it the digest's opening."""
        item, digest = evaluation.run, membership.digest
        if membership.withdrawn:  # it has been replayed, or its cancellation was lifted
            return PermanentFailure(Reason.CANCELLED, "it was taken out of its digest")
        due = _local_time(digest, evaluation.zone)
        evaluation.note(HistoryKind.DIGEST, f"joined a digest that is due at {due}", digest.id)
        if waiting := _until_settled(membership.joined_at, digest, evaluation.now):
            return waiting
        self._publish_once(digest, item)
        return Routed()

    def _publish_once(self, digest: Digest, like: Notification) -> None:
        """Publishes a digest's run, with the route of an item or of another digest."""
        if digest.published:
            return
        run = Notification(
            id=digest.id,
            channel=PERSON,
            recipient=like.recipient,
            priority=digest.priority,
            template=digest.workflow,
            template_version=like.template_version,
            to=like.to,
            tenant=like.tenant,
            via=BroadcastOrigin(due=digest.opened_at).to_dict() if like.via else {},
            **_passed(like),
            labels=_labels(like.tenant),
            callback=like.callback,
            created_at=digest.opened_at,
        ).with_trace(like.trace)
        self._publish([run])  # If several items do this at once, the claim drops the copies.
        self._store.mark_published(digest.id)

    def _close(self, evaluation: Evaluation, retention: float) -> DigestOutcome:
        """Closes a digest when it may be sent. Once that has settled, it loads the items."""
        run, now, zone = evaluation.run, evaluation.now, evaluation.zone
        digest = self._store.get(run.id)
        if digest is not None and digest.person != person_key(run.recipient):
            digest = None
        if digest is not None and digest.closed_at is None:
            if now < digest.due:
                detail = f"collecting items until {_local_time(digest, zone)}"
                evaluation.note(HistoryKind.HELD, detail, digest.due.isoformat())
                return Waiting(digest.due)
            if period := quiet_period(evaluation.quiet, zone, now):
                evaluation.note(*held(period[1], zone, now))
                return Waiting(period[1])
            digest = self._store.close(run.id, retention=retention)
        if digest is None or digest.closed_at is None:
            return _LOST
        return _until_settled(digest.closed_at, digest, now) or self._load(evaluation, digest)

    def _load(self, evaluation: Evaluation, digest: Digest) -> DigestOutcome:
        """Puts the items of a closed digest into the evaluation."""
        for part in filter(None, map(self._store.get, digest.parts)):
            self._publish_once(part, evaluation.run)
            detail = "some items need another version of the template, and have their own digest"
            evaluation.note(HistoryKind.NOTE, f"{detail}: {part.id}")
        has_begun, items = evaluation.state.current is not None, self._store.contents(digest.id)
        if not has_begun and self._drop_cancelled(evaluation, digest, items):
            digest, items = self._store.get(digest.id) or digest, self._store.contents(digest.id)
        if digest.count == 0:
            return Skipped(Reason.CANCELLED, "all its items were cancelled")
        if not items:
            return _LOST
        evaluation.accepted = {*evaluation.accepted, *(each.version for each in items)}
        if not has_begun and (others := self._needing_another_version(evaluation, items)):
            self._store.split(digest, others)
            return Waiting(evaluation.now + SETTLED)
        plural = "" if digest.count == 1 else "s"
        evaluation.note(HistoryKind.NOTE, f"closed with {digest.count} item{plural}")
        shown = [each.variables for each in items]
        evaluation.variables = shown[-1]
        evaluation.digest = DigestContent(items=shown, count=digest.count)
        return None

    def _drop_cancelled(
        self, evaluation: Evaluation, digest: Digest, items: Sequence[DigestItem]
    ) -> bool:
        """Withdraws the items that are no longer wanted, and returns whether there were any."""
        # An earlier release has kept nothing of its items that could tell more.
        opened = digest.opened_at.timestamp()
        unknown = {each.id: Member(created_at=opened, first_queued=opened) for each in items}
        cancelled = set[str]()
        for page in self._store.members(digest.id):
            unknown = {id: each for id, each in unknown.items() if id not in page}
            cancelled.update(self._cancelled(evaluation.run, page), self._left(evaluation, page))
        cancelled.update(self._cancelled(evaluation.run, unknown))
        for id in cancelled:
            self._ledger.withdraw(id, digest, even_if_closed=True)
        return bool(cancelled)

    def _left(self, evaluation: Evaluation, members: Mapping[str, Member]) -> list[str]:
        """The items that came only through topics which the person has left."""
        origins = {
            id: BroadcastOrigin.from_dict(each.via) for id, each in members.items() if each.via
        }
        topics, person = {t for via in origins.values() for t in via.topics}, evaluation.person
        if not topics:
            return []
        times = self._stores.topics.times_command(person.key, [*topics])
        self._stores.redis.execute(times)
        left = [id for id, via in origins.items() if not via.still_leads_to(person, times.reply)]
        if left and self._ledger.consent.waiting:
            raise LedgerUnavailable("Redis has lost subscriptions, and is not restored yet")
        return left

    def _cancelled(self, run: Notification, members: Mapping[str, Member]) -> Iterator[str]:
        own = {id: selectors(id, run.template, each.labels) for id, each in members.items()}
        wanted = set(chain.from_iterable(own.values()))
        in_force = self._ledger.cancellations(*wanted) if wanted else {}
        for id, member in members.items():
            if found := [in_force[each] for each in own[id] if each in in_force]:
                created_at = datetime.fromtimestamp(member.created_at, UTC)
                item = Envelope(
                    notification=run.evolve(id=id, labels=member.labels, created_at=created_at),
                    generation=member.generation,
                    first_queued=datetime.fromtimestamp(member.first_queued, UTC),
                )
                if any(each.covers(item) for each in found):
                    yield id

    def _needing_another_version(
        self, evaluation: Evaluation, items: Sequence[DigestItem]
    ) -> list[str]:
        """Returns nothing if one version fits all items, or none fits any. Otherwise it returns
        the items that do not fit the newest version that fits some."""
        others: list[str] = []
        for template in self._renderer.versions(evaluation, for_digest=True):
            fits = self._renderer.fits(template, [each.variables for each in items])
            if all(fits):
                return []
            if any(fits) and not others:
                others = [each.id for each, fit in zip(items, fits, strict=True) if not fit]
        return others


def due_time(rule: DigestRule, now: datetime, zone: tzinfo) -> datetime:
    """When a digest that opens now is due, for a person in this time zone."""
    if rule.cron is not None:
        return cron.next_after(rule.cron, now, zone) or now
    return now + timedelta(seconds=rule.wait or 0)


def _until_settled(written_at: datetime, digest: Digest, now: datetime) -> Waiting | None:
    remaining = SETTLED - (digest.read_at - written_at)
    return Waiting(now + remaining) if remaining > timedelta() else None


def _application(item: Notification) -> str:
    """The name of the API key with which an item was sent, or "" if it came another way."""
    name = InternalLabels(item.labels).application or ""
    return name if item.id.startswith(f"{name}:") else ""


def _by_value(template: Template, variables: Mapping[str, Any]) -> Any:
    """An item's value for ``by``. The version that accepts the item knows the variable's name."""
    rule = require_workflow(template).digest
    if rule is None or not rule.by:
        return None
    value = variables.get(rule.by)
    return template.variables[rule.by].default if value is None else value


def _labels(tenant: str | None) -> dict[str, str]:
    return {DIGEST_LABEL: "true"} | ({TENANT_LABEL: tenant} if tenant else {})


def _passed(run: Notification) -> dict[str, Any]:
    return {name: value for name in PASSED_FIELDS if (value := getattr(run, name))}


def _group(item: Notification, by: Any, tenant: Tenant | None) -> str:
    """Items share a digest if its messages would go the same way for each of them."""
    route: dict[str, Any] = {
        "application": _application(item),
        "person": item.recipient,
        "workflow": item.template,
        "by": None if by is None else str(by),
        "to": dict(item.to),
        "callback": item.callback,
        **_passed(item),
    }
    if tenant:  # a digest that was open at a deletion is skipped, and must take no later item
        route["tenant"] = [tenant.id, str(tenant.deleted_at)]
    return hashlib.sha256(json.dumps(route, sort_keys=True).encode()).hexdigest()[:32]


def _local_time(digest: Digest, zone: tzinfo) -> str:
    """The digest's due time, such as "09:00 Europe/Berlin", with the date if it is far ahead."""
    due = digest.due.astimezone(zone)
    day = f" on {due.day} {due:%B}" if digest.due - digest.opened_at > timedelta(days=1) else ""
    return f"{due:%H:%M} {zone}{day}"
