"""What the handlers work with: the settings, and the connections that all requests share."""

import asyncio
import logging
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from typing import Annotated, Final

from fastapi import Depends, Request

from notify.batches.replay import Replays
from notify.batches.store import BatchStore
from notify.client import DatedClient
from notify.config import Settings
from notify.errors import StoreUnavailable
from notify.intake.fairness import Fairness
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.metrics import WebMetrics
from notify.schedules.failed.replaying import replays_on
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import DeadLetterStore
from notify.stores.key_uses import KeyUses
from notify.templates.directory import FollowedTemplates
from notify.web.inbox_streams import InboxStreams
from notify.web.repeats import Repeats

log = logging.getLogger(__name__)

# How many of the API's 40 threads may wait for the archive, and the seconds that a request waits to
# become one of them.
_ARCHIVE_SLOTS: Final = 8
_SLOT_TIMEOUT: Final = 5.0
# The seconds between two tries to open the archive; the start waits as long for the first.
_ARCHIVE_RETRY: Final = 2.0


@dataclass(kw_only=True, slots=True)
class Services:
    """All of these are thread-safe. A reload replaces some, so handlers keep none of them."""

    settings: Settings
    metrics: WebMetrics
    stores: Stores
    client: DatedClient
    fairness: Fairness
    templates: FollowedTemplates
    schedules: Schedules
    """Has a Redis client of its own, which can write back a damaged entry's invalid UTF-8."""
    key_uses: KeyUses
    repeats: Repeats
    inbox_streams: InboxStreams
    archive_slots: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(_ARCHIVE_SLOTS)
    )

    @property
    def batches(self) -> BatchStore:
        return BatchStore(self.stores.database)

    @property
    def replays(self) -> Replays:
        return replays_on(self.stores)

    def adopt(self, settings: Settings) -> None:
        """Takes new settings and reads the templates anew, on the connections that are open."""
        settings.console.check_login()
        settings.smtp.check_tls()
        self.client = DatedClient(settings, publisher=self.stores.publisher)
        self.templates = self.schedules.templates = self.templates.reloaded(settings.templates)
        self.settings = self.stores.settings = self.schedules.settings = settings
        self.metrics.show_keys(settings)


@contextmanager
def open_services(settings: Settings) -> Iterator[Services]:
    """Needs no server to answer: each connection is made when it is first used."""
    metrics, closed = WebMetrics(), threading.Event()
    metrics.show_keys(settings)
    with ExitStack() as stack:
        stores = stack.enter_context(Stores(settings, metrics, create_tables=False))
        stack.callback(closed.set)
        creating = threading.Thread(
            target=_create_tables, args=(stores.dead_letters, closed), daemon=True
        )
        creating.start()
        creating.join(_ARCHIVE_RETRY)
        schedules = stack.enter_context(Schedules(settings))
        templates = schedules.templates = FollowedTemplates(settings.templates)
        # Otherwise a template that is broken before its first use would have no valid version.
        threading.Thread(target=templates.read_all, name="templates", daemon=True).start()
        yield Services(
            settings=settings,
            metrics=metrics,
            stores=stores,
            client=DatedClient(settings, publisher=stores.publisher),
            fairness=Fairness(stores),
            templates=templates,
            schedules=schedules,
            repeats=stack.enter_context(closing(Repeats(stores, schedules))),
            key_uses=KeyUses(stores.redis, prefix=settings.redis.prefix),
            inbox_streams=stack.enter_context(closing(InboxStreams(stores.inbox_changes, metrics))),
        )


def _create_tables(archive: DeadLetterStore, closed: threading.Event) -> None:
    """Creates or migrates the archive's tables as soon as its database answers."""
    while not closed.is_set():
        try:
            archive.create()
            return
        except StoreUnavailable as error:
            log.warning("waiting for the archive", extra=recurring(problem=str(error)))
            closed.wait(_ARCHIVE_RETRY)


# FastAPI would give an ordinary function a thread.
async def _of_request(request: Request) -> Services:
    services: Services = request.app.state.services
    return services


ServicesDep = Annotated[Services, Depends(_of_request)]


async def _hold_archive_slot(services: ServicesDep) -> AsyncIterator[None]:
    try:
        await asyncio.wait_for(services.archive_slots.acquire(), _SLOT_TIMEOUT)
    except TimeoutError:
        raise StoreUnavailable("the archive is busy with other requests") from None
    try:
        yield
    finally:
        services.archive_slots.release()


ArchiveSlot = Depends(_hold_archive_slot, scope="function")
"""For the API's routes that query SQL, so that a slow archive leaves threads for sending."""
