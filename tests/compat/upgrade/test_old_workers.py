"""A command that workers of an earlier release ignore says so."""

import pytest

from tests.compat.upgrade.releases import BEFORE_RECOVERY, release
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import Customer, endpoints_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.drill, pytest.mark.upgrade]


def test_cancelling_an_application_warns_while_an_old_worker_runs(deployment):
    def warns():
        return "an earlier release runs" in deployment.cli("cancel", "--application", "shop").stdout

    deployment.worker()
    assert deployment.cli("providers", "disable", "sms", "texts").returncode == 0
    paused = release(BEFORE_RECOVERY).start(deployment, "worker", "sms", "normal")
    eventually(warns, "the warning")
    paused.stop()
    eventually(lambda: not warns(), "no warning")


def test_an_endpoints_headers_are_refused_while_an_old_worker_runs(tmp_path, servers):
    with endpoints_site(tmp_path, servers) as site:
        customer = Customer(site)
        customer.add()

        def set_header():
            return site.deployment.cli("endpoints", "set", customer.id, "main", "--header", "A: b")

        old = release(BEFORE_RECOVERY).start(site.deployment, "worker", "webhook", "normal")
        customer.send()
        customer.requests()
        eventually(lambda: "earlier release" in set_header().stderr, "the refusal")
        old.stop()
        eventually(lambda: set_header().returncode == 0, "it is accepted")
