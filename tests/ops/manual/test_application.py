"""An application that publishes as python.md says, and one contract for both its clients."""

import runpy
import shutil
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
import requests

from notify import Client, ConfigError, InvalidNotification, Notification, Unroutable, load_settings
from notify.config.load import ENVIRONMENT_KEYS
from notify.testing import FakeClient
from notify.testing.sandbox import Sandbox
from notify.worker.process import run_worker
from tests.support.deployment import Deployment, sms
from tests.support.loaded_modules import loaded
from tests.support.manual import ROOT, fenced
from tests.support.waiting import eventually

GUIDE, SECTION = ROOT / "ops" / "guides" / "python.md", "Without the HTTP API"
FILES = dict(fenced(GUIDE, "toml", SECTION) + fenced(GUIDE, "python", SECTION))
URL = "amqp://notify-publisher@127.0.0.1:5672/notify"
PHONE = "+491701234567"


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """A directory with the files of the guide."""
    shop = tmp_path / "shop"
    (shop / "secrets").mkdir(parents=True)
    (shop / "secrets/publisher-password").write_text("old\n")
    for name, text in FILES.items():
        (shop / name).write_text(text.replace("/etc/shop-notify", str(shop)))
    return shop


def check_the_contract(
    client: Client, delivered: Callable[[], list[str | None]], remove_queue: Callable[[], None]
) -> None:
    """``delivered`` returns the bodies that have reached ``PHONE``, in any order."""
    assert client.send(sms("one", id="one")) == "one"
    eventually(lambda: delivered() == ["one"], "the first text")
    # An id is delivered once, whatever its later content.
    assert [client.send(sms(body, id="one")) for body in ("one", "other")] == ["one", "one"]

    past = datetime.now(UTC) - timedelta(hours=1)
    invalid = {
        "body": sms("x" * 1000),
        "recipient": sms(recipient="+99912345678"),
        "id": sms(id="schedule:mine"),
        "expires_at": sms(created_at=past - timedelta(hours=1), expires_at=past),
    }
    for field, notification in invalid.items():
        with pytest.raises(InvalidNotification) as refused:
            client.send(notification)
        assert (refused.value.field, refused.value.id) == (field, notification.id)

    # Nothing is sent until the results are read, and an invalid one stops no other.
    client.send_many([sms("never read")])
    results = client.send_many([sms("x" * 1000, id="long"), sms("two", id="two")])
    errors = {each.id: each.error and type(each.error) for each in results}
    assert errors == {"long": InvalidNotification, "two": None}

    to = {"channel": "sms", "recipient": "+49 (0)170 1234567"}
    with pytest.raises(InvalidNotification, match=r"variables\.code"):
        client.send_template("code", {}, **to)
    # A closed client can be used again.
    client.close()
    client.send_template("code", {"code": "552104"}, **to)
    code = client.render("code", {"code": "552104"}, **to).body
    eventually(lambda: {"two", code} <= set(delivered()), "the last texts")

    remove_queue()
    with pytest.raises(Unroutable) as failed:
        client.send(sms(id="lost", priority="urgent"))
    (result,) = client.send_many([sms(id="lost", priority="urgent")])
    assert isinstance(result.error, Unroutable)
    assert failed.value.id == result.error.id == "lost"
    assert sorted(map(str, delivered())) == sorted(["one", "two", str(code)])


def test_the_fake_client_keeps_the_contract() -> None:
    with FakeClient(templates=ROOT / "config/templates") as client:
        check_the_contract(
            client,
            lambda: [each.body for each in client.sent if each.recipient == PHONE],
            lambda: client.fail_next(Unroutable(), Unroutable()),
        )


@pytest.mark.broker
@pytest.mark.redis
def test_five_lines_and_the_publishers_rights_suffice_and_keep_the_contract(
    shop: Path, deployment: Deployment, sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert len(FILES["notify.toml"].splitlines()) == 5
    deployment.worker()
    urgent = deployment.worker(priority="urgent")
    for name in ENVIRONMENT_KEYS:
        monkeypatch.delenv(name, raising=False)
    url = urlsplit(deployment.publisher_url())
    without_password = url.geturl().replace(f":{url.password}@", "@")
    (shop / "notify.toml").write_text(FILES["notify.toml"].replace(URL, without_password))
    (shop / "secrets/publisher-password").write_text(f"{url.password}\n")
    shutil.copytree(ROOT / "config/templates", shop / "templates")

    def delivered() -> list[str | None]:
        return [each.body for each in sandbox.received() if each.recipient == PHONE]

    def remove_queue() -> None:
        urgent.stop()
        api = f"{deployment.servers.management_url}/api/queues{url.path}"
        requests.delete(f"{api}/notify.sms.urgent", timeout=30).raise_for_status()

    with runpy.run_path(str(shop / "notifications.py"))["client"] as client:
        check_the_contract(client, delivered, remove_queue)
        monkeypatch.setitem(sys.modules, "notifications", SimpleNamespace(client=client))
        runpy.run_path(str(shop / "first.py"))
    deployment.until_sent("shop-1")


def test_a_channels_file_needs_no_provider_and_sets_the_limits(shop: Path) -> None:
    (shop / "notify.toml").write_text(FILES["notify.toml"].replace(', "email"', ""))
    (shop / "channels").mkdir()
    (shop / "channels/sms.toml").write_text("[texts]\nmax_segments = 1")
    client = FakeClient(load_settings(shop, {}))
    with pytest.raises(InvalidNotification, match="segments"):
        client.send(sms("x" * 200))
    with pytest.raises(InvalidNotification, match="email is not configured"):
        client.send(Notification(channel="email", recipient="a@example.com", subject="a", body="a"))


def test_no_worker_starts_with_an_applications_configuration(shop: Path) -> None:
    with pytest.raises(ConfigError, match=r"application\.channels"):
        run_worker(load_settings(shop, {}), "urgent")


def test_the_sample_test_passes(shop: Path) -> None:
    runpy.run_path(str(shop / "test_shop.py"))["test_a_retry_sends_one_text"]()


def test_the_fake_loads_nothing_of_the_services() -> None:
    found = loaded("from notify.testing import FakeClient\nFakeClient()")
    assert found & {"aiosmtpd", "celery", "click", "pycurl", "redis", "rich", "sqlalchemy"} == set()
