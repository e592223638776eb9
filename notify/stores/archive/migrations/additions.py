"""Backward-compatible additions to the archive's schema, which leave its version at 13.

A new schema version locks out the processes of earlier releases. An addition does not: it is a
table, an index, or a column that is nullable or has a default, which older programs can ignore. So
hosts can be upgraded one at a time, and a rollback leaves the addition in place. Additions have
numbers of their own and, like migrations, never change once they are released.

The row "additions" of the table ``meta`` has the highest number that was applied. It tells an older
program that the archive has data which it does not know. Missing additions are found from the
database's catalog instead, because when release 0.3 copies an archive, it copies that row but not
the additions.
"""

from dataclasses import dataclass
from typing import Final, Literal

from sqlalchemy import Connection, text

from notify.errors import StoreUnavailable

# Lists all tables, columns and indexes in one query, as (kind, table, name). Every command checks
# the additions, and SQLAlchemy's inspector would make dozens of queries.
_CATALOG: Final = {
    "sqlite": """
        SELECT type, tbl_name, CASE type WHEN 'table' THEN '' ELSE name END FROM sqlite_master
        UNION ALL SELECT 'column', t.name, c.name
        FROM sqlite_master t, pragma_table_info(t.name) c
        WHERE t.type = 'table' AND t.rootpage > 0
    """,
    "postgresql": """
        WITH t AS (
            SELECT oid, relname::text FROM pg_class
            WHERE relkind IN ('r', 'p') AND pg_table_is_visible(oid)
            AND relnamespace <> 'pg_catalog'::regnamespace
        )
        SELECT 'table', relname, '' FROM t
        UNION ALL SELECT 'column', relname, attname::text
        FROM t JOIN pg_attribute ON attrelid = t.oid AND attnum > 0
        UNION ALL SELECT 'index', t.relname, i.relname::text
        FROM t JOIN pg_index ON indrelid = t.oid JOIN pg_class i ON i.oid = indexrelid
    """,
}
# The values of the placeholders, such as {serial}, for what the two databases spell differently.
_TYPES: Final = {
    "sqlite": {"serial": "INTEGER", "key": "TEXT", "binary": "BLOB", "false": "0"},
    "postgresql": {
        "serial": "BIGINT",
        "key": 'TEXT COLLATE "C"',
        "binary": "BYTEA",
        "false": "false",
    },
}


@dataclass(frozen=True, kw_only=True)
class Addition:
    """An SQL statement that creates the column or index ``name`` in ``table``, or that table."""

    number: int
    table: str
    kind: Literal["table", "column", "index"]
    name: str = ""
    statement: str
    then: tuple[str, ...] = ()
    """Further statements, which run in the same transaction."""

    def is_made(self, catalog: set[tuple[str, ...]]) -> bool:
        return (self.kind, self.table, "" if self.kind == "table" else self.name) in catalog


ADDITIONS: Final = (
    Addition(
        number=1,
        table="inbox_items",
        kind="index",
        name="inbox_items_id",
        statement="CREATE INDEX inbox_items_id ON inbox_items (id)",
    ),
    Addition(
        number=2,
        table="notifications",
        kind="column",
        name="trace",
        statement="ALTER TABLE notifications ADD COLUMN trace TEXT",
    ),
    Addition(
        number=3,
        table="inbox_items",
        kind="column",
        name="tenant",
        statement="ALTER TABLE inbox_items ADD COLUMN tenant TEXT",
    ),
    *(
        Addition(
            number=number,
            table="inbox_items",
            kind="index",
            name=f"inbox_items_{view}_tenant",
            statement=f"CREATE INDEX inbox_items_{view}_tenant ON inbox_items"
            f" (person_key, tenant, at, id) WHERE {condition} AND tenant IS NOT NULL",
        )
        for number, view, condition in (
            (4, "current", "archived_at IS NULL"),
            (5, "unread", "read_at IS NULL"),
            (6, "archived", "archived_at IS NOT NULL"),
        )
    ),
    *(
        Addition(
            number=number,
            table="notifications",
            kind="column",
            name=name,
            statement=f"ALTER TABLE notifications ADD COLUMN {name} {type}",
        )
        for number, name, type in (
            (7, "digest", "TEXT"),
            (8, "digest_label", "BIGINT"),
            (9, "digest_broadcast", "BIGINT"),
            (10, "digest_missed", "TEXT"),
        )
    ),
    *(
        Addition(
            number=number,
            table="notifications",
            kind="index",
            name=f"notifications_{name}",
            statement=f"CREATE INDEX notifications_{name} ON notifications {definition}",
        )
        for number, name, definition in (
            (11, "digest", "(digest, created_at) WHERE digest IS NOT NULL"),
            (
                12,
                "digest_broadcast",
                "(digest_broadcast, digest, digest_label, digest_missed, state)"
                " WHERE digest_broadcast IS NOT NULL",
            ),
            (
                13,
                "unlinked",
                "(changed_at) WHERE channel = 'person' AND latest AND digest IS NULL"
                """ AND replace(replace(attempts, '"digest"', ''), '"withdrawn"', '')"""
                " != attempts",
            ),
        )
    ),
    Addition(
        number=14,
        table="delivery_sums",
        kind="table",
        statement="CREATE TABLE delivery_sums (at BIGINT NOT NULL, channel TEXT NOT NULL,"
        " provider TEXT NOT NULL, template TEXT NOT NULL, sent BIGINT NOT NULL,"
        " delivered BIGINT NOT NULL, undelivered BIGINT NOT NULL, complaints BIGINT NOT NULL,"
        " PRIMARY KEY (at, channel, provider, template))",
    ),
    Addition(
        number=15,
        table="notifications",
        kind="column",
        name="result",
        statement="ALTER TABLE notifications ADD COLUMN result TEXT",
        # Sets the cursors of the module ``records.results``, so that the existing records get their
        # results without causing callbacks.
        then=(
            "DELETE FROM meta WHERE name IN ('results_followed', 'results_unfilled')",
            *(
                f"INSERT INTO meta (name, value) SELECT '{name}', value FROM meta"
                " WHERE name = 'changes' AND value > 0"
                for name in ("results_followed", "results_unfilled")
            ),
        ),
    ),
    *(
        Addition(
            number=number,
            table="notifications",
            kind="column",
            name=name,
            statement=f"ALTER TABLE notifications ADD COLUMN {name} {type}",
        )
        for number, name, type in (
            (16, "result_cause", "TEXT"),
            (17, "result_concerns", "TEXT"),
            (18, "result_broadcast", "BIGINT"),
            (19, "result_change", "BIGINT"),
        )
    ),
    *(
        Addition(
            number=number,
            table="notifications",
            kind="index",
            name=f"notifications_{name}",
            statement=f"CREATE INDEX notifications_{name} ON notifications ({columns})"
            f" WHERE {name} IS NOT NULL",
        )
        for number, name, columns in (
            (20, "result", "result, state, channel, created_at, seq"),
            (21, "result_broadcast", "result_broadcast, result, seq, result_cause"),
            (22, "result_concerns", "result_broadcast, seq"),
        )
    ),
    Addition(
        number=23,
        table="result_callbacks",
        kind="table",
        statement="CREATE TABLE result_callbacks (seq BIGINT NOT NULL, id TEXT NOT NULL,"
        " generation INTEGER NOT NULL, name TEXT NOT NULL, channel TEXT NOT NULL,"
        " state TEXT NOT NULL, at BIGINT NOT NULL, webhook TEXT NOT NULL, published_at BIGINT,"
        " PRIMARY KEY (seq))",
        then=(
            "CREATE INDEX result_callbacks_id ON result_callbacks (id)",
            "CREATE INDEX result_callbacks_waiting ON result_callbacks (name, seq)"
            " WHERE published_at IS NULL",
        ),
    ),
    Addition(
        number=24,
        table="notifications",
        kind="column",
        name="moved",
        statement="ALTER TABLE notifications ADD COLUMN moved BOOLEAN",
    ),
    Addition(
        number=25,
        table="delivery_sums",
        kind="column",
        name="rejected",
        statement="ALTER TABLE delivery_sums ADD COLUMN rejected BIGINT DEFAULT '0' NOT NULL",
    ),
    Addition(
        number=26,
        table="notifications",
        kind="column",
        name="route",
        statement="ALTER TABLE notifications ADD COLUMN route TEXT",
    ),
    *(
        Addition(
            number=number,
            table=table,
            kind="table",
            statement=f"CREATE TABLE {table} ({columns}, PRIMARY KEY ({key}))",
        )
        for number, table, columns, key in (
            (
                27,
                "usage_sums",
                "at BIGINT NOT NULL, application TEXT NOT NULL, tenant TEXT NOT NULL,"
                " channel TEXT NOT NULL, provider TEXT NOT NULL, country TEXT NOT NULL,"
                " messages BIGINT NOT NULL, segments BIGINT NOT NULL, estimated BIGINT NOT NULL",
                "at, application, tenant, channel, provider, country",
            ),
            (28, "usage_unsent", "seq BIGINT NOT NULL", "seq"),
            (29, "usage_applications", "name TEXT NOT NULL", "name"),
            (30, "usage_gaps", "at BIGINT NOT NULL, cause TEXT NOT NULL", "at, cause"),
        )
    ),
    Addition(
        number=31,
        table="notifications",
        kind="column",
        name="segments",
        statement="ALTER TABLE notifications ADD COLUMN segments INTEGER",
        # Makes the module ``records.usage`` count the existing records from the start. Older
        # records may have been purged uncounted, so that module must also check whether its totals
        # are incomplete.
        then=(
            "DELETE FROM usage_unsent",
            "DELETE FROM meta WHERE name IN ('usage_followed', 'usage_checked')",
            "INSERT INTO meta (name, value) SELECT 'usage_checked', 0 FROM meta"
            " WHERE name = 'changes' AND value > 0",
        ),
    ),
    Addition(
        number=32,
        table="notifications",
        kind="column",
        name="country",
        statement="ALTER TABLE notifications ADD COLUMN country TEXT",
    ),
    Addition(
        number=33,
        table="kept_content",
        kind="table",
        statement="CREATE TABLE kept_content (seq {serial} NOT NULL, id {key} NOT NULL,"
        " generation INTEGER NOT NULL, accepted_at BIGINT NOT NULL, created_at BIGINT NOT NULL,"
        " expires_at BIGINT NOT NULL, size INTEGER NOT NULL, recipient_key TEXT NOT NULL,"
        " person_key TEXT, others TEXT, content {binary} NOT NULL, PRIMARY KEY (seq))",
        then=(
            "CREATE UNIQUE INDEX kept_content_id ON kept_content (id, generation, accepted_at)",
            "CREATE INDEX kept_content_expires_at ON kept_content (expires_at, size)",
            "CREATE INDEX kept_content_recipient_key ON kept_content (recipient_key)",
            "CREATE INDEX kept_content_person_key ON kept_content (person_key)"
            " WHERE person_key IS NOT NULL",
            "CREATE INDEX kept_content_others ON kept_content (seq) WHERE others IS NOT NULL",
        ),
    ),
    Addition(
        number=34,
        table="notifications",
        kind="column",
        name="second_try_until",
        statement="ALTER TABLE notifications ADD COLUMN second_try_until BIGINT",
    ),
    Addition(
        number=35,
        table="notifications",
        kind="index",
        name="notifications_second_try",
        statement="CREATE INDEX notifications_second_try ON notifications (id)"
        " WHERE second_try_until IS NOT NULL AND state = 'undelivered' AND latest",
    ),
    Addition(
        number=36,
        table="receipts",
        kind="column",
        name="unwanted",
        statement="ALTER TABLE receipts ADD COLUMN unwanted BOOLEAN DEFAULT {false} NOT NULL",
    ),
    Addition(
        number=37,
        table="notifications",
        kind="column",
        name="is_second_try",
        statement="ALTER TABLE notifications ADD COLUMN is_second_try BOOLEAN",
    ),
    Addition(
        number=38,
        table="receipts",
        kind="column",
        name="tenant",
        statement="ALTER TABLE receipts ADD COLUMN tenant TEXT DEFAULT '' NOT NULL",
    ),
    Addition(
        number=39,
        table="notifications",
        kind="column",
        name="clicked_at",
        statement="ALTER TABLE notifications ADD COLUMN clicked_at BIGINT",
    ),
    Addition(
        number=40,
        table="notifications",
        kind="index",
        name="notifications_clicked",
        statement="CREATE INDEX notifications_clicked ON notifications"
        " (state, channel, latest, created_at, seq) WHERE clicked_at IS NOT NULL",
    ),
)


def _read_catalog(connection: Connection) -> set[tuple[str, ...]]:
    """Returns the kind, the table and the name of every table, column and index."""
    return {tuple(row) for row in connection.exec_driver_sql(_CATALOG[connection.dialect.name])}


def are_complete(connection: Connection) -> bool:
    """Returns whether the database has every addition that this program knows."""
    found = _read_catalog(connection)
    made = all(each.is_made(found) for each in ADDITIONS)
    return made and _highest(connection) >= ADDITIONS[-1].number


def add_missing(connection: Connection) -> None:
    """Applies the additions that are missing. The caller must hold the lock of ``migrate``."""
    for addition in ADDITIONS:
        if not addition.is_made(_read_catalog(connection)):
            for statement in (addition.statement, *addition.then):
                connection.exec_driver_sql(statement.format(**_TYPES[connection.dialect.name]))
    if _highest(connection) < ADDITIONS[-1].number:
        connection.execute(text("DELETE FROM meta WHERE name = 'additions'"))
        insert = text("INSERT INTO meta (name, value) VALUES ('additions', :number)")
        connection.execute(insert, {"number": ADDITIONS[-1].number})


def check_all_known(connection: Connection) -> None:
    """Raises ``StoreUnavailable`` if the archive has additions that this program does not know.

    A copy of the archive that this program made would lack their data.
    """
    found, known = _highest(connection), ADDITIONS[-1].number
    if found > known:
        raise StoreUnavailable(
            f"the archive has addition {found}, and this program knows only {known}:"
            " copy it with the later release"
        )


def _highest(connection: Connection) -> int:
    return int(connection.scalar(text("SELECT value FROM meta WHERE name = 'additions'")) or 0)
