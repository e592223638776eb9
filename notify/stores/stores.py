"""``Stores``: the object through which a process reaches RabbitMQ, Redis and the SQL database.

It holds one Redis client, one SQL engine and one RabbitMQ publisher. Each of its other properties
is a store: a class that reads and writes one kind of data over those connections, such as
``people``, or ``ledger`` for the delivery state of each notification. Everything is created on
first use, so a process connects only to the servers that it needs.
"""

import threading
from contextlib import ExitStack, closing
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self, TypeVar

from notify.config import Settings
from notify.config.vendor_accounts import sharing_providers
from notify.core.directory.message_class import classify
from notify.core.lifecycle.guard_retention import GUARDS, Guard
from notify.providers.routing import candidates
from notify.stores.batch_contents import BatchContents
from notify.stores.broker import Publisher
from notify.stores.broker.queues import SharedDepths
from notify.stores.categories import Categories
from notify.stores.directory.accounts import AccountStore
from notify.stores.directory.changes import ChangeLog
from notify.stores.directory.endpoints import EndpointStore
from notify.stores.directory.erasure_notes import ErasureNotes
from notify.stores.directory.erasures import ErasedAddresses
from notify.stores.directory.people import PersonStore
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.directory.tenant_search import TenantSearch
from notify.stores.directory.tenants import TenantStore
from notify.stores.directory.topics import TopicStore
from notify.stores.directory.wording import WordingStore
from notify.stores.inbox_changes import InboxChanges
from notify.stores.inbox_deletions import InboxDeletions
from notify.stores.ledger import Ledger
from notify.stores.ledger.admissions import Admissions
from notify.stores.ledger.digests import DigestStore
from notify.stores.ledger.fan_outs import FanOuts
from notify.stores.ledger.runs import Runs
from notify.stores.ledger.stream import RecordStream
from notify.stores.limits import Limits
from notify.stores.losses.archivers import ArchiverNotes
from notify.stores.losses.queue_losses import QueueLossNotes
from notify.stores.losses.sync import ChangeSync
from notify.stores.redis.cluster import connect
from notify.stores.redis.connection import SharedRedis
from notify.stores.retry_copies import RetryCopies
from notify.stores.sequences import SequencePlans
from notify.stores.sessions import Sessions
from notify.stores.template_versions import TemplateVersions

if TYPE_CHECKING:
    from notify.runtime.telemetry.metrics import ProcessMetrics
    from notify.stores.archive import DeadLetterStore, RecordStore
    from notify.stores.archive.content import ContentStore
    from notify.stores.archive.database import Database
    from notify.stores.archive.inbox import InboxStore

_T = TypeVar("_T")


class _Once(cached_property[_T]):
    """A cached property that is computed only once, even if several threads ask at the same time.

    ``cached_property`` itself has had no lock since Python 3.12.
    """

    if not TYPE_CHECKING:

        def __get__(self, instance: Any, owner: Any = None) -> Any:
            if instance is None:
                return self
            with instance._opening:
                return super().__get__(instance, owner)


class Stores:
    """Opens a process's connections on first use, and shares them. Thread-safe.

        with Stores(settings) as stores:
            stores.ledger.record("order-7")

    ``metrics`` counts what is published. The first use of the database creates or migrates its
    tables, unless ``create_tables`` is false. ``settings`` may be replaced after a reload; stores
    that are already open keep the settings they were opened with.
    """

    def __init__(
        self,
        settings: Settings,
        metrics: "ProcessMetrics | None" = None,
        *,
        create_tables: bool = True,
    ) -> None:
        self.settings = settings
        self._metrics = metrics
        self._create_tables = create_tables
        self._opening = threading.RLock()
        self._opened = ExitStack()

    def close(self) -> None:
        """Closes the connections that were opened."""
        self._opened.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @_Once
    def categories(self) -> Categories:
        """The categories of notifications, such as "billing", that people can switch off."""
        return Categories(self.settings)

    # RabbitMQ

    @_Once
    def publisher(self) -> Publisher:
        return self._opened.enter_context(closing(Publisher(self.settings.broker, self._metrics)))

    @_Once
    def queue_depths(self) -> SharedDepths:
        return self._opened.enter_context(closing(SharedDepths(self.settings.broker)))

    # Redis

    @_Once
    def redis(self) -> SharedRedis:
        return self._opened.enter_context(closing(connect(self.settings.redis)))

    @_Once
    def ledger(self) -> Ledger:
        redis, archive = self.settings.redis, self.settings.archive
        ledger = Ledger(
            self.redis,
            prefix=redis.prefix,
            replicas=redis.replicas,
            durability=redis.durability,
            assume_noeviction=redis.assume_noeviction,
            max_backlog=archive.max_backlog if archive.keep_sent else 0,
        )
        return self._opened.enter_context(closing(ledger))

    @_Once
    def limits(self) -> Limits:
        """The rate limits and circuit breakers that all workers share."""
        return Limits(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def suppressions(self) -> SuppressionList:
        """The addresses that must not be contacted."""
        settings = self.settings
        return SuppressionList(
            self.redis,
            settings.endpoints,
            prefix=settings.redis.prefix,
            replicas=settings.redis.replicas,
            class_of=partial(classify, categories=self.categories),
            unsubscribe_scope=settings.suppressions.unsubscribe_scope,
            channels=lambda: self.settings.channels,
            route=candidates,
        )

    @_Once
    def change_sync(self) -> ChangeSync:
        """The state of copying people, preferences and the like between Redis and SQL."""
        return ChangeSync(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def archivers(self) -> ArchiverNotes:
        """The running archivers, which are the processes that fill the SQL database."""
        return ArchiverNotes(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def changes(self) -> ChangeLog:
        """The log of writes to people, tenants, suppressions and similar data."""
        return ChangeLog(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def people(self) -> PersonStore:
        redis = self.settings.redis
        return PersonStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def tenants(self) -> TenantStore:
        """The customer organizations on whose behalf applications send."""
        redis = self.settings.redis
        return TenantStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def wording(self) -> WordingStore:
        """The texts with which tenants replace those of a template."""
        redis = self.settings.redis
        return WordingStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def accounts(self) -> AccountStore:
        """The tenants' own accounts at providers."""
        redis = self.settings.redis
        return AccountStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def tenant_search(self) -> TenantSearch:
        return TenantSearch(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def endpoints(self) -> EndpointStore:
        """The URLs at which tenants receive webhooks."""
        redis = self.settings.redis
        return EndpointStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def retry_copies(self) -> RetryCopies:
        """Copies of waiting webhook retries, with which a retry can be sent early."""
        return RetryCopies(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def topics(self) -> TopicStore:
        redis = self.settings.redis
        return TopicStore(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def fan_outs(self) -> FanOuts:
        """The progress of each broadcast (one workflow sent to many people)."""
        return FanOuts(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def erasures(self) -> ErasedAddresses:
        """When each address was erased, so that no older message is sent to it."""
        redis = self.settings.redis
        kept = GUARDS[Guard.ERASURE_MARKS].lasts(self.settings.retentions())
        return ErasedAddresses(self.redis, prefix=redis.prefix, replicas=redis.replicas, kept=kept)

    @_Once
    def erasure_notes(self) -> ErasureNotes:
        """What recent erasures covered, to repeat them after the database is restored."""
        redis = self.settings.redis
        return ErasureNotes(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @property
    def digests(self) -> DigestStore:
        """The notifications that are being collected into one message for a person."""
        return self.ledger.digests

    @_Once
    def batch_contents(self) -> BatchContents:
        """Hashes of each bulk send's rows, so that a corrected file does not repeat them."""
        redis = self.settings.redis
        return BatchContents(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def template_versions(self) -> TemplateVersions:
        redis = self.settings.redis
        return TemplateVersions(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @property
    def runs(self) -> Runs:
        """The progress of each run (one workflow sent to one person)."""
        return self.ledger.runs

    @_Once
    def inbox_deletions(self) -> InboxDeletions:
        redis = self.settings.redis
        return InboxDeletions(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def inbox_changes(self) -> InboxChanges:
        return InboxChanges(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def admissions(self) -> Admissions:
        """The API's rate limits, and the accepted notifications that no worker has taken yet."""
        return Admissions(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def queue_losses(self) -> QueueLossNotes:
        """Which of RabbitMQ's queues have lost their messages, and when."""
        return QueueLossNotes(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def sequences(self) -> SequencePlans:
        """The planned times of each series of notifications, such as reminders."""
        redis = self.settings.redis
        return SequencePlans(self.redis, prefix=redis.prefix, replicas=redis.replicas)

    @_Once
    def sessions(self) -> Sessions:
        """The logins and other state of the operators' web console."""
        return Sessions(self.redis, prefix=self.settings.redis.prefix)

    @_Once
    def stream(self) -> RecordStream:
        """The results of notifications that wait to be copied to the SQL database."""
        return RecordStream(self.redis, prefix=self.settings.redis.prefix)

    # SQL. These imports are late, so that workers never load SQLAlchemy.

    @_Once
    def database(self) -> "Database":
        """The SQL database, whose connections all SQL stores share.

        Raises ``StoreUnavailable``, as do those stores' properties. The next use tries again.
        """
        from notify.stores.archive.database import Database

        with ExitStack() as on_failure:
            database = on_failure.enter_context(closing(Database(self.settings.archive.url)))
            database.sharing = partial(sharing_providers, self.settings)
            if self._create_tables:
                database.create()
            self._opened.push(on_failure.pop_all())
        return database

    @_Once
    def dead_letters(self) -> "DeadLetterStore":
        """The notifications that were given up, with their content."""
        from notify.stores.archive import DeadLetterStore

        return DeadLetterStore(self.database, retention=lambda name: self.settings.retention(name))

    @_Once
    def records(self) -> "RecordStore":
        """The outcome of each notification."""
        from notify.stores.archive import RecordStore

        return RecordStore(self.database)

    @_Once
    def inbox(self) -> "InboxStore":
        from notify.stores.archive.inbox import InboxStore

        return InboxStore(self.database, retention=lambda name: self.settings.retention(name))

    @_Once
    def content(self) -> "ContentStore":
        """Copies of sent messages."""
        from notify.stores.archive.content import ContentStore

        return ContentStore(self.database)
