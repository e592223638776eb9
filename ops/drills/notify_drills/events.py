"""The tenants' endpoints and events of the drill ``broadcast``, and their tally."""

from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Final, NamedTuple

from standardwebhooks import Webhook

from notify.client import Client
from notify.core.directory.endpoints import new_secret
from notify.operations.tenants.endpoints import Endpoints
from notify.operations.tenants.tenants import Tenants
from notify.stores import Stores
from notify.testing.sandbox import Received
from notify_drills.people_changes import AUTHOR
from notify_drills.people_tally import PeopleEvidence, excused_repeats
from notify_drills.tally import RecordTally

_TENANTS: Final = ("acme", "globex")
_ENDPOINTS: Final = tuple(f"ep{number}" for number in range(10))
_EVENTS_PER_FAULT: Final = 5
_TYPE: Final = "drill.sent"


class DrillEndpoint(NamedTuple):
    """``path`` is that of its URL at the sandbox."""

    path: str
    secret: str


class DrillEndpoints:
    """``wanted`` has the endpoint for the id of each delivery that is expected."""

    def __init__(self, stores: Stores, client: Client) -> None:
        self._stores = stores
        self._client = client
        self._endpoints = {
            (tenant, id): DrillEndpoint(f"/hook/{tenant}/{id}", new_secret())
            for tenant in _TENANTS
            for id in _ENDPOINTS
        }
        self.wanted: dict[str, DrillEndpoint] = {}

    def store(self, sandbox: str) -> None:
        """Each tenant also gets an endpoint that wants none of the events."""
        endpoints = Endpoints.on(self._stores, by=AUTHOR)
        for tenant in _TENANTS:
            Tenants.on(self._stores, by=AUTHOR).put(tenant)
            endpoints.create(tenant, f"{sandbox}/hook/{tenant}/other", events=["other.*"])
        for (tenant, id), each in self._endpoints.items():
            endpoints.create(tenant, sandbox + each.path, id=id, secret=each.secret)

    def plan(self, prefix: str) -> Iterator[Callable[[], str]]:
        """Yields a function that sends each event. It is safe to repeat."""
        for number in range(_EVENTS_PER_FAULT):
            for tenant in _TENANTS:
                event = f"{prefix}-{tenant}-{number}"
                self.wanted |= {f"{event}:{id}": self._endpoints[tenant, id] for id in _ENDPOINTS}
                yield partial(self._client.send_event, tenant, _TYPE, id=event)


def take_event_tally(wanted: Mapping[str, DrillEndpoint], evidence: PeopleEvidence) -> RecordTally:
    """The ``evidence`` must have only webhooks."""
    sent = evidence.deliveries
    wrong = {
        "deliveries lost": [id for id in wanted if id not in sent],
        "sent to another endpoint, or with another secret": [
            id
            for id, copies in sent.items()
            if id not in wanted or not all(_is_for(wanted[id], each) for each in copies)
        ],
        "delivered again although the outcome was known": [
            id
            for id, copies in sent.items()
            if len(copies) - 1 > excused_repeats(id, copies, evidence)
        ],
    }
    counts = {"deliveries wanted": len(wanted), "deliveries received": len(sent)}
    counts |= {what: len(ids) for what, ids in wrong.items()}
    return RecordTally(counts=counts, wrong={what: ids for what, ids in wrong.items() if ids})


def _is_for(endpoint: DrillEndpoint, request: Received) -> bool:
    # The library's verify() would refuse a request from more than five minutes ago.
    at = datetime.fromtimestamp(int(request.headers["webhook-timestamp"]), UTC)
    signature = Webhook(endpoint.secret).sign(request.id, at, request.body)
    return request.recipient == endpoint.path and request.headers["webhook-signature"] == signature
