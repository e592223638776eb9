"""Downgrades the archive for a rollback: says what is lost, and secures the opt-outs first."""

from contextlib import closing
from typing import Final

from notify.archive.database import Database
from notify.archive.migrations import version
from notify.archive.migrations.downgrades import WITH_CHANGE_HISTORY
from notify.archiver.changes import ChangeKeeper
from notify.archiver.consumer import connect
from notify.archiver.settling import ReceiptArchive, read_receipt
from notify.archiver.wrong_archive import require_site_archive
from notify.broker.management import Management
from notify.broker.queues import count_queues, purge_queue
from notify.broker.topology import CONTENT, RECEIPTS
from notify.config import Settings
from notify.core.channels import PREFERENCE_CHANNELS
from notify.core.person import ALL_CHANNELS
from notify.errors import Unavailable
from notify.stores import Stores
from notify.telemetry.metrics import ArchiverMetrics

_PREFETCH: Final = 500


def describe_losses(archive: Database, schema: int) -> str:
    """Says what a downgrade would delete. Raises ``StoreUnavailable``."""
    losses = archive.downgrade_losses(schema)
    if not losses:
        return f"a downgrade to schema {schema} deletes nothing\n"
    lines = [
        f"a downgrade to schema {schema} deletes:",
        *(f"{count:>10}  {what}" for what, count in losses.items()),
        "Dead letters stay in the archive. People, preferences and suppressions stay in Redis.",
    ]
    return "".join(f"{line}\n" for line in lines)


def generalise_opt_outs(stores: Stores) -> int:
    """Makes each opt-out for one tenant a general one, which 0.3 obeys after a rollback.

    It reads all people, and returns how many have changed. Raises ``Unavailable``.
    """
    require_site_archive(stores)
    ChangeKeeper(stores.change_sync, stores.database, archiver=False).catch_up()
    changed = 0
    for person in stores.people.scan():
        now = person
        for each in person.tenant_preferences:
            channels = PREFERENCE_CHANNELS if each.channel == ALL_CHANNELS else [each.channel]
            general = [now.preference(each.category, channel) for channel in channels]
            if not each.enabled and any(found is None or found.enabled for found in general):
                choices = {each.category: {each.channel: False}}
                now = stores.people.set_preferences(person.key, choices, by=each.by)
        changed += now is not person
    return changed


def delete_content(settings: Settings) -> int:
    """Deletes all kept content, which 0.7 would neither expire nor erase after a rollback.

    The archive keeps its schema, which may just have been downgraded. Returns the number of stored
    copies. Raises ``Unavailable``.
    """
    with Stores(settings, create_tables=False) as stores:
        deleted = stores.content.clear()
        if deleted and stores.database.dialect == "sqlite":
            stores.database.vacuum()
    with closing(Management(settings.broker)) as api:
        if CONTENT in api.queues():
            purge_queue(settings.broker, CONTENT)
    return deleted


def downgrade(settings: Settings, archive: Database, schema: int) -> None:
    """Migrates the archive back to ``schema``, after securing any opt-outs that this would lose.

    Raises ``Unavailable``, and then the archive keeps its schema.
    """
    with archive.reading() as connection:
        found = version(connection) or 0
    if schema < WITH_CHANGE_HISTORY <= found:
        try:
            _secure_opt_outs(settings)
        except Unavailable as error:
            problem = f"the archive was not downgraded, because opt-outs could be lost: {error}"
            raise Unavailable(problem) from error
    archive.downgrade(schema)


def _secure_opt_outs(settings: Settings) -> None:
    """Does the work that 0.2 cannot do after a rollback, so that Redis has every opt-out.

    After a loss of Redis, only the archive has them. Others wait in queued replies and receipts.
    """
    with Stores(settings) as stores:
        generalise_opt_outs(stores)
        receipts = ReceiptArchive(
            stores.records, stores.ledger, stores.suppressions, ArchiverMetrics()
        )
        _store_queued(settings, receipts)
        while receipts.carry_out():
            pass


def _store_queued(settings: Settings, receipts: ReceiptArchive) -> None:
    """Stores as many receipts as are queued now, since more may keep arriving."""
    broker = settings.broker
    left = count_queues(broker, [RECEIPTS])[RECEIPTS].ready
    with closing(connect(broker, RECEIPTS, _PREFETCH, read_receipt)) as consumer:
        while left > 0:
            if not consumer.received:
                consumer.poll(broker.confirm_timeout)
            if not (batch := [*consumer.received]):
                # Another archiver has taken the rest, or RabbitMQ is slow.
                left = count_queues(broker, [RECEIPTS])[RECEIPTS].ready
                continue
            consumer.received.clear()
            receipts.add([each.item for each in batch])
            consumer.acknowledge(batch[-1].tag)
            left -= len(batch)
