"""Redis's clients follow a rotated password and a changed address."""

import socket
import threading
from contextlib import closing

import pytest
import redis

from notify.config import RedisSettings, Settings
from notify.config.secrets import with_passwords
from notify.config.types import read_cluster_url, read_sentinel_url
from notify.core.time import lifetimes
from notify.errors import LedgerUnavailable
from notify.local.servers.ports import choose
from notify.stores.inbox_changes import InboxChanges
from notify.stores.redis.cluster import Cluster
from notify.stores.redis.connection import Command, SharedRedis, open_redis
from tests.support.mounts import Mount
from tests.support.providers.peers import make_certificate
from tests.support.redis.replicas import primary, replica_of, start
from tests.support.redis.sentinels import PASSWORD, SENTINEL_PASSWORD, Watched
from tests.support.waiting import eventually

__all__ = ["primary", "start"]
pytestmark = pytest.mark.redis

TWO = "two Redis servers have one address"


def configured(**values):
    return with_passwords(Settings(redis=RedisSettings(**values))).redis


def test_the_file_and_the_server_change_in_either_order(primary, tmp_path, monkeypatch):
    monkeypatch.setattr(lifetimes, "LIFETIME", 0)
    files = Mount(tmp_path, password="first")
    primary.client.config_set("requirepass", "first")
    url = configured(url=primary.url, password_file=files["password"]).url
    with closing(SharedRedis(url)) as shared:
        files.write(password="second/@:ß")
        shared.execute(Command("INCR", "count"))
        primary.client.config_set("requirepass", "second/@:ß")
        shared.execute(Command("INCR", "count"))

        primary.client.config_set("requirepass", "third")
        for content in ("", "wrong"):
            files.write(password=content)
            with pytest.raises(LedgerUnavailable, match="AuthenticationError"):
                shared.execute(Command("INCR", "count"))
        primary.client.config_set("requirepass", "second/@:ß")
        shared.execute(Command("INCR", "count"))

        primary.client.config_set("requirepass", "third")
        files.write(password="third")
        assert shared.client.get("count") == "3"


def test_both_passwords_are_followed_and_the_sentinels_may_then_fail(tmp_path, monkeypatch):
    files = Mount(tmp_path, server="outdated", sentinels="outdated")
    with Watched(tmp_path) as watched:
        settings = configured(
            url=watched.url.partition("?")[0],
            password_file=files["server"],
            sentinel_password_file=files["sentinels"],
        )
        with closing(open_redis(settings.url, 6)) as client:
            with pytest.raises(redis.ConnectionError):
                client.ping()
            files.write(server=PASSWORD, sentinels=SENTINEL_PASSWORD)
            assert client.ping()

            monkeypatch.setattr(lifetimes, "LIFETIME", 0)
            assert client.client_id() != client.client_id()
            for _, port in read_sentinel_url(watched.url).sentinels:
                watched.kill(port)
            eventually(lambda: client.client_id() == client.client_id(), "a lasting connection")


def test_certificates_are_followed_and_bad_files_change_nothing(start, tmp_path, monkeypatch):
    monkeypatch.setattr(lifetimes, "LIFETIME", 0)
    (certificate, key), port = make_certificate(tmp_path), choose(["tls"])["tls"]
    tls = {"port": port, "cert-file": certificate, "key-file": key, "ca-cert-file": certificate}
    server = start("tls", *(word for k, v in tls.items() for word in (f"--tls-{k}", str(v))))

    def issued():
        public = certificate.read_text()
        return {"ssl_ca_certs": public, "ssl_certfile": public, "ssl_keyfile": key.read_text()}

    files = Mount(tmp_path, **issued())
    query = "&".join(f"{name}={files[name]}" for name in issued())
    with closing(open_redis(f"rediss://127.0.0.1:{port}/0?{query}", 5)) as client:
        assert client.ping()
        for name, text in issued().items():
            for content in ("", text[:100], text):
                files.write(**{name: content})
                assert client.ping()

        (tmp_path / "new").mkdir()
        certificate, key = make_certificate(tmp_path / "new")
        for name, text in issued().items():
            files.write(**{name: text})
            assert client.ping()
        others = "tls-key-file", str(key), "tls-ca-cert-file", str(certificate)
        server.client.config_set("tls-cert-file", str(certificate), *others)
        assert client.ping()
        (files.folder / "..data").unlink()
        assert client.ping()


def test_every_node_of_a_cluster_gets_the_new_password(redis_cluster, tmp_path):
    files, given = Mount(tmp_path, password="outdated"), read_cluster_url(redis_cluster.url)
    settings = configured(cluster_url=given.url, cluster_password_file=files["password"])
    with closing(Cluster(settings.cluster_url, 5)) as cluster:
        files.write(password=redis.connection.parse_url(given.of_node(given.nodes[0]))["password"])

        for key in "abc":
            assert cluster.on_primary(key, lambda s: s.client.ping(), may_repeat=lambda: False)
        assert len({*map(cluster.shard_of, "abc")}) == 3


@pytest.fixture
def name(primary, monkeypatch):
    """A URL whose name leads to the port ``name.port``."""
    resolve = socket.getaddrinfo

    class Name:
        port = primary.port
        url = f"redis://redis.test:{port}/0"

    def look_up(host, port, *rest):
        return resolve(*(("127.0.0.1", Name.port) if host == "redis.test" else (host, port)), *rest)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return Name


def port_of(client):
    return client.info("server")["tcp_port"]


def until_established(server):
    eventually(lambda: server.client.info()["uptime_in_seconds"] >= 3, "some uptime")


def test_a_promoted_replica_is_used_after_the_lifetime(primary, start, name, monkeypatch, caplog):
    until_established(replica := replica_of(primary, start))
    with closing(open_redis(name.url, 5)) as client:
        assert port_of(client) == primary.port
        replica.client.replicaof("NO", "ONE")
        name.port = replica.port
        assert port_of(client) == primary.port

        monkeypatch.setattr(lifetimes, "LIFETIME", 0)

        assert port_of(client) == replica.port
    assert TWO not in caplog.text


def test_a_process_does_not_split_its_work_between_two_servers(primary, start, name, caplog):
    until_established(other := start("other"))
    with closing(SharedRedis(name.url)) as old, closing(open_redis(name.url, 5)) as new:
        changes = InboxChanges(old, prefix="test").follow(threading.Event())
        assert next(changes) is None
        assert port_of(old.client) == primary.port
        name.port = other.port

        assert port_of(new) == port_of(old.client) == other.port
        with pytest.raises(LedgerUnavailable, match="another server"):
            next(changes)
    assert TWO in caplog.text
