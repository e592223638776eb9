"""``/v1/people``: an application stores people, their preferences and their devices."""

from typing import Annotated, Any, Final

from fastapi import APIRouter, Query, Response

from notify.config.api_keys import ApiKey
from notify.core.directory.person import Person
from notify.core.time.clock import site_now
from notify.errors import InvalidNotification, NotFound
from notify.intake.person_changes import read_choices
from notify.lookup.person_report import person_report
from notify.operations.people.late_changes import is_changed_since, would_undo_newer
from notify.operations.people.people import People
from notify.web.api.access import BODY_PROBLEMS, PeopleKey, require_scope
from notify.web.api.inputs import TenantId, TimeOrDate
from notify.web.api.people_models import (
    DeviceAddress,
    PersonChanges,
    PersonFields,
    PreferenceChanges,
    StoredPerson,
)
from notify.web.api.person_paths import PersonId, PersonRoute
from notify.web.api.problems import ProblemError, documented
from notify.web.services import ArchiveSlot, Services, ServicesDep

router = APIRouter(prefix="/v1/people/{id}", tags=["people"], route_class=PersonRoute)

_CHANGE_PROBLEMS: Final = documented([*BODY_PROBLEMS, "ledger-unavailable"])
_LATE_PROBLEMS: Final = ("changed-since", "ledger-unavailable", "archive-unavailable")
_STORE_PROBLEMS: Final = documented([*BODY_PROBLEMS, *_LATE_PROBLEMS])


def people_of(key: ApiKey, services: Services) -> People:
    dry_run = key.test or key.isolated
    return People(services.settings, by=f"api:{key.name}", stores=services.stores, dry_run=dry_run)


def _shown(person: Person, *, reveal: bool = False) -> StoredPerson:
    return StoredPerson(
        **person_report(person, reveal=reveal), whatsapp_removed=person.whatsapp_removed
    )


def _fields_to_store(
    id: str, request: PersonFields, key: ApiKey, services: Services
) -> dict[str, Any]:
    """Returns the given fields, unless ``unchanged_since`` forbids the change."""
    given = request.model_dump(exclude_unset=True, exclude={"unchanged_since"})
    if (time := request.unchanged_since) and not (key.test or key.isolated):
        replace = not isinstance(request, PersonChanges)
        if would_undo_newer(services.stores, id, time, given, replace=replace):
            raise ProblemError("changed-since", "The person has been changed or erased since")
    return given


def _report_time(response: Response) -> None:
    """Gives the caller a time for its next ``unchanged_since``, on the site's clock."""
    response.headers["Notify-Changed-At"] = site_now().isoformat()


@router.put("", response_description="The person is stored.", responses=_STORE_PROBLEMS)
def put_person(
    id: PersonId, request: PersonFields, key: PeopleKey, services: ServicesDep, response: Response
) -> StoredPerson:
    """Stores a person, or replaces their fields. Preferences and devices stay as they are."""
    person = people_of(key, services).put(id, **_fields_to_store(id, request, key, services))
    _report_time(response)
    return _shown(person)


@router.patch("", response_description="The person is stored.", responses=_STORE_PROBLEMS)
def change_person(
    id: PersonId, request: PersonChanges, key: PeopleKey, services: ServicesDep, response: Response
) -> StoredPerson:
    """Changes only the given fields and properties, also of a person who is not stored yet."""
    person = people_of(key, services).update(id, **_fields_to_store(id, request, key, services))
    _report_time(response)
    return _shown(person)


@router.get(
    "",
    response_description="The person.",
    responses=documented(["not-found", "ledger-unavailable", "archive-unavailable"]),
)
def get_person(
    id: PersonId,
    key: PeopleKey,
    services: ServicesDep,
    reveal: Annotated[
        bool, Query(description="Unmasks the personal data. Audit-logged; needs scope reveal.")
    ] = False,
) -> StoredPerson:
    """Returns a person's addresses, devices and preferences."""
    if reveal:
        require_scope(key, "reveal")
    try:
        person = people_of(key, services).get(id)
    except NotFound:
        raise ProblemError("not-found", "No person is stored under this id") from None
    if reveal:
        what = f"person show {person.key[:12]}"
        services.stores.dead_letters.store_reveal(f"API key {key.name}", what, 1)
    return _shown(person, reveal=reveal)


@router.delete(
    "",
    status_code=204,
    response_description="The person is erased, or was not stored.",
    responses=documented(_LATE_PROBLEMS),
    dependencies=[ArchiveSlot],
)
def erase_person(
    id: PersonId,
    key: PeopleKey,
    services: ServicesDep,
    response: Response,
    before: Annotated[
        TimeOrDate | None,
        Query(description="Erases only a person whose fields were last changed before this time."),
    ] = None,
) -> None:
    """Permanently erases a person, with everything that any application sent to them.

    Notifications that still wait for the person are dropped. What was sent directly to a webhook's
    URL, or to an address that another stored person has too, is left. Opt-outs stay, as hashes.
    """
    if before and not (key.test or key.isolated) and is_changed_since(services.stores, id, before):
        raise ProblemError("changed-since", "The person has been changed since")
    people_of(key, services).erase(id)
    _report_time(response)


@router.patch("/preferences", response_description="The person.", responses=_CHANGE_PROBLEMS)
def change_preferences(
    id: PersonId,
    request: PreferenceChanges,
    key: PeopleKey,
    services: ServicesDep,
    tenant: Annotated[
        TenantId | None, Query(description="Changes them only for this tenant.")
    ] = None,
) -> StoredPerson:
    """Changes the given preferences, also for a person who is not stored yet."""
    for category, channels in request.root.items():
        try:
            read_choices({category: channels}, services.settings)
        except InvalidNotification as error:
            # The body is the preferences, so the pointer begins with the category.
            raise InvalidNotification(category.replace(".", " "), error.problem) from None
    return _shown(people_of(key, services).set_preferences(id, request.root, tenant=tenant))


@router.post("/devices", response_description="The person.", responses=_CHANGE_PROBLEMS)
def add_device(
    id: PersonId, request: DeviceAddress, key: PeopleKey, services: ServicesDep
) -> StoredPerson:
    """Registers or renews a device. Call it whenever the app starts.

    This ends the token's suppression, and takes the device from any other person. A device that is
    not renewed for 270 days is dropped.
    """
    return _shown(people_of(key, services).add_device(id, request.address))


@router.delete(
    "/devices",
    status_code=204,
    response_description="The person does not have this device any more, or never had it.",
    responses=_CHANGE_PROBLEMS,
)
def remove_device(
    id: PersonId, request: DeviceAddress, key: PeopleKey, services: ServicesDep
) -> None:
    """Removes a device, as when the person signs out. Its address is in the body, not in the path,
    because proxies log paths."""
    people_of(key, services).remove_device(id, request.address)
