"""A request that 0.7.0 has accepted stays a duplicate, although it now gets a further label."""

from datetime import UTC, datetime, timedelta

import pytest
import requests

from tests.compat.upgrade.releases import TODAY, logged_errors, release
from tests.support.workflows.newsletter_site import PROVIDERS, write_files

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.drill, pytest.mark.upgrade]


def test_repeats_are_duplicates_and_are_sent_once(deploy):
    site, old = deploy(providers=PROVIDERS), release("5bfd6457")
    write_files(site)
    headers = {"Authorization": f"Bearer {site.api_key('shop')}"}
    later = {"send_at": (datetime.now(UTC) + timedelta(days=1)).isoformat()}

    def post(id, **fields):
        body = {"id": id, "channel": "sms", "recipient": "+491701234567", "template": "letter"}
        url = f"{site.api_url}/v1/notifications"
        return requests.post(url, json=body | fields, headers=headers, timeout=60).status_code

    api = old.api(site, site.api_url)
    assert [post("now"), post("later", **later)] == [202, 202]
    assert api.stop() == 0
    TODAY.api(site, site.api_url)
    assert [post("now"), post("later", **later)] == [200, 200]

    # The repeat is queued too. Only it has the label, so either provider may send.
    site.until_depth("notify.sms.normal", 2)
    worker = site.worker()
    site.until_sent("shop:now")
    site.until_depth("notify.sms.normal", 0)
    assert worker.stop() == 0
    assert [each.id for each in site.sandbox.received()] == ["shop:now"]
    assert logged_errors(site) == []
