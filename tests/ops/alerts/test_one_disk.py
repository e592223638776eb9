"""One disk fills under RabbitMQ, Redis and the archive, as it does on a single host.

ops/test --brokers 3.10,4.3 tests/ops/alerts/test_one_disk.py -m drill
"""

import os
import re
from contextlib import ExitStack, closing
from urllib.parse import urlsplit

import pytest
import requests

from notify.local.servers import PrivateServers
from notify.testing.sandbox import Sandbox
from tests.ops.alerts.timeline import observe, once_steady, paged, stretched
from tests.ops.alerts.troubled_site import RECIPIENT, TroubledSite, full, own_disk
from tests.support.deployment import Deployment, new_archive
from tests.support.monitoring.alertmanager import running_alertmanager
from tests.support.monitoring.promtool import firing
from tests.support.ports import first_of
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.drill,
    pytest.mark.needs_mounts,
    pytest.mark.timeout(900),
]

# RabbitMQ 3.10 runs on without its queues, at least for a while. 4.3 refuses all logins.
PAGES = [{"NotifyBrokerDown/queues"}, {"NotifyBrokerDown"}]
LOOKED = "notify_exporter_last_look_timestamp_seconds"
WORK_CONSUMERS = r'notify_queue_consumers{.*role="work"'
MINUTES = 10


@pytest.fixture
def site(tmp_path):
    if os.geteuid():
        pytest.skip("only root can mount the disk that is filled")
    with ExitStack() as stack:
        enter = stack.enter_context
        disk = enter(own_disk(tmp_path / "disk"))
        servers = enter(controls := PrivateServers(disk / "servers", fresh=True))
        deployment = Deployment(
            directory=tmp_path,
            sandbox=enter(Sandbox()),
            servers=servers,
            vhost_url=urlsplit(servers.broker_urls[0])._replace(path="/site").geturl(),
            prefix="site",
            options={
                "metrics": f'{first_of(12)}\nlook_every = "0.5s"\nheartbeat_every = "2s"',
                "providers": {"email": None, "webhook": None},
                "give_up_after": "600s",
            },
        )
        enter(closing(deployment))
        deployment.environ |= {
            "NOTIFY_ARCHIVE_URL": new_archive(disk),
            "STATE_DIRECTORY": str(disk),
        }
        site = TroubledSite(deployment, controls, None)
        site.key = deployment.api_key("checkout")
        enter(site.running())
        yield site


def post(site, id):
    return requests.post(
        f"{site.deployment.api_url}/v1/notifications",
        json={"channel": "sms", "recipient": RECIPIENT, "body": id, "id": id},
        headers={"Authorization": f"Bearer {site.key}"},
        timeout=60,
    )


def is_raised(phase, name):
    return any(value for key, value in phase.after.items() if key.startswith(name + "{"))


@once_steady
def observe_outage(site, *raised):
    phase = observe(site.ports, MINUTES)
    assert is_raised(phase, "notify_queue_down") or not is_raised(phase, "notify_broker_up")
    assert all(is_raised(phase, name) for name in raised)
    # Heartbeats, which are frequent here, can keep the exporter busy for a whole observation.
    assert any(phase.before.get(k) != v for k, v in phase.after.items() if k.startswith(LOOKED))
    return phase


def test_a_full_disk_pages_once_and_a_restart_of_rabbitmq_ends_it(site, tmp_path, monkeypatch):
    monkeypatch.setattr("notify.maintenance.doctor.SECOND_LOOK_AFTER", 0)
    deployment = site.deployment

    @once_steady
    def observe_health():
        assert site.findings() == []
        phase = observe(site.ports, MINUTES)
        # The exporter may have looked before the last worker began to consume.
        consumers = [v for k, v in phase.after.items() if re.match(WORK_CONSUMERS, k)]
        assert consumers and all(consumers)
        return phase

    def status(id):
        return deployment.cli("status", id).stdout

    healthy = observe_health()
    with site.stopped("worker-normal", may_not_start=True):
        assert post(site, "before").status_code == 202
        with full(site.archive.parent):
            during = observe_outage(site, "notify_redis_writes_refused")
            while_full = [each["check"] for each in site.findings()]
    assert while_full[0] == "disk"
    assert "possibly-lost" not in while_full

    @once_steady
    def names_the_remedy():
        first, *others = site.findings()
        assert first["check"] in ("rabbitmq-queues", "rabbitmq-answers")
        assert "restart RabbitMQ" in first["what"] + first["why"]
        assert "possibly-lost" not in [each["check"] for each in others]
        assert post(site, "during").json()["type"] == "/problems/broker-unavailable"
        assert "runbook broker-down" in status("before")

    names_the_remedy()
    freed = observe_outage(site)

    site.servers.restart_broker()
    eventually(lambda: post(site, "during").status_code == 202, "an accepted request", 60)
    site.restart_failed()
    for id in ("before", "during"):
        eventually(lambda id=id: ": sent" in status(id), id, 90)
        assert sum(each.id == f"checkout:{id}" for each in deployment.sandbox.received()) == 1
    eventually(lambda: site.findings() == [], "a silent doctor", 90)

    alerts = firing(stretched([healthy, during, freed]), tmp_path / "test.yml", 3 * MINUTES)
    with running_alertmanager(tmp_path / "manager", "http://127.0.0.1:1") as manager:
        for start in (MINUTES, 2 * MINUTES):
            minutes = [alerts.get(minute, []) for minute in range(start, start + MINUTES)]
            assert paged(minutes, manager) in PAGES
