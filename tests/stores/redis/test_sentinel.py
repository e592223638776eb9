"""Redis with sentinels: whoever is the master now has the ledger."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest

from notify.config import RedisSettings, Settings
from notify.core.message import Envelope
from notify.errors import LedgerUnavailable
from notify.maintenance.doctor import redis_server
from notify.schedules.store import Schedules
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.ledger import Claimed, ClaimTerms, Ledger
from notify.stores.limits import Limits
from notify.stores.redis.connection import SharedRedis, open_redis
from tests.stores.redis.interrupting import check_interrupted, run
from tests.support.deployment import sms
from tests.support.providers.peers import make_certificate
from tests.support.redis.ledger_driver import RETENTION, LedgerDriver
from tests.support.redis.replicas import server
from tests.support.redis.sentinels import PASSWORD, Watched
from tests.support.redis.tls_clients import by_the_beat
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis


@pytest.fixture
def watched(tmp_path: Path) -> Iterator[Watched]:
    with Watched(tmp_path / "watched") as running:
        yield running


def test_an_answer_to_what_was_interrupted_is_nobody_elses(watched: Watched) -> None:
    with closing(SharedRedis(watched.url, 60.0)) as shared:
        check_interrupted(shared, "interrupted")


def test_everything_may_be_encrypted(tmp_path: Path) -> None:
    certificate = make_certificate(tmp_path)
    with Watched(tmp_path / "watched", certificate) as watched:
        with closing(SharedRedis(watched.url, 5.0)) as shared:
            assert run(shared, "ROLE")[0] == "master"
        untrusted = watched.url.partition("&ssl_ca_certs")[0]
        with closing(SharedRedis(untrusted, 5.0)) as shared, pytest.raises(LedgerUnavailable):
            run(shared, "PING")


def test_whatever_opens_redis_asks_the_sentinels(watched: Watched) -> None:
    settings = Settings(redis=RedisSettings(url=watched.url))
    facts = redis_server.gather(settings)
    assert (facts.info["role"], facts.sentinels) == ("master", True)
    assert not (facts.unlocked or facts.exposed)
    with Schedules(settings) as schedules:
        assert schedules.counts()["stored"] == 0
    by_the_beat(watched.url)
    with closing(open_redis(watched.url, 30.0)) as client:
        first = client.sentinel_clients[0]
        connection_id = first.client_id()
        client.close()
        assert first.client_id() != connection_id
    with closing(SuppressionList(SharedRedis(watched.url, 5.0))) as suppressions:
        assert suppressions.get("sms", "+491701234567") is None
    with closing(Limits(SharedRedis(watched.url, 5.0))) as limits:
        assert limits.receiver_pauses(["https://hooks.example/a"]) == [0]


def test_what_a_failover_lost_is_told_as_other_lost_keys_are(watched: Watched) -> None:
    """A record that no replica had, as it may happen to results."""
    master = watched.master()
    with (
        closing(Ledger(SharedRedis(watched.url, 5.0), replicas=0)) as ledger,
        watched.client(master) as raw,
    ):
        ledger.mark()
        driver = LedgerDriver(ledger=ledger, raw=raw, prefix="notify")
        sent = Envelope(notification=sms(id="sent"), first_queued=datetime.now(UTC))
        with ExitStack() as frozen:
            for port in watched.servers:
                if port != master:
                    frozen.enter_context(watched.frozen(port))
            # Otherwise they would find it in their sockets.
            driver.raw.execute_command("CLIENT KILL TYPE replica")
            claimed(ledger, sent)
            watched.kill(master)
        watched.until_another(master)

        def claim_another() -> bool:
            try:
                return isinstance(driver.claim(), Claimed)
            except LedgerUnavailable:
                return False

        eventually(claim_another, "a claim at the new master", 30)
        assert ledger.health().at_risk == 0
        claimed(ledger, sent)
        assert ledger.health().at_risk == 1


def test_a_sentinel_that_missed_the_failover_is_outvoted(watched: Watched, tmp_path: Path) -> None:
    """It was cut off together with the old master, which still runs."""
    old = watched.master()
    watched.kill(old)
    new = watched.until_another(old)
    with server(tmp_path / "cut-off") as cut_off:
        cut_off.client.config_set("requirepass", PASSWORD)
        with watched.outdated_sentinel(cut_off.port) as url:

            def finds_the_new_master() -> bool:
                with closing(SharedRedis(url, 5.0)) as shared, suppress(LedgerUnavailable):
                    return bool(run(shared, "INFO")["tcp_port"] == new)
                return False

            eventually(finds_the_new_master, "the new master", 30)


@pytest.mark.slow
def test_the_sentinel_that_leads_a_failover_sends_nobody_to_the_former_master(watched):
    """Until the failover has ended, it names that one, together with the new epoch."""
    promoted = watched.begin_slow_failover()

    def reached():
        with closing(SharedRedis(watched.url, 5.0)) as shared, suppress(LedgerUnavailable):
            return run(shared, "INFO")["tcp_port"]

    assert eventually(reached, "a master", 30) == promoted


def claimed(ledger: Ledger, envelope: Envelope) -> Claimed:
    claim = ledger.claim(envelope, "me", ClaimTerms(lease=30, retention=RETENTION))
    assert isinstance(claim, Claimed)
    return claim
