"""Each ordinary trouble is reported by its cause, and only while it lasts.

Real processes are scraped before, during and after it. promtool evaluates the shipped rules on
those scrapes (``timeline.py``), and a real Alertmanager decides which alerts page.

    ops/test --latency tests/ops/alerts/test_troubles.py -k redis-full
"""

import os
import time
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from itertools import groupby
from urllib.parse import urlsplit

import pytest

from notify.local.servers import PrivateServers
from notify.testing.sandbox import Sandbox
from tests.ops.alerts.timeline import observe, once_steady, paged, stretched
from tests.ops.alerts.troubled_site import TroubledSite, own_disk
from tests.ops.alerts.troubles import TROUBLES
from tests.support.archive.postgres import PostgresServer
from tests.support.deployment import PROVIDERS, Deployment, new_archive
from tests.support.monitoring.alertmanager import running_alertmanager
from tests.support.monitoring.promtool import condition_of, firing
from tests.support.ports import first_of

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.drill,
    pytest.mark.latency,
    pytest.mark.needs_mounts,
    pytest.mark.timeout(600),
]

# Minutes on the stretched axis.
BEFORE, DURING, AFTER = 10, 20, 20
PAGES_END_WITHIN = 3
# Real seconds in which a trouble's consequences appear: more than a publish waits for its confirm.
SPREADING = 6
SMS = (
    PROVIDERS["sms"]
    + '[providers.breaker]\nwindow = "10s"\nminimum = 5\nopen_for = "10s"\nlongest = "10s"\n'
)


class Sites:
    """Passes a site on to the next case if its trouble has ended, and otherwise replaces it."""

    def __init__(self, directories):
        self._directories, self._stack, self._intact = directories, ExitStack(), None

    @contextmanager
    def healthy(self, on_postgresql):
        site, self._intact = self._intact, None
        if site is None or bool(site.postgres) != on_postgresql:
            self.close()
            site = self._start(on_postgresql)
        site.command("schedule export")
        yield site
        self._intact, site.is_idle = site, False

    def close(self):
        self._stack.close()

    def _start(self, on_postgresql):
        enter, directory = self._stack.enter_context, self._directories.mktemp("site")
        enter(own_disk(directory / "servers" / "redis"))
        disk = enter(own_disk(directory / "disk"))
        servers = enter(controls := PrivateServers(directory / "servers", fresh=True))
        postgres = enter(closing(PostgresServer())) if on_postgresql else None
        deployment = Deployment(
            directory=directory,
            sandbox=enter(Sandbox()),
            servers=servers,
            vhost_url=urlsplit(servers.broker_urls[0])._replace(path="/site").geturl(),
            prefix="site",
            options={
                "metrics": f'{first_of(12)}\nlook_every = "0.5s"\nheartbeat_every = "2s"',
                "providers": {"sms": SMS, "email": None, "webhook": None},
                "give_up_after": "600s",
            },
        )
        enter(closing(deployment))
        archive = postgres.url("postgres") if postgres else new_archive(disk)
        deployment.environ |= {"NOTIFY_ARCHIVE_URL": archive, "STATE_DIRECTORY": str(disk)}
        site = TroubledSite(deployment, controls, postgres)
        enter(site.running())
        return site


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    if os.geteuid():
        pytest.skip("only root can mount the disks that are filled")
    with closing(Sites(tmp_path_factory)) as made:
        yield made


@pytest.mark.parametrize("name", sorted(TROUBLES, key=lambda name: TROUBLES[name].on_postgresql))
def test_a_trouble_is_reported_by_its_cause_until_it_ends(name, sites, tmp_path, monkeypatch):
    monkeypatch.setattr("notify.maintenance.doctor.SECOND_LOOK_AFTER", 0)
    trouble, followed = TROUBLES[name], []

    def alerts_in(*phases):
        """The alerts in each minute of the last phase."""
        end = sum(each.minutes for each in phases)
        found = firing(stretched(phases), tmp_path / "test.yml", end)
        return [found.get(minute, []) for minute in range(end - phases[-1].minutes, end)]

    @once_steady
    def healthy():
        assert site.findings() == []
        phase = observe(site.ports, BEFORE)
        assert alerts_in(phase)[-1] == []
        return phase

    @once_steady
    def troubled(*earlier):
        findings = site.findings()
        assert [each["check"] for each in findings[:1]] == [trouble.finding], findings
        phase = observe(site.ports, DURING)
        minutes = alerts_in(*earlier, phase)
        assert {*map(condition_of, minutes[-1])} >= {*trouble.pages, *trouble.tickets}
        assert paged(minutes, manager) == trouble.pages
        return phase

    @once_steady
    def ended(*earlier):
        followed.extend(site.follow_advice(findings := site.findings()))
        assert findings == []
        minutes = alerts_in(*earlier, phase := observe(site.ports, AFTER))
        assert paged(minutes[:PAGES_END_WITHIN], manager) <= trouble.pages
        assert paged(minutes[PAGES_END_WITHIN:], manager) == set()
        assert minutes[-1] == []
        return phase

    with (
        sites.healthy(trouble.on_postgresql) as site,
        running_alertmanager(
            tmp_path / "manager", f"{site.deployment.sandbox.http_url}/hook"
        ) as manager,
    ):
        before = site.last_healthy or healthy()
        with contextmanager(trouble.lasting)(site):
            time.sleep(SPREADING)
            during = troubled(before)
        site.last_healthy = replace(ended(before, during), minutes=BEFORE)
        assert [line for line, _ in groupby(followed)] == [*trouble.advice]
