"""The request signatures that a profile can name, because it cannot express them as data. Pure.

A signer takes a complete request with the exact bytes of its body, and returns it signed. Requests
to a chat bot without a configured secret stay unsigned: the bot may be protected in another way.
"""

import hmac
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial, reduce
from hashlib import sha256
from typing import Final
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from notify.core.fields.devices import Device
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.text.exact_json import compact_json, parse_json
from notify.providers.http.client import Request


@dataclass(frozen=True, kw_only=True, slots=True)
class SigningContext:
    """A signer's inputs: the notification's id and recipient, the Unix time, and the provider's
    values and secrets by name."""

    id: str
    recipient: str = field(default="", repr=False)
    now: float
    keys: Mapping[str, str] = field(repr=False)


Signer = Callable[[Request, SigningContext], Request]


def dingtalk(request: Request, signing: SigningContext) -> Request:
    """Adds ``timestamp`` in milliseconds and ``sign`` to the query. The secret is the HMAC key."""
    secret = signing.keys.get("secret")
    if not secret:
        return request
    timestamp = str(int(signing.now * 1000))
    sign = b64encode(_hmac(secret.encode(), f"{timestamp}\n{secret}")).decode()
    separator = "&" if "?" in request.url else "?"
    pairs = urlencode({"timestamp": timestamp, "sign": sign})
    return replace(request, url=f"{request.url}{separator}{pairs}")


def feishu(request: Request, signing: SigningContext) -> Request:
    """Adds ``timestamp`` in seconds and ``sign`` to the body.

    Time and secret together are the HMAC key, and the signed message is empty.
    """
    secret = signing.keys.get("secret")
    if not secret:
        return request
    try:
        content = parse_json(request.body.decode())
    except ValueError:
        content = None
    if not isinstance(content, dict):
        raise PermanentFailure(Reason.INVALID, "data: must be an object to be signed")
    timestamp = str(int(signing.now))
    sign = b64encode(_hmac(f"{timestamp}\n{secret}".encode(), "")).decode()
    signed = {"timestamp": timestamp, "sign": sign, **content}
    body = compact_json(signed).encode()
    return replace(request, body=body)


def standard_webhooks(request: Request, signing: SigningContext) -> Request:
    """Adds the Standard Webhooks headers, signed with the current and the previous secret."""
    # The import is lazy, so that workers that do not sign this way save the library's memory.
    from notify.providers.webhooks.standard_webhooks import headers

    secrets = [signing.keys[name] for name in ("secret", "previous") if name in signing.keys]
    signed = headers(signing.id, int(signing.now), request.body, secrets)
    return replace(request, headers={**request.headers, **signed})


def web_push(request: Request, signing: SigningContext) -> Request:
    """Encrypts the body for the recipient's browser, with random keys, and adds a VAPID token."""
    # The import is lazy, for the same reason.
    from notify.providers.push.web_push import seal

    return seal(request, Device.parse(signing.recipient), signing.keys, signing.now)


def aliyun(request: Request, signing: SigningContext) -> Request:
    """Signs query and headers with Alibaba Cloud's signature V3 (ACS3-HMAC-SHA256)."""
    body_hash = sha256(request.body).hexdigest()
    nonce = sha256(f"{signing.id} {signing.now}".encode()).hexdigest()[:32]
    headers = {
        "x-acs-date": f"{datetime.fromtimestamp(signing.now, UTC):%Y-%m-%dT%H:%M:%SZ}",
        "x-acs-signature-nonce": nonce,
        **request.headers,
        "x-acs-content-sha256": body_hash,
    }
    parts = urlsplit(request.url)
    query = sorted(parse_qsl(parts.query, keep_blank_values=True))
    signed = {name.lower(): text for name, text in headers.items() if name.startswith("x-acs-")}
    names, canonical = _canonical(
        request.method,
        parts.path or "/",
        urlencode(query, quote_via=quote, safe=""),
        {"host": _host(request), **signed},
        body_hash,
    )
    text = f"ACS3-HMAC-SHA256\n{sha256(canonical.encode()).hexdigest()}"
    signature = _hmac(signing.keys["secret"].encode(), text).hex()
    login = f"Credential={signing.keys['key_id']},SignedHeaders={names},Signature={signature}"
    return replace(request, headers={**headers, "Authorization": f"ACS3-HMAC-SHA256 {login}"})


def aws(service: str, request: Request, signing: SigningContext) -> Request:
    """Signs with AWS Signature Version 4, for the service in the provider's region."""
    time = f"{datetime.fromtimestamp(signing.now, UTC):%Y%m%dT%H%M%SZ}"
    headers = {**request.headers, "X-Amz-Date": time}
    if token := signing.keys.get("session_token"):
        headers["X-Amz-Security-Token"] = token
    parts = urlsplit(request.url)
    # libcurl leaves the default port out of the Host header.
    host = _host(request).lower().removesuffix(":443" if parts.scheme == "https" else ":80")
    pairs = parse_qsl(parts.query, keep_blank_values=True)
    query = sorted((quote(name, safe=""), quote(text, safe="")) for name, text in pairs)
    names, canonical = _canonical(
        request.method,
        # AWS encodes the path a second time.
        quote(parts.path or "/"),
        "&".join(map("=".join, query)),
        {"host": host, **{name.lower(): " ".join(text.split()) for name, text in headers.items()}},
        sha256(request.body).hexdigest(),
    )
    steps = (time[:8], signing.keys["region"], service, "aws4_request")
    scope = "/".join(steps)
    text = f"AWS4-HMAC-SHA256\n{time}\n{scope}\n{sha256(canonical.encode()).hexdigest()}"
    signature = reduce(_hmac, (*steps, text), f"AWS4{signing.keys['secret']}".encode()).hex()
    login = f"Credential={signing.keys['key_id']}/{scope}, SignedHeaders={names}"
    headers["Authorization"] = f"AWS4-HMAC-SHA256 {login}, Signature={signature}"
    return replace(request, headers=headers)


def tencent(request: Request, signing: SigningContext) -> Request:
    """Signature v3 of Tencent Cloud (TC3-HMAC-SHA256), with a key for each day and service."""
    timestamp = str(int(signing.now))
    day = f"{datetime.fromtimestamp(signing.now, UTC):%Y-%m-%d}"
    host = _host(request)
    service = host.partition(".")[0]
    names, canonical = _canonical(
        request.method,
        "/",
        "",
        {
            "content-type": request.headers["Content-Type"],
            "host": host,
            "x-tc-action": request.headers["X-TC-Action"].lower(),
        },
        sha256(request.body).hexdigest(),
    )
    scope = f"{day}/{service}/tc3_request"
    text = f"TC3-HMAC-SHA256\n{timestamp}\n{scope}\n{sha256(canonical.encode()).hexdigest()}"
    key = f"TC3{signing.keys['secret']}".encode()
    for part in (day, service, "tc3_request"):
        key = _hmac(key, part)
    signature = _hmac(key, text).hex()
    login = f"Credential={signing.keys['key_id']}/{scope}, SignedHeaders={names}, "
    return replace(
        request,
        headers={
            **request.headers,
            "X-TC-Timestamp": timestamp,
            "Authorization": f"TC3-HMAC-SHA256 {login}Signature={signature}",
        },
    )


SIGNERS: Final[Mapping[str, Signer]] = {
    "aliyun": aliyun,
    "aws-ses": partial(aws, "ses"),
    "aws-sns": partial(aws, "sns"),
    "dingtalk": dingtalk,
    "feishu": feishu,
    "standard-webhooks": standard_webhooks,
    "tencent": tencent,
    "web-push": web_push,
}


def _canonical(
    method: str, path: str, query: str, headers: Mapping[str, str], body_hash: str
) -> tuple[str, str]:
    """Returns the names of the signed headers and the canonical request, as all clouds want it."""
    names = ";".join(sorted(headers))
    lines = "".join(f"{name}:{headers[name].strip()}\n" for name in sorted(headers))
    return names, f"{method}\n{path}\n{query}\n{lines}\n{names}\n{body_hash}"


def _host(request: Request) -> str:
    return urlsplit(request.url).netloc.rpartition("@")[2]


def _hmac(key: bytes, text: str) -> bytes:
    return hmac.digest(key, text.encode(), "sha256")
