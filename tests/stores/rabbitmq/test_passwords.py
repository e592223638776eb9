"""Passwords with more than ASCII, and with all that has a meaning in a URL."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit
from uuid import uuid4

import pytest
import redis
import requests

from notify.config import Settings
from notify.local.servers import Servers
from notify.stores.broker import reach
from notify.stores.broker.management import Management
from notify.stores.ledger import Ledger
from notify.stores.redis.connection import SharedRedis
from tests.support.configs import load, problems
from tests.support.rabbitmq.vhosts import Vhost

PASSWORDS = ["pässwort", "p@ss#w%rd$/,x:&{y}?", "密码 пароль", "a%41b"]

pytestmark = pytest.mark.broker


@pytest.fixture(params=PASSWORDS)
def login(request: pytest.FixtureRequest, servers: Servers, vhost: Vhost) -> Iterator[Any]:
    """A user of RabbitMQ, whose name is no ASCII either, and the password."""
    user, password = f"jürgen-{uuid4().hex[:6]}", request.param
    api = f"{servers.management_url}/api"
    account = f"{api}/users/{quote(user, safe='')}"
    values = {"password": password, "tags": "administrator"}
    rights = {"configure": ".*", "write": ".*", "read": ".*"}
    permissions = f"{api}/permissions/{vhost.name}/{quote(user, safe='')}"
    requests.put(account, json=values, timeout=10).raise_for_status()
    requests.put(permissions, json=rights, timeout=10).raise_for_status()
    yield user, password
    requests.delete(account, timeout=10).raise_for_status()


def works(settings: Settings) -> None:
    assert reach(settings.broker).urls == settings.broker.urls
    with closing(Management(settings.broker)) as api:
        assert api.version() > (3,)
        assert api.virtual_host_exists()
        assert api.queues().keys() <= {"health"}


def own(url: str, user: str, password: str) -> str:
    parts = urlsplit(url)
    return parts._replace(netloc=f"{user}:{password}@{parts.netloc.rpartition('@')[2]}").geturl()


def test_rabbitmq_by_url(login: Any, vhost: Vhost, servers: Servers, tmp_path: Path) -> None:
    forms = [tuple(quote(text, safe="") for text in login)]
    if not set(login[1]) & set("/?#,%"):
        forms.append(login)
    for user, password in forms:
        settings = load(
            tmp_path,
            {},
            NOTIFY_BROKER_URLS=own(vhost.url, user, password),
            NOTIFY_MANAGEMENT_URL=own(servers.management_url, user, password),
        )
        works(settings)


def test_rabbitmq_by_file(login: Any, vhost: Vhost, servers: Servers, tmp_path: Path) -> None:
    user, password = login
    (tmp_path / "word").write_text(f"{password}\n", encoding="utf-8")
    urls = own(vhost.url, user, ""), own(servers.management_url, user, "")
    text = (
        f'[broker]\nurls = ["{urls[0]}"]\nmanagement_url = "{urls[1]}"\n'
        f'password_file = "{tmp_path}/word"'
    )
    works(load(tmp_path, {"notify.toml": text}))


@pytest.mark.redis
@pytest.mark.parametrize("password", PASSWORDS)
def test_redis(password: str, servers: Servers, tmp_path: Path) -> None:
    user = f"jürgen-{uuid4().hex[:6]}"
    with closing(redis.Redis.from_url(servers.redis_url)) as raw:
        raw.acl_setuser(user, True, passwords=[f"+{password}"], keys="*", categories=["+@all"])
        try:
            (tmp_path / "word").write_text(password, encoding="utf-8")
            by_file = f'[redis]\nurl = "{own(servers.redis_url, user, "")}"\n'
            by_file += f'password_file = "{tmp_path}/word"'
            by_url = own(servers.redis_url, quote(user), quote(password, safe=""))
            for text in (by_file, f'[redis]\nurl = "{by_url}"'):
                url = load(tmp_path, {"notify.toml": text}).redis.url
                with closing(Ledger(SharedRedis(url), prefix=user)) as ledger:
                    assert ledger.check() == []
                    ledger.mark()
        finally:
            raw.acl_deluser(user)


@pytest.mark.parametrize("sign", ["/", "#", "?"])
@pytest.mark.parametrize(
    ("section", "key", "url"),
    [
        ("broker", "urls", '["amqp://ada:s3{}cret@mq.example/notify"]'),
        ("broker", "management_url", '"http://ada:s3{}cret@mq.example:15672"'),
        ("redis", "url", '"redis://ada:s3{}cret@redis.example/0"'),
        ("redis", "url", '"redis://ada:5{}cret@redis.example/0"'),
    ],
)
def test_what_would_be_cut_in_two_is_refused(
    section: str, key: str, url: str, sign: str, tmp_path: Path
) -> None:
    """The host would be "ada", and be asked for."""
    text = f"[{section}]\n{key} = {url.format(sign)}"
    (problem,) = problems(tmp_path, {"notify.toml": text})
    assert problem.startswith(f"notify.toml: {section}.{key}")
    assert "a password has / ? # , % as %2F %3F %23 %2C %25 in a URL" in problem
    assert "cret" not in problem
