"""From a vendor's request, or a bounce, to the queue of receipts."""

import hmac
import io
import json
import sys
from base64 import b64decode, b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs
from uuid import uuid4

import pytest
import requests
from pydantic import SecretStr

from notify.config import ProfileProvider, load_settings
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import DeliveryReceipt, decode_receipt
from notify.core.message import Envelope
from notify.local.servers import Servers
from notify.providers.http_provider import RequestComposer
from notify.stores.broker.topology import RECEIPTS
from notify.testing.sandbox import Sandbox, bounce
from tests.support.deployment import Deployment, sms
from tests.support.monitoring.scrapes import samples, value
from tests.support.ports import first_of, port_of
from tests.support.providers.values import mail
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PUBLIC = "https://notify.example.com/behind/a/proxy"
SECRETS = {"new": "n" * 32, "old": "o" * 32}
NOWHERE = "127.0.0.1:1"
DELIVERED = {"id": "g-1", "status": "delivered"}
ADDED = {
    "notify.toml": f"""
        [receipts]
        url = "{PUBLIC}"
        secret_file = "new"
        previous_secret_file = "old"
    """,
    "channels/sms.toml": """
        [[providers]]
        name = "twilio"
        type = "profile"
        profile = "twilio"
        values = { account = "AC1", sender = "Notify" }
        secrets.auth_token_file = "old"
        [[providers]]
        name = "vonage"
        type = "profile"
        profile = "vonage"
        values = { key = "k", sender = "Notify" }
        secrets.api_secret_file = "old"
        [[providers]]
        name = "cloud"
        type = "profile"
        profile = "aliyun"
        values = { key_id = "k", sign_name = "Notify", template = "SMS_1" }
        secrets.secret_file = "old"
    """,
    "channels/email.toml": """
        receipts = "dsn"
        [[providers]]
        name = "cloud"
        type = "smtp"
        host = "127.0.0.1"
        sender = "notify@example.com"
        receipts = "postmark"
    """,
}


@pytest.fixture(scope="module")
def site(servers: Servers, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """Its API has neither Redis nor an archive, and no archiver empties the queue."""
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        site = Deployment(
            directory=tmp_path_factory.mktemp("site"),
            sandbox=sandbox,
            servers=servers,
            vhost_url=vhost.url,
            prefix=f"t{uuid4().hex[:8]}",
            options={"metrics": first_of(20)},
        )
        config = Path(site.environ["NOTIFY_CONFIG"])
        (config / "secrets").mkdir(exist_ok=True)
        for name, text in (ADDED | {f"secrets/{n}": s for n, s in SECRETS.items()}).items():
            with (config / name).open("a") as file:
                file.write(text)
        site.settings = load_settings(environ=site.environ)
        with closing(site):
            with pytest.MonkeyPatch.context() as patch:
                patch.setitem(site.environ, "NOTIFY_REDIS_URL", f"redis://{NOWHERE}")
                patch.setitem(site.environ, "NOTIFY_ARCHIVE_URL", f"postgresql://n@{NOWHERE}/n")
                api = site.api_process = site.api()
            yield site
            assert url_of(site, "sms", "texts").rpartition("/")[2] not in api.text()


def behind_proxy(site: Deployment, url: str) -> str:
    assert url.startswith(PUBLIC)
    return url.strip().replace(PUBLIC, f"{site.api_url}/receipts")


def url_of(site: Deployment, *scope: str) -> str:
    address = site.settings.receipts.address(ReceiptScope(*scope))
    assert address and address.url
    return behind_proxy(site, address.url)


def post(url: str, **options: Any) -> requests.Response:
    return requests.post(url, timeout=30, **options)


def queued(site: Deployment) -> list[DeliveryReceipt]:
    """Empties the queue."""
    connection = connect(site.vhost_url, connect_timeout=10, read_timeout=10)
    try:
        channel = connection.channel()
        messages = iter(lambda: channel.basic_get(RECEIPTS, no_ack=True), None)
        return [decode_receipt(message.body) for message in messages]
    finally:
        drop(connection)


def counted(site: Deployment, name: str, **labels: str) -> float:
    found = samples(port_of(site.options["metrics"], "api"))
    return value(found, f"notify_receipt_{name}_total", **labels) or 0


def test_a_worker_gives_the_gateway_a_url_for_this_generation(site: Deployment) -> None:
    site.worker()
    text = sms(id="shop:7")
    site.publish_raw(Envelope(notification=text, generation=2, first_queued=text.created_at))
    site.until_sent(text.id)
    (request,) = (each for each in site.sandbox.received() if each.id == text.id)
    url = json.loads(b64decode(request.raw))["receipt_url"]
    assert post(behind_proxy(site, url), json=DELIVERED).status_code == 200
    (receipt,) = queued(site)
    assert (receipt.id, receipt.generation, receipt.state) == ("shop:7", 2, "delivered")


def test_a_changed_url_is_refused_without_a_word_and_counted(site: Deployment) -> None:
    url = url_of(site, "sms", "texts", "mine", "1")
    before = counted(site, "requests", provider="texts", result="wrong_secret")
    for forged in (
        url.replace("mine", "yours"),
        url.replace("generation=1", "generation=2"),
        url.replace("?", "?id=yours&"),
        url.replace("?", "%C3%A4%FF?"),
        url.partition("?")[0],
        url.replace("texts", "cloud"),
        url.replace("texts", "nobody"),
        url_of(site, "email", "mails", "mine", "1"),  # the token in a mail is for bounces only
    ):
        answer = post(forged, json=DELIVERED)
        assert (answer.status_code, answer.text) == (401, "")
    assert queued(site) == []
    assert counted(site, "requests", provider="texts", result="wrong_secret") == before + 5
    assert counted(site, "requests", provider="", result="wrong_secret") == 1


def test_a_url_of_the_previous_secret_still_works(site: Deployment) -> None:
    token = ReceiptScope("sms", "texts").token(SecretStr(SECRETS["old"]))
    assert post(f"{site.api_url}/receipts/texts/{token}", json=DELIVERED).status_code == 200
    assert [each.provider_id for each in queued(site)] == ["g-1"]


def test_twilio_signs_the_public_url(site: Deployment) -> None:
    twilio = site.settings.channel("sms").providers[1]
    assert isinstance(twilio, ProfileProvider)
    address = site.settings.receipts.address(ReceiptScope("sms", "twilio", "shop:8", "1"))
    request = RequestComposer(twilio).compose(sms(id="shop:8"), receipts_to=address)
    public, retries = parse_qs(request.body.decode())["StatusCallback"][0].split("#")
    assert "5xx" in retries
    url, form = behind_proxy(site, public), {"MessageStatus": "failed", "ErrorCode": "21610"}
    for signed, status in ((url, 403), (public, 200)):
        text = f"{signed}ErrorCode21610MessageStatusfailed"
        signature = b64encode(hmac.digest(SECRETS["old"].encode(), text.encode(), "sha1"))
        assert post(url, data=form, headers={"X-Twilio-Signature": signature}).status_code == status
    assert [(each.id, each.suppress) for each in queued(site)] == [("shop:8", True)]
    assert counted(site, "requests", provider="twilio", result="wrong_signature") == 1


def test_a_receipt_can_come_by_get(site: Deployment) -> None:
    query = {"id": "its own", "client-ref": "shop:9", "status": "delivered"}
    assert requests.get(url_of(site, "sms", "vonage"), query, timeout=30).status_code == 200
    assert [each.id for each in queued(site)] == ["shop:9"]


def test_providers_of_one_name_each_have_their_url_and_their_answer(site: Deployment) -> None:
    assert "--channel" in site.cli("providers", "receipts", "cloud").stderr
    texts, mails = (
        behind_proxy(site, site.cli("providers", "receipts", "cloud", "--channel", each).stdout)
        for each in ("sms", "email")
    )
    events = [{"out_id": "a", "success": True}, {"success": "?"}, {"out_id": "b", "success": "?"}]
    assert post(texts, json=events).json() == {"code": 0, "msg": "OK"}
    assert post(mails, json={"RecordType": "Delivery", "Metadata": {"notify-id": "c"}}).ok
    found = [(each.channel, each.id) for each in queued(site)]
    assert found == [("sms", "a"), ("sms", "b"), ("email", "c")]
    assert counted(site, "events", channel="sms", provider="cloud", state="unlisted") == 1
    assert counted(site, "events", channel="sms", provider="cloud", state="unidentified") == 1


def test_an_unreadable_reply_is_counted_and_logged_without_its_content(site: Deployment) -> None:
    def count(provider: str, cause: str) -> float:
        shown = samples(port_of(site.options["metrics"], "api"))
        return value(shown, "notify_unreadable_replies_total", provider=provider, why=cause) or 0

    for provider, cause, status, body in (
        ("vonage", "sender", 200, "msisdn=0170555&text=gout"),
        ("vonage", "text", 200, "msisdn=49170555&data=gout"),
        ("cloud", "format", 400, "<sms>gout</sms>"),
        ("twilio", "signature", 403, "From=49170555&Body=gout"),
    ):
        before = count(provider, cause)
        assert post(url_of(site, "sms", provider), data=body).status_code == status
        assert count(provider, cause) == before + 1
    eventually(lambda: "reply cannot be read" in site.api_process.text(), "the log line")
    assert "gout" not in site.api_process.text()
    assert queued(site) == []


def test_hostile_bodies_are_refused(site: Deployment) -> None:
    url = url_of(site, "sms", "texts")
    too_many = b"[" + b"{}," * 5000 + b"{}]"
    for body in (b"", b"\xff\xfe\x00", b"null", b"[1]", b"[" * 99_999, b"9" * 9999, too_many):
        assert post(url, data=body).status_code == 400, body[:20]
    assert post(url, data=iter([b" " * (3 * 2**20 + 1)])).status_code == 413
    assert post(url, data=b"[]".ljust(3 * 2**20)).status_code == 200
    assert post(url, data=b"[" + b"{}," * 300_000 + b"{}]").status_code == 413
    assert post(url, json=[]).status_code == 200
    assert queued(site) == []


def test_without_rabbitmq_the_vendor_is_asked_to_come_again(
    site: Deployment, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(site.environ, "NOTIFY_BROKER_URLS", f"amqp://a:b@{NOWHERE}/n")
    monkeypatch.setitem(site.environ, "NOTIFY_METRICS_FIRST_PORT", "0")
    monkeypatch.delitem(vars(site), "api_url")
    site.api()
    for events in ([DELIVERED], [DELIVERED, DELIVERED]):
        answer = post(url_of(site, "sms", "texts"), json=events)
        assert (answer.status_code, answer.headers["Retry-After"]) == (503, "5")


def test_a_mail_server_pipes_a_bounce(site: Deployment, monkeypatch: pytest.MonkeyPatch) -> None:
    def pipe(content: bytes) -> tuple[int, str]:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(content)))
        ran = site.cli("receipt", "mail")
        return ran.returncode, ran.stdout

    site.worker("email")
    site.send(mail(id="bill-1"))
    site.until_sent("bill-1")
    (report,) = (bounce(each) for each in site.sandbox.received() if each.id == "bill-1")
    assert pipe(report) == (0, "bill-1: undelivered: 5.1.1: there is no such mailbox\n")
    assert pipe(report.replace(b"bill-1", b"bill-2")) == (0, "ignored: its token is wrong\n")
    assert pipe(b"Subject: Away\n\n") == (0, "ignored: it is neither a bounce nor a complaint\n")
    assert [(each.id, each.suppress) for each in queued(site)] == [("bill-1", True)]
    for broker in (f"amqp://a:b@{NOWHERE}/n", "no URL"):
        monkeypatch.setitem(site.environ, "NOTIFY_BROKER_URLS", broker)
        assert pipe(report) == (75, "")


def test_concurrent_requests_get_their_own_answers_once_their_receipts_are_queued(
    site: Deployment,
) -> None:
    url = url_of(site, "sms", "texts")

    def report(number: int) -> int:
        event = DELIVERED | {"id": f"g-{number}", "padding": "x" * 5000 * (number % 2)}
        return post(url, data="{" if number % 5 == 0 else json.dumps(event)).status_code

    with ThreadPoolExecutor(16) as pool:
        assert [*pool.map(report, range(100))] == [400, 200, 200, 200, 200] * 20
    wanted = [f"g-{number}" for number in range(100) if number % 5]
    assert sorted(each.provider_id for each in queued(site)) == sorted(wanted)
