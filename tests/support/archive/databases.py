"""Marks that choose the kinds of database on which a test runs."""

import pytest

# For what differs between the databases, and for what does not depend on the database at all.
on_sqlite = pytest.mark.parametrize("archive_url", ["sqlite"], indirect=True)
on_postgresql = pytest.mark.parametrize("archive_url", ["postgresql"], indirect=True)

# For a costly test whose SQL statements are all sent to PostgreSQL by other tests of the suite.
# Never for a test of concurrency or a promise, or if the databases may treat its data differently.
postgresql_in_release = pytest.mark.parametrize(
    "archive_url",
    ["sqlite", pytest.param("postgresql", marks=pytest.mark.repeats_sql)],
    indirect=True,
)
