"""The page of one person: what is scheduled, was sent and was replied, and their stored data.

A person is found by the hash of their id, which the records of runs have too. An id that looks
like an address is masked.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Form, Path, Query, Request, Response
from pydantic import BaseModel

from notify.core.channels import PREFERENCE_CHANNELS, channel_title
from notify.core.directory.person import ALL_CHANNELS, Person, Preference
from notify.core.directory.tenant import read_tenant_id
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import Result
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification, NotFound
from notify.intake.person_changes import read_choices
from notify.lookup.advice import advise, needs_attention
from notify.lookup.agenda import read_agenda
from notify.lookup.cancelled_rows import CurrentRecords
from notify.lookup.find import addressed_records, how_long_kept, plain_messages
from notify.lookup.identities import identities_of
from notify.lookup.replies import replies_from
from notify.lookup.run_outcome import concerning_failures, needs_action
from notify.lookup.sequence_plans import plans_among
from notify.lookup.sequence_timeline import timeline_of
from notify.lookup.standstills import Standstills
from notify.lookup.status import look_up_many
from notify.lookup.story import Story
from notify.lookup.unclaimed import channels_of, has_unseen, held_for
from notify.stores.archive import RecordFilter, RecordPage
from notify.stores.directory.people import Choices
from notify.web.console.access import Support, Viewer
from notify.web.console.corrections import field_error, read_typed, recipient_noun, store_address
from notify.web.console.names import row_values
from notify.web.console.pages import PAGE_SIZE, record_action, record_reveal, redirect, render
from notify.web.console.person_paths import key_in_path, person_path
from notify.web.console.unused_steps import unused_steps
from notify.web.console.wording import person_name
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/people/{key}")

PersonSegment = Annotated[str, Path(max_length=32)]
# Each run is looked up with its messages and its digest.
_RUNS_ON_A_PAGE: Final = 20
_TOPICS_ON_A_PAGE: Final = 100


class PreferenceForm(BaseModel):
    category: str
    channel: str
    choice: Literal["on", "off", "default"]
    tenant: str = ""
    """If it is set, the choice applies only to that tenant's runs."""

    def checked(self, services: Services) -> Choices:
        self.tenant = self.tenant and read_tenant_id(self.tenant)
        enabled = None if self.choice == "default" else self.choice == "on"
        return read_choices({self.category: {self.channel: enabled}}, services.settings)

    def overlaps(self, stored: Preference) -> bool:
        """Whether a preference at any level is about the same messages."""
        channels = self.channel, stored.channel
        is_same_channel = ALL_CHANNELS in channels or self.channel == stored.channel
        tenants_differ = self.tenant and stored.tenant and self.tenant != stored.tenant
        return stored.category == self.category and is_same_channel and not tenants_differ

    def overruling(self, person: Person) -> list[Preference]:
        """The opt-outs at the other level, which win over this choice and are not replaced."""
        others = person.preferences if self.tenant else person.tenant_preferences
        opt_outs = [each for each in others if not each.enabled and self.overlaps(each)]
        return [] if self.choice == "off" else opt_outs


class AddressForm(BaseModel):
    channel: str
    recipient: str = ""


@router.get("")
def person(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    key: PersonSegment,
    after: str | None = None,
    older: str | None = None,
) -> Response:
    """``after`` pages the runs, and ``older`` the plain messages."""
    stores, schedules, now = services.stores, services.schedules, datetime.now(UTC)
    found, page = _find(services, key, after)
    key = found.key
    addresses = [*found.addresses.items(), *(("push", each.address) for each in found.devices)]
    runs = [
        each for each in look_up_many((r.id for r in page.records), stores, schedules) if each.state
    ]
    standstills = Standstills(stores, schedules)
    concern = _concern(runs, now)
    who, is_first = identities_of([found]), not (after or older)
    wanted = RecordFilter(limit=_RUNS_ON_A_PAGE, cursor=older)
    plain = plain_messages(who, CurrentRecords(stores.records, schedules), wanted)
    held = held_for(who, stores, schedules, PAGE_SIZE) if is_first else []
    channels = [each for each in PREFERENCE_CHANNELS if each in services.settings.channels]
    agenda = read_agenda(who, stores, schedules, PAGE_SIZE) if is_first else None
    labels = [*agenda.step_labels, *(each.labels for each in page.records)] if agenda else []
    return render(
        request,
        "person.html",
        person=found,
        correctable=_correctable(found, services),
        topics=stores.topics.topics_of(key, limit=_TOPICS_ON_A_PAGE + 1),
        max_topics=_TOPICS_ON_A_PAGE,
        suppressions=[*filter(None, stores.suppressions.get_many(addresses))],
        agenda=agenda,
        timelines=[timeline_of(each, stores, schedules) for each in plans_among(labels, stores)],
        replies=replies_from(who, stores, PAGE_SIZE) if is_first else None,
        plain=plain,
        held=held,
        has_unseen=is_first and has_unseen(channels_of(who), stores),
        runs=runs,
        **row_values(plain.records, stores, [key], [*runs, *held]),
        advice={run.id: advise(standstills.added_to(run), now) for run in runs},
        concern=concern,
        failure=next(filter(needs_action, reversed(concerning_failures(concern))), concern)
        if concern
        else None,
        unused_steps=partial(unused_steps, templates=services.templates),
        categories=[
            name for name, each in services.settings.categories.items() if not each.required
        ],
        channels={ALL_CHANNELS: "All channels"} | {each: channel_title(each) for each in channels},
        page=page,
        kept=how_long_kept(services.settings),
    )


@router.post("/reveal")
def reveal(request: Request, services: ServicesDep, user: Support, key: PersonSegment) -> Response:
    """Responds with the page itself, so that no URL shows the addresses off the record."""
    found, _ = _find(services, key)
    record_reveal(request, person_name(found.key))
    return render(request, "person_revealed.html", person=found)


@router.get("/preference")
def ask_to_change(
    request: Request,
    services: ServicesDep,
    user: Support,
    key: PersonSegment,
    form: Annotated[PreferenceForm, Query()],
) -> Response:
    found, _ = _find(services, key)
    form.checked(services)
    return _preference_page(request, found, form)


@router.post("/preference")
def change_preference(
    request: Request,
    services: ServicesDep,
    user: Support,
    key: PersonSegment,
    form: Annotated[PreferenceForm, Form()],
) -> Response:
    found, _ = _find(services, key)
    choices, submission = form.checked(services), request.state.submission
    if any(form.overlaps(e) and e.at > submission.shown_at for e in found.all_preferences):
        submission.renew()
        errors = {"": "This preference was set after you opened the page. Check it again."}
        return _preference_page(request, found, form, status=409, errors=errors)
    channel = "all channels" if form.channel == ALL_CHANNELS else form.channel
    detail = f"{form.category}, {channel}{form.tenant and f', for {form.tenant}'}: {form.choice}"
    record_action(request, "person preference", person_name(found.key), detail)
    after = services.stores.people.set_preferences(
        found.key, choices, by=user.name, tenant=form.tenant or None
    )
    levels = {f"for {e.tenant}" if e.tenant else "in general" for e in form.overruling(after)}
    rest = f" Their opt-out {' and '.join(sorted(levels))} still applies." if levels else ""
    message = f"The preference was changed ({detail}).{rest}"
    return redirect(person_path(services.stores, found.key), message)


def _preference_page(
    request: Request, found: Person, form: PreferenceForm, **values: Any
) -> Response:
    own = found.tenant_preferences if form.tenant else found.preferences
    values |= {"replaced": [*filter(form.overlaps, own)], "overruling": form.overruling(found)}
    return render(request, "preference.html", person=found, form=form, **values)


@router.get("/address")
def ask_for_address(
    request: Request, services: ServicesDep, user: Support, key: PersonSegment, channel: str
) -> Response:
    found = _with_correctable(services, key, channel)
    return _address_page(request, found, AddressForm(channel=channel))


@router.post("/address")
def correct_address(
    request: Request,
    services: ServicesDep,
    user: Support,
    key: PersonSegment,
    form: Annotated[AddressForm, Form()],
) -> Response:
    found = _with_correctable(services, key, form.channel)
    try:
        address = read_typed(form.channel, form.recipient, services)
        message = store_address(request, services, found, form.channel, address)
    except InvalidNotification as error:
        errors = field_error(form.channel, error)
        return _address_page(request, found, form, status=400, errors=errors)
    return redirect(person_path(services.stores, found.key), message)


def _address_page(request: Request, found: Person, form: AddressForm, **values: Any) -> Response:
    noun = recipient_noun(form.channel)
    return render(request, "address.html", person=found, noun=noun, **form.model_dump(), **values)


def _correctable(found: Person, services: Services) -> dict[str, str]:
    """The channels on which support may set an address, with the word for that.

    An address that records consent can be corrected, but not added.
    """
    usual = [each for each in ("sms", "email") if each in services.settings.channels]
    channels = [*found.addresses, *usual] if found.stored else []
    return {each: recipient_noun(each) for each in channels}


def _with_correctable(services: Services, segment: str, channel: str) -> Person:
    found, _ = _find(services, segment)
    if channel not in _correctable(found, services):
        raise NotFound("no such address is stored for this person; only the application can add it")
    return found


def _concern(runs: Sequence[Story], now: datetime) -> Story | None:
    """The latest run that needs attention, unless its workflow has reached the person since."""
    reached = set()
    for run in runs:
        workflow = run.details.template, InternalLabels(run.details.labels).tenant
        if workflow not in reached and needs_attention(run, now):
            return run
        if run.judgment.result is Result.REACHED:
            reached.add(workflow)
    return None


def is_known(found: Person, services: Services) -> bool:
    """Whether the person is stored, was erased, follows a topic, or has a scheduled run."""
    if found.exists or found.erased_at or services.stores.topics.topics_of(found.key, limit=1):
        return True
    entries = services.schedules.by_recipient.entries(found.key, 1)
    return any(each.schedule and each.schedule.channel == PERSON for each in entries)


def _find(services: Services, segment: str, after: str | None = None) -> tuple[Person, RecordPage]:
    """Returns the person and a page of their runs. Somebody who is not stored may have runs."""
    key = key_in_path(services.stores, segment)
    found = services.stores.people.get_by_key(key)
    wanted = RecordFilter(recipient_key=key, channel=PERSON, limit=_RUNS_ON_A_PAGE, cursor=after)
    page = addressed_records(services.stores.records, wanted)
    if page.records or is_known(found, services):
        return found, page
    kept = how_long_kept(services.settings)
    raise NotFound(f"No person is stored under this id, and no run to it is recorded. {kept}")
