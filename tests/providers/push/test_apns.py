"""The profile apns against Node's HTTP/2 server, from threads and from the worker's greenlets."""

import gc
import json
import subprocess
import time
from datetime import timedelta
from functools import partial
from pathlib import Path
from time import monotonic
from uuid import uuid4

import pytest
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
)

from notify.providers.http import client as http
from notify.providers.http import tokens
from notify.providers.http.client import HttpClient
from notify.providers.http_provider import HttpProvider
from tests.support.looping import results, start
from tests.support.providers.peers import make_certificate
from tests.support.providers.push_errors import PUSH_ERRORS
from tests.support.providers.push_values import CONTENT, EC_KEY, NODE, NOW, apns_settings, push
from tests.support.providers.values import failure
from tests.support.waiting import eventually

EXPIRED = {"status": 403, "body": '{"reason": "ExpiredProviderToken"}'}


class Apple:
    def __init__(self, log, certificate):
        self.log, self.certificate = log, certificate
        port = eventually(lambda: self.lines()[:1], "Node listens", 60)[0]
        self.url = f"https://127.0.0.1:{port}"

    def lines(self):
        return self.log.read_text().split("\n")[:-1]

    def provider(self):
        settings = apns_settings(self.url, ca_file=str(self.certificate))
        return HttpProvider(settings, NOW.timestamp)

    def seen(self, *notifications):
        paths = {f"/3/device/{each.recipient.removeprefix('ios:')}" for each in notifications}
        requests = map(json.loads, self.lines()[1:])
        return [each for each in requests if each.get("headers", {}).get(":path") in paths]

    def sessions(self, *notifications):
        return {each["session"] for each in self.seen(*notifications)}


@pytest.fixture(scope="module")
def apple(tmp_path_factory):
    folder = tmp_path_factory.mktemp("apns")
    certificate, key = make_certificate(folder)
    public = load_pem_private_key(EC_KEY.encode(), None).public_key()
    (folder / "public").write_bytes(
        public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    )
    command = [NODE, Path(__file__).with_name("apns.js"), certificate, key, folder / "public"]
    # The server ends when its standard input is closed.
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log),
    ):
        yield Apple(folder / "log", certificate)


@pytest.fixture(params=["thread", "greenlet"])
def provider(request, apple, monkeypatch):
    if request.param == "greenlet":
        loop, send = request.getfixturevalue("loop"), HttpClient.send
        monkeypatch.setattr(HttpClient, "send", lambda *a: results(loop, partial(send, *a))[0])
    return apple.provider()


def to_new_device(*replies, **changes):
    return push(f"ios:{uuid4().hex * 2}", **{"data": {"reply": replies or None}} | changes)


def sent(provider, *replies):
    notification = to_new_device(*replies)
    assert provider.send(notification, deadline=60).code == "200"
    return notification


def test_the_request_is_what_apple_documents(apple, provider):
    notification = to_new_device(**CONTENT, priority="bulk", expires_at=NOW + timedelta(hours=1))
    assert len(provider.send(notification, deadline=60).provider_id) == 36

    (seen,) = apple.seen(notification)
    assert seen["jwt"] == {
        "header": {"alg": "ES256", "kid": "KEY1", "typ": "JWT"},
        "claims": {"iss": "TEAM1", "iat": NOW.timestamp()},
    }
    assert {name: value for name, value in seen["headers"].items() if "apns-" in name} == {
        "apns-topic": "com.example.shop",
        "apns-push-type": "alert",
        "apns-priority": "5",
        "apns-expiration": f"{NOW.timestamp() + 3600:.0f}",
        "apns-collapse-id": "order 7",
    }
    assert seen["payload"] == {
        "aps": {
            "alert": {"title": CONTENT["subject"], "body": CONTENT["body"]},
            "sound": "default",
        },
        "link": "shop://orders/7",
        **CONTENT["data"],
    }


@pytest.mark.parametrize("case", PUSH_ERRORS["apns"], ids=lambda case: f"{case.status}{case.body}")
def test_each_error_has_its_meaning(apple, case):
    notification = to_new_device({"status": case.status, "body": case.body})
    case.check(failure(apple.provider(), notification, 60))
    assert len(apple.seen(notification)) == case.requests


def test_requests_share_one_token_and_one_connection(apple, provider):
    seen = apple.seen(*(sent(provider) for _ in range(3)))
    assert len(seen) == 3
    assert len({(each["session"], each["headers"]["authorization"]) for each in seen}) == 1


def test_a_connection_outlives_the_usual_idle_time(apple, monkeypatch):
    monkeypatch.setattr(http, "MAX_IDLE", 1)
    provider = apple.provider()
    first, idle_since = sent(provider), monotonic()
    eventually(lambda: monotonic() > idle_since + 2.1, "the connection was idle for 2 s")
    assert len(apple.sessions(first, sent(provider))) == 1


def test_a_connection_that_is_never_idle_is_replaced_after_its_lifetime(apple, loop, monkeypatch):
    provider = apple.provider()
    (first,) = results(loop, partial(sent, provider))
    slow = to_new_device({"together": 2})
    (in_flight,) = start(loop, partial(provider.send, slow, deadline=60))
    eventually(lambda: apple.seen(slow), "the request is in flight")
    monkeypatch.setattr(http, "monotonic", lambda: time.monotonic() + 6 * 3600)
    (later,) = results(loop, partial(sent, provider, {"together": 2}))
    assert in_flight.result(60).code == "200"
    (old,) = apple.sessions(first, slow)
    assert apple.sessions(later) != {old}
    eventually(lambda: f'{{"closed":{old}}}' in apple.lines(), "the old connection is closed")


def test_a_workers_concurrent_requests_share_a_connection(apple, loop):
    provider = apple.provider()
    sends = [partial(sent, provider, {"together": 20}) for _ in range(20)]
    assert len(apple.sessions(*results(loop, partial(sent, provider)), *results(loop, *sends))) == 1


@pytest.mark.promise
def test_a_new_connection_carries_one_request_until_that_has_succeeded(apple, loop):
    provider = apple.provider()
    for _ in range(2):
        sends = [partial(sent, provider, {"after": 30}) for _ in range(80)]
        notifications = results(loop, *sends)
        assert (len(apple.seen(*notifications)), len(apple.sessions(*notifications))) == (80, 1)
        results(loop, partial(sent, provider, {"do": "goaway"}))


@pytest.mark.parametrize(("minutes", "renewed"), [(19, False), (45, False), (50, True)])
def test_the_token_is_renewed_after_50_minutes(apple, monkeypatch, minutes, renewed):
    provider = apple.provider()
    first = sent(provider)
    monkeypatch.setattr(tokens, "monotonic", lambda: monotonic() + minutes * 60)
    seen = apple.seen(first, sent(provider))
    assert len({each["headers"]["authorization"] for each in seen}) == 1 + renewed


def test_an_expired_token_is_replaced_at_most_once_in_20_minutes(apple, monkeypatch):
    provider = apple.provider()
    first = sent(provider)
    monkeypatch.setattr(tokens, "monotonic", lambda: monotonic() + 21 * 60)
    repeated, refused = sent(provider, EXPIRED, {}), to_new_device(EXPIRED)
    assert failure(provider, refused, 60).reason == "provider_denied"

    old, also_old, new, still_new = (
        each["headers"]["authorization"] for each in apple.seen(first, repeated, refused)
    )
    assert old == also_old != new == still_new


@pytest.mark.parametrize("is_first", [True, False])
def test_a_refused_stream_is_sent_again(apple, provider, is_first):
    if not is_first:
        sent(provider)
    assert len(apple.seen(sent(provider, {"do": "refuse"}, {}))) == 2


def test_a_stream_that_is_always_refused_counts_as_not_sent(provider):
    error = failure(provider, to_new_device({"do": "refuse"}), 60)
    assert (error.kind, error.detail) == ("temporary", "the server refused the HTTP/2 stream")


def test_a_stream_that_goaway_excludes_is_sent_on_a_new_connection(apple, provider):
    sent(provider)
    assert len(apple.sessions(sent(provider, {"do": "exclude"}, {}))) == 2


def test_after_goaway_the_next_request_opens_a_new_connection(apple, provider):
    both = sent(provider, {"do": "goaway"}), sent(provider)
    assert (len(apple.seen(*both)), len(apple.sessions(*both))) == (2, 2)


@pytest.mark.parametrize("before", [(), ({"do": "refuse"},)])
@pytest.mark.parametrize("action", ["cut", "reset"])
def test_a_request_without_a_response_is_unknown_and_not_repeated(apple, provider, action, before):
    sent(provider)
    notification = to_new_device(*before, {"do": action}, {})
    assert failure(provider, notification, 60).kind == "unknown"
    assert len(apple.seen(notification)) == len(before) + 1
    sent(provider)


def test_goaway_among_concurrent_requests_loses_and_repeats_none(apple, loop):
    provider = apple.provider()

    def send_three(number):
        return [sent(provider, {"do": "goaway"} if (number, n) == (4, 1) else {}) for n in range(3)]

    batches = results(loop, *(partial(send_three, number) for number in range(10)))
    assert len(apple.seen(*(each for batch in batches for each in batch))) == 30


def test_a_dropped_connection_is_closed_without_the_garbage_collector(apple, loop):
    provider = apple.provider()
    refused = to_new_device({"status": 400, "body": '{"reason": "IdleTimeout"}'})
    gc.disable()
    try:
        results(loop, partial(failure, provider, refused, 60))
        (session,) = apple.sessions(refused)
        eventually(lambda: f'{{"closed":{session}}}' in apple.lines(), "it is closed")
    finally:
        gc.enable()


def test_a_silent_connection_is_not_used_again(apple, provider):
    first = sent(provider)
    hanging = to_new_device({"do": "hang"})
    eventually(lambda: failure(provider, hanging, 0.5).reason == "deadline_passed", "it times out")
    assert len(apple.sessions(first, sent(provider))) == 2


def test_an_unrelated_key_leads_to_a_new_connection(apple, provider):
    refused = to_new_device({"status": 403, "body": '{"reason": "UnrelatedKeyIdInToken"}'})
    failure(provider, refused, 60)
    assert len(apple.sessions(refused, sent(provider))) == 2


def test_no_token_is_shown(apple):
    provider, token = apple.provider(), uuid4().hex * 2
    quoted = json.dumps({"reason": token, "path": f"/3/device/{token.upper()}", "end": token[20:]})
    notification = push(f"ios:{token}", data={"reply": [{"status": 418, "body": quoted}]})
    error = failure(provider, notification, 60)
    preview = provider.preview(push(f"ios:{token}"))
    assert token[20:40] not in f"{error} {error.code} {error.answer} {preview}".lower()
    assert "/3/device/***\n" in preview
