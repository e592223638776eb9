"""``/v1/people``: an application stores people, their preferences and their devices."""

from typing import Annotated, Final

from fastapi import APIRouter, Query

from notify.config.api_keys import ApiKey
from notify.core.person import Person
from notify.errors import InvalidNotification, NotFound
from notify.intake.person_changes import read_choices
from notify.operations.directory.people import People
from notify.operations.directory.person_facts import person_facts
from notify.web.api.access import BODY_PROBLEMS, PeopleKey, require_scope
from notify.web.api.inputs import TenantId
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


def people_of(key: ApiKey, services: Services) -> People:
    dry_run = key.test or key.isolated
    return People(services.settings, by=f"api:{key.name}", stores=services.stores, dry_run=dry_run)


def _shown(person: Person, *, reveal: bool = False) -> StoredPerson:
    return StoredPerson(**person_facts(person, reveal=reveal))


@router.put("", response_description="The person is stored.", responses=_CHANGE_PROBLEMS)
def put_person(
    id: PersonId, request: PersonFields, key: PeopleKey, services: ServicesDep
) -> StoredPerson:
    """Stores a person, or replaces their fields. Preferences and devices stay as they are."""
    return _shown(people_of(key, services).put(id, **request.model_dump(exclude_unset=True)))


@router.patch("", response_description="The person is stored.", responses=_CHANGE_PROBLEMS)
def change_person(
    id: PersonId, request: PersonChanges, key: PeopleKey, services: ServicesDep
) -> StoredPerson:
    """Changes only the given fields and properties, also of a person who is not stored yet."""
    return _shown(people_of(key, services).update(id, **request.model_dump(exclude_unset=True)))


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
        services.stores.dead_letters.note_reveal(f"API key {key.name}", what, 1)
    return _shown(person, reveal=reveal)


@router.delete(
    "",
    status_code=204,
    response_description="The person is erased, or was not stored.",
    responses=documented(["ledger-unavailable", "archive-unavailable"]),
    dependencies=[ArchiveSlot],
)
def erase_person(id: PersonId, key: PeopleKey, services: ServicesDep) -> None:
    """Permanently erases a person, with everything that any application sent to them.

    Notifications that still wait for the person are dropped. What was sent directly to a webhook's
    URL, or to an address that another stored person has too, is left. Opt-outs stay, as hashes.
    """
    people_of(key, services).erase(id)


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
