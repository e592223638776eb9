"""Follows the runbook for a move to a new host, with a folder in the place of each host's root."""

import re
import subprocess

import pytest

from notify.core.kinds import Kind
from notify.local.servers import PrivateServers
from notify.local.servers.cluster import RABBITMQ_ADVANCED_SETTINGS
from tests.maintenance.recovery.losing_site import Losses
from tests.support.manual import RUNBOOKS, commands
from tests.support.waiting import eventually
from tests.support.workflows.digests import send_item, until_all_listed, write_digest
from tests.support.workflows.kind_rows import ROWS, kinds_site
from tests.support.workflows.waiting_places import make_due

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise, pytest.mark.slow]

STEPS = [each.line for each in commands(RUNBOOKS / "restore-from-backup.md", "Move to a new host")]
KINDS = Kind.PLAIN, Kind.RUN, Kind.BROADCAST, Kind.EVENT


def install(root):
    for each in (
        "root",
        "etc/notify",
        "var/lib/notify",
        "var/lib/redis",
        "var/lib/rabbitmq/mnesia",
    ):
        (root / each).mkdir(parents=True)


def follow(start, root):
    (line,) = (each for each in STEPS if each.startswith(start))
    subprocess.run(["bash", "-ec", re.sub(r"(?<= )/", f"{root}/", line)], check=True, cwd=root)


def test_everything_that_waited_is_sent_once_on_the_new_host(tmp_path):
    install(root := tmp_path / "host")
    private = PrivateServers(tmp_path / "servers", advanced=RABBITMQ_ADVANCED_SETTINGS)
    (private.directory / "rabbitmq").mkdir(parents=True)
    (private.directory / "rabbitmq/data").symlink_to(root / "var/lib/rabbitmq/mnesia")
    (private.directory / "redis").symlink_to(root / "var/lib/redis")
    with private as servers, kinds_site(root / "var/lib/notify", servers) as site:
        deployment, who = site.deployment, site.someone()
        deployment.archiver()
        worker = site.start_worker()
        item = send_item(site, who, write_digest(site, 'wait = "30m"'), 1)
        sent, retrying, queued = (
            [ROWS[kind](site, state) for kind in KINDS] for state in ("sent", "waiting", "sent")
        )
        for each in (*sent, *retrying):
            each.send()
        for each in (*sent, *retrying):
            each.settle()
        site.until_state(item, "routed")
        worker.stop()
        for each in queued:
            each.send()

        for each in deployment.processes:
            each.stop()
        private.stop_broker()
        private.stop_redis()
        site.close()
        deployment.store.close()
        follow("tar -cf", root)
        old = root.rename(tmp_path / "old")
        install(root)
        (old / "root/notify-move.tar").rename(root / "root/notify-move.tar")
        follow("find", root)
        follow("tar -xf /root", root)
        private.start_redis()
        private.start_broker()
        site.reload()
        hour = "notify.delay.normal.3600s"
        eventually(lambda: deployment.cli("queues", "diff").returncode == 0, "the queues")
        deployment.until_depth(hour, len(retrying))
        assert deployment.cli("recover").stdout.startswith("The stores agree")

        deployment.api()
        deployment.archiver()
        site.start_worker()
        make_due(site, site.stores.digests.membership(item).digest.id)
        losses = Losses(site)
        for each in retrying:
            each.respond("sent")
        with losses.channel() as channel:  # a rejected message returns like one whose delay is over
            for _ in retrying:
                channel.basic_reject(channel.basic_get(hour).delivery_tag, requeue=False)
        families = *sent, *retrying, *queued
        for each in families:
            site.until_archived(each.leaf, "sent")
            each.send()
        until_all_listed(site, who, [1])
        losses.drain("person", "email", "webhook")
        assert [each.arrivals() for each in families] == [1] * len(families)
