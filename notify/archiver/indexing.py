"""The archiver's job that fills and repairs an index: of people by address, or of tenants."""

import threading
from typing import Final

from notify.runtime.telemetry.jobs import Job, repeating
from notify.stores.directory.addresses import AddressIndex
from notify.stores.directory.tenant_search import TenantSearch
from notify.stores.redis.sweeps import Sweeper

# The change log shows what 0.3 or earlier has stored at once, so this scan of all keys can be rare.
_EVERY: Final = 6 * 3600.0
_PAGE_PAUSE: Final = 0.02
_CHECK_EVERY: Final = 10.0


def indexing(index: AddressIndex | TenantSearch, stop: threading.Event) -> Job:
    """Returns the job, which sweeps at its start and then at intervals."""
    sweeper = Sweeper(index.sweep, _EVERY)
    return repeating(lambda: sweeper.step() and not stop.wait(_PAGE_PAUSE), _CHECK_EVERY, stop)
