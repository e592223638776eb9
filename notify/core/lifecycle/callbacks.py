"""Builds callbacks: the webhooks that tell an application what became of its notifications.

There is one function for each type of event, such as a change of state, an opt-out or a reply. Each
returns an ordinary ``Notification`` on the channel ``webhook``, which is queued and retried like
any other. Its id is a hash of the event, so reporting the same event twice produces a duplicate
that is not sent.

A notification's field ``callback`` names the configured receiver of these webhooks. They can arrive
out of order, so a change of state has a number, ``sequence``, by which the receiver finds the
latest. That field is unrelated to sequences, the series of timed notifications whose endings are
also reported here. A run is one workflow sent to one person.

Two conventions recur below:

- An event that is no change of state has the ``sequence`` 0.
- A repeated id with different content is normally refused as a conflict. ``for_request`` gives a
  webhook a *request hash*, and webhooks with the same id and request hash count as duplicates
  whatever their content.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final, Literal

from notify.core.directory.endpoints import endpoint_of
from notify.core.directory.replies import ReplyText
from notify.core.directory.suppression_causes import OPTED_OUT
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.labels import IN_REPLY_TO_LABEL, REPLY_FROM_LABEL, is_own_label
from notify.core.lifecycle.logged_send_at import lost_send_time
from notify.core.lifecycle.receipts import CLICKED
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.second_tries import awaits_second_try
from notify.core.notification import CALLBACK_NAME, Notification
from notify.core.placeholders import callback_host
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import SequenceEnding, SequencePlan

OptOutReason = Literal["unsubscribe", "complaint", "stop"]

CALLBACK_PROVIDER_PREFIX: Final = "callback-"
"""Each configured receiver has a webhook provider, named with this prefix and its own name."""
RESULT_EVENTS: Final = (Result.REACHED, Result.MISSED)
"""The results of a run (whether it reached its person) to which a callback can subscribe."""
RECEIVED: Final = "received"
"""The ``state`` of the event that carries a reply."""
ACKNOWLEDGED: Final = "acknowledged"
"""The ``state`` of the event which reports that somebody has confirmed a sequence, and so ended it
early.
"""
DECLINED: Final = "declined"
SEQUENCE_EVENTS: Final = (ACKNOWLEDGED, DECLINED)
# The order in which states can follow each other within one generation, which is one send of an id.
# A rank is the last digit of a callback's ``sequence``. ``UNKNOWN`` means that an attempt got no
# response, ``SKIPPED`` that the notification was left unsent on purpose, and ``ROUTED`` that it has
# created other notifications instead of being sent itself, as a run does.
_RANKS: Final = {
    State.FAILED: 1,
    State.CANCELLED: 2,
    State.UNKNOWN: 3,
    State.SENT: 4,
    State.DELIVERED: 5,
    State.UNDELIVERED: 6,
    State.SKIPPED: 7,
    State.ROUTED: 8,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class CallbackEvent:
    """A change that is reported to the configured receiver ``name``.

    ``id`` is the id of the webhook, under which its own delivery can be looked up. ``published_at``
    is None until RabbitMQ has confirmed the webhook.
    """

    id: str
    name: str
    generation: int
    state: str
    """A ``State``, a ``Result`` or ``CLICKED``."""
    at: datetime
    published_at: datetime | None


def is_reported(record: NotificationRecord) -> bool:
    """Whether the record names a callback and has an outcome. A callback never causes another."""
    named = record.callback is not None and CALLBACK_NAME.fullmatch(record.callback) is not None
    return named and record.state in _RANKS and not record.id.startswith(CALLBACK_PREFIX)


def callback_for(record: NotificationRecord) -> Notification:
    """The webhook that reports a record's state. The same record gives the same id and body."""
    # The creation time distinguishes this notification from a later one that reuses its id.
    event = f"{record.id} {record.created_at.timestamp()} {record.generation} {record.state}"
    # ``ranked_as`` is the state, except that delivered and undelivered are swapped on channels such
    # as WhatsApp, where a delivery outranks a failure.
    rank = _RANKS[record.ranked_as]
    if record.state is State.FAILED and lost_send_time(record.attempts):
        # A scheduled notification that Redis has lost is reported as failed. It can be requested
        # again in the same generation, and may then fail again. The second report must neither be
        # dropped as a duplicate nor look outdated, so the report of the loss gets an id of its own,
        # and the lowest rank.
        event, rank = f"{event} {record.changed_at.timestamp()}", 0
    data = {
        "id": record.id,
        "state": record.state.value,
        "sequence": record.generation * 10 + rank,
        "at": record.changed_at.isoformat(),
        "channel": record.channel,
        "provider": record.provider,
        "reason": record.reason,
        "code": record.code,
        "generation": record.generation,
        "labels": dict(record.labels),
    }
    # Tell the receiver that the undelivered message may yet be sent through another provider.
    if awaits_second_try(record):
        data["second_try"] = True
    return _webhook(record, event, f"notification.{record.state}", record.changed_at, data)


def result_callback_for(run: NotificationRecord, sequence: int, at: datetime) -> Notification:
    """The webhook that reports a run's result. A later result has a higher ``sequence``.

    The body has that number as ``result_sequence``.
    """
    event = f"{run.id} {run.created_at.timestamp()} {run.result} {sequence}"
    data = {
        "id": run.id,
        "state": str(run.result),
        "sequence": 0,
        "result": str(run.result),
        "result_cause": run.result_cause,
        "result_sequence": sequence,
        "at": at.isoformat(),
        "channel": run.channel,
        "reason": run.result_cause,
        "generation": run.generation,
        "labels": dict(run.labels),
    }
    return _webhook(run, event, f"run.{run.result}", at, data)


def opt_out_callback_for(
    record: NotificationRecord, reason: OptOutReason, at: datetime, identity: str = ""
) -> Notification:
    """The webhook that reports an opt-out of a record's recipient.

    ``identity`` tells several opt-outs of one kind apart. The time is not part of the webhook's id,
    because a vendor may repeat an event with another time.
    """
    event = f"{record.id} {record.created_at.timestamp()} {OPTED_OUT} {reason} {identity}"
    data = _reaction(record, OPTED_OUT, at, reason)
    return _webhook(record, event, f"recipient.{OPTED_OUT}", at, data)


def click_callback_for(record: NotificationRecord, at: datetime) -> Notification:
    """The webhook that reports the first click on a link in a record's email."""
    event = f"{record.id} {record.created_at.timestamp()} {record.generation} {CLICKED}"
    data = _reaction(record, CLICKED, at, None)
    return _webhook(record, event, f"notification.{CLICKED}", at, data)


def _reaction(
    record: NotificationRecord, state: str, at: datetime, reason: str | None
) -> dict[str, Any]:
    """The data of an event about what a recipient has done with a message."""
    return {
        "id": record.id,
        "state": state,
        "sequence": 0,
        "at": at.isoformat(),
        "channel": record.channel,
        "provider": record.provider,
        "reason": reason,
        "generation": record.generation,
        "labels": dict(record.labels),
    }


def endpoint_disabled_callback(delivery: Notification, reason: str, at: datetime) -> Notification:
    """The webhook that reports that a failure of this delivery has disabled its endpoint."""
    data = {
        "id": delivery.id,
        "state": "endpoint_disabled",
        "sequence": 0,
        "at": at.isoformat(),
        "channel": delivery.channel,
        "reason": reason,
        "tenant": delivery.tenant,
        "endpoint": endpoint_of(delivery),
    }
    event = f"{delivery.recipient} {at.timestamp()}"
    # Several deliveries may report this at once, each with its own id in the body. The shared
    # request hash makes those reports duplicates.
    request_hash = hashlib.sha256(event.encode()).hexdigest()[:16]
    return _webhook(delivery, event, "endpoint.disabled", at, data).for_request(request_hash)


def account_failing_callback(
    message: Notification, provider: str, reason: str, at: datetime
) -> Notification:
    """The webhook that reports that the provider account of this message's tenant is failing."""
    data = {
        "id": message.id,
        "state": "account_failing",
        "sequence": 0,
        "at": at.isoformat(),
        "channel": message.channel,
        "provider": provider,
        "reason": reason,
        "tenant": message.tenant,
    }
    event = f"account {message.tenant} {provider} {at.timestamp()} {message.callback}"
    # As for a disabled endpoint, a shared hash makes simultaneous reports duplicates.
    request_hash = hashlib.sha256(event.encode()).hexdigest()[:16]
    return _webhook(message, event, "account.failing", at, data).for_request(request_hash)


def reply_callback_for(reply: ReplyText, answered: NotificationRecord | None) -> Notification:
    """The webhook that passes a recipient's reply on to an application.

    ``answered`` is the SMS that the reply answers. The body names that SMS only if the webhook goes
    to the application that sent it. If the vendor repeats the reply, the second webhook is a
    duplicate, even if it has another time or answers another SMS.
    """
    # The reply goes to ``reply.callback``, unless the answered SMS has named one of the alternative
    # receivers in ``routed_to``.
    if answered and answered.callback and answered.callback in reply.routed_to:
        reply = replace(reply, callback=answered.callback)
    own = answered if answered and answered.callback == reply.callback else None
    event = f"{RECEIVED} {reply.identity}"
    data = {
        "id": _webhook_id(event),
        "state": RECEIVED,
        "sequence": 0,
        "at": reply.at.isoformat(),
        "channel": reply.channel,
        "provider": reply.provider,
        "reason": None,
        "sender": reply.sender,
        "to": reply.to,
        "text": reply.text,
        "button_payload": reply.button_payload,
        "has_media": reply.has_media,
        "partial": reply.partial,
        "part_reference": reply.part_reference,
        "part_number": reply.part_number,
        "part_count": reply.part_count,
        "keyword": reply.keyword,
        "tenant": reply.tenant or None,
        "in_reply_to": own.id if own else None,
        "labels": dict(own.labels) if own else {},
    }
    webhook = _webhook(reply, event, f"{reply.channel}.{RECEIVED}", reply.at, data)
    # Label the webhook with the hash of the sender's number, so that an erasure finds it.
    labels = {**webhook.labels, REPLY_FROM_LABEL: reply.sender_key}
    labels[IN_REPLY_TO_LABEL] = answered.id if answered else ""
    webhook = webhook.evolve(labels=labels, created_at=reply.received_at)
    return webhook.for_request(reply.identity[:16])


def sequence_callback_for(plan: SequencePlan, ending: SequenceEnding, state: str) -> Notification:
    """The webhook that reports that a sequence was acknowledged or declined.

    ``plan`` is the sequence's stored list of steps, and ``ending`` says when, how and by whom it
    was ended. The labels in the body are empty, because the plan has none; ``with_step_labels``
    adds them.
    """
    step = next((each for each in plan.steps if each.name == ending.step), None)
    data = {
        "id": plan.id,
        "state": state,
        "sequence": 0,
        "at": ending.at.isoformat(),
        "channel": PERSON,
        "reason": None,
        "sequence_name": plan.sequence,
        "started_at": plan.started_at.isoformat(),
        "how": str(ending.how),
        "by": ending.by or None,
        "step": ending.step,
        "role": step.role if step else None,
        "labels": {},
    }
    event = f"{state} {plan.id} {plan.started_at.timestamp()}"
    return _webhook(plan, event, f"sequence.{state}", ending.at, data)


def reported_sequence(webhook: Notification) -> tuple[str, datetime]:
    """Returns the id and the start of the sequence whose ending a webhook reports."""
    data = (webhook.data or {})["data"]
    return data["id"], datetime.fromisoformat(data["started_at"])


def with_step_labels(webhook: Notification, labels: Mapping[str, str]) -> Notification:
    """Adds the application's own labels, taken from a step, to the webhook of a sequence's ending.

    Two copies of the webhook count as duplicates, even if labels were found for only one of them.
    """
    body = dict(webhook.data or {})
    own = {name: value for name, value in labels.items() if is_own_label(name)}
    body["data"] = {**body["data"], "labels": own}
    return webhook.evolve(data=body).for_request(webhook.id[-16:])


def _webhook_id(event: str) -> str:
    return CALLBACK_PREFIX + hashlib.sha256(event.encode()).hexdigest()[:32]


def _webhook(
    record: NotificationRecord | Notification | ReplyText | SequencePlan,
    event: str,
    kind: str,
    at: datetime,
    data: dict[str, Any],
) -> Notification:
    """Builds the webhook of type ``kind`` for the receiver that ``record.callback`` names.

    ``event`` is a text that identifies the event, and its hash is the webhook's id. The URL is a
    placeholder, which the worker replaces with the receiver's configured URL.
    """
    name = record.callback or ""
    return Notification(
        id=_webhook_id(event),
        channel="webhook",
        recipient=f"https://{callback_host(name)}/",
        data={"type": kind, "timestamp": at.isoformat(), "data": data},
        labels={"callback": name},
        created_at=at,
    )
