"""Run by Alembic, inside the transaction that ``migrate`` was given."""

from alembic import context

from notify.archive.schema import METADATA

context.configure(
    connection=context.config.attributes["connection"],
    target_metadata=METADATA,
)
with context.begin_transaction():
    context.run_migrations()
