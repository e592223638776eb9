"""Opens the messages that Amazon SNS posts: checks topic and signature, and confirms subscriptions.

The only host that is contacted is that of SNS in the region of a configured topic. A message's own
URLs could lead anywhere: its signature can be checked only after the certificate is fetched.
"""

import re
from base64 import b64decode
from contextlib import suppress
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from notify.config import ProfileProvider, SmtpProvider
from notify.core.outcomes import DeliveryFailure
from notify.core.text.untrusted_json import read_json
from notify.errors import ForgedReceipt, Unavailable
from notify.providers.http.client import HttpClient, Request, Response

# SNS waits 15 seconds for our response, and a subscription needs two requests.
_TIMEOUT: Final = 6.0
_CERTIFICATE_PATH: Final = re.compile(r"/SimpleNotificationService-[0-9A-Za-z]{1,64}\.pem")
# In this order: docs.aws.amazon.com/sns/latest/dg/sns-verify-signature-of-message.html
_SIGNED_FIELDS: Final = (
    *("Message", "MessageId", "Subject", "SubscribeURL"),
    *("Timestamp", "Token", "TopicArn", "Type"),
)
_HASHES: Final = {"1": hashes.SHA1, "2": hashes.SHA256}


class _Endpoint(NamedTuple):
    """The SNS endpoint of one region, and how to reach it."""

    url: str
    proxy: str | None = None
    ca_file: str | None = None

    def get(self, target: str, problem: str) -> Response:
        """Raises ``Unavailable``, starting with ``problem``, if there is no response."""
        client = HttpClient(proxy=self.proxy, certificates=self.ca_file)
        try:
            return client.send(Request(method="GET", url=self.url + target), _TIMEOUT)
        except DeliveryFailure as failure:
            raise Unavailable(f"{problem}: {self.url}: {failure}") from None


def open_message(envelope: Any, provider: ProfileProvider | SmtpProvider, now: datetime) -> Any:
    """Returns the JSON event in an SNS message, or None if it has none.

    Raises ``ForgedReceipt``, or ``Unavailable`` if SNS cannot be reached.
    """
    fields = envelope if isinstance(envelope, dict) else {}
    fields = {name: value for name, value in fields.items() if isinstance(value, str)}
    topic = fields.get("TopicArn", "")
    if topic not in provider.receipts_topics:
        raise ForgedReceipt("topic")
    endpoint = _endpoint(topic, provider)
    _verify(fields, endpoint, now)
    if fields.get("Type") == "SubscriptionConfirmation":
        _confirm(topic, fields.get("Token", ""), endpoint)
    elif fields.get("Type") == "Notification":
        # SES tests a new topic with a plain sentence.
        with suppress(ValueError):
            return read_json(fields.get("Message", ""))
    return None


def _endpoint(topic: str, provider: ProfileProvider | SmtpProvider) -> _Endpoint:
    _, partition, _, region, *_ = topic.split(":")
    url = f"https://sns.{region}.amazonaws.com{'.cn' if partition == 'aws-cn' else ''}"
    if isinstance(provider, ProfileProvider):
        return _Endpoint(url, provider.proxy, provider.ca_file)
    return _Endpoint(url)


def _verify(fields: dict[str, str], endpoint: _Endpoint, now: datetime) -> None:
    """Raises ``ForgedReceipt`` unless Amazon has signed the fields."""
    url = fields.get("SigningCertURL", "")
    path = url.removeprefix(endpoint.url)
    algorithm = _HASHES.get(fields.get("SignatureVersion", ""))
    # A pattern for all of Amazon's hosts would not do: some of them serve its customers' files.
    if algorithm is None or path == url or not _CERTIFICATE_PATH.fullmatch(path):
        raise ForgedReceipt("signature")
    certificate = _certificate(endpoint, path)
    key = certificate.public_key()
    if not isinstance(key, rsa.RSAPublicKey) or now > certificate.not_valid_after_utc:
        raise ForgedReceipt("signature")
    text = "".join(f"{name}\n{fields[name]}\n" for name in _SIGNED_FIELDS if name in fields)
    try:
        signature = b64decode(fields.get("Signature", ""))
        key.verify(signature, text.encode(), padding.PKCS1v15(), algorithm())
    except (InvalidSignature, ValueError):
        raise ForgedReceipt("signature") from None


@lru_cache(32)
def _certificate(endpoint: _Endpoint, path: str) -> x509.Certificate:
    """Fetches a certificate once, since a new one gets a new name. Failures are not cached."""
    problem = "the certificate of SNS cannot be fetched"
    response = endpoint.get(path, problem)
    if response.status == 404:
        raise ForgedReceipt("signature")
    if response.status == 200:
        with suppress(ValueError):
            return x509.load_pem_x509_certificate(response.body)
    raise Unavailable(f"{problem}: {endpoint.url}: HTTP {response.status} without a certificate")


def _confirm(topic: str, token: str, endpoint: _Endpoint) -> None:
    problem = "the subscription is not confirmed"
    query = urlencode({"Action": "ConfirmSubscription", "TopicArn": topic, "Token": token})
    response = endpoint.get(f"/?{query}", problem)
    if response.status != 200:
        raise Unavailable(f"{problem}: {endpoint.url}: HTTP {response.status}")
