from contextlib import ExitStack
from functools import partial

import pytest

from notify.delivery.health_reports import HealthReports
from notify.stores.limits import Limits
from tests.delivery.isolation.site import Site


@pytest.fixture
def site(tmp_path, redis_url, monkeypatch):
    with ExitStack() as stack:
        site = Site(tmp_path, redis_url, stack)
        monkeypatch.setattr("notify.stores.stores.Publisher", lambda *_: site)
        monkeypatch.setattr("notify.stores.stores.Limits", partial(Limits, clock=lambda: site.now))
        monkeypatch.setattr(HealthReports, "add", lambda *_: None)
        yield site
