"""The screen Notification: the story of one, and what support can do about it."""

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Annotated, Any, Final

from fastapi import APIRouter, Form, HTTPException, Request, Response

from notify.batches.batch import RUNNING
from notify.batches.engine import Options
from notify.batches.replay_rules import (
    LeftOutReason,
    ReplayEdits,
    ReplayRequest,
    describe_change,
)
from notify.core.deadletter import DeadLetter
from notify.core.directory.person import person_key
from notify.core.kinds import WORKFLOW_KINDS, Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.kept_content import KeptContent
from notify.core.lifecycle.record import State
from notify.core.notification import ID_PATTERN, Notification
from notify.core.outcomes import Reason
from notify.core.workflows.runs import HistoryKind
from notify.delivery.forecast import run_forecast
from notify.errors import (
    BrokerUnavailable,
    InvalidNotification,
    NotFound,
    PublishError,
    UsageError,
)
from notify.lookup.advice import advise
from notify.lookup.broadcasts import BroadcastStatus, describe_fan_out, fans_out
from notify.lookup.content import sent_contents
from notify.lookup.find import how_long_kept
from notify.lookup.replies import replies_to
from notify.lookup.run_outcome import (
    concerning_failures,
    fan_out_remarks,
    unwanted_remarks,
)
from notify.lookup.secrecy import is_secret_letter, is_secret_story
from notify.lookup.sequence_plans import plans_named
from notify.lookup.short_ids import look_up_prefixed
from notify.lookup.standstills import Standstills
from notify.lookup.status import look_up
from notify.lookup.story import RunEvent, Story
from notify.lookup.timeline import Event, timeline
from notify.lookup.tree import family_tree
from notify.operations.cancelling.family import cancel_family
from notify.operations.sending_again import has_own_address, plan_resend
from notify.stores.archive import ArchivedLetter
from notify.stores.archive.actions import REPLAY_ACTION
from notify.web.console.access import Support, User, Viewer
from notify.web.console.broadcasts import reach_values
from notify.web.console.content import revealed
from notify.web.console.corrections import Addressed, CorrectionForm, field_error, is_readdressed
from notify.web.console.names import read_names
from notify.web.console.pages import record_action, record_reveal, redirect, render, url
from notify.web.console.unused_steps import unused_steps
from notify.web.console.wording import noun, verb_without_cause
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/notifications/{id}")

# For what the form can overcome: its field, and the problem in the form's words.
_PROBLEMS: Final = {
    LeftOutReason.UNKNOWN: ("twice", "It may have arrived. Tick the box to send it anyway."),
    LeftOutReason.FORGOTTEN: ("twice", "It was sent again before. Tick the box to send it anyway."),
    LeftOutReason.EXPIRED: ("late", "It has expired. Tick the box to send it anyway."),
    LeftOutReason.SUPPRESSED: (
        "recipient",
        "This recipient is suppressed. Enter another one, or remove the suppression first.",
    ),
}


class SendAgainForm(CorrectionForm):
    """``twice`` and ``late`` accept a risk."""

    twice: bool = False
    late: bool = False

    def replay(self, row: ArchivedLetter, services: Services, user: User) -> ReplayRequest:
        """Also normalises ``recipient``, and refuses another one for a secret."""
        if is_secret_letter(row.letter, services.settings) and is_readdressed(row.letter, services):
            raise HTTPException(
                403,
                "It may have a login code, and this person's address was corrected here since."
                " Its application must send a new one.",
            )
        self.recipient = _addressed(row.letter, services).corrected(self.recipient, services)
        edits = ReplayEdits(
            recipient=self.recipient or None, expires_in=3600 if self.late else None
        )
        return ReplayRequest(wanted=(row.seq,), actor=user.name, edits=edits, unknown=self.twice)


@router.get("")
def notification(request: Request, services: ServicesDep, user: Viewer, id: str) -> Response:
    try:
        story = _story(services, id)
    except NotFound:
        ids = [each.id for each in look_up_prefixed(id, services.stores, services.schedules)]
        if len(ids) > 1:
            raise NotFound(f"Several applications use this id: {', '.join(ids)}") from None
        if not ids:
            if len(plans := plans_named(id, services.stores)) != 1:
                raise
            return redirect(url("/sequences", plans[0].id))
        return redirect(url("/notifications", *ids))
    record, stored = story.record, services.stores.suppressions
    broadcast, tree = _broadcast(story), family_tree(story, services.stores, services.schedules)
    if story.kind is Kind.BROADCAST:
        values = reach_values(story, services.stores)
    else:
        people = [story.person_key, *(each.person for each in (tree.walk() if tree else ()))]
        values = {"names": read_names(services.stores, people, [story.details.labels])}
    contents = [
        each
        for each in ([] if broadcast else sent_contents(story, services.stores))
        if each.content or each.story.may_have_content or each.story is story
    ]
    told = {e.id: e for e in story.run if e.kind == HistoryKind.MESSAGE and e.channel and e.state}
    events = timeline(story, replies_to(story, services.stores.records))
    if any(each.response for each in events) and is_secret_story(story, services.stores):
        events = [replace(each, response="") for each in events]  # It may quote the secret.
    suppression = stored.get_by_key(record.channel, record.recipient_key) if record else None
    tenant = InternalLabels(story.details.labels).tenant
    return render(
        request,
        "notification.html",
        story=story,
        events=[_briefly(each, told.get(each.notification)) for each in events],
        told=told,
        callback_states=_callback_states(services, story),
        advice=advise(
            Standstills(services.stores, services.schedules).added_to(story), datetime.now(UTC)
        ),
        suppression=suppression if suppression and suppression.for_tenant(tenant) else None,
        interrupted=_interrupted_replay(services, story),
        failed=concerning_failures(story),
        remarks=[*(fan_out_remarks(story) if broadcast else unwanted_remarks(story))],
        broadcast=broadcast,
        tree=tree,
        unused=[
            step
            for each in (story, *story.digests)
            for step in unused_steps(each, services.templates)
        ],
        cancellable=_is_cancellable(story, broadcast),
        contents=[(each, plan_resend(each, services.stores)) for each in contents],
        **values,
    )


@router.post("/letters/{seq}/reveal")
def reveal(request: Request, services: ServicesDep, user: Support, id: str, seq: int) -> Response:
    letter = _letter(services, id, seq).letter
    record_reveal(request, f"{id}, dead letter {seq}")
    values = {**(letter.notification or {}), "recipient": letter.recipient, "labels": letter.labels}
    command = f"notify dead show {id} --reveal"
    is_secret = is_secret_letter(letter, services.settings)
    return revealed(request, id, letter.kind, KeptContent(values), command, is_secret=is_secret)


@router.get("/letters/{seq}")
def send_again_form(
    request: Request, services: ServicesDep, user: Support, id: str, seq: int
) -> Response:
    return _send_again_page(request, services, _letter(services, id, seq), SendAgainForm())


@router.post("/letters/{seq}")
def ask_to_send_again(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    seq: int,
    form: Annotated[SendAgainForm, Form()],
) -> Response:
    """The dry run. Answers with the question, or with the form and what stands in the way."""
    row = _letter(services, id, seq)
    if form.edit:
        return _send_again_page(request, services, row, form)
    letter, errors = row.letter, {}
    try:
        plan = services.replays.plan(form.replay(row, services, user))
    except InvalidNotification as error:
        if error.field == "recipient":
            errors = field_error(letter.channel or "", error)
        elif error.field == "expires_at":
            errors = dict([_PROBLEMS[LeftOutReason.EXPIRED]])
        else:
            errors = {"": f"It cannot be sent again: {error}"}
        return _send_again_page(request, services, row, form, status=400, errors=errors)
    (_, left_out, note), forecast = plan.verdicts[seq], plan.forecasts.get(seq)
    if plan.ready and letter.notification and letter.kind in WORKFLOW_KINDS:
        forecast = run_forecast(Notification.from_dict(letter.notification), services.stores)
    if left_out is LeftOutReason.SUPPRESSED and not _addressed(letter, services).is_correctable:
        errors[""] = "This recipient is suppressed. Remove the suppression first."
    elif left_out:
        field, problem = _PROBLEMS.get(left_out, ("", f"It cannot be sent again: {note}"))
        errors[field] = problem
    elif forecast and forecast.reason == letter.reason == Reason.SUPPRESSED:
        errors[""] = f"It would fail again: {forecast.detail}"
    values: dict[str, Any] = {"is_rendered": bool(plan.rendered), "forecast": forecast}
    values |= {"status": 400, "errors": errors} if errors else {"ready": True}
    return _send_again_page(request, services, row, form, **values)


@router.post("/letters/{seq}/send")
def send_again(
    request: Request,
    services: ServicesDep,
    user: Support,
    id: str,
    seq: int,
    form: Annotated[SendAgainForm, Form()],
) -> Response:
    row = _letter(services, id, seq)
    replay = form.replay(row, services, user)
    plan = services.replays.plan(replay)
    if not plan.ready:
        note = plan.verdicts[seq][2]
        return redirect(url("/notifications", id), f"No further copy was sent: {note}.")
    name = services.replays.begin(replay)
    corrected = plan.edits.get("recipient")
    detail = f"{id}, recipient ({describe_change('recipient', corrected)})" if corrected else id
    record_action(request, REPLAY_ACTION, name, detail)
    message = _publish(services, name)
    if form.recipient and form.store:
        message += f" {_addressed(row.letter, services).store(request, services, form.recipient)}"
    return redirect(url("/notifications", id), message.strip())


@router.post("/finish")
def finish_sending(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    name = _interrupted_replay(services, _story(services, id))
    if name is None:
        return redirect(url("/notifications", id))
    record_action(request, "batch resume", name, id)
    return redirect(url("/notifications", id), _publish(services, name))


@router.get("/cancel")
def ask_to_cancel(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    return render(request, "cancel.html", story=_story(services, id))


@router.post("/cancel")
def cancel_one(request: Request, services: ServicesDep, user: Support, id: str) -> Response:
    story = _story(services, id)
    if _is_cancellable(story, _broadcast(story)):
        record_action(request, "cancel", id)
        too_late = cancel_family(id, services.stores, services.schedules, by=user.name)
        # One that waits after an attempt without a response may have arrived, but is not retried.
        if too_late and _story(services, id).state is not State.CANCELLED:
            raise UsageError(f"it is too late to cancel it. {too_late}")
    elif (_broadcast(story) or story).state is not State.CANCELLED:
        raise UsageError(f"it is too late to cancel it: {story.headline}")
    return redirect(url("/notifications", id), "Cancelled. It will not be sent.")


def _story(services: Services, id: str) -> Story:
    story = look_up(id, services.stores, services.schedules) if ID_PATTERN.fullmatch(id) else None
    if story is None or story.state is None:
        kept = how_long_kept(services.settings)
        raise NotFound(f"No notification has this id. It may still be in a queue. {kept}")
    return story


def _briefly(event: Event, message: RunEvent | None) -> Event:
    """Leaves out of a message's entry what the top of its run's page has already explained."""
    if message is None or event.at != message.at or not event.title.endswith(message.text):
        return event
    title = f"{noun(Kind.MESSAGE, message.channel)}: {message.state}"
    is_explained = not verb_without_cause(message)
    return replace(event, title=title, details=()) if is_explained else event


def _broadcast(story: Story) -> BroadcastStatus | None:
    return describe_fan_out(story) if fans_out(story) else None


def _is_cancellable(story: Story, broadcast: BroadcastStatus | None) -> bool:
    """A broadcast that has published all its runs may still have some that wait."""
    return story.cancellable or (broadcast is not None and broadcast.state is State.ROUTED)


def _callback_states(services: Services, story: Story) -> dict[str, State]:
    """Returns the state of each callback that has a record, by its id."""
    latest = (services.stores.records.get(each.id)[-1:] for each in story.callbacks)
    return {record.id: record.state for records in latest for record in records}


def _letter(services: Services, id: str, seq: int) -> ArchivedLetter:
    for row in services.stores.dead_letters.get(id):
        if row.seq == seq:
            return row
    raise NotFound("this dead letter is no longer in the archive")


def _addressed(letter: DeadLetter, services: Services) -> Addressed:
    channel = letter.channel or ""
    return Addressed(
        channel=channel,
        recipient=letter.recipient or "",
        labels=InternalLabels(letter.labels),
        is_correctable=has_own_address(letter.kind, channel)
        and not is_secret_letter(letter, services.settings),
    )


def _send_again_page(
    request: Request, services: Services, row: ArchivedLetter, form: SendAgainForm, **values: Any
) -> Response:
    """The form, or with ``ready`` the question."""
    letter, addressed = row.letter, _addressed(row.letter, services)
    person = person_key(addressed.recipient) if letter.kind in WORKFLOW_KINDS else None
    return render(
        request,
        "send_again.html",
        id=letter.id,
        row=row,
        form=form,
        addressed=addressed,
        owner=addressed.owner(services) if form.recipient else None,
        person=person,
        is_secret=is_secret_letter(letter, services.settings),
        **{"ready": False} | values,
    )


def _interrupted_replay(services: Services, story: Story) -> str | None:
    """The name of a replay of this one notification that stopped before RabbitMQ had it."""
    for letter in story.letters:
        for taken, batch in services.batches.of_letter(letter["seq"]):
            stopped = batch.state == RUNNING and not batch.running
            if stopped and batch.total == 1 and taken.result is None:
                return batch.name
    return None


def _publish(services: Services, name: str) -> str:
    """Runs the replay. If RabbitMQ fails, the notification's page says so and offers to finish."""
    with suppress(BrokerUnavailable, PublishError):
        sent = services.replays.resume(name, Options(patience=0)).sent
        return "Sent again." if sent else "It was not sent again; the timeline says why."
    return ""
