"""The outboxes that a release has left in an application's database are still relayed."""

import sqlite3
from contextlib import ExitStack, closing

import pytest
import sqlalchemy as sa
from notify_client import Client, InvalidRequest, NotFound

from tests.support.outbox_applications import DjangoShop, Shop
from tests.support.release_data import given, load
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.promise,
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.parametrize("library", ["django", "sqlalchemy"]),
]


@pytest.fixture(params=["5bfd6457", "bf9d42e9", "a00493f2", "bf9b1040"])
def release(request):
    return request.param


@pytest.fixture
def site(request, release):
    with load(request, release, "sqlite", now=given(release)["due"] + 300) as loaded:
        yield loaded


@pytest.fixture
def shop(site, library, tmp_path):
    """The application after its upgrade, which has run today's migrations."""
    path = tmp_path / "application.sqlite3"
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(site.read(f"../application/{library}.sql"))
    with ExitStack() as stack:
        yield (DjangoShop if library == "django" else Shop)(sa.make_url(f"sqlite:///{path}"), stack)


@pytest.fixture
def client(site, release):
    site.deployment.api()
    with Client(site.deployment.api_url, given(release)["api_keys"]["portal"]) as made:
        yield made


def drain(shop, client):
    eventually(lambda: shop.drain(client, after=61) and not shop.pending(), "an empty outbox")


def test_the_pending_rows_take_effect_once(site, shop, client, library):
    aside = shop.reasons()
    drain(shop, client)
    assert shop.reasons() == aside
    site.start_worker()
    sent = [f"portal:{library}-{name}" for name in ("retried", "file", "run:email")]
    for id in sent:
        site.until_state(id, "sent")
        assert site.received()[id] == 1
    assert site.arrived(sent[0]).body.strip() == "Grüße ✓"
    assert site.arrived(sent[2]).recipient == f"{library}-new@example.com"
    for name in ("cast", "event"):
        site.until_state(f"portal:{library}-{name}", "routed")
    for name in ("later", "labelled", "off"):
        assert client.status(f"{library}-{name}").state == "cancelled"
    # Notify had accepted this row, but the relay had not got the response.
    assert f"portal:{library}-accepted" not in site.received()
    with pytest.raises(NotFound):
        client.person(f"{library}-leaver")


def test_rows_that_were_set_aside_are_listed_and_retried(site, shop, client, library, release):
    rows = [*shop.aside.list()]
    listed = [[e.key, e.kind, e.id, e.person, e.reason, e.error_type, e.error] for e in rows]
    assert listed == given(release)["set_aside"][library]
    keys = {each.id: each.key for each in rows}
    with pytest.raises(InvalidRequest, match="cancelled"):
        shop.aside.retry(keys[f"{library}-revoked"])
    shop.aside.retry(keys[f"{library}-exhausted"])
    drain(shop, client)
    site.start_worker()
    site.until_state(f"portal:{library}-exhausted", "sent")
