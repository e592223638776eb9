"""The profile fcm, compared with the requests and errors of Google's ``firebase-admin``."""

import json
from datetime import timedelta
from urllib.parse import parse_qsl
from uuid import uuid4

import jwt
import pytest

from notify.providers.http_provider import HttpProvider
from tests.support.providers.peers import Peer
from tests.support.providers.push_errors import PUSH_ERRORS
from tests.support.providers.push_values import (
    CONTENT,
    FCM_TOKEN,
    NOW,
    fcm_settings,
    push,
    rsa_key,
    service_account,
)
from tests.support.providers.values import failure
from tests.support.providers.vendor_api import Vendor

NAME = "projects/a-project-with-a-long-name/messages/0:1500415314455276%31bd1c9631bd1c96"
ADDRESS = f"android:{FCM_TOKEN}"


class Google(Vendor):
    """Issues a new access token each time, and gives ``replies`` in turn, repeating the last."""

    def __init__(self):
        super().__init__(respond=self.reply)
        self.replies = [(200, {}, json.dumps({"name": NAME}))]

    def reply(self, seen):
        if seen.target == "/token":
            token = {"access_token": f"ya29.{len(self.logins)}", "expires_in": 3599}
            return 200, {"Content-Type": "application/json"}, json.dumps(token)
        return self.replies[min(len(self.messages), len(self.replies)) - 1]

    @property
    def logins(self):
        return [dict(parse_qsl(s.body.decode())) for s in self.seen if s.target == "/token"]

    @property
    def messages(self):
        return [each for each in self.seen if each.target != "/token"]

    def ours(self, **values):
        return HttpProvider(fcm_settings(self.url, **values), NOW.timestamp)


@pytest.fixture
def google():
    vendor = Google()
    with Peer(vendor.serve) as peer:
        vendor.url = peer.url.removesuffix("/hook")
        yield vendor


@pytest.fixture
def sdk_send(google, monkeypatch):
    """Sends a message with the SDK, to the same server."""
    import firebase_admin
    from firebase_admin import credentials, messaging

    url = f"{google.url}/v1/projects/{{0}}/messages:send"
    monkeypatch.setattr(messaging._MessagingService, "FCM_URL", url)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    account = credentials.Certificate(service_account(token_uri=f"{google.url}/token"))
    app = firebase_admin.initialize_app(account, name=uuid4().hex)
    yield lambda **fields: messaging.send(messaging.Message(**fields), app=app)
    firebase_admin.delete_app(app)


def read_assertion(login):
    header = jwt.get_unverified_header(login["assertion"])
    options = {"verify_iat": False, "verify_exp": False, "verify_aud": False}
    claims = jwt.decode(login["assertion"], rsa_key().public_key(), ["RS256"], options=options)
    lifetime, scopes = claims.pop("exp") - claims.pop("iat"), claims.pop("scope").split()
    return (login["grant_type"], header, claims, lifetime), set(scopes)


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("target", ["token", "fid"])
def test_the_requests_are_those_of_the_sdk(google, sdk_send, target):
    from firebase_admin import messaging

    notification = push(ADDRESS, **CONTENT, expires_at=NOW + timedelta(hours=1))
    receipt = google.ours(target=target).send(notification, deadline=60)
    topic = google.messages[0].json["message"]["webpush"]["headers"]["Topic"]
    sdk_send(
        **{target: FCM_TOKEN},
        notification=messaging.Notification(CONTENT["subject"], CONTENT["body"]),
        data={"order": "7", "carrier": "DHL", "items": '[{"gift":true}]', "link": CONTENT["link"]},
        android=messaging.AndroidConfig(
            collapse_key="order 7",
            priority="high",
            ttl=timedelta(hours=1),
            notification=messaging.AndroidNotification(tag="order 7"),
        ),
        apns=messaging.APNSConfig(
            headers={
                "apns-expiration": f"{NOW.timestamp() + 3600:.0f}",
                "apns-collapse-id": "order 7",
                "apns-priority": "10",
            },
            payload=messaging.APNSPayload(messaging.Aps(sound="default")),
        ),
        webpush=messaging.WebpushConfig(
            headers={"TTL": "3600", "Topic": topic, "Urgency": "normal"}
        ),
    )

    ours, theirs = google.messages
    assert (ours.method, ours.target, ours.json) == (theirs.method, theirs.target, theirs.json)
    assert [each.headers["Authorization"] for each in google.messages] == [
        "Bearer ya29.1",
        "Bearer ya29.2",
    ]
    (our_login, our_scopes), (their_login, _) = map(read_assertion, google.logins)
    assert our_login == their_login
    assert our_scopes == {"https://www.googleapis.com/auth/firebase.messaging"}
    assert receipt.provider_id == "0:1500415314455276%31bd1c9631bd1c96"


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize(
    "case",
    # The SDK itself repeats requests after the other statuses.
    [each for each in PUSH_ERRORS["fcm"] if each.status in (400, 403, 404, 410)],
    ids=lambda case: case.expect,
)
def test_the_sdk_agrees_on_which_tokens_are_dead(google, sdk_send, case):
    from firebase_admin import exceptions, messaging

    google.replies = [(case.status, case.headers, case.body)]
    with pytest.raises(exceptions.FirebaseError) as raised:
        sdk_send(token=FCM_TOKEN)
    assert isinstance(raised.value, messaging.UnregisteredError) == ("suppress" in case.expect)


@pytest.mark.parametrize("case", PUSH_ERRORS["fcm"], ids=lambda case: case.expect)
def test_each_error_has_its_meaning(google, case):
    google.replies = [(case.status, case.headers, case.body)]
    case.check(failure(google.ours(), push(ADDRESS), 60))
    assert len(google.messages) == case.requests


@pytest.mark.parametrize("expires_at", [None, NOW + timedelta(days=90)])
def test_a_plain_message_has_no_empty_fields_and_lives_for_28_days(google, expires_at):
    google.ours().send(push(ADDRESS, priority="bulk", expires_at=expires_at), deadline=60)
    assert google.messages[0].json["message"] == {
        "token": FCM_TOKEN,
        "notification": {"body": CONTENT["body"]},
        "android": {"priority": "normal", "ttl": "2419200s"},
        "apns": {
            "headers": {
                "apns-expiration": f"{NOW.timestamp() + 2419200:.0f}",
                "apns-priority": "5",
            },
            "payload": {"aps": {"sound": "default"}},
        },
        "webpush": {"headers": {"TTL": "2419200", "Urgency": "low"}},
    }


def test_the_access_token_is_kept_until_it_is_refused(google):
    accepted = google.replies[0]
    google.replies = [accepted, accepted, (401, {}, ""), accepted]
    provider = google.ours()
    for _ in range(3):
        provider.send(push(ADDRESS), deadline=60)
    assert [each.headers["Authorization"][-1] for each in google.messages] == ["1", "1", "1", "2"]


def test_no_token_is_shown(google):
    quoted = f"{FCM_TOKEN} or {FCM_TOKEN[30:70]} with ya29.1 is not a valid registration token"
    google.replies = [(400, {}, json.dumps({"error": {"message": quoted}}))]
    provider = google.ours()
    error = failure(provider, push(ADDRESS), 60)
    assert "*** or *** with *** is not a valid registration token" in error.answer
    assert '"token":"***"' in provider.preview(push(ADDRESS))
