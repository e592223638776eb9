"""The profile web-push: npm's ``http_ece`` decrypts its messages, and Node verifies its tokens."""

import json
import os
import re
import subprocess
from base64 import urlsafe_b64encode
from datetime import timedelta
from pathlib import Path

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from notify import InvalidNotification
from notify.providers.http.signing_keys import load_jwk
from notify.providers.http_provider import HttpProvider
from notify.providers.push.web_push import public_key
from tests.support.providers.peers import OK, Peer, answering
from tests.support.providers.proxies import Proxying
from tests.support.providers.push_errors import PUSH_ERRORS
from tests.support.providers.push_values import (
    CONTENT,
    EC_KEY,
    MODULES,
    NODE,
    NOW,
    push,
    web_settings,
)
from tests.support.providers.values import LOOPBACK, failure
from tests.support.providers.vendor_api import Vendor

PATH = "/wpush/v2/gAAAAABk7Qx3Lm9ZrT5uVw2y"
BROWSER, AUTH = ec.generate_private_key(ec.SECP256R1()), os.urandom(16)


def text_of(value):
    return urlsafe_b64encode(value).decode().rstrip("=")


def address(url):
    point = BROWSER.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    return f"web:{url}{PATH}#{text_of(point)}.{text_of(AUTH)}"


def in_browser(seen):
    if not MODULES.is_dir() and not os.environ.get("CI"):
        pytest.skip("needs http_ece: run ops/setup --node")
    request = {
        "authorization": seen.headers["Authorization"],
        "body": text_of(seen.body),
        "privateKey": text_of(BROWSER.private_numbers().private_value.to_bytes(32)),
        "authSecret": text_of(AUTH),
    }
    output = subprocess.check_output(
        [NODE, Path(__file__).with_name("browser.js")],
        input=json.dumps(request).encode(),
        env={"NODE_PATH": str(MODULES)},
        timeout=120,
    )
    return json.loads(output)


@pytest.fixture
def service():
    vendor = Vendor()
    vendor.answers(201, "")
    with Peer(vendor.serve) as peer:
        vendor.url = peer.url.removesuffix("/hook")
        yield vendor


@pytest.fixture
def provider():
    return HttpProvider(web_settings(allow=LOOPBACK, schemes=["http"]), NOW.timestamp)


def test_the_browser_decrypts_the_message_and_the_service_verifies_the_sender(service, provider):
    expires_at = NOW + timedelta(minutes=10)
    notification = push(address(service.url), **CONTENT, priority="urgent", expires_at=expires_at)
    assert provider.send(notification, deadline=60).code == "201"

    (seen,) = service.seen
    assert (seen.method, seen.target) == ("POST", PATH)
    names = ("TTL", "Urgency", "Content-Encoding")
    assert [seen.headers[name] for name in names] == ["600", "high", "aes128gcm"]
    assert re.fullmatch(r"[A-Za-z0-9_-]{32}", seen.headers["Topic"])
    result = in_browser(seen)
    assert json.loads(result.pop("text")) == {
        "title": CONTENT["subject"],
        "body": CONTENT["body"],
        "link": CONTENT["link"],
        "data": CONTENT["data"],
        "tag": "order 7",
    }
    assert 3600 < result["claims"].pop("exp") - NOW.timestamp() < 86400
    assert result == {
        "valid": True,
        "k": public_key(EC_KEY),
        "claims": {"aud": service.url, "sub": "mailto:ops@example.com"},
    }


def test_the_largest_message_has_4096_bytes(service, provider):
    body = "x" * (3993 - len('{"body":""}'))
    provider.send(push(address(service.url), body=body), deadline=60)
    assert len(service.seen[0].body) == 4096
    assert json.loads(in_browser(service.seen[0])["text"]) == {"body": body}
    with pytest.raises(InvalidNotification, match="too large for push, by 1 byte;"):
        push(address(service.url), body=f"{body}x")


def test_each_message_has_its_own_salt_and_key_but_the_same_token(service, provider):
    for _ in range(2):
        provider.send(push(address(service.url)), deadline=60)
    first, second = service.seen
    assert first.body[:16] != second.body[:16]
    assert first.body[21:86] != second.body[21:86]
    assert first.headers["Authorization"] == second.headers["Authorization"]
    assert (first.headers["TTL"], first.headers["Topic"]) == ("2419200", None)


# The private number begins with zero bytes. So does x with 379, and y with 43.
@pytest.mark.parametrize("number", [379, 43])
def test_a_key_with_leading_zeros_signs(number):
    token = jwt.encode({"sub": "a"}, load_jwk(text_of(number.to_bytes(32)), "ES256"), "ES256")
    public = ec.derive_private_key(number, ec.SECP256R1()).public_key()
    assert min(public.public_numbers().x, public.public_numbers().y) < 256**31
    assert jwt.decode(token, public, ["ES256"]) == {"sub": "a"}


@pytest.mark.parametrize("case", PUSH_ERRORS["web-push"], ids=lambda case: case.status)
def test_each_error_has_its_meaning(service, provider, case):
    service.respond = lambda _: (case.status, case.headers, case.body)
    case.check(failure(provider, push(address(service.url)), 60))
    assert len(service.seen) == case.requests


@pytest.mark.parametrize(
    ("settings", "scheme"),
    [({}, "https"), ({"schemes": ["http"]}, "http"), ({"allow": LOOPBACK}, "http")],
)
def test_an_endpoint_needs_https_and_a_public_address(service, settings, scheme):
    port = int(service.url.rpartition(":")[2])
    guarded = HttpProvider(web_settings(ports=[port], **settings))
    error = failure(guarded, push(address(f"{scheme}://127.0.0.1:{port}")), 60)
    assert (error.kind, error.reason, service.seen) == ("permanent", "address_forbidden", [])


def test_neither_endpoint_nor_keys_are_shown(service, provider):
    notification = push(address(service.url))
    service.answers(400, f"bad {PATH} for {text_of(AUTH)}")
    error, preview = failure(provider, notification, 60), provider.preview(notification)
    assert error.answer == "bad *** for ***"
    assert preview.startswith(f"POST {service.url}/***\n")
    assert "Authorization: ***\n" in preview
    assert preview.endswith(json.dumps({"body": CONTENT["body"]}, separators=(",", ":")))


def test_a_proxy_gets_a_listed_push_service_by_name(server_tls, ca_file):
    with Peer(answering(OK), server_tls) as service, Peer(proxy := Proxying(service.port)) as peer:
        settings = web_settings(proxy=peer.url, proxy_hosts=["hooks.test"], ca_file=ca_file)
        HttpProvider(settings).send(push(address("https://hooks.test")), deadline=30)
    assert proxy.heard[0].startswith(b"CONNECT hooks.test:443 ")
