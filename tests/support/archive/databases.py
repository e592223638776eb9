"""Marks that run a test on only one kind of database."""

import pytest

# For what differs between the databases, and for what does not depend on the database at all.
on_sqlite = pytest.mark.parametrize("archive_url", ["sqlite"], indirect=True)
on_postgresql = pytest.mark.parametrize("archive_url", ["postgresql"], indirect=True)
