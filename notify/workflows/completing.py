"""Rebuilds notifications that RabbitMQ has lost, when the request that made them is sent again.

One request can become a family of notifications. A broadcast has a run (one workflow sent to one
person) for each recipient, a run has messages, and a digest (several runs combined) has messages
too. Redis knows which of them were lost, but does not have their content. When the application
repeats the parent's request, a worker uses this module to build copies of the lost children from
that repeat.

The repeat takes no claim (the lock that a worker takes on an id), and the parent's stored state
stays as it is. Each copy is claimed and checked like any notification, so only one is sent, and
whatever has happened since the first request still applies. A child that has lost only its own
descendants gets a copy too, which rebuilds those in turn.

These values come from other modules:

    LedgerEntry     the state that Redis has for one id
    Copy            a notification to publish, its entry, and whether it goes to the bulk queue
    Evaluation      what the router (which carries out workflows) knows about a run, for rendering
    FixedStep       a step that a run has taken, with its messages' channels and recipients
    FanOutProgress  how far a broadcast has got: ``after`` is the last member's key, ``due`` when
                    it was first due, and ``moved`` whether its runs use the bulk queues
"""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta

from notify.core.directory.person import person_key
from notify.core.family import message_channel, message_id, message_ids, run_id
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.history import ALWAYS
from notify.errors import ConfigError, InvalidNotification
from notify.formats.recipients import hash_recipient
from notify.runtime.loop import in_thread
from notify.runtime.telemetry.logs import event
from notify.stores import Stores
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.runs import FixedStep
from notify.workflows.audiences import PeopleAudience
from notify.workflows.children import Copy
from notify.workflows.digest_items import unwanted_items
from notify.workflows.digest_runs import digest_run, route_of
from notify.workflows.evaluation import Evaluation
from notify.workflows.fan_out import PAGE, AudiencePage, paced
from notify.workflows.router import Router

log = logging.getLogger(__name__)


class Completion:
    """Rebuilds the lost children of a run, a digest or a broadcast.

    Thread-safe. It only reads, and raises ``Unavailable``.
    """

    def __init__(self, router: Router, stores: Stores) -> None:
        self._router = router
        self._stores = stores
        self._ledger = stores.ledger

    def copies(self, repeat: Envelope) -> list[Copy]:
        """Returns the notifications to publish again for a repeated parent.

        For a broadcast, these are one page of runs, and then the broadcast itself if pages remain.
        """
        if (parent := self._ledger.record(repeat.notification.id)) is None:
            return []
        if repeat.kind is Kind.BROADCAST:
            return self._runs(repeat.notification, parent)
        return [*self._messages(repeat, parent), *self._digest(repeat.notification)]

    def _wanting_a_copy(self, ids: Sequence[str]) -> dict[str, LedgerEntry]:
        """Returns the entries of the ids that are lost themselves, or have lost descendants."""
        # ``awaits_content`` says that the id's own message was lost, and ``incomplete`` has the ids
        # with a lost descendant.
        incomplete, records = self._ledger.incomplete(ids), self._ledger.records(ids)
        return {id: e for id, e in records.items() if e.awaits_content or id in incomplete}

    def _runs(self, broadcast: Notification, parent: LedgerEntry) -> list[Copy]:
        """Returns copies of the lost runs in one page of a broadcast's audience.

        The audience is walked in the order of the members' keys, which are hashes of their ids.
        ``progress`` is how far the original broadcast has got. ``via`` is the field that describes
        the broadcast to its runs, and ``via.progress`` is how far this repeat has got.
        """
        via, progress = broadcast.origin, self._stores.fan_outs.get(broadcast.id)
        audience = PeopleAudience(broadcast, self._stores.topics)
        if progress is None:
            if parent.state in (State.SENDING, State.WAITING):  # it publishes every page anyway
                return []
            progress = FanOutProgress(audience=audience.size)
        after = via.progress.after if via.progress else ""
        # Give the copies the priority and the due time that the original runs had.
        priority, via = paced(broadcast, progress)
        via = replace(via, progress=None)
        # Read only the members who have lost something. If Redis has no complete list of them,
        # ``keys`` is None, and the whole audience is read.
        keys = self._ledger.incomplete_members(broadcast.id, after, PAGE)
        if keys is None:
            page = audience.page(after, PAGE, via.due)
        else:
            members = audience.former_members(self._stores.people.get_many(keys))
            page = AudiencePage(members, keys[-1] if len(keys) == PAGE else None)

        # ``build`` makes a member's run, and is None for a member whom the broadcast excludes.
        builders = {run_id(broadcast.id, e.key): e.build for e in page.members if e.build}
        wanted = self._wanting_a_copy([*builders]).values()
        copies = in_thread(
            lambda: [Copy(builders[e.id](priority, via), e, progress.moved) for e in wanted]
        )
        # Queue a copy of the broadcast for the remaining pages. If the original is still running, a
        # worker may continue it from this copy. The copy's cursor must therefore not be ahead of
        # the original's, or the members between them would be skipped. Without ``progress.due``,
        # Redis has no cursor of the original, and all pages are walked.
        if page.end and (page.end < progress.after or not progress.due):
            via = replace(via, progress=replace(progress, after=page.end))
            rest = broadcast.evolve(priority=priority, via=via.to_dict())
            copies.append(Copy(rest.for_request(broadcast.request_hash), parent, progress.moved))
        return copies

    def _digest(self, item: Notification) -> Iterator[Copy]:
        """Yields a copy of the digest that this run has joined, if that digest needs one."""
        joined = self._stores.digests.membership(item.id)
        if joined and not joined.withdrawn and joined.digest.person == person_key(item.recipient):
            for record in self._wanting_a_copy([joined.digest.id]).values():
                yield Copy(digest_run(joined.digest, route_of(item)), record)

    def _messages(self, repeat: Envelope, parent: LedgerEntry) -> Iterator[Copy]:
        """Yields copies of the lost messages of a run or a digest, dated like the originals."""
        run = repeat.notification
        ids = self._ledger.run_messages(run.id) or message_ids(parent.attempts)
        # ``own`` leaves out the ids that have been used for an unrelated notification.
        for record in self._ledger.children(run.id, run.content_hash, ids).own.values():
            # Check that the repeat is for the same person. If the parent's state was restored from
            # the SQL archive, any request with its id counts as a repeat, whatever its content.
            person = InternalLabels(record.details.get("labels")).person
            if record.awaits_content and person in (None, person_key(run.recipient)):
                first = min(e.progress.first_queued or e.changed_at for e in (parent, record))
                try:
                    yield Copy(
                        self._message(repeat.backdated(first), parent, record.id, ids), record
                    )
                except (ConfigError, InvalidNotification) as error:
                    problem = str(error).partition("\n")[0]
                    log.warning("still lost", extra=event(id=record.id, problem=problem))

    def _message(
        self, repeat: Envelope, parent: LedgerEntry, id: str, siblings: Sequence[str]
    ) -> Notification:
        """Renders the message ``id`` again. ``siblings`` are the ids of all the run's messages."""
        evaluation = self._router.begin(repeat, self._router.read(repeat.notification), [])
        if repeat.kind is Kind.DIGEST:
            self._load_items(evaluation)
        # Find the stored workflow step that has sent the message. ``always`` has the messages that
        # the workflow sends outside its steps.
        fixed = filter(None, (evaluation.state.always, *evaluation.state.steps))
        step = next((each for each in fixed if id in each.messages), None)
        step = step or _former_step(evaluation, parent, id, siblings)
        message = self._router.renderer.build(evaluation, step)[id]
        if not isinstance(message, Notification):
            raise message
        return message

    def _load_items(self, evaluation: Evaluation) -> None:
        """Loads a digest's items (the runs that it combines) into the evaluation, for rendering.

        Items that are no longer wanted are left out. If that applies to every item, all are loaded,
        and the worker that gets the rebuilt message skips it.
        """
        store, id = self._stores.digests, evaluation.run.id
        digest = store.get(id)
        unwanted = unwanted_items(digest, evaluation.person, self._stores) if digest else {}
        left_out = unwanted if digest and len(unwanted) < digest.count else {}
        if not digest or not (items := store.contents(id, without=left_out)):
            raise InvalidNotification("digest", "Redis no longer has its items")
        evaluation.show(items, digest.count - len(left_out))


def _former_step(
    evaluation: Evaluation, parent: LedgerEntry, id: str, siblings: Sequence[str]
) -> FixedStep:
    """Reconstructs a message's step after the run has ended and deleted the stored steps.

    The addresses were deleted with the steps, so the person's current address is used. If the run
    has fallen back to a later step, the rebuilt message is given the run's end as its expiry, so
    that it is not sent.
    """
    channel, person, workflow = message_channel(id), evaluation.person, evaluation.workflow
    addresses = {
        message_id(parent.id, channel, hash_recipient(channel, each)): each
        for each in person.recipients(channel)
    }
    if id not in addresses:
        raise InvalidNotification(channel, "the person no longer has this address")
    # Find the first step that sends on the channel. ``ALWAYS`` stands in for the number if the
    # workflow sends on the channel outside its steps.
    number = next((n for n, each in enumerate(workflow.steps) if channel in each.send), None)
    ended = parent.changed_at
    step = FixedStep(
        number=ALWAYS if channel in workflow.always else number or 0,
        messages={id: [channel, addresses[id]]},
        started_at=(
            min(ended, evaluation.run.expires_at or ended) - timedelta(seconds=1)
        ).timestamp(),
        language=person.language,
        zone=person.zone,
    )
    if number is None:
        return step
    # The run has fallen back if one of its later messages is on a channel of a later step.
    later = {name for each in workflow.steps[number + 1 :] for name in each.send}
    if later.isdisjoint(map(message_channel, siblings[siblings.index(id) + 1 :])):
        return step
    until = workflow.steps[number].until
    return replace(step, until=until, ends_at=ended.timestamp(), expires=True)
