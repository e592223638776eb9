"""Alembic's entry script. It runs the migrations on the connection that ``migrate`` passes in.

They therefore run inside the caller's transaction.
"""

from alembic import context

context.configure(connection=context.config.attributes["connection"])
with context.begin_transaction():
    context.run_migrations()
