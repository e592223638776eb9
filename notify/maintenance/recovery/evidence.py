"""What shows that a store has lost data. Functions raise ``Unavailable``."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import islice

from notify.archiver.changes import adopt_archive
from notify.archiver.wrong_archive import end_waiting, require_no_rival
from notify.config.channels import SendSettings
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import CLOSED_STATES
from notify.core.storage.archive_meta import IDENTITY, RECOVERED_BROKER, WAITED_FOR
from notify.core.time.times import instant
from notify.errors import ShardUnavailable, TopologyMismatch, UsageError
from notify.stores import Stores, provision
from notify.stores.archive.meta import raise_meta, read_meta
from notify.stores.archive.records.scanning import has_open_records, latest_records
from notify.stores.broker.management import Management
from notify.stores.broker.queues import consumers
from notify.stores.broker.topology import ARCHIVER_QUEUES
from notify.stores.directory.loss_watch import RestoreState
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.partitions import Partition
from notify.stores.losses.archive_identity import is_another_archive
from notify.stores.losses.loss_check import compare_with_archive
from notify.stores.losses.queue_identities import (
    IdentitiesByQueue,
    adopt_identities,
    read_identities,
    replaced_queues,
)
from notify.stores.losses.queue_losses import QueueLosses


@dataclass(frozen=True, kw_only=True, slots=True)
class LossEvidence:
    """The stores, and what they are known to have lost at ``now``, by Redis's clock."""

    stores: Stores
    now: datetime
    queues: QueueLosses
    intact_since: Mapping[Partition, datetime]
    """Home and each partition have every key that was written since then."""
    restored: Sequence[Partition] = ()
    """Those whose markers do not show their loss yet."""
    unnoticed_since: datetime | None = None
    """Set if only the operator knows of the restore: since then, home has counted as intact."""
    wait: RestoreState = field(default_factory=RestoreState)
    """The hold that this recovery ends, if there is one."""
    identities: IdentitiesByQueue = field(default_factory=dict)
    replaced: Mapping[str, datetime] = field(default_factory=dict)
    """When the queues were created whose predecessors' loss is not noted yet."""
    has_waited: bool = False
    """Whether this archive's archiver waits until a recovery makes it the site's archive."""
    has_unreviewed_loss: bool = False
    """Whether the doctor reports lost keys, even if the archiver has restored what it could."""

    @property
    def home_intact_since(self) -> datetime:
        return self.intact_since[self.stores.ledger.partitions.home]

    @property
    def has_redis_lost(self) -> bool:
        """Whether this recovery is also about Redis, even if an interrupted run has noted that."""
        with_queues = any(each <= self.home_intact_since for each in self.queues.times.values())
        return with_queues or bool(self.restored) or self.wait.is_held

    @property
    def is_after_restore(self) -> bool:
        """Whether Redis has lost data since the last recovery, even if its hold has ended."""
        return self.has_redis_lost or self.has_unreviewed_loss

    @property
    def horizon(self) -> datetime:
        """The start of the longest retention. The ledger has forgotten what last changed
        earlier."""
        return self.now - max(map(self.retention, ("", *self.stores.settings.channels)))

    def retention(self, channel: str) -> timedelta:
        """Returns a channel's retention, or the default if the channel has been removed."""
        settings = self.stores.settings.channels.get(channel)
        return timedelta(seconds=(settings.send if settings else SendSettings()).retention)

    def seconds_left(self, record: NotificationRecord) -> float:
        """Returns for how many more seconds the ledger should know the notification."""
        expiry = (record.sent_at or record.changed_at) + self.retention(record.channel)
        return (expiry - self.now).total_seconds()

    def knows_all_since(self, id: str, time: datetime) -> bool:
        """Whether the ledger has everything that has happened to an id since then."""
        return self.intact_since[self.stores.ledger.partitions.of(id)] <= time


def gather_of_redis(stores: Stores) -> LossEvidence:
    """Like ``gather``, without RabbitMQ and without the operator's word."""
    ledger, partitions = stores.ledger, stores.ledger.partitions
    # In this order, a loss that somebody else notices meanwhile is not missed.
    restored = {*ledger.counters.behind(read_meta(stores.database))}
    wait, health = ledger.restore.state(), ledger.health()
    for shard in health.shards:
        if shard.problem:
            raise ShardUnavailable(shard.name, shard.problem)
    since = {
        each: (health.markers[each.prefix] if partitions.cluster else health).intact_since
        for each in (partitions.home, *partitions.all)
    }
    restored |= {each for each, time in since.items() if time is None}
    if wait.is_restored:
        restored.add(partitions.home)
    known = {each: time for each, time in since.items() if time}
    evidence = LossEvidence(
        stores=stores,
        now=ledger.now(),
        queues=QueueLosses(),
        intact_since=known,
        wait=wait,
        has_unreviewed_loss=health.has_unreviewed_loss,
    )
    return _with_restored(evidence, restored)


def gather(stores: Stores, *, lost_before: datetime | None, redis_restored: bool) -> LossEvidence:
    """Asks every store, and changes nothing. Also raises ``TopologyMismatch``, ``UsageError``."""
    require_no_rival(stores)
    evidence, home = gather_of_redis(stores), stores.ledger.partitions.home
    if lost_before and lost_before > evidence.now:
        raise UsageError("--lost-before: is in the future")
    names, identities = _existing_queues(stores)
    if lost_before and redis_restored and any(consumers(stores.settings.broker, names).values()):
        raise UsageError(
            "workers are running, and --lost-before with --redis-restored would end all their"
            " backlog as unknown; use both only before Notify starts"
        )
    evidence = _with_restored(evidence, _behind(evidence))
    if redis_restored and home not in evidence.restored:
        evidence = replace(evidence, unnoticed_since=evidence.home_intact_since)
        evidence = _with_restored(evidence, {home})
    replaced = _new_to_archive(names, identities, evidence)
    replaced |= replaced_queues(identities, stores.queue_losses)
    noted = stores.queue_losses.read()
    later = {queue: max(at, noted.times.get(queue, at)) for queue, at in replaced.items()}
    queues = replace(noted, times={**noted.times, **later}, everywhere=lost_before)
    evidence = replace(evidence, has_waited=WAITED_FOR in read_meta(stores.database))
    return replace(evidence, queues=queues, identities=identities, replaced=replaced)


def _with_restored(evidence: LossEvidence, restored: set[Partition]) -> LossEvidence:
    return replace(
        evidence,
        intact_since={**evidence.intact_since, **dict.fromkeys(restored, evidence.now)},
        restored=[*restored.union(evidence.restored)],
    )


def _new_to_archive(
    names: Sequence[str], identities: IdentitiesByQueue, evidence: LossEvidence
) -> dict[str, datetime]:
    """Returns the queues with the time of their loss, if open records are older than all of them.

    This detects a replaced RabbitMQ when Redis is empty, and so knows no earlier one.
    """
    if not identities.keys() >= {*names}:
        return {}
    archive, created = evidence.stores.database, min(map(min, identities.values()))
    is_news = created > read_meta(archive).get(RECOVERED_BROKER, 0)
    if is_news and has_open_records(archive, evidence.horizon, instant(created)):
        return dict.fromkeys(identities, instant(created))
    return {}


def keep(evidence: LossEvidence) -> LossEvidence:
    """Begins the hold, and stores what the repairs would hide from a run after an interruption."""
    stores, ledger = evidence.stores, evidence.stores.ledger
    if evidence.replaced:
        stores.queue_losses.mark_lost_at(evidence.replaced)
        adopt_identities(evidence.identities, stores.queue_losses)
    if evidence.queues.times and evidence.identities:
        created = min(map(min, evidence.identities.values()))
        raise_meta(stores.database, {RECOVERED_BROKER: created})
    archived = read_meta(stores.database)
    noted = stores.change_sync.read(limit=1).archive
    is_another = is_another_archive(noted, archived)
    # Also an empty one, which would count as another archive once this recovery has filled it.
    if noted not in (None, archived.get(IDENTITY)):
        adopt_archive(stores.change_sync, stores.database)
    if evidence.restored:
        compare_with_archive(ledger, archived)
        ledger.mark()
        ledger.mark_loss(evidence.restored)
        ledger.restore.report_loss()
        ledger.counters.catch_up(evidence.restored, archived)
    if evidence.has_waited:
        end_waiting(stores)
    if evidence.restored or is_another:
        # A mark that has come since the evidence was gathered needs a recovery of its own.
        wait = replace(ledger.restore.state(), is_marked=evidence.wait.is_marked)
        return replace(evidence, wait=wait)
    return evidence


def is_behind(entry: LedgerEntry | None, record: NotificationRecord) -> bool:
    """Whether the ledger lacks the final state that the archive has."""
    if record.state is State.WAITING:
        return False
    if entry is None or entry.generation < record.generation:
        return True
    return entry.generation == record.generation and entry.state in (State.SENDING, State.WAITING)


def _behind(evidence: LossEvidence) -> set[Partition]:
    """The partitions that lack one of the newest results, which the ledger itself has written.

    This finds a loss that no counter covers: of the last second, or of what 0.5 or earlier has
    stored. It never causes a hold.
    """
    stores, found = evidence.stores, set()
    for page in islice(latest_records(stores.database, evidence.horizon), 2):
        results = {
            each.id: each
            for each in page
            if (each.sent_at or each.state in CLOSED_STATES)
            and evidence.knows_all_since(each.id, each.sent_at or each.changed_at)
            # The retention may have been shorter then.
            and evidence.seconds_left(each) > evidence.retention(each.channel).total_seconds() / 2
        }
        entries = stores.ledger.records(results)
        for id, record in results.items():
            entry = entries.get(id)
            if is_behind(entry, record) and not (entry and entry.changed_at > record.changed_at):
                found.add(stores.ledger.partitions.of(id))
    return found


def _existing_queues(stores: Stores) -> tuple[list[str], IdentitiesByQueue]:
    """Returns the work queues and the delay queues, and the identities of all queues."""
    names = [queue.name for queue in provision.wanted(stores.settings).queues]
    with closing(Management(stores.settings.broker)) as api:
        existing = api.queues() if api.virtual_host_exists() else {}
        identities = read_identities(api)
    if missing := [each for each in names if each not in existing]:
        raise TopologyMismatch(
            [f"RabbitMQ lacks {len(missing)} queues; run: notify queues declare"]
        )
    return [each for each in names if each not in ARCHIVER_QUEUES], identities
