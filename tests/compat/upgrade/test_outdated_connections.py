"""What an outdated worker would ignore is refused, or gets a warning, while that worker runs.

Notify knows such a worker by its consumer and its publisher, which have no revision. The test opens
such connections itself.
"""

import pika
import pytest

from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import Customer
from tests.support.workflows.families_site import families_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.drill, pytest.mark.upgrade]


def test_conditions_headers_and_wide_cancellations_notice_an_outdated_worker(tmp_path, servers):
    with families_site(tmp_path, servers) as site:
        deployment, customer = site.deployment, Customer(site)
        customer.add()
        workflow = site.workflow('steps = [{ send = ["sms"], if = "tenant" }]')
        run = {"channel": "person", "recipient": "u1", "variables": {"code": "7"}}
        deployment.api()
        site.start_worker()

        def request():
            return site.shop.call("POST", "notifications", run | {"template": workflow})

        def set_header():
            return deployment.cli("endpoints", "set", customer.id, "main", "--header", "A: b")

        def cancel():
            return deployment.cli("cancel", "--application", "shop")

        def connect(**properties):
            parameters = pika.URLParameters(deployment.vhost_url)
            parameters.client_properties, parameters.heartbeat = properties, 0
            return pika.BlockingConnection(parameters)

        with connect(product="py-amqp"), connect(connection_name="notify"):
            eventually(lambda: "earlier release" in request().text, "the refusal", 60)
            assert "earlier release" in set_header().stderr
            assert "an earlier release runs" in cancel().stdout
        eventually(lambda: request().ok, "it is accepted", 60)
        assert set_header().returncode == 0
        assert "earlier release" not in cancel().stdout
