"""One site for each file: with people, push and the inbox, a worker, an archiver and the API."""

from uuid import uuid4

import pytest

from tests.support.directory.tenants_site import site

__all__ = ["site"]


@pytest.fixture
def tenant():
    """An id that no other test uses."""
    return f"acme.{uuid4().hex[:8]}"
