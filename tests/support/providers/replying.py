"""Posts SMS replies to a site. Each vendor's own package makes or verifies the signature."""

import hmac
import json
from datetime import UTC, datetime
from uuid import uuid4

import requests

from notify.config.receipts import ReceiptScope
from tests.support.providers.receipt_signing import Telnyx, base64

SECRET, TELNYX = "k" * 44, Telnyx()
# These providers only take replies: no number in the tests is in their country.
VENDORS = """
[[providers]]
name = "twilio"
type = "profile"
profile = "twilio"
countries = ["+352"]
values = { account = "AC1", sender = "Notify" }
secrets.auth_token_file = "secret"
[[providers]]
name = "vonage"
type = "profile"
profile = "vonage"
countries = ["+352"]
values = { key = "k", sender = "Notify" }
secrets = { api_secret_file = "secret", signature_secret_file = "secret" }
[[providers]]
name = "telnyx"
type = "profile"
profile = "telnyx"
countries = ["+352"]
values = { sender = "+15550100" }
secrets = { api_key_file = "secret", public_key_file = "telnyx" }
[[providers]]
name = "plivo"
type = "profile"
profile = "plivo"
countries = ["+352"]
values = { auth_id = "MA1", sender = "Notify" }
secrets.auth_token_file = "secret"
"""


def url_of(site, provider, channel="sms", *notification):
    return site.settings.receipts.address(ReceiptScope(channel, provider, *notification)).url


def twilio(site, sender, text, secret=SECRET, **more):
    from twilio.request_validator import RequestValidator

    url = url_of(site, "twilio")
    form = {"MessageSid": uuid4().hex, "SmsStatus": "received", "From": sender, "Body": text} | more
    headers = {"X-Twilio-Signature": RequestValidator(secret).compute_signature(url, form)}
    return requests.post(url, data=form, headers=headers, timeout=30)


def vonage(site, sender, text, secret=SECRET, **more):
    from vonage_http_client import Auth

    fields = {"messageId": uuid4().hex, "msisdn": sender[1:], "text": text, "type": "text"} | more
    fields["message-timestamp"] = datetime.now(UTC).isoformat(" ")
    auth = Auth(api_key="k", signature_secret=secret, signature_method="sha256")
    fields["sig"] = auth.sign_params(fields)
    return requests.get(url_of(site, "vonage"), params=fields, timeout=30)


def telnyx(site, sender, text, **more):
    from telnyx.lib.webhook_verification import verify_webhook_signature
    from telnyx.types import MessagingInboundMessagePayload

    fields = {"id": uuid4().hex, "from": {"phone_number": sender}, "text": text} | more
    payload = MessagingInboundMessagePayload.model_validate(fields).to_dict(mode="json")
    body = json.dumps({"data": {"event_type": "message.received", "payload": payload}}).encode()
    headers = TELNYX.headers(body)
    verify_webhook_signature(body, headers, TELNYX.key)
    return requests.post(url_of(site, "telnyx"), body, headers=headers, timeout=30)


def plivo(site, sender, text, **more):
    from plivo.utils import validate_signature

    url, form = (
        url_of(site, "plivo"),
        {"MessageUUID": uuid4().hex, "From": sender[1:], "Text": text} | more,
    )
    signature = base64(hmac.digest(SECRET.encode(), f"{url}054".encode(), "sha256"))
    assert validate_signature(url, "054", signature, SECRET)
    headers = {"X-Plivo-Signature-V2": signature, "X-Plivo-Signature-V2-Nonce": "054"}
    return requests.post(url, data=form, headers=headers, timeout=30)
