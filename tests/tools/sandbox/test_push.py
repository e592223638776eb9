"""The sandbox refuses malformed push requests as the vendors would.

``tests/providers/push`` has the rest.
"""

import pytest
import requests

FCM, APNS = "fcm.test/v1/projects/p/messages:send", "apns.test/3/device/"
BEARER = {"Authorization": "Bearer token"}
APPLE = BEARER | {"apns-topic": "com.example.app"}
VAPID = {"Authorization": "vapid t=a, k=b", "TTL": "60", "Content-Encoding": "aes128gcm"}


@pytest.mark.parametrize(
    ("target", "headers", "body", "status", "says"),
    [
        (FCM, BEARER, '{"message": {"fid": "a"}}', 200, "projects/p/messages/"),
        (FCM, {}, '{"message": {"token": "a"}}', 401, "UNAUTHENTICATED"),
        (FCM, BEARER, '{"message": {"token": "a", "data": {"n": 1}}}', 400, "INVALID_ARGUMENT"),
        (FCM, BEARER, "[", 400, "INVALID_ARGUMENT"),
        (f"{APNS}ab", {}, "{}", 403, "MissingProviderToken"),
        (f"{APNS}ab", BEARER, "{}", 400, "MissingTopic"),
        (f"{APNS}xy", APPLE, "{}", 400, "BadDeviceToken"),
        (f"{APNS}ab", APPLE, " " * 4097, 413, "PayloadTooLarge"),
        ("web.test/a", VAPID, "for another browser", 201, ""),
        ("web.test/a", VAPID | BEARER, "", 401, ""),
        ("web.test/a", VAPID | {"TTL": "soon"}, "", 400, ""),
        ("web.test/a", VAPID | {"Content-Encoding": "aesgcm"}, "", 415, ""),
        ("web.test/a", VAPID, " " * 4097, 413, ""),
    ],
    ids=lambda value: str(value)[:16],
)
def test_a_request_gets_the_vendors_response(sandbox, target, headers, body, status, says):
    url = f"{sandbox.http_url}/push/{target}"
    response = requests.post(url, data=body, headers=headers, timeout=60)
    assert (response.status_code, says in response.text) == (status, True)
    assert [each.accepted for each in sandbox.received(target)] == [status < 300]
