"""RabbitMQ's clients follow a rotated password and CA file, and replace old connections."""

from contextlib import closing
from datetime import UTC, datetime
from urllib.parse import urlsplit

import pytest
import requests

from notify.archiver import consumer
from notify.client import Client
from notify.config import BrokerSettings, Settings
from notify.config.secrets import with_passwords
from notify.core.message import Envelope, encode
from notify.core.time import lifetimes
from notify.errors import BrokerUntrusted, ManagementUnavailable
from notify.stores import provision
from notify.stores.broker import Outgoing, Publisher, QueueDepth
from notify.stores.broker.celery_app import make_app
from notify.stores.broker.management import Management
from notify.stores.broker.queues import reach
from notify.stores.broker.topology import direct_to_queue, work_queue
from tests.support.deployment import Process, sms
from tests.support.mounts import Mount
from tests.support.rabbitmq.proxy import Proxy
from tests.support.rabbitmq.tls_fronts import Fronts
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker


def outdated(files, **values):
    broker = BrokerSettings(password_file=files["password"], ca_file=files["ca"], **values)
    return with_passwords(Settings(broker=broker))


def test_publishers_and_celery_follow_both_files(deployment, tmp_path):
    with Fronts(tmp_path, deployment.vhost_url) as fronts:
        files = Mount(tmp_path, password="outdated", ca=fronts.stranger())
        settings = outdated(files, urls=[fronts("IP:127.0.0.1").url("127.0.0.1")])
        with pytest.raises(BrokerUntrusted):
            reach(settings.broker)

        for password, ca in ((urlsplit(deployment.vhost_url).password, fronts.trusted), ("", "")):
            files.write(password=password, ca=ca)
            assert reach(settings.broker)
            with make_app(settings).connection_for_read() as connection:
                assert connection.connect().connected


def test_the_management_api_follows_both_files(servers, tmp_path):
    with Fronts(tmp_path, servers.management_url) as fronts:
        files = Mount(tmp_path, password="outdated", ca=fronts.stranger())
        url = fronts("IP:127.0.0.1").url("127.0.0.1", "https")
        management = Management(outdated(files, management_url=url).broker)
        files.write(ca=fronts.trusted)
        with pytest.raises(ManagementUnavailable, match="password is wrong"):
            management.version()

        files.write(password=urlsplit(url).password)

        assert management.version() >= (3,)


def test_processes_wait_for_the_new_password_and_go_on(deployment, tmp_path):
    url = deployment.worker_url()
    user = urlsplit(url).username
    files = Mount(tmp_path, password=urlsplit(url).password)
    key = {"Authorization": f"Bearer {deployment.api_key('shop')}"}
    with Proxy(url) as proxy:
        other = Mount(tmp_path, management=urlsplit(deployment.servers.management_url).password)
        deployment.environ |= {
            "NOTIFY_BROKER_URLS": proxy.url,
            "NOTIFY_BROKER_PASSWORD_FILE": files["password"],
            "NOTIFY_MANAGEMENT_PASSWORD_FILE": other["management"],
        }
        processes = deployment.worker(), deployment.archiver(), deployment.api()
        login = {"password": "second/@:ß", "tags": ""}
        users = f"{deployment.servers.management_url}/api/users"
        requests.put(f"{users}/{user}", json=login, timeout=10).raise_for_status()
        proxy.cut()
        deployment.until_logged(processes[0], "Cannot connect")

        files.write(password=login["password"])

        text = {"id": "after", "channel": "sms", "recipient": "+491701234567", "body": "Hello"}
        api = f"{deployment.api_url}/v1/notifications"
        assert requests.post(api, json=text, headers=key, timeout=30).status_code == 202
        deployment.until_sent("shop:after")
        for process in processes:
            deployment.until_logged(process, "rotated files are in use")
            assert process.popen.poll() is None
            assert "second/" not in process.text()


def test_old_connections_are_replaced_and_nothing_is_lost_or_repeated(deployment, monkeypatch):
    queue, now = work_queue("sms", "normal"), datetime.now(UTC)
    exchange, message = direct_to_queue(
        encode(Envelope(notification=sms(), first_queued=now), now=now)
    )
    many = [Outgoing(key=1, exchange=exchange, message=message)]
    monkeypatch.setattr(lifetimes, "LIFETIME", 0.1)
    with Proxy(deployment.vhost_url) as proxy:
        broker = BrokerSettings(urls=[proxy.url])

        def uses_of_three_connections(use):
            uses, before = [], proxy.accepted
            eventually(lambda: uses.append(use()) or proxy.accepted >= before + 3, "replacements")
            return len(uses)

        with closing(Publisher(broker)) as publisher, closing(QueueDepth(broker)) as depth:
            published = uses_of_three_connections(lambda: publisher.publish(exchange, message))
            published += uses_of_three_connections(lambda: [*publisher.publish_many(many)])
            uses_of_three_connections(lambda: depth.ready(queue))
            assert depth.ready(queue) == published
        with closing(consumer.connect(broker, work_queue("sms", "urgent"), 1)) as idle:
            uses_of_three_connections(idle.renew)
        eventually(lambda: proxy.open == 0, "all connections closed")


def test_a_worker_follows_a_new_address_while_the_old_one_responds(deployment, tmp_path, request):
    """Another virtual host stands for the new server: it has none of the old one's queues."""
    old = urlsplit(deployment.vhost_url).path[1:]
    new = old.upper()
    changes = {"urls": (deployment.vhost_url.replace(old, new),), "confirm_timeout": 60.0}
    broker = deployment.settings.broker.model_copy(update=changes)
    moved = deployment.settings.model_copy(update={"broker": broker})
    vhost = f"{deployment.servers.management_url}/api/vhosts/{new}"
    requests.put(vhost, json={}, timeout=30).raise_for_status()
    request.addfinalizer(lambda: requests.delete(vhost, timeout=30))
    provision.declare_all(moved)

    with Proxy(deployment.vhost_url) as proxy, Client(moved) as client:
        environ = deployment.environ | {"NOTIFY_BROKER_URLS": proxy.url}
        hasty = "tests.stores.rabbitmq.hasty_worker"
        worker = Process(["worker", "sms", "normal"], environ, tmp_path / "log", module=hasty)
        deployment.processes.append(worker)
        deployment.until_logged(worker, '"event":"ready"')
        client.send(text := sms())

        proxy.rewrite = lambda data: data.replace(old.encode(), new.encode())

        deployment.until_sent(text.id)
        assert worker.popen.poll() is None
    assert len(deployment.sandbox.received()) == 1
