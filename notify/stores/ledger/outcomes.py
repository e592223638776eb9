"""Records in the ledger (the state of notifications in Redis) how an attempt to send has ended.

A worker takes a claim, the exclusive right to send, before each attempt, and calls this module
afterwards. A success ends the notification. A failure is stored together with its *next step*,
which is a delayed retry or a dead letter. The same atomic script can append the result to the
stream from which the archiver process fills the SQL archive.

The worker must then publish the next step to RabbitMQ, and call ``mark_published``. If it dies
before that, the next worker to claim the notification gets the step to publish instead of the right
to send.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from notify.core.channels import has_phone_numbers, has_segments
from notify.core.copies import encode_copies
from notify.core.fields.segments import number_of_segments
from notify.core.kinds import WORKFLOW_KINDS
from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import FIRST
from notify.core.message import Envelope
from notify.core.outcomes import Accepted, Reason
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import ROUTER
from notify.formats.recipients import hash_recipient, mask
from notify.formats.recipients.copies import copy_records
from notify.formats.recipients.routes import calling_code
from notify.stores.ledger import scripts
from notify.stores.ledger.base import LedgerBase, milliseconds
from notify.stores.ledger.claims import Claimed, ClaimTerms
from notify.stores.ledger.partitions import Partition
from notify.stores.ledger.records import HistoryEntry, NextStep
from notify.stores.ledger.second_tries import SecondTry
from notify.stores.ledger.stream import UNSENT_SECOND_TRY, encode_entry
from notify.stores.redis.connection import Command

_UNSAFE: Final = re.compile(r"[^ -~]|[|%]")


class OutcomeSteps(LedgerBase):
    """The methods of ``Ledger`` with which the owner of a claim records an attempt's outcome.

    ``retention`` is for how many seconds Redis keeps the record. ``commands`` are other Redis
    commands of the caller, which are sent together with the write. An ``envelope`` is the
    notification with the state of its delivery, and a generation is one send under an id, with all
    its retries.
    """

    def fail_over(
        self,
        id: str,
        claim: Claimed,
        terms: ClaimTerms,
        *,
        failed: HistoryEntry,
        provider: str,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records a failed attempt and the provider to try next, and renews the claim's lease.

        Returns False if the claim is no longer the caller's.
        """
        arguments = (
            failed.to_json(),
            provider,
            milliseconds(terms.lease),
            milliseconds(terms.retention),
        )
        partition = self.partitions.of(id)
        step: Command[list[Any]] = scripts.FAIL_OVER.command(
            (partition.key(id), partition.marker),
            (claim.owner, claim.generation, claim.attempt, *arguments, partition.steps_seen),
        )
        return self._run_under_claim(partition, step, commands)

    def record_sent(
        self,
        id: str,
        claim: Claimed,
        *,
        content_hash: str,
        acceptance: Accepted,
        retention: float,
        envelope: Envelope | None = None,
        commands: Sequence[Command[Any]] = (),
        route: str = "",
        destination: str = "",
        second_try: SecondTry | None = None,
        history: Sequence[HistoryEntry] = (),
    ) -> bool:
        """Records that a provider has accepted the notification.

        Returns False if the claim is no longer the caller's. If ``envelope`` is given, the result
        is also passed on to the archiver. For a phone number, ``destination`` is the country to
        archive, and defaults to the number's calling code. ``second_try`` is a copy of the message,
        which is kept in case the provider reports it as undelivered. ``route`` is given if the
        message's delivery receipt is to count towards the provider's health on that route.
        """
        provider = provider_parts(acceptance.provider, acceptance.provider_id)
        text = _around_time(claim, content_hash, provider)
        names = acceptance.provider, acceptance.provider_id
        entry = self._stream_entry(
            envelope, "sent", *names, acceptance, route, destination, second_try
        )
        copy = second_try.to_argument() if second_try else ""
        outcome = ("sent", _lines(history) if history else "", "", *text, entry)
        return self._record(id, claim, outcome, retention, commands, copy)

    def record_unsent_second_try(
        self,
        id: str,
        claim: Claimed,
        *,
        attempt: HistoryEntry,
        retention: float,
        envelope: Envelope,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Ends a second try that no provider has accepted, and restores the first try's record.

        A second try sends an undelivered message again through another provider. The record is
        written again as sent, with the first try's generation (``FIRST``) and provider
        (``undelivered_by``). The archiver gets the second try's failed attempts. If Redis's reply
        was lost, repeating the call returns False.
        """
        first, provider = replace(claim, generation=FIRST), envelope.undelivered_by
        text = _around_time(first, envelope.notification.content_hash, provider_parts(provider, ""))
        entry = self._stream_entry(envelope, UNSENT_SECOND_TRY, "", "")
        outcome = ("sent", attempt.to_json(), "", *text, entry)
        return self._record(id, claim, outcome, retention, commands)

    def record_closed(
        self,
        id: str,
        claim: Claimed,
        *,
        state: State,
        history: Sequence[HistoryEntry],
        retention: float,
        envelope: Envelope,
        messages: Sequence[str] = (),
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records that a notification has ended without a send, as ``routed`` or ``skipped``.

        A run (one workflow for one person) is routed when it has published its messages, whose ids
        are ``messages``. The labels of an erased person's notification are dropped. In all else
        this behaves like ``record_sent``.
        """
        content_hash = envelope.notification.content_hash  # Dropping labels could change it.
        if history and history[-1].reason == Reason.ERASED:
            envelope = envelope.evolve(notification=envelope.notification.evolve(labels={}))
        notification = envelope.notification
        # Where a sent record has the provider and its message id, this one has the state, marked by
        # the prefix ``CLOSED``, and the messages' ids. Each of these begins with the run's id, so
        # only the rest is stored.
        suffixes = ",".join(each.removeprefix(f"{id}:") for each in messages)
        text = _around_time(claim, content_hash, f"{scripts.CLOSED}{state}|{suffixes}")
        # Workflows are carried out by the router, whose name stands in for a provider's.
        provider = ROUTER if notification.kind in WORKFLOW_KINDS else ""
        entry = self._stream_entry(envelope, state, provider, "")
        outcome = ("sent", _lines(history), "", *text, entry)
        return self._record(id, claim, outcome, retention, commands)

    def record_next_step(
        self,
        id: str,
        claim: Claimed,
        *,
        attempt: HistoryEntry | None,
        events: Sequence[HistoryEntry] = (),
        step: NextStep,
        retention: float,
        envelope: Envelope | None = None,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records a failure together with its next step, which counts as unpublished.

        Returns False if the claim is no longer the caller's. ``attempt`` is None if the
        notification only has to wait, and nothing has failed. ``events`` are added to the record's
        history.

        If ``envelope`` is given, the archiver is told of the first retry of each generation (one
        send under the id), so that a stuck notification can be found by its recipient.
        """
        # The archiver is not told of a second try's retry, so that the archive goes on showing the
        # first try.
        if envelope and envelope.is_second_try:
            envelope = None
        is_run = envelope is not None and envelope.notification.kind in WORKFLOW_KINDS
        provider = attempt.provider if attempt else ROUTER if is_run else ""
        entry = self._stream_entry(envelope, step.state, provider, "")
        history = _lines([*events, attempt] if attempt else events)
        outcome = (step.state, history, step.to_json(), "", "", entry)
        return self._record(id, claim, outcome, retention, commands)

    def add_events(self, id: str, generation: int, events: Sequence[HistoryEntry]) -> None:
        """Appends events to a record's history, if its next step is still unpublished."""
        self._run(scripts.ADD_EVENTS, id, generation, _lines(events))

    def mark_published(self, id: str, generation: int, attempt: int) -> None:
        """Records that the broker has confirmed the next step of this attempt."""
        self.partitions.execute(self.mark_published_command(id, generation, attempt))

    def mark_published_command(self, id: str, generation: int, attempt: int) -> Command[str]:
        """Like ``mark_published``, as a command for ``partitions.execute``."""
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.marker
        return partition.own(scripts.MARK_PUBLISHED.command(keys, (generation, attempt)))

    def _record(
        self,
        id: str,
        claim: Claimed,
        outcome: Sequence[str],
        retention: float,
        commands: Sequence[Command[Any]],
        second_try: str = "",
    ) -> bool:
        """Runs the script that stores an outcome. Returns False if the caller has lost the claim.

        ``outcome`` has six texts: the new state, the new history entries, the next step as JSON,
        the two halves from ``_around_time``, and the entry for the archiver's stream. Those that do
        not apply are empty. The state "sent" makes the script replace the record with one short
        string, so it is also passed for a notification that ends without a send.
        """
        # A partition is the share of the ledger that has this id. Its ``marker`` key counts writes,
        # and ``steps_seen`` is the highest count that this process has seen. If the script finds a
        # lower count, Redis has lost writes.
        partition = self.partitions.of(id)
        step: Command[list[Any]] = scripts.RECORD.command(
            (partition.key(id),),
            (claim.owner, claim.generation, claim.attempt, *outcome, second_try),
            shared_keys=(partition.marker, partition.stream),
            shared_args=(milliseconds(retention), self._max_backlog, partition.steps_seen),
        )
        return self._run_under_claim(partition, step, commands)

    def _stream_entry(
        self,
        envelope: Envelope | None,
        state: str,
        provider: str,
        provider_id: str,
        acceptance: Accepted | None = None,
        route: str = "",
        destination: str = "",
        second_try: SecondTry | None = None,
    ) -> str:
        """Returns the result encoded for the archiver's stream, or "" if none is to be written."""
        # ``_max_backlog`` limits the stream's length. It is 0 if the archive keeps no records.
        if envelope is None or not self._max_backlog:
            return ""
        notification = envelope.notification
        # The optional fields, each of which only some notifications have. ``parts`` is the number
        # of parts of a long SMS, and ``copies`` says what became of an email's cc and bcc
        # addresses. ``code`` is the response status of a tenant's webhook. ``record_sent`` explains
        # ``route``, ``destination`` and ``second_try``.
        extras: dict[str, Any] = (
            {"parts": acceptance.parts} if acceptance and acceptance.parts else {}
        )
        if notification.has_copies:
            left_out = acceptance.left_out if acceptance else ()
            extras["copies"] = encode_copies(copy_records(notification, left_out))
        if acceptance and notification.tenant and notification.channel == "webhook":
            extras["code"] = acceptance.code
        # The archiver publishes the callback (a status report to the application). It needs the
        # notification's trace, and whether the notification was moved to the bulk queues.
        if notification.callback and notification.trace:
            extras["trace"] = notification.trace
        if notification.callback and envelope.moved:
            extras["moved"] = True
        if route:
            extras["route"] = route
        if envelope.undelivered_by:
            extras["is_second_try"] = True
        if second_try:
            extras["second_try_until"] = milliseconds(second_try.until.timestamp())
        if acceptance and has_phone_numbers(notification.channel):
            extras["country"] = destination or calling_code(notification.recipient)
            if (acceptance.segments or notification.body) and has_segments(notification.channel):
                extras["segments"] = acceptance.segments or number_of_segments(
                    notification.body or ""
                )
        return encode_entry(
            id=notification.id,
            generation=envelope.generation,
            state=state,
            channel=notification.channel,
            priority=notification.priority,
            masked=mask(notification.recipient),
            recipient_key=hash_recipient(notification.channel, notification.recipient),
            accepted=envelope.first_queued.timestamp(),
            template=notification.template,
            labels=without_conditions(notification.labels),
            callback=notification.callback,
            provider=provider,
            provider_id=provider_id,
            extras=extras,
        )

    def _run_under_claim(
        self, partition: Partition, step: Command[list[Any]], commands: Sequence[Command[Any]]
    ) -> bool:
        """Runs a script that requires a claim. Returns False if the caller has lost the claim."""
        # The worker repeats this call until Redis's replicas have the outcome. A write that has a
        # ``reply`` was executed by an earlier call, and is left out so that it does not count
        # twice.
        pending = [each for each in commands if each.read_only or not hasattr(each, "reply")]
        # ``replicate`` executes the commands, and returns an error if too few replicas have them.
        if lack := self.partitions.replicate("an outcome", partition.own(step), *pending):
            raise lack
        return bool(partition.remember_steps(step.reply)[0] == "ok")


def _lines(history: Sequence[HistoryEntry]) -> str:
    return "\n".join(each.to_json() for each in history)


def _around_time(claim: Claimed, content_hash: str, ending: str) -> tuple[str, str]:
    """Returns a finished record's string in two halves. The script puts the time between them."""
    return f"v1|{claim.generation}|{claim.attempt}|{content_hash}|", f"|{ending}"


def provider_parts(provider: str, provider_id: str) -> str:
    """Formats the provider's name and message id for the string of a sent record."""
    # A provider's id is free text: what would break the format, or bloat it, is left out.
    return f"{provider[:32]}|{_UNSAFE.sub('', provider_id)[:45]}"
