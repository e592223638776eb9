"""The site of the tenants' tests, and a topic."""

from uuid import uuid4

import pytest

from tests.support.directory.tenants_site import site

__all__ = ["site"]


@pytest.fixture
def topic():
    """A name that no other test uses."""
    return f"doc:{uuid4().hex[:8]}"
