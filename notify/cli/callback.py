"""``notify callback``: tries an application's endpoint for callbacks."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import get_args

import click

from notify.cli.context import FAILED, Context, echo, pass_context
from notify.cli.provider_trial import send_directly
from notify.config.callbacks import EventName
from notify.core.directory.replies import ReplyText
from notify.core.directory.suppression_causes import OPTED_OUT
from notify.core.lifecycle.callbacks import (
    ACKNOWLEDGED,
    RECEIVED,
    RESULT_EVENTS,
    SEQUENCE_EVENTS,
    callback_for,
    click_callback_for,
    opt_out_callback_for,
    reply_callback_for,
    result_callback_for,
    sequence_callback_for,
    with_step_labels,
)
from notify.core.lifecycle.receipts import CLICKED
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.notification import Notification, new_id
from notify.core.outcomes import DeliveryFailure, Reason
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import AcknowledgedBy, SequenceEnding, SequencePlan
from notify.errors import NotFound
from notify.formats.recipients import hash_recipient


@click.group()
def callback() -> None:
    """Test the callbacks that report results to applications."""


@callback.command()
@click.argument("name")
@click.option(
    "--state",
    type=click.Choice((*get_args(EventName), RECEIVED)),
    default="delivered",
    show_default=True,
    help="Report this state or result, or with received an SMS reply.",
)
@pass_context
@click.pass_context
def test(command: click.Context, context: Context, /, name: str, state: str) -> None:
    """Post a signed example event to an application.

    NAME is the name of its table in callbacks.toml. The example has the label test=true and an id
    that belongs to no real notification. It bypasses the queues.
    """
    settings, now = context.settings, datetime.now(UTC)
    if name not in settings.callbacks:
        known = ", ".join(settings.callbacks) or "none"
        raise NotFound(f"callbacks.toml has no valid callback {name!r}; it has {known}")
    example = NotificationRecord(
        id=f"test-{new_id()}",
        generation=1,
        state=State.SENT,
        channel="sms",
        priority="normal",
        recipient="",
        recipient_key="",
        created_at=now,
        changed_at=now,
        labels={"test": "true"},
        callback=name,
        provider="example",
    )
    provider, webhook = settings.callbacks[name].provider(name), settings.channel("webhook")
    outcome = send_directly(provider, _event(example, state), webhook.send.deadline)
    if isinstance(outcome, DeliveryFailure):
        echo(f"{name} did not accept it: {outcome}")
        command.exit(FAILED)
    echo(f"{name} has taken it")


def _event(example: NotificationRecord, name: str) -> Notification:
    if name in RESULT_EVENTS:
        cause = Reason.UNREACHABLE.value if name == Result.MISSED else None
        run = replace(example, channel=PERSON, result=Result(name), result_cause=cause)
        return result_callback_for(run, 1, example.changed_at)
    if name == RECEIVED:
        return reply_callback_for(_reply_to(example), example)
    if name in SEQUENCE_EVENTS:
        return _ending_like(example, name)
    if name == CLICKED:
        return click_callback_for(replace(example, channel="email"), example.changed_at)
    if name == OPTED_OUT:
        return opt_out_callback_for(example, "stop", example.changed_at)
    return callback_for(replace(example, state=State(name)))


def _ending_like(example: NotificationRecord, state: str) -> Notification:
    plan = SequencePlan(
        id=example.id,
        sequence="example",
        started_at=example.created_at,
        request_hash="",
        person="",
        steps=(),
        callback=example.callback,
    )
    how = AcknowledgedBy.LINK if state == ACKNOWLEDGED else AcknowledgedBy.REPLY
    ending = SequenceEnding(at=example.changed_at, how=how, step="confirm")
    return with_step_labels(sequence_callback_for(plan, ending, state), example.labels)


def _reply_to(example: NotificationRecord) -> ReplyText:
    fictional_number = "+12025550100"
    return ReplyText(
        channel="sms",
        provider="example",
        callback=example.callback or "",
        sender=fictional_number,
        sender_key=hash_recipient("sms", fictional_number),
        to="+12025550199",
        text="YES",
        partial=False,
        keyword=None,
        at=example.changed_at,
        received_at=example.changed_at,
        identity=new_id(),
    )
