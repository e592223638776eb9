"""Lists the tenants' endpoints that are disabled."""

from datetime import datetime
from typing import Final, NamedTuple

from notify.core.placeholders import read_address
from notify.stores import Stores

DISABLED: Final = "disabled"
"""The reason of an endpoint that somebody has switched off."""
MOST_READ: Final = 200
"""So many of the newest suppressions of webhooks are examined."""


class EndpointOutOfUse(NamedTuple):
    tenant: str
    id: str
    reason: str
    since: datetime


def disabled_endpoints(stores: Stores) -> list[EndpointOutOfUse]:
    """Returns those that were disabled last, newest first. Raises ``LedgerUnavailable``."""
    found = [
        EndpointOutOfUse(*named, each.reason, each.since)
        for each in stores.suppressions.page("webhook", limit=MOST_READ)
        if (named := read_address(each.recipient))
    ]
    reads = [stores.endpoints.target_command(each.tenant, each.id) for each in found]
    if reads:
        stores.redis.execute(*reads)
    return [each for each, read in zip(found, reads, strict=True) if read.reply]
