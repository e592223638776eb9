"""redis-password: a Redis that nothing but Notify uses gets a password, and no other does."""

import getpass
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
import redis

from notify.local.servers.ports import choose
from notify.stores.ledger import Ledger
from notify.stores.redis.connection import SharedRedis
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis
ROOT = Path(__file__).parents[3]
CONFIG = "bind 127.0.0.1 -::1\nport {port}\ndir {directory}\nappendonly yes\n"


class Bare:
    """A Redis as a distribution starts it: on loopback, without a password."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = choose(["redis"])["redis"]
        self.config = directory / "redis.conf"
        self.config.write_text(CONFIG.format(port=self.port, directory=directory))
        self.config.chmod(0o644)
        self.start()

    def start(self) -> None:
        program = shutil.which("redis-server")
        assert program
        with (self.directory / "log").open("ab") as log:
            self.process = subprocess.Popen([program, str(self.config)], stdout=log)
        eventually(self.answers, "Redis answers")

    def answers(self) -> bool:
        with suppress(redis.ConnectionError), closing(self.client()) as client:
            with suppress(redis.AuthenticationError):
                client.ping()
            return True
        return False

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(30)

    def client(self, password: str | None = None) -> redis.Redis:
        return redis.Redis(port=self.port, password=password, decode_responses=True)

    @property
    def password(self) -> str:
        return (self.directory / "secrets/redis-password").read_text().strip()

    def run(self, *options: str) -> subprocess.CompletedProcess[str]:
        own = ["--port", str(self.port), "--secrets", str(self.directory / "secrets")]
        return subprocess.run(
            ["ops/installer/redis-password", *own, *options],
            cwd=ROOT,
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture
def bare(tmp_path: Path) -> Iterator[Bare]:
    started = Bare(tmp_path)
    yield started
    started.stop()


def test_it_gets_a_password_that_it_keeps(bare: Bare) -> None:
    with closing(bare.client()) as client:
        client.set("notify:n:1", "sent")
    dry = bare.run()
    assert (dry.returncode, dry.stdout[:6]) == (0, "would:")
    assert bare.client().ping()
    assert bare.run("--yes").returncode == 0
    again = bare.run("--yes")
    assert (again.returncode, again.stdout, again.stderr) == (0, "", "")
    assert bare.run("--free").returncode == 2
    bare.stop()
    bare.start()
    with closing(bare.client()) as stranger, pytest.raises(redis.AuthenticationError):
        stranger.ping()
    with closing(bare.client(bare.password)) as client:
        assert client.get("notify:n:1") == "sent"
    modes = {bare.config: 0o640, bare.directory / "secrets/redis-password": 0o640}
    assert {path: path.stat().st_mode & 0o777 for path in modes} == modes


def test_who_logs_in_before_is_never_locked_out(bare: Bare) -> None:
    """As ops/install does it: first the processes log in, then there is a password."""
    assert bare.run("--prepare").returncode == 0
    url = f"redis://default:{bare.password}@127.0.0.1:{bare.port}/0"
    with closing(Ledger(SharedRedis(url))) as early:
        assert early.check() == []
        assert bare.run("--yes", "--user", getpass.getuser()).returncode == 0
        assert early.check() == []
        with closing(Ledger(SharedRedis(url))) as late:
            assert late.check() == []


@pytest.mark.parametrize(
    ("commands", "reason"),
    [
        (["SET session:1 x"], "not all of its keys are Notify's: 1 in database 0"),
        (["SELECT 3", "SET x y"], "not all of its keys are Notify's: 1 in database 3"),
        (["ACL SETUSER shop on >x ~shop:* +@all"], "it has custom users or permissions"),
        (["CONFIG SET bind 0.0.0.0"], "other hosts can reach it (bind 0.0.0.0)"),
        (["REPLICAOF 127.0.0.1 1"], "it has replicas, or is one"),
    ],
)
def test_one_that_others_use_stays_as_it_is(bare: Bare, commands: list[str], reason: str) -> None:
    with closing(redis.Redis(port=bare.port, single_connection_client=True)) as client:
        for command in commands:
            client.execute_command(*command.split())
    for option in ("--free", "--yes", "--prepare"):
        ran = bare.run(option)
        assert ran.returncode == 1
        assert reason in ran.stderr
    assert not (bare.directory / "secrets").exists()
    assert bare.client().ping()


def test_one_to_which_others_are_connected_stays_as_it_is(bare: Bare) -> None:
    """Whoever holds no key may still need it: for messages, or for locks that are free now."""
    with closing(redis.Redis(port=bare.port, single_connection_client=True)) as stranger:
        stranger.ping()
        ran = bare.run("--yes")
        assert ran.returncode == 1
        assert "other users are connected to it: " in ran.stderr
    eventually(lambda: bare.run("--free").returncode == 0, "they have gone")


def test_one_that_cannot_keep_a_password_gets_none(bare: Bare) -> None:
    """It would be gone after the next start, and Notify count on it."""
    bare.config.unlink()
    bare.config.mkdir()
    ran = bare.run("--yes")
    assert ran.returncode == 1
    assert "Redis cannot save a password, and keeps running without one" in ran.stderr
    assert bare.client().ping()
