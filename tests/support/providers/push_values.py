"""Keys, providers and notifications that the tests of push share."""

import json
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

import playwright
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from pydantic import SecretStr

from notify import Notification
from notify.config import ProfileProvider
from notify.providers.push.web_push import new_key

MODULES = Path(__file__).parents[3] / ".venv" / "node" / "node_modules"

# Playwright's package contains Node, so its version is pinned with the Python packages.
NODE = Path(playwright.__file__).parent / "driver" / "node"
NOW = datetime(2027, 3, 1, 9, 0, tzinfo=UTC)
EC_KEY = new_key()
FCM_TOKEN = "dQw4w9WgXcQ:APA91b" + "Hk3_x-Z9" * 16
CONTENT = {
    "subject": "Versandt 📦",
    "body": "Ihr Paket 314159 ist unterwegs",
    "link": "shop://orders/7",
    "data": {"order": 7, "carrier": "DHL", "items": [{"gift": True}]},
    "collapse_key": "order 7",
}


def push(recipient, **changes):
    values = {"channel": "push", "recipient": recipient, "body": CONTENT["body"]}
    return Notification(**values | changes)


@cache
def rsa_key():
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def service_account(**changes):
    pem = rsa_key().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    return {
        "type": "service_account",
        "project_id": "shop",
        "private_key_id": "key-1",
        "private_key": pem,
        "client_email": "notify@shop.iam.gserviceaccount.com",
        "token_uri": "https://oauth2.googleapis.com/token",
    } | changes


def fcm_settings(url, **values):
    return ProfileProvider(
        type="profile",
        name="android",
        profile="fcm",
        values={"project": "shop", "api": url, "token_url": f"{url}/token"} | values,
        secrets={"service_account_file": SecretStr(json.dumps(service_account()))},
    )


def apns_settings(url, **changes):
    return ProfileProvider(
        type="profile",
        name="ios",
        profile="apns",
        values={"api": url, "topic": "com.example.shop", "team_id": "TEAM1", "key_id": "KEY1"},
        secrets={"key_file": SecretStr(EC_KEY)},
        **changes,
    )


def web_settings(**changes):
    return ProfileProvider(
        type="profile",
        name="web",
        profile="web-push",
        values={"contact": "mailto:ops@example.com"},
        secrets={"key_file": SecretStr(EC_KEY)},
        **changes,
    )
