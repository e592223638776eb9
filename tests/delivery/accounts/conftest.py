from contextlib import ExitStack
from functools import partial

import pytest

from notify.delivery.health_reports import HealthReports
from notify.stores.limits import Limits
from tests.delivery.accounts.site import Site
from tests.delivery.accounts.vendors import Vendors


@pytest.fixture
def site(tmp_path, redis_url, monkeypatch):
    with ExitStack() as stack:
        vendors = Vendors()
        stack.callback(vendors.close)
        site = Site(tmp_path, redis_url, stack, vendors)
        monkeypatch.setattr("notify.stores.stores.Publisher", lambda *_: site)
        monkeypatch.setattr("notify.stores.stores.Limits", partial(Limits, clock=site.time))
        for module in ("stores.directory.accounts", "operations.tenants.accounts"):
            monkeypatch.setattr(f"notify.{module}.site_now", site.now)
        monkeypatch.setattr(HealthReports, "add", lambda *_: None)
        yield site
