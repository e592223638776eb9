"""Converts an archive of release 0.1 so that the ordinary migrations can upgrade it.

Release 0.1 ended with its schema 7, and 0.2 began to number schemas from 1 again. The function
``migrations.migrate`` calls this module when it finds schema 7, and gets schema 1 of today's
numbering.

The tables of dead letters, labels, reveals and erasures are the same in both. ``schedules``,
``occurrences``, ``replays`` and the tables ``care_*`` have no successor, and are kept: see
``notify.stores.archive.old_tables``.
"""

import json
from typing import Any, Final

import sqlalchemy as sa
from alembic import op
from alembic.migration import MigrationContext
from alembic.operations import Operations

from notify.stores.archive.migrations.columns import SERIAL
from notify.stores.archive.migrations.versions import v1_first_release

_SET_SOURCE: Final = sa.text(
    "UPDATE batches SET source = :source, corrections = :corrections WHERE name = :name"
)


def convert(connection: sa.Connection) -> None:
    """Converts schema 7 to schema 1, in the caller's transaction."""
    with Operations.context(MigrationContext.configure(connection)):
        _convert_batches()
        _convert_firings(connection)
        _convert_replays(connection)
        _detach_single_replays()
        v1_first_release.create_erasure_keys()
        # This key salts the hashes that prove past erasures, which are useless without it.
        of_key = "FROM care_state WHERE name = 'erasure-key'"
        op.execute(f"INSERT INTO erasure_keys SELECT 'proof', value {of_key}")
        op.execute(f"DELETE {of_key}")
        op.execute("DELETE FROM meta WHERE name = 'schema'")
        op.execute("INSERT INTO meta VALUES ('checked_at', 0)")
        op.execute("UPDATE alembic_version SET version_num = '1'")


def _convert_batches() -> None:
    op.add_column("batches", sa.Column("corrections", sa.Text))
    # A batch sends one notification for each row of a file. These states meant that RabbitMQ had
    # every row, not that every row was delivered.
    op.execute(
        "UPDATE batches SET state = 'published'"
        " WHERE state IN ('finished', 'finished with failures')"
    )
    v1_first_release.create_batch_rows()
    op.execute("INSERT INTO batch_rows SELECT batch, number, id, error FROM batch_failures")
    op.drop_table("batch_failures")


def _convert_firings(connection: sa.Connection) -> None:
    """Rewrites the ``source`` of the batches that schedules have started.

    Its JSON must begin with the key ``schedule``, because queries find those batches by that
    prefix.

    A *firing* is one such start. The source has the schedule's name, the planned time, and the
    schedule's definition, which 0.1 called ``spec``.
    """
    query = sa.text("SELECT name, source FROM batches WHERE source LIKE :start")
    for name, source in connection.execute(query, {"start": '{"kind": "schedule"%'}).all():
        old = json.loads(source)
        definition = old["spec"]
        if isinstance(file := definition.get("file"), dict):
            definition |= {"file": file["path"], "encoding": file.get("encoding", "")}
        new = {
            "schedule": old["schedule"],
            "planned": old["planned"],
            "definition": json.dumps(definition, separators=(",", ":")),
            # The commit of release 0.1. ``schedules.old_snapshots`` recognizes old batches by it.
            "release": "4202b41",
        }
        details = {key: old[key] for key in ("actual", "host", "why") if key in old}
        _set_source(connection, name, new | details)


def _convert_replays(connection: sa.Connection) -> None:
    """Merges each replay (a resending of dead letters) from ``replay_runs`` into its batch."""
    for run in connection.execute(sa.text("SELECT * FROM replay_runs")).all():
        # ``wanted`` selects the letters, ``edits`` are changes to them, and ``terms`` are the
        # replay's options. Add the options ``breaker_closed`` and ``cancelled``, which 0.1 lacked,
        # switched off. Move ``provider`` and ``expires_in`` into the options' own key ``edits``,
        # where today's code reads them.
        terms = json.loads(run.terms) | {"breaker_closed": False, "cancelled": False}
        terms["edits"] = {name: terms.pop(name) for name in ("provider", "expires_in")}
        replay = {"wanted": json.loads(run.wanted), "edits": json.loads(run.edits), "terms": terms}
        _set_source(connection, run.name, {"replay": replay}, run.content)
    # The table is copied, because a renamed one would keep the names of its indexes and
    # constraints.
    op.execute("CREATE TABLE converting AS SELECT * FROM replay_letters")
    op.drop_table("replay_letters")
    op.drop_table("replay_runs")
    v1_first_release.create_replay_letters()
    op.execute("INSERT INTO replay_letters SELECT * FROM converting")
    op.drop_table("converting")


def _detach_single_replays() -> None:
    """Removes the foreign key of ``replays``, which would block the purge of dead letters.

    That table is 0.1's log of replays of single letters. It is rebuilt without the key.
    """
    op.execute("CREATE TABLE converting AS SELECT * FROM replays")
    op.drop_table("replays")
    op.create_table(
        "replays",
        sa.Column("seq", SERIAL, primary_key=True, autoincrement=False),
        sa.Column("dead_seq", sa.BigInteger, nullable=False),
        sa.Column("at", sa.BigInteger, nullable=False),
        sa.Column("actor", sa.Text, nullable=False),
        sa.Column("from_generation", sa.Integer, nullable=False),
        sa.Column("new_generation", sa.Integer, nullable=False),
        sa.Column("state", sa.String(16), nullable=False),
        sa.Column("note", sa.Text, nullable=False),
    )
    op.execute("INSERT INTO replays SELECT * FROM converting")
    op.drop_table("converting")


def _set_source(
    connection: sa.Connection, name: str, source: dict[str, Any], corrections: str | None = None
) -> None:
    values = {"name": name, "source": json.dumps(source), "corrections": corrections}
    connection.execute(_SET_SOURCE, values)
