"""The vendors' sample receipts, and a configuration that accepts them."""

import tomllib
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr

from notify.config import AttachmentSettings, Settings, SmtpProvider
from notify.config.profiles import ReceiptSpec
from notify.config.receipts import ReceiptScope
from notify.providers.email.message import MailComposer
from notify.providers.receipts.signatures import VendorRequest
from tests.support.configs import EMAIL, load
from tests.support.providers.values import mail

NOW = datetime(2026, 3, 2, tzinfo=UTC)
KEY = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
TOPIC = "arn:aws:sns:eu-west-1:123456789012:events"
MAIN = '[receipts]\nurl = "https://n.example/receipts/"\nsecret_file = "key"\n'
GATEWAYS = {
    "generic-http": 'values.url = "http://127.0.0.1/"',
    "twilio": 'values = {account = "AC1", sender = "N"}\nsecrets.auth_token_file = "key"',
    "vonage": 'values = {key = "k", sender = "N"}\nsecrets.api_secret_file = "key"',
    "aliyun": 'values = {key_id="k", sign_name="N", template="T"}\nsecrets.secret_file = "key"',
    "tencent": 'values = {key_id = "k", app = "1", template = "T"}\nsecrets.secret_file = "key"',
    "infobip": 'values = {api = "http://127.0.0.1", sender = "N"}\nsecrets.api_key_file = "key"',
    "plivo": 'values = {auth_id = "MA1", sender = "N"}\nsecrets.auth_token_file = "key"',
    "telnyx": 'values.sender = "N"\nsecrets.api_key_file = "key"',
    "kannel": 'values = {api = "http://127.0.0.1", username = "u"}\nsecrets.password_file = "key"',
    "whatsapp": 'values = {phone_number_id = "1", language = "de"}\nsecrets.token_file = "key"',
}
# These read their receipts like the profiles whatsapp and twilio, and are tested by those samples.
WHATSAPP = {"whatsapp-cloud": GATEWAYS["whatsapp"], "twilio-whatsapp": GATEWAYS["twilio"]}
# The other email APIs are tested by the samples of their mail servers.
EMAIL_APIS = {"sendgrid-api": 'values.sender = "n@example.com"\nsecrets.api_key_file = "key"'}
PUBLIC_KEY = SecretStr(
    "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEMOjsDkU74n6x2uLDfMKRUpSyfjIG"
    "6vGlBVZIM7lwhJMX8aWkuj4h3KEHqoS5aKu9yibXxF3T5jYgUJ6N5hm8cQ=="
)
MAIL_SERVERS = {
    "ses": f'receipts_topics = ["{TOPIC}"]',
    "mailgun": 'receipts_secret_file = "key"',
    "resend": 'receipts_secret_file = "key"',
    "sendgrid": 'receipts_secret_file = "public"',
    "postmark": "",
    "dsn": "",
}
EXAMPLES = {
    path.stem: tomllib.loads(path.read_text(encoding="utf-8"))["events"]
    for path in sorted(Path(__file__).parents[2].glob("providers/receipts/samples/*.toml"))
}


def with_secrets(root: Path) -> Path:
    for folder in ("secrets", "providers"):
        (root / folder).mkdir()
    (root / "secrets/key").write_text(KEY)
    (root / "secrets/public").write_text(PUBLIC_KEY.get_secret_value())
    (root / "secrets/short").write_text("secret")
    return root


@pytest.fixture(scope="module")
def settings(tmp_path_factory: pytest.TempPathFactory) -> Settings:
    """Each shipped profile with receipts has a provider of its name."""
    texts, chats, mails = (
        "".join(
            f'[[providers]]\nname = "{name}"\ntype = "profile"\nprofile = "{name}"\n{keys}\n'
            for name, keys in profiles.items()
        )
        for profiles in (GATEWAYS, WHATSAPP, EMAIL_APIS)
    )
    mails += "".join(
        f'{EMAIL.replace("mails", name)}receipts = "{name}"\n{keys}\n'
        for name, keys in MAIL_SERVERS.items()
    )
    files = {"notify.toml": MAIN, "channels/sms.toml": texts, "channels/email.toml": mails}
    files["channels/whatsapp.toml"] = chats
    return load(with_secrets(tmp_path_factory.mktemp("config")), files)


def provider_named(settings: Settings, name: str) -> tuple[ReceiptScope, Any]:
    channel = "sms" if name in GATEWAYS else "whatsapp" if name in WHATSAPP else "email"
    scope = ReceiptScope(channel, name)
    providers = settings.channel(scope.channel).providers
    return scope, next(each for each in providers if each.name == name)


def posted(body: str, url: str = "https://n.example/", **headers: str) -> VendorRequest:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return VendorRequest(url=url, headers=named, body=body.encode(), received_at=NOW)


def content_of(example: dict[str, Any], spec: ReceiptSpec) -> Any:
    """Decodes an example, which has a body or a query."""
    request = posted(example.get("body", ""), f"https://n.example/?{example.get('query', '')}")
    return request.content(spec.format)


def written(settings: Settings, name: str, id: str = "shop:7") -> bytes:
    provider: SmtpProvider = provider_named(settings, name)[1]
    address = settings.receipts.address(ReceiptScope("email", name, id, "2"))
    composer = MailComposer(provider, AttachmentSettings())
    notification = mail(id=id, recipient="ada@example.com")
    assert provider.receipts
    assert address
    headers = provider.receipts.headers_for(id, address)
    return composer.compose(notification, NOW, extra_headers=headers).content
