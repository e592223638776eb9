"""Digests: collects many notifications of one workflow, and sends them to their person as one.

A run is one workflow sent to one person. If the workflow has a digest, the router (the part of a
worker that carries out workflows) passes the run to this module, and the run becomes an *item*: it
joins the person's open digest, or opens one, and then ends. The digest is a run of its own. It
waits until it is due and quiet hours are over, closes its list of items, and goes through the
workflow's steps.

Until then only Redis has the items, and a crash of Redis can lose its last two seconds of writes.
So after a join or a close, the run waits until that write is ``SETTLED`` old by Redis's clock, and
only then acts on it. If the write has disappeared meanwhile, it is made again.

Before each step, a digest drops the items that are no longer wanted. Items that are dropped before
the first step are withdrawn, and their status becomes ``cancelled``. Items that are dropped later
keep the status ``routed``, because an earlier message has shown them. So do items that are dropped
because the person has read them in the in-app inbox.

If no single version of the template can render all items, the digest moves some of them to a second
digest, called a part. That write must settle too.

``Digests.evaluate`` takes an ``Evaluation``, the state of the router's current pass over a run. It
returns a ``DigestOutcome``:

    Waiting           evaluate the run again at the given time
    Routed            the item has joined its digest, and its own run is over
    Skipped           the run ends unsent, and nobody needs to act
    PermanentFailure  the run ends as a dead letter; ``Skipped`` is a subclass
    None              the run goes through the workflow's steps now
"""

import hashlib
import json
import secrets
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta, tzinfo
from itertools import chain
from typing import Any, Final

from notify.config import cron
from notify.core.directory.person import person_key
from notify.core.directory.preferences import ERASED_TEXT
from notify.core.directory.quiet_hours import quiet_period
from notify.core.directory.tenant import Tenant
from notify.core.family import emptied_text, left_out_items, left_out_notes
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import PASSED_FIELDS, HistoryKind, joined_a_digest
from notify.intake.runs import check_digest_item, digest_obstacle, require_workflow
from notify.stores import Stores
from notify.stores.ledger.cancellations import AcceptedAs, selectors
from notify.stores.ledger.digests import Digest, DigestItem, Member, Membership
from notify.stores.ledger.runs import NO_DIGEST
from notify.templates import Template
from notify.templates.workflow import DigestRule
from notify.workflows.conditions import choose_digest, digest_choice
from notify.workflows.digest_items import cancelled_items, main_reason, unwanted_items
from notify.workflows.digest_runs import digest_labels, digest_run, route_of
from notify.workflows.digest_timers import is_timer_gone
from notify.workflows.evaluation import Evaluation
from notify.workflows.rendering import Renderer
from notify.workflows.routing import deferral

SETTLED: Final = timedelta(seconds=4)
_LOST: Final = PermanentFailure(
    Reason.INVALID, "Redis no longer has the items of this digest", cause=Cause.ITEMS_LOST
)

DigestOutcome = Waiting | Routed | PermanentFailure | None


class Digests:
    """Adds runs to digests, and closes digests that are due, on behalf of the router.

    Thread-safe. ``publish`` must return only once RabbitMQ has confirmed the notifications. Its
    second argument says whether they go to the bulk queues although their priority is normal.
    """

    def __init__(
        self,
        stores: Stores,
        renderer: Renderer,
        publish: Callable[[Iterable[Notification], bool], None],
    ) -> None:
        self._renderer = renderer
        self._store = stores.digests
        self._stores = stores
        self._ledger = stores.ledger
        self._publish = publish

    def evaluate(self, evaluation: Evaluation, retention: float) -> DigestOutcome:
        """Advances a digest item or a digest as far as is possible now.

        Returns None if the run should now go through the workflow's steps: it is not digested, or
        it is a digest whose items are loaded. The workflow may have been edited meanwhile, so what
        a run has already done takes precedence over the current rules.

        ``evaluation`` holds the inputs and findings of the router's current pass over the run.
        ``retention`` is the seconds for which Redis keeps the digest's data.
        """
        run, rules = evaluation.run, evaluation.workflow.digests
        if run.kind is Kind.DIGEST:
            return self._close(evaluation, retention)
        # ``state.digest`` is the stored choice among digest rules that have conditions, and is
        # ``NO_DIGEST`` if no condition was true. ``state.current`` is set once the run has taken a
        # step.
        if evaluation.state.digest:
            evaluation.record(*digest_choice(evaluation))
        if run.is_urgent or evaluation.state.current or evaluation.state.digest == NO_DIGEST:
            return None
        if not rules and not joined_a_digest(evaluation.history):
            return None
        membership = self._store.membership(run.id)
        # A run that is in no digest yet chooses a rule, and joins that rule's digest.
        if membership is None or self._leaves_a_lost_digest(evaluation, membership.digest):
            # ``may_be_digested`` is false if the run's ``channels`` would leave the digest nothing
            # to send.
            if not evaluation.may_be_digested or self._predates_the_digest(evaluation):
                return None
            rule: DigestRule | None = rules[0]
            if rules[0].condition:
                # While Redis is being restored, the data that a condition tests may be missing.
                if evaluation.restoring:
                    return Waiting(evaluation.now)
                rule = choose_digest(evaluation, self._renderer, self._ledger.runs, retention)
                evaluation.record(*digest_choice(evaluation))
            if rule is None:
                return None
            membership = self._join(evaluation, rule, retention)
        if membership is None:  # the join was refused, because the person's data has been erased
            return Skipped(Reason.ERASED, ERASED_TEXT)
        return self._finish_item(evaluation, membership)

    def leave(self, run: Notification) -> bool:
        """Takes a cancelled run out of its digest, if any. Returns False if it is too late."""
        membership = self._store.membership(run.id)
        return membership is None or self._ledger.withdraw(run.id, membership.digest)

    def end(self, envelope: Envelope, ending: PermanentFailure) -> None:
        """Cleans up after a digest that has failed or was skipped.

        Withdraws its cancelled items, and deals with the parts that were split off from it. The
        parts are normally published, so that each is checked and ended like the digest. But a
        cancellation of the digest does not cover its parts, so in that case the items of
        unpublished parts are withdrawn here. ``ending`` is the failure or the skip.
        """
        run = envelope.notification
        digest = self._store.get(run.id)
        if digest is None or digest.person != person_key(run.recipient):
            return
        cancelled = [] if digest.closed_at else cancelled_items(digest, self._stores)
        # If a failed digest has only cancelled items, keep them, because replaying the digest
        # overrides their cancellation.
        if isinstance(ending, Skipped) or len(cancelled) < digest.count:
            for id in cancelled:
                self._ledger.withdraw(id, digest)
        for part in filter(None, map(self._store.get, digest.parts)):
            if ending.reason != Reason.CANCELLED:
                self._publish_once(part, envelope)
            elif not part.published:
                for id in chain.from_iterable(self._store.all_members(part)):
                    self._ledger.withdraw(id, part, even_if_closed=True)

    def _predates_the_digest(self, evaluation: Evaluation) -> bool:
        """Whether the run was accepted under another template version, and cannot be an item.

        Such a run may have been accepted before the workflow got its digest. It cannot be an item
        if no version with a digest accepts its variables, or if it has an expiry or attachments.
        """
        if evaluation.run.template_version in (None, evaluation.template.version):
            return False
        fitting = self._renderer.newest_fitting(evaluation, for_digest=True)
        return fitting is None or digest_obstacle(evaluation.run) is not None

    def _join(
        self, evaluation: Evaluation, rule: DigestRule, retention: float
    ) -> Membership | None:
        """Adds the run to its open digest, or to a new one. Returns None for an erased person."""
        item, template = evaluation.run, evaluation.template
        # Another program may have published the item over AMQP without validation. An invalid item
        # must fail now, by itself, and not later with the whole digest.
        check_digest_item(item)
        fitting = self._renderer.newest_fitting(evaluation, for_digest=True)
        if fitting is None:
            template.check_variables(evaluation.variables)
        # Find the open digest of the items that belong with this one. If that digest will never be
        # sent, ``avoid`` makes the store open a new one, with ``new_id`` and ``due``.
        by = _by_value(fitting or template, rule, evaluation.variables)
        group, application = _group(item, rule, by, evaluation.tenant), _application(item)
        current = self._store.open_digest(group)
        name = f"digest-{secrets.token_hex(12)}"
        return self._store.join(
            item,
            group,
            new_id=f"{application}:{name}" if application else name,
            due=due_time(rule, evaluation.now, evaluation.zone),
            max_items=rule.max_items,
            retention=retention,
            avoid=current.id if current and self._is_abandoned(current, evaluation) else "",
            member=Member.of(evaluation.envelope, only_unread=rule.unread),
            route=route_of(item),
        )

    def _leaves_a_lost_digest(self, evaluation: Evaluation, digest: Digest) -> bool:
        """Takes a resubmitted item out of its open digest if RabbitMQ has lost that digest.

        Returns whether it did, in which case the item can join another digest.
        """
        id = evaluation.run.id
        # ``generation`` counts the sends of one id, so it is above 1 for a resubmitted item.
        record = self._ledger.record(digest.id) if evaluation.envelope.generation > 1 else None
        if not (record and record.is_lost and self._store.withdraw(digest.id, id)):
            return False
        # A withdrawn item may join another digest only after it has been released.
        self._store.release(digest.id, id)
        return True

    def _is_abandoned(self, digest: Digest, evaluation: Evaluation) -> bool:
        """Whether an open digest was cancelled, has ended or has lost its timer.

        The timer is the digest's own run, which waits in RabbitMQ until the digest is due.
        """
        # ``own`` are the names by which a cancellation could select the digest.
        own = selectors(
            digest.id, digest.workflow, digest_labels(evaluation.run.tenant), digest.person
        )
        cancellations = self._ledger.cancellations(*own)
        accepted = AcceptedAs.queued(digest.id, {}, digest.opened_at)
        if any(each.covers_accepted(accepted) for each in cancellations.values()):
            return True
        record = self._ledger.record(digest.id)
        if record is not None and record.state not in (State.SENDING, State.WAITING):
            return True
        losses = self._stores.queue_losses.read()
        return is_timer_gone(digest, record, losses, evaluation.envelope.first_queued)

    def _finish_item(self, evaluation: Evaluation, membership: Membership) -> DigestOutcome:
        """Ends an item, and publishes the digest's run, once the join is durable in Redis.

        The digest's opening is then durable too.
        """
        item, digest = evaluation.run, membership.digest
        # A withdrawn item gets here if it was replayed, or if its cancellation was lifted.
        if membership.withdrawn:
            return PermanentFailure(Reason.CANCELLED, "it was taken out of its digest")
        # The person may have read the item in the in-app inbox even before it joined.
        if evaluation.state.read:
            self._store.mark_read([item.id])
        due = _local_time(digest, evaluation.zone)
        detail = f"joined a digest that is due at {due}"
        evaluation.record(HistoryEvent(HistoryKind.DIGEST, detail, digest.id))
        if waiting := _until_settled(membership.joined_at, digest, evaluation.now):
            return waiting
        self._publish_once(digest, evaluation.envelope)
        return Routed()

    def _publish_once(self, digest: Digest, envelope: Envelope) -> None:
        """Publishes a digest's run, unless that has been done.

        The run takes its recipient and routing fields from ``envelope``: an item or another digest.
        """
        if digest.published:
            return
        like = envelope.notification
        run = digest_run(digest, route_of(like)).with_trace(like.trace)
        # If several items do this at once, workers drop the duplicates, which have the same id.
        self._publish([run], envelope.moved and run.priority == "normal")
        self._store.mark_published(digest.id)

    def _close(self, evaluation: Evaluation, retention: float) -> DigestOutcome:
        """Closes a digest that may be sent now, and loads the items once the close is durable."""
        run, now, zone = evaluation.run, evaluation.now, evaluation.zone
        digest = self._store.get(run.id)
        if digest is not None and digest.person != person_key(run.recipient):
            digest = None
        if digest is not None and digest.closed_at is None:
            if now < digest.due:
                detail = f"collecting items until {_local_time(digest, zone)}"
                evaluation.record(
                    HistoryEvent(
                        HistoryKind.DEFERRED, detail, digest.due.isoformat(), Cause.COLLECTING
                    )
                )
                return Waiting(digest.due)
            if period := quiet_period(evaluation.quiet, zone, now):
                evaluation.record(deferral(period[1], zone, now))
                return Waiting(period[1])
            digest = self._store.close(run.id, retention=retention)
        if digest is None or digest.closed_at is None:
            return _LOST
        return _until_settled(digest.closed_at, digest, now) or self._load(evaluation, digest)

    def _load(self, evaluation: Evaluation, digest: Digest) -> DigestOutcome:
        """Puts the items of a closed digest into the evaluation."""
        # Publish the parts that an earlier pass has split off.
        for part in filter(None, map(self._store.get, digest.parts)):
            self._publish_once(part, evaluation.envelope)
            moved = ",".join(sorted({id for page in self._store.members(part.id) for id in page}))
            detail = "some items need another version of the template, and have their own digest"
            detail += f": {part.id}"
            evaluation.record(
                HistoryEvent(HistoryKind.NOTE, detail, moved, Cause.SPLIT, part=part.id)
            )
        # Drop the unwanted items. A generation above 1 means that the digest is being sent again.
        envelope = evaluation.envelope
        replayed_at = envelope.first_queued if envelope.generation > 1 else None
        unwanted = unwanted_items(digest, evaluation.person, self._stores, replayed_at=replayed_at)
        if Reason.LEFT_TOPIC in unwanted.values() and self._ledger.restore.waiting:
            # Redis has lost data, so wait until the topic subscriptions are restored.
            return Waiting(evaluation.now)
        has_begun = evaluation.state.current is not None
        removed = [id for id, reason in unwanted.items() if reason is not Reason.ALREADY_READ]
        if removed and not has_begun:
            for id in removed:
                self._ledger.withdraw(id, digest, even_if_closed=True)
                del unwanted[id]
            digest = self._store.get(digest.id) or digest
        if digest.count == 0:
            return Skipped(Reason.CANCELLED, "all its items were cancelled")
        # The remaining unwanted items stay in the digest, but are not shown. If that leaves no
        # item, ``_leave_out`` sets ``evaluation.emptied`` to the reason.
        left_out = _leave_out(evaluation, digest, unwanted)
        if evaluation.emptied and not has_begun:
            evaluation.record(*left_out_notes(unwanted))
            return Skipped(evaluation.emptied, emptied_text(evaluation.emptied))
        items = self._store.contents(digest.id, without=left_out)
        if not items:
            return _LOST
        # ``accepted`` are the template versions against which the items were validated. Split the
        # digest if no single version fits all items.
        evaluation.accepted = {*evaluation.accepted, *(each.version for each in items)}
        if not has_begun and (others := self._needing_another_version(evaluation, items)):
            self._store.split(digest, others)
            return Waiting(evaluation.now + SETTLED)
        plural = "" if digest.count == 1 else "s"
        detail = f"closed with {digest.count} item{plural}"
        evaluation.record(HistoryEvent(HistoryKind.NOTE, detail, cause=Cause.CLOSED))
        # Give the items and their total number to the templates.
        evaluation.show(items, digest.count - len(left_out))
        return None

    def _needing_another_version(
        self, evaluation: Evaluation, items: Sequence[DigestItem]
    ) -> list[str]:
        """Returns the ids of the items to split off because they need another template version.

        Returns nothing if one version fits all items, or none fits any. Otherwise it returns the
        items that do not fit the newest version that fits some.
        """
        others: list[str] = []
        for template in self._renderer.versions(evaluation, for_digest=True):
            fits = self._renderer.fits(template, [each.variables for each in items])
            if all(fits):
                return []
            if any(fits) and not others:
                others = [each.id for each, fit in zip(items, fits, strict=True) if not fit]
        return others


def _leave_out(evaluation: Evaluation, digest: Digest, unwanted: Mapping[str, Reason]) -> set[str]:
    """Returns the ids of the items that a digest no longer shows, and updates the evaluation.

    If no item remains, the digest takes no further step. But its current step's messages may still
    have to be published, and cannot be rendered without items. So in that case only the items that
    earlier steps left out are returned, and the workers drop those messages before sending.
    """
    events = (event for step in evaluation.state.steps for event in step.history)
    earlier = {id for event in events for id in left_out_items(event)}
    new = set(unwanted) - earlier
    if len(earlier | new) >= digest.count:
        # ``emptied`` says why no item remains.
        evaluation.emptied = main_reason(unwanted)
        return earlier
    evaluation.left_out = {id: unwanted[id] for id in new}
    return earlier | new


def due_time(rule: DigestRule, now: datetime, zone: tzinfo) -> datetime:
    """When a digest that opens now is due, for a person in this time zone."""
    if rule.cron is not None:
        return cron.next_after(rule.cron, now, zone) or now
    return now + timedelta(seconds=rule.wait or 0)


def _until_settled(written_at: datetime, digest: Digest, now: datetime) -> Waiting | None:
    """Returns a wait until the write is old enough to survive a crash of Redis, or else None."""
    remaining = SETTLED - (digest.read_at - written_at)
    return Waiting(now + remaining) if remaining > timedelta() else None


def _application(item: Notification) -> str:
    """The name of the API key with which an item was sent, or "" if it came another way."""
    name = InternalLabels(item.labels).application or ""
    return name if item.id.startswith(f"{name}:") else ""


def _by_value(template: Template, chosen: DigestRule, variables: Mapping[str, Any]) -> Any:
    """Returns the item's value of ``by``, the variable by which a digest groups its items.

    The variable's name is taken from ``template``, the version that accepts the item.
    """
    rules = require_workflow(template).digests
    rule = next((each for each in rules if each.condition == chosen.condition), chosen)
    if not rule.by or rule.by not in template.variables:
        return None
    value = variables.get(rule.by)
    return template.variables[rule.by].default if value is None else value


def _passed(run: Notification) -> dict[str, Any]:
    """Returns the fields that a run hands on to its messages, such as the sender."""
    return {name: value for name in PASSED_FIELDS if (value := getattr(run, name))}


def _group(item: Notification, rule: DigestRule, by: Any, tenant: Tenant | None) -> str:
    """Returns the hash that groups items into the same digest.

    Items share a digest only if they agree in their person, workflow, digest rule and ``by`` value,
    and in everything that decides where and how the digest's messages are sent.
    """
    route: dict[str, Any] = {
        "application": _application(item),
        "person": item.recipient,
        "workflow": item.template,
        "by": None if by is None else str(by),
        "to": dict(item.to),
        "callback": item.callback,
        **_passed(item),
    }
    if item.channels:
        route["channels"] = item.channels
    # Identify the rule by its condition, which survives edits of its position or its time.
    if rule.condition:
        route["digest"] = rule.condition
    # A digest that was open when its tenant was deleted is skipped, so later items must not join
    # it.
    if tenant:
        route["tenant"] = [tenant.id, str(tenant.deleted_at)]
    return hashlib.sha256(json.dumps(route, sort_keys=True).encode()).hexdigest()[:32]


def _local_time(digest: Digest, zone: tzinfo) -> str:
    """The digest's due time, such as "09:00 Europe/Berlin", with the date if it is far ahead."""
    due = digest.due.astimezone(zone)
    day = f" on {due.day} {due:%B}" if digest.due - digest.opened_at > timedelta(days=1) else ""
    return f"{due:%H:%M} {zone}{day}"
