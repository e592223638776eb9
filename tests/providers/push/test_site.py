"""The shipped ``push.toml`` with a worker, the sandbox and the commands."""

import json
from contextlib import closing
from datetime import UTC, datetime
from uuid import uuid4

import pytest

from notify import Client, InvalidNotification
from notify.batches.replay_rules import ReplayEdits
from notify.core.directory.person import person_key
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.providers.push.web_push import public_key
from notify.stores import Stores
from notify.stores.directory.people import PersonUpdate
from notify.testing.sandbox import Answer, Sandbox, example_device
from tests.support.deployment import ROOT, Deployment
from tests.support.providers.push_values import CONTENT, EC_KEY, push, service_account
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SHIPPED = (ROOT / "config/channels/optional/push.toml").read_text()
ONLY_PUSH = dict.fromkeys(("sms", "email", "webhook"))
ONLY_PUSH["push"] = SHIPPED[SHIPPED.index("[[providers]]") :]
KINDS = ("android", "ios", "web")


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    directory, prefix = tmp_path_factory.mktemp("push"), f"t{uuid4().hex[:8]}"
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        options = {"providers": ONLY_PUSH, "deadline": "30s"}
        with closing(Deployment(directory, sandbox, servers, vhost.url, prefix, options)) as site:
            site.worker("push")
            site.archiver()
            yield site


def new_device(kind, **options):
    return example_device(kind, uuid4().hex, **options)


def token_of(address):
    return address.partition("#")[0][-40:]


@pytest.mark.essential
@pytest.mark.parametrize("kind", KINDS)
def test_a_notification_reaches_the_device(site, kind):
    notification = push(new_device(kind), **CONTENT)
    site.send(notification)
    site.until_sent(notification.id)
    (received,) = site.sandbox.received(notification.recipient)
    assert (received.channel, received.id) == ("push", notification.id)
    assert (received.subject, received.body) == (CONTENT["subject"], CONTENT["body"])


@pytest.mark.parametrize("kind", KINDS)
def test_a_dead_device_is_suppressed_and_its_token_is_never_shown(site, kind):
    address = new_device(kind, dead=True)
    first, second = push(address), push(address)
    site.send(first)
    assert site.until_settled(first.id).attempts[-1]["reason"] == "recipient_refused"
    with Stores(site.settings) as stores:
        eventually(lambda: stores.suppressions.get("push", address), "it is suppressed")
    site.send(second)
    assert site.until_settled(second.id).attempts[-1]["reason"] == "suppressed"
    assert len(site.sandbox.received(address)) == 1

    eventually(lambda: second.id in site.cli("dead", "list", "--json").stdout, "it is archived")
    eventually(lambda: first.id in site.cli("find", address, "--json").stdout, "it is found")
    commands = (
        ("status", first.id),
        ("status", first.id, "--json"),
        ("dead", "list"),
        ("dead", "show", first.id, "--json"),
        ("find", address, "--json"),
        ("suppression", "list", "--json"),
    )
    shown = [site.cli(*each).stdout for each in commands]
    assert all(shown)
    for text in (*shown, *(process.text() for process in site.processes)):
        assert token_of(address) not in text


@pytest.mark.parametrize(("year", "suppressed"), [(2017, False), (2117, True)])
def test_a_device_that_was_registered_after_apples_timestamp_stays(site, year, suppressed):
    address = new_device("ios")
    gone = {
        "reason": "Unregistered",
        "timestamp": int(datetime(year, 1, 1, tzinfo=UTC).timestamp() * 1000),
    }
    site.sandbox.script(address, Answer(status=410, body=json.dumps(gone)))
    with Stores(site.settings) as stores:
        stores.people.update(PersonUpdate(key=person_key(address), register=[address]), by="app")
        site.send(notification := push(address))
        assert site.until_settled(notification.id).attempts[-1]["reason"] == "recipient_refused"
        assert (stores.suppressions.get("push", address) is not None) == suppressed


def test_a_status_alone_does_not_suppress_a_phone(site):
    notification = push(new_device("ios"))
    site.sandbox.script(notification.recipient, Answer(status=410, body=""))
    site.send(notification)
    site.until_sent(notification.id)
    assert [each.answered for each in site.sandbox.received(notification.recipient)] == [
        "410",
        "200",
    ]


def test_an_unknown_outcome_is_not_sent_again(site):
    notification = push(new_device("android"))
    site.sandbox.script(notification.recipient, Answer(reset="after"))
    site.send(notification)
    assert site.until_settled(notification.id).state == "unknown"
    assert len(site.sandbox.received(notification.recipient)) == 1


def test_a_browser_that_asks_for_a_pause_holds_up_no_other(site):
    busy, other = push(new_device("web")), push(new_device("web"))
    site.sandbox.script(busy.recipient, then=Answer(status=429, retry_after="3600"))
    site.send(busy)
    held = '"receiver": "https://push.notify.invalid/***"'
    eventually(lambda: held in site.processes[0].text().replace('":"', '": "'), "it is held")
    site.send(other)
    site.until_sent(other.id)
    assert token_of(busy.recipient) not in site.processes[0].text()


def test_erasing_a_device_removes_its_dead_letters(site):
    notification = push(new_device("web", dead=True), **CONTENT)
    site.send(notification)

    def revealed():
        return site.cli("dead", "show", notification.id, "--reveal").stdout

    eventually(lambda: CONTENT["link"] in revealed(), "it is archived")
    ran = site.cli("privacy", "erase", notification.recipient, "--yes")
    assert ran.returncode in (0, 5), ran.stderr
    assert CONTENT["link"] not in revealed()
    listed = site.cli("suppression", "list", "--reveal", "--json").stdout
    assert token_of(notification.recipient) not in revealed() + listed


def test_a_corrected_body_leaves_the_data_alone(site):
    notification = push(new_device("ios"), **CONTENT)
    edited = ReplayEdits(body="Corrected").apply(notification, site.settings, datetime.now(UTC))
    assert (edited.body, edited.data) == ("Corrected", CONTENT["data"])


@pytest.mark.parametrize(
    ("address", "problem"),
    [
        (f"phone:{'a' * 64}", "must begin with a provider's name: android:, ios:, web:"),
        (f"web:{'a' * 64}", "must have the form web:ENDPOINT#P256DH.AUTH"),
        (example_device("web").replace("web:", "ios:"), "must have the form ios:TOKEN"),
        (example_device("web").replace("push.notify", "shop.Callback"), "reserved for callbacks"),
    ],
    ids=["unknown", "token", "endpoint", "callback"],
)
def test_an_address_must_fit_its_provider(site, address, problem):
    with Client(site.settings) as client, pytest.raises(InvalidNotification, match=problem):
        client.send(push(address))


def test_a_preview_shows_what_the_browser_gets(site):
    ran = site.cli("send", "push", new_device("web"), "--body", "Hi", "--link", "/7", "--preview")
    assert json.loads(ran.stdout) == {"body": "Hi", "link": "/7"}


def test_a_provider_can_be_tested_directly(site):
    address = new_device("ios")
    ran = site.cli("providers", "test", "ios", "--to", address, "--data", '{"a": 1}', "--yes")
    assert (ran.returncode, len(site.sandbox.received(address))) == (0, 1)
    assert token_of(address) not in ran.stdout
    assert (
        "--to: must begin with web:" in site.cli("providers", "test", "web", "--to", address).stderr
    )


def test_a_vapid_key_is_created_once(site, tmp_path):
    path = tmp_path / "vapid.pem"
    created = json.loads(site.cli("providers", "vapid-key", str(path), "--json").stdout)
    assert created == {"public_key": public_key(path.read_text()), "created": True}
    assert path.stat().st_mode & 0o777 == 0o600
    assert site.cli("providers", "vapid-key", str(path)).stdout == f"{created['public_key']}\n"

    path.write_text("notes")
    assert "must hold a P-256 private key" in site.cli("providers", "vapid-key", str(path)).stderr
    assert path.read_text() == "notes"


def test_a_vapid_key_of_another_library_can_be_kept():
    """The Web Push libraries store a private key as 32 bytes in base64url."""
    assert public_key("yfWPiYE-n46HLnH0KqZOF1fJJU3MYrct3AELtAQ-oRw\n") == (
        "BP4z9KsN6nGRTbVYI_c7VJSPQTBtkgcy27mlmlMoZIIgDll6e3vCYLocInmYWAmS6TlzAC8wEqKK6PBru3jl7A8"
    )


@pytest.mark.parametrize(
    ("file", "content", "problem"),
    [
        ("apns-key.p8", EC_KEY, ""),
        ("apns-key.p8", "oops", "ios: secrets.key_file: must hold a P-256 private key"),
        ("vapid-key.pem", "oops", "web: secrets.key_file: must hold a P-256 private key"),
        ("fcm-service-account.json", EC_KEY, "must be a JSON key file with the fields"),
        ("fcm-service-account.json", {"private_key": EC_KEY}, "must hold an RSA private key"),
    ],
    ids=["valid", "apns", "vapid", "not JSON", "not RSA"],
)
def test_config_check_reads_the_keys(site, tmp_path, monkeypatch, file, content, problem):
    files = {"apns-key.p8": EC_KEY, "vapid-key.pem": EC_KEY, "fcm-service-account.json": {}}
    live = SHIPPED.replace("# secrets", "secrets").replace("\nsandbox", "\n# sandbox")
    for name in ("secrets", "channels"):
        (tmp_path / name).mkdir()
    (tmp_path / "notify.toml").touch()
    (tmp_path / "channels/push.toml").write_text(live)
    for name, value in (files | {file: content}).items():
        text = value if isinstance(value, str) else json.dumps(service_account(**value))
        (tmp_path / "secrets" / name).write_text(text)
    monkeypatch.setitem(site.environ, "NOTIFY_CONFIG", str(tmp_path))

    ran = site.cli("config", "check")
    assert (ran.returncode != 0, problem in ran.stderr) == (bool(problem), True), ran.stderr
    assert EC_KEY.splitlines()[1] not in ran.stderr

    (tmp_path / "channels/push.toml").write_text(live.replace("\nsecrets", "\n# secrets"))
    assert "is required by the profile" in site.cli("config", "check").stderr


def test_a_heartbeat_passes_the_queue_and_reaches_no_service(site):
    envelope = heartbeat("push", "normal", datetime.now(UTC), 3600)
    site.publish_raw(envelope)
    site.until_sent(envelope.notification.id)
    assert site.sandbox.received(envelope.notification.recipient) == []


def test_a_paused_provider_holds_up_only_its_own_devices(deploy):
    site = deploy(providers=ONLY_PUSH)
    waiting, other = push(new_device("ios")), push(new_device("android"))
    site.cli("providers", "disable", "push", "ios")
    site.send(waiting, other)
    site.worker("push")
    site.until_sent(other.id)
    assert site.sandbox.received(waiting.recipient) == []
