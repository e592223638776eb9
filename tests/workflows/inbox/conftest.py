"""One site for each file: with the channels inbox and person, a worker, an archiver and the API."""

import pytest

from tests.support.workflows.inbox_site import inbox, person, site

__all__ = ["inbox", "person", "site"]


@pytest.fixture(scope="module")
def origin():
    """The origin that the site allows."""
    return "https://app.example.com"
