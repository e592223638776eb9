"""Which error responses of the management API are failures."""

from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from notify.config import BrokerSettings
from notify.errors import ManagementUnavailable
from notify.stores.broker.management import Management


@contextmanager
def responding(*statuses, body=b"[]"):
    remaining = iter(statuses)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(next(remaining))
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"notify:secret@127.0.0.1:{server.server_port}"
        broker = BrokerSettings(
            urls=(f"amqp://{address}/notify",), management_url=f"http://{address}"
        )
        try:
            with closing(Management(broker)) as api:
                yield api
        finally:
            server.shutdown()


def test_a_listing_is_repeated_after_an_internal_error():
    with responding(500, 200) as api:
        assert api.queues() == {}


@pytest.mark.parametrize("statuses", [(500, 500, 200), (503, 200)])
def test_other_failures_are_reported(statuses):
    failure = pytest.raises(ManagementUnavailable, match=f"HTTP {statuses[0]}")
    with responding(*statuses) as api, failure:
        api.queues()


def test_a_failure_to_report_a_queues_members_is_reported():
    failure = pytest.raises(ManagementUnavailable, match="HTTP 503")
    with responding(200, 503, body=b"[{}]") as api, failure:
        api.stopped(["notify.sms.urgent"])


@pytest.mark.broker
def test_a_virtual_host_may_have_a_slash_in_its_name(vhost):
    url = f"{vhost.url}%2F"
    broker = BrokerSettings(urls=(url,), management_url=vhost.servers.management_url)
    with closing(Management(broker)) as api:
        api.create_virtual_host()
        try:
            assert api.stopped(["notify.sms.urgent"]) == set()
        finally:
            api.delete_virtual_host()
