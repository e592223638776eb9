"""A webhook's numbers and the order of its keys arrive as they were sent, by every way."""

from datetime import UTC, datetime

import pytest

from notify.core.text.exact_json import compact_json
from notify.schedules.store import Schedules
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER

pytestmark = [pytest.mark.broker, pytest.mark.redis]
DATA = '{"z":1.123456789012345678,"b":[12345678901234567.89,1.10,1E3,0.5],"a":{"y":"1.10","x":7}}'


def post(site, path, fields):
    body, headers = f'{{{fields},"data":{DATA}}}', {"Content-Type": "application/json"}
    response = site.apps["shop"].call("POST", path, data=body, headers=headers)
    assert response.ok, response.text
    return response.json()["id"]


def test_an_event_has_one_body_for_its_retry_and_its_resend(site, customer):
    customer.add()
    since = datetime.now(UTC)
    site.sandbox.script(customer.path(), Answer(status=500), Answer(status=301))
    id = post(site, f"tenants/{customer.id}/events", '"type":"paid"')
    eventually(lambda: site.stores.dead_letters.get(f"{id}:main"), "the dead letter", 60)
    assert site.light.endpoints.resend(customer.id, "main", since=since) == 1
    customer.requests()
    first, *others = (each.body for each in site.sandbox.received(customer.path()))
    assert first.endswith(f'"data":{DATA}}}')
    assert others == [first, first]


def test_the_command_line_and_a_file(site, customer, tmp_path):
    file = tmp_path / "hooks.jsonl"
    file.write_text(f'{{"channel":"webhook","recipient":"{customer.url()}","data":{DATA}}}\n')
    site.deployment.cli("send", "webhook", customer.url(), "--data", DATA)
    site.deployment.cli("send", "--file", str(file), "--yes")
    assert [each.body for each in customer.requests(count=2)] == [DATA] * 2


def test_a_scheduled_webhook_is_stored_and_exported_exactly(site, customer):
    fields = f'"channel":"webhook","recipient":"{customer.url()}","send_at":"{LATER}"'
    id = post(site, "notifications", fields)
    with Schedules(site.stores.settings) as schedules:
        assert compact_json(schedules.get(id).schedule.to_dict()["data"]) == DATA


def test_a_label_may_be_a_number_in_any_notation(site, customer):
    fields = f'"channel":"webhook","recipient":"{customer.url()}","labels":{{"a":19.50,"b":1E2}}'
    path = f"notifications/{post(site, 'notifications', fields)}"
    labels = eventually(lambda: site.apps["shop"].call("GET", path).json().get("labels"), "labels")
    assert labels == {"a": "19.5", "b": "100.0"}
