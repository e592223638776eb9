"""Messages of Amazon SNS count only with a listed topic and Amazon's signature.

The provider's proxy leads every connection to a loopback server, which stands in for SNS with a
certificate of our own.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any
from uuid import uuid4

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from notify.config import ProfileProvider
from notify.errors import ForgedReceipt, Unavailable
from notify.providers.receipts.reading import read_events
from notify.providers.receipts.signatures import VendorRequest
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.peers import Peer, make_certificate, server_side
from tests.support.providers.proxies import Proxying
from tests.support.providers.values import mail_settings
from tests.support.providers.vendor_api import Vendor, running_vendor

NOW = datetime(2026, 3, 2, tzinfo=UTC)
HOST = "sns.eu-west-1.amazonaws.com"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events"
EVENT = {"eventType": "Send", "mail": {"subject": "Größe"}}
# The fields and their order, as the SNS developer guide lists them for each type.
SIGNED = {
    "Notification": "Message MessageId Subject Timestamp TopicArn Type",
    "SubscriptionConfirmation": "Message MessageId SubscribeURL Timestamp Token TopicArn Type",
}


@cache
def private_key(owner: str) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 2048)


def signing_certificate() -> str:
    key, name = private_key("sns"), x509.Name.from_rfc4514_string("CN=sns.amazonaws.com")
    day = timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW - day, NOW + day)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


@dataclass
class Sns:
    server: Vendor
    proxy: Proxying
    provider: ProfileProvider
    path: str

    def message(self, signer: str = "sns", **changes: Any) -> dict[str, Any]:
        fields = {
            "Type": "Notification",
            "MessageId": "22b80b92",
            "TopicArn": TOPIC,
            "Message": json.dumps(EVENT, ensure_ascii=False),
            "Timestamp": "2026-03-02T00:00:00.000Z",
            "SignatureVersion": "2",
            "SigningCertURL": f"https://{HOST}{self.path}",
        } | changes
        names = (name for name in SIGNED[fields["Type"]].split() if fields.get(name))
        text = "".join(f"{name}\n{fields[name]}\n" for name in names).encode()
        digest = hashes.SHA1() if fields["SignatureVersion"] == "1" else hashes.SHA256()
        signature = private_key(signer).sign(text, padding.PKCS1v15(), digest)
        return fields | {"Signature": b64encode(signature).decode()}

    def post(self, message: Any, now: datetime = NOW) -> list[Any]:
        body = json.dumps(message).encode()
        request = VendorRequest(url="https://n.example/", headers={}, body=body, received_at=now)
        return read_events(request, self.provider, self.provider.receipt_spec)


@pytest.fixture(scope="module")
def tls_files(tmp_path_factory: pytest.TempPathFactory):
    return make_certificate(tmp_path_factory.mktemp("sns"), f"DNS:{HOST}")


@pytest.fixture
def sns(tls_files) -> Iterator[Sns]:
    with running_vendor(server_side(*tls_files)) as server:
        server.answers(200, signing_certificate())
        proxying = Proxying(int(server.url.rpartition(":")[2]))
        with Peer(proxying) as proxy:
            provider = settings_of(
                "ses-api",
                contract("ses-api"),
                receipts_topics=[TOPIC],
                proxy=f"http://127.0.0.1:{proxy.port}",
                ca_file=str(tls_files[0]),
            )
            yield Sns(server, proxying, provider, f"/SimpleNotificationService-{uuid4().hex}.pem")


def test_signed_messages_are_read_with_one_fetch_of_the_certificate(sns: Sns) -> None:
    for changes in ({}, {"SignatureVersion": "1"}, {"Subject": "Events"}, {"Subject": None}):
        assert sns.post(sns.message(**changes)) == [EVENT]
    assert sns.post(sns.message(Message="Successfully validated SNS topic.")) == []
    assert [each.target for each in sns.server.seen] == [sns.path]
    assert sns.proxy.heard[0].startswith(f"CONNECT {HOST}:443 ".encode())


@pytest.mark.essential
def test_a_wrong_signature_is_refused(sns: Sns) -> None:
    good = sns.message()
    changes = [{name: good[name] + " "} for name in ("Message", "MessageId", "Timestamp", "Type")]
    changes += [{"Signature": each} for each in (None, "", "ä", "=", 7)]
    changes += [{"SignatureVersion": each} for each in ("1", "3", 2, [])]
    changes += [{"Subject": "Added"}, {"Message": "\ud800"}]
    for message in (sns.message("stranger"), *(good | each for each in changes)):
        with pytest.raises(ForgedReceipt, match="signature"):
            sns.post(message)
    with pytest.raises(ForgedReceipt, match="signature"):
        sns.post(good, NOW + timedelta(days=2))


def test_only_the_topics_own_host_is_asked_for_a_certificate(sns: Sns) -> None:
    starts = (
        *("", f"http://{HOST}", "https://sns.test", f"https://{HOST}.test"),
        *(f"https://{HOST}@sns.test", f"https://{HOST}:8443", f"https://{HOST}/other"),
        f"https://{HOST}/?Action=Publish&x=",
    )
    for url in (None, f"https://{HOST}{sns.path}?x", *(start + sns.path for start in starts)):
        with pytest.raises(ForgedReceipt, match="signature"):
            sns.post(sns.message(SigningCertURL=url))
    for message in ([], *(sns.message(TopicArn=each) for each in (TOPIC + "2", [TOPIC], None))):
        with pytest.raises(ForgedReceipt, match="topic"):
            sns.post(message)
    assert sns.proxy.heard == []


def test_sns_is_asked_to_retry_while_its_certificate_cannot_be_fetched(sns: Sns) -> None:
    for status, error in ((503, Unavailable), (200, Unavailable), (404, ForgedReceipt)):
        sns.server.answers(status, "no certificate")
        with pytest.raises(error):
            sns.post(sns.message())
    sns.server.respond = lambda _: None
    with pytest.raises(Unavailable, match="cannot be fetched"):
        sns.post(sns.message())
    sns.server.answers(200, signing_certificate())
    assert sns.post(sns.message()) == [EVENT]


def test_a_signed_subscription_is_confirmed_at_amazon_wherever_it_points(sns: Sns) -> None:
    asked = {
        "Type": "SubscriptionConfirmation",
        "Token": "a&b",
        "SubscribeURL": "https://sns.test/",
    }
    with pytest.raises(ForgedReceipt, match="signature"):
        sns.post(sns.message("stranger", **asked))
    assert sns.post(sns.message(**asked)) == []
    confirmation = f"/?Action=ConfirmSubscription&TopicArn={TOPIC.replace(':', '%3A')}&Token=a%26b"
    assert [each.target for each in sns.server.seen] == [sns.path, confirmation]
    assert all(each.startswith(f"CONNECT {HOST}:443 ".encode()) for each in sns.proxy.heard)
    sns.server.answers(500, "")
    with pytest.raises(Unavailable, match="not confirmed"):
        sns.post(sns.message(**asked))


def test_a_mail_server_refuses_unsigned_messages_too() -> None:
    provider = mail_settings(25, receipts="ses", receipts_topics=[TOPIC])
    body = json.dumps({"Type": "Notification", "TopicArn": TOPIC, "Message": "{}"}).encode()
    request = VendorRequest(url="https://n.example/", headers={}, body=body, received_at=NOW)
    with pytest.raises(ForgedReceipt, match="signature"):
        read_events(request, provider, provider.receipt_spec)
