"""The archiver's background job that fills and repairs a search index in Redis.

There are two such indexes: one finds people by their address, and one finds tenants (customer
organizations) by name or webhook URL. Both are updated as their data changes. This job scans the
data every six hours, to index whatever those updates have missed.
"""

import threading
from typing import Final

from notify.runtime.telemetry.jobs import Job, repeating
from notify.stores.directory.addresses import AddressIndex
from notify.stores.directory.tenant_search import TenantSearch
from notify.stores.redis.sweeps import Sweeper

# Seconds between scans. They can be rare, because what release 0.3 or earlier stores without
# indexing it is also indexed when the archiver reads it from the log of changes.
_EVERY: Final = 6 * 3600.0
_PAGE_PAUSE: Final = 0.02
_CHECK_EVERY: Final = 10.0


def indexing(index: AddressIndex | TenantSearch, stop: threading.Event) -> Job:
    """Returns the job, which scans once when it starts, and then at intervals."""
    sweeper = Sweeper(index.sweep, _EVERY)
    return repeating(lambda: sweeper.step() and not stop.wait(_PAGE_PAUSE), _CHECK_EVERY, stop)
