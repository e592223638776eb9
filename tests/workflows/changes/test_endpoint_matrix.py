"""Every change of an endpoint against every place in which an event or its delivery can wait.

All cells share one deployment, as in ``test_matrix.py``.
"""

from typing import NamedTuple

import pytest

from notify.core.directory.endpoints import new_secret
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import Customer, endpoints_site, verifies

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.promise]

SECRETS = {"old": new_secret(), "new": new_secret()}
QUEUED = "event in a queue"
MISSED = "missed while disabled"
# The response that leads to each of the other places, and the state in which it waits there.
REFUSALS = {"retry": (500, "waiting"), "dead letter": (301, "failed")}


class Change(NamedTuple):
    """``arrives`` names the URL and the secrets that sign.

    Otherwise ``reasons`` say why nothing does: for an event, and for a delivery.
    """

    make: callable
    arrives: tuple = ()
    reasons: tuple = ()
    login: str | None = "old"


def update(**changes):
    return lambda customer: customer.endpoints.update(customer.id, "main", **changes)


def rotate(**options):
    return lambda c: c.endpoints.rotate(c.id, "main", secret=SECRETS["new"], **options)


def delete(customer):
    customer.endpoints.delete(customer.id, "main")


def replace(customer):
    delete(customer)
    customer.add(secret=SECRETS["new"])


def replace_tenant(customer):
    customer.tenants.delete(customer.id)
    customer.tenants.put(customer.id)
    customer.add(secret=SECRETS["new"])


def pause(customer):
    for enabled in (False, True):
        update(enabled=enabled)(customer)


CHANGES = {
    "URL changed": Change(lambda c: update(url=c.url("new"))(c), ("new", ["old"])),
    "host changed": Change(
        lambda c: update(url=c.url().replace("127.0.0.1", "localhost"))(c),
        ("main", ["old"]),
        login=None,
    ),
    "headers changed": Change(update(headers={"X-Login": "new"}), ("main", ["old"]), login="new"),
    "secret rotated": Change(rotate(), ("main", ["old", "new"])),
    "old secret ended": Change(rotate(end_old=True), ("main", ["new"])),
    "another endpoint added": Change(lambda c: c.add("new"), ("main", ["old"])),
    "disabled and enabled": Change(pause, ("main", ["old"])),
    "type no longer wanted": Change(update(events=["other"]), ("main", ["old"]), ("no_endpoint",)),
    "disabled": Change(update(enabled=False), (), ("no_endpoint", "endpoint_disabled")),
    "deleted": Change(delete, (), ("no_endpoint", "endpoint_deleted")),
    "deleted and stored again": Change(replace, (), ("no_endpoint", "endpoint_deleted")),
    "tenant deleted": Change(
        lambda c: c.tenants.delete(c.id), (), ("tenant_deleted", "endpoint_deleted")
    ),
    "tenant stored again": Change(replace_tenant, (), ("tenant_deleted", "endpoint_deleted")),
}
CELLS = [(change, place) for change in CHANGES for place in (QUEUED, MISSED, *REFUSALS)]
ARCHIVED = ("dead letter", MISSED)
# A replay skips these, so their dead letters stay as they are.
NEVER_PUBLISHED = [("disabled", place) for place in ARCHIVED]


def reason_for(change, place):
    reasons = (*CHANGES[change].reasons, None, None)
    return reasons[0 if place == QUEUED else 1]


@pytest.fixture(scope="module")
def matrix(tmp_path_factory, servers):
    """Runs all cells to their end. Returns the tenant and the last record of each."""
    with endpoints_site(tmp_path_factory.mktemp("matrix"), servers, give_up_after="1h") as site:
        cells = {key: Customer(site) for key in CELLS}
        site.deployment.archiver()
        worker = site.start_worker()
        for (_, place), customer in cells.items():
            customer.add(secret=SECRETS["old"], headers={"X-Login": "old"})
            if place == MISSED:
                update(enabled=False)(customer)
                customer.send(id=customer.id)
            if place in REFUSALS:
                site.sandbox.script(customer.path(), then=Answer(status=REFUSALS[place][0]))
                customer.send(id=customer.id)
        for (_, place), customer in cells.items():
            if place in REFUSALS:
                site.until_archived(f"{customer.id}:main", REFUSALS[place][1])
            elif place == MISSED:
                site.until_archived(f"{customer.id}:main", "failed")
                update(enabled=True)(customer)
        assert worker.stop() == 0

        for (change, place), customer in cells.items():
            if place == QUEUED:
                customer.send(id=customer.id)
            CHANGES[change].make(customer)
            site.sandbox.script(customer.path())
            if place in ARCHIVED:
                id = f"{customer.id}:main"
                eventually(lambda id=id: site.stores.dead_letters.get(id), "the dead letter")
                site.deployment.cli("dead", "replay", id, "--yes")
        site.start_worker()
        yield {key: (customer, last_record(customer, *key)) for key, customer in cells.items()}


def last_record(customer, change, place):
    is_event = place == QUEUED and reason_for(change, place)
    id = customer.id if is_event else f"{customer.id}:main"
    is_replayed = place in ARCHIVED and (change, place) not in NEVER_PUBLISHED

    def ended():
        records = customer.site.stores.records.get(id)
        is_last = records and (records[-1].generation > 1 or not is_replayed)
        return is_last and records[-1].state != "waiting" and records[-1]

    return eventually(ended, f"{change}, {place}: it ends", 60)


@pytest.mark.parametrize(("change", "place"), CELLS)
def test_a_change_of_an_endpoint_applies_wherever_its_event_waits(change, place, matrix):
    customer, record = matrix[change, place]
    arrived = [
        (name, [each for each, secret in SECRETS.items() if verifies(request, secret)])
        for name in ("main", "new")
        for request in customer.accepted(name)
    ]
    if reason := reason_for(change, place):
        assert arrived == []
        assert record.reason == reason or (change, place) in NEVER_PUBLISHED
    else:
        assert arrived == [CHANGES[change].arrives]
        assert record.state == "sent"
        assert customer.accepted(arrived[0][0])[0].headers.get("x-login") == CHANGES[change].login
