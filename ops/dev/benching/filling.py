"""Fills an archive by SQL with millions of records, every tenth with its dead letter.

They are spread over a hundred days. As in life, columns depend on each other (a provider belongs to
one channel), so that two common values may have no row in common: the hardest case for an index.
Every fifth record is a callback, and a few other webhooks hide among them.
"""

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

from sqlalchemy import Connection

from benching.saying import say
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.records.rows import label_key
from notify.stores.archive.schema import METADATA

# The first got every hundredth notification; the other got twenty, like everybody else.
ON_CALL: Final = "+491701000000"
CUSTOMER: Final = "+491701000001"
_SPAN: Final = 100 * 86_400_000_000
_QUARTER: Final = 900_000_000
_TEXT: Final = "your parcel will arrive tomorrow between nine and noon. " * 5


def fill(store: DeadLetterStore, records: int) -> None:
    """Fills the archive if it is empty, and creates the tables and indexes that it lacks."""
    store.create()
    indexes = [index for table in METADATA.sorted_tables for index in table.indexes]
    with store.writing() as connection:
        METADATA.create_all(connection)
        if store.dialect == "postgresql":
            connection.exec_driver_sql("SET LOCAL maintenance_work_mem = '1GB'")
            connection.exec_driver_sql("SET LOCAL work_mem = '1GB'")
        empty = not connection.exec_driver_sql("SELECT max(seq) FROM notifications").scalar()
        if empty:
            for index in indexes:
                index.drop(connection)
            _add_records(connection, records)
            _add_letters(connection)
            _add_what_follows(connection)
        if not connection.exec_driver_sql("SELECT max(at) FROM provider_errors").scalar():
            _add_recent_sums(connection)
        for index in indexes:
            index.create(connection, checkfirst=True)
        if empty and store.dialect == "postgresql":
            connection.exec_driver_sql("ANALYZE")
    # Autovacuum would have done both by now.
    if empty and store.dialect == "postgresql":
        store.vacuum()


def _insert(connection: Connection, table: str, source: str, /, **columns: object) -> None:
    say(f"  filling {table}")
    values = ", ".join(map(str, columns.values()))
    statement = f"INSERT INTO {table} ({', '.join(columns)}) SELECT {values} FROM {source}"
    connection.execution_options(no_parameters=True).exec_driver_sql(statement)


def _pick(number: str, values: Sequence[object]) -> str:
    """Returns SQL that goes through the values in turn."""
    cases = " ".join(f"WHEN {n} THEN {value!r}" for n, value in enumerate(values))
    return f"CASE ({number}) % {len(values)} {cases} END"


def _scattered(number: str) -> str:
    """Returns SQL for 32 digits that are in no order, like a digest."""
    return f"(1000000000 + ({number}) * 2654435761 % 8999999993) || '{'0' * 22}'"


def _json(value: object) -> str:
    """Returns SQL for a JSON text, in which <NAME> stands for the value of that column."""
    return f"'{json.dumps(value)}'".replace("<", "' || ").replace(">", " || '")


def _add_records(connection: Connection, records: int) -> None:
    numbers = f"SELECT CAST(1 AS BIGINT) UNION ALL SELECT n + 1 FROM numbers WHERE n < {records}"
    at = f"{micros(datetime.now(UTC)) - _SPAN} + n * {_SPAN // records}"
    person = f"n / 3 % {records // 60}"
    reasons = _pick("n / 30", ["recipient_refused"] * 3 + ["retries_exhausted", "refused"])
    hook, callback = "n % 5 = 3", "n % 5 = 3 AND n % 50000 <> 8"
    application = (
        f"CASE WHEN {callback} THEN 'status' WHEN n % 7 = 0 THEN 'file-' || (n / 10000)"
        " WHEN n % 21 = 8 THEN 'crm' ELSE 'shop' END"
    )
    _insert(
        connection,
        "notifications",
        f"(WITH RECURSIVE numbers(n) AS ({numbers}) SELECT n FROM numbers) AS series",
        seq="n",
        change="n",
        created_at=at,
        changed_at=f"{at} + 200000",
        generation=1,
        latest=True,
        id=f"{application} || ':' || n",
        application=application,
        state=f"CASE WHEN n % 10 = 0 THEN 'failed' WHEN {hook} THEN 'sent'"
        " WHEN n % 997 = 0 THEN 'undelivered' WHEN n % 3 = 2 THEN 'sent' ELSE 'delivered' END",
        channel=f"CASE WHEN {hook} THEN 'webhook' ELSE {_pick('n', ['sms', 'sms', 'email'])} END",
        provider=f"CASE WHEN {callback} THEN 'callback-shop' WHEN {hook} THEN 'hooks'"
        f" ELSE {_pick('n', ['texts', 'spare', 'mails'])} END",
        provider_id=f"CASE WHEN n = 11 THEN 'SM11' WHEN n % 10 > 0 THEN {_scattered('n')} END",
        priority="'normal'",
        recipient="'+49***00'",
        recipient_key=f"CASE WHEN n % 99 = 0 THEN '{hash_recipient('sms', ON_CALL)}'"
        f" WHEN n % 3 = 1 AND {person} = 3 THEN '{hash_recipient('sms', CUSTOMER)}'"
        f" ELSE {_scattered(f'{person} * 3 + n % 3')} END",
        template=f"CASE WHEN NOT {hook} THEN {_pick('n', ['code-', 'code-', 'invoice-'])}"
        " || (n % 11 / 4) END",
        reason=f"CASE WHEN n % 10000 = 0 THEN 'poison' WHEN n % 10 = 0 THEN {reasons} END",
        code=f"CASE WHEN n % 10 = 0 THEN {_pick('n', ['21211', '30003', '550'])} END",
        labels=f"CASE WHEN {callback} THEN {_json({'callback': 'shop'})}"
        f" ELSE {_json({'team': '<(n % 9)>'})} END",
        attempts="'[]'",
    )
    connection.exec_driver_sql(f"UPDATE meta SET value = {records} WHERE name = 'changes'")


def _add_letters(connection: Connection) -> None:
    recipient = f"CASE channel WHEN 'sms' THEN '{ON_CALL}' ELSE 'ada@example.com' END"
    text = {"v": 1, "id": "<id>", "channel": "<channel>", "recipient": f"<{recipient}>"}
    text |= {"body": _TEXT, "created_at": datetime.now(UTC).isoformat()}
    attempt = {"generation": 1, "attempt": 1, "at": text["created_at"], "provider": "<provider>"}
    attempt |= {"outcome": "permanent", "reason": "<reason>", "code": "<code>", "ms": 80}
    same = ("id", "generation", "channel", "priority", "provider", "reason", "code", "template")
    _insert(
        connection,
        "dead_letters",
        "notifications WHERE state = 'failed' ORDER BY seq",
        **{name: name for name in (*same, "labels", "recipient_key")},
        identity=_scattered("seq"),
        attempt=1,
        recipient=recipient,
        detail="'the gateway refused it'",
        notification=f"CASE channel WHEN 'sms' THEN {_json(text)}"
        f" ELSE {_json(text | {'subject': 'Your parcel'})} END",
        attempts=_json([attempt]),
        headers="'{}'",
        first_queued="created_at",
        dead_at="changed_at",
        archived_at="changed_at",
        count=1,
        state="CASE WHEN seq % 13 < 2 THEN 'replayed' ELSE 'open' END",
        batch="nullif(nullif(application, 'shop'), 'crm')",
        words=f"'{_TEXT}'",
    )


def _add_recent_sums(connection: Connection) -> None:
    """Adds the sums by application and of failed attempts, as far back as charts reach."""
    newest = "notifications WHERE seq > (SELECT max(seq) * 9 / 10 FROM notifications)"
    at = f"changed_at / {_QUARTER} * {_QUARTER}"
    _insert(
        connection,
        "application_activity",
        f"{newest} AND application <> 'status' GROUP BY 1, 2, 3",
        at=at,
        application="application",
        state="CASE state WHEN 'delivered' THEN 'sent' ELSE state END",
        count="count(*)",
    )
    source = f"{newest} AND state = 'failed' GROUP BY 1, 2, 3"
    columns = {"at": at, "channel": "channel", "provider": "provider", "count": "count(*)"}
    _insert(connection, "provider_errors", source, **columns)


def _add_what_follows(connection: Connection) -> None:
    """Adds labels and sums, a batch for each file, and an action for every tenth letter."""
    _insert(
        connection,
        "notification_labels",
        "notifications ORDER BY 1, 2, 3, 4",
        label=f"CASE application WHEN 'status' THEN {label_key('callback', 'shop')}"
        f" ELSE {_pick('seq', [label_key('team', str(n)) for n in range(9)])} END",
        **{name: name for name in ("state", "channel", "created_at", "seq")},
    )
    label = {"name": "'team'", "value": "substr(labels, 11, 1)", "dead_at": "dead_at"}
    _insert(connection, "dead_labels", "dead_letters", **label, dead_seq="seq")
    sums = {"at": f"changed_at / {_QUARTER} * {_QUARTER}"}
    sums |= {name: name for name in ("channel", "provider", "state")}
    sums |= {"count": "count(*)", "seconds": "count(*) * 0.2"}
    _insert(connection, "activity", "notifications GROUP BY 1, 2, 3, 4", **sums)
    _insert(
        connection,
        "batches",
        "dead_letters WHERE batch IS NOT NULL GROUP BY batch",
        name="batch",
        state="'finished'",
        source="'{}'",
        fingerprint="''",
        actor="'ann'",
        published=_json({"sms": 1000}),
        **dict.fromkeys(("total", "cursor"), 1000),
        **dict.fromkeys(("rate", "rejected", "failed", "repeats"), 0),
        **dict.fromkeys(("created_at", "changed_at"), "min(dead_at)"),
    )
    action = {"at": "dead_at", "actor": "'ann'", "action": "'cancel'", "subject": "id"}
    _insert(connection, "actions", "dead_letters WHERE seq % 10 = 0", **action, detail="''")
