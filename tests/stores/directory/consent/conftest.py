"""Redis and an archive, with the archiver's steps made by hand."""

from contextlib import closing
from uuid import uuid4

import pytest

from notify.config import Settings
from tests.stores.directory.consent.site import Site


@pytest.fixture
def site(redis_url, archive_url):
    values = {"redis": {"url": redis_url, "prefix": uuid4().hex}, "archive": {"url": archive_url}}
    with closing(Site(Settings.model_validate(values))) as opened:
        yield opened
        opened.flush()
