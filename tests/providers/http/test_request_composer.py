"""What a profile makes of a notification: each placeholder once, and encoded for its place."""

import json
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import SecretStr

from notify.config.profiles import PLACEHOLDERS, Profile
from notify.config.providers import ProfileProvider
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason
from notify.core.text.exact_json import parse_json
from notify.errors import ConfigError
from notify.providers.http.client import Request
from notify.providers.http.placeholders import add_query, fill_url
from notify.providers.http_provider import RequestComposer
from tests.providers.http.profiles import URL, profile
from tests.support.providers.contracts import composer_of, described
from tests.support.providers.values import PHONE, hook, kind, sms

NOW = datetime(2027, 1, 1, tzinfo=UTC)
TEXTS = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), min_size=1)


def composed(ours: Profile, notification: Notification, **changes: Any) -> Request:
    values: dict[str, Any] = {"type": "profile", "name": "ours", "profile": ours}
    composer = RequestComposer(ProfileProvider(**values | changes), clock=NOW.timestamp)
    return composer.compose(notification)


def sent(ours: Profile, notification: Notification, **changes: Any) -> Any:
    return json.loads(composed(ours, notification, **changes).body)


def test_a_json_value_becomes_what_its_placeholder_stands_for() -> None:
    template = {
        "texts": ["{body}", "{id}: {priority}", "{subject}"],
        "priority": "{priority}",
        "data": "{data}",
        "left out": "{subject}",
        "empty": "<{subject}>",
        "as text": "data={data}",
        "other": [1, True, 2.5, "{}", "{ id }"],
        "{id}": "{digits}",
    }
    ours = profile(request={"url": URL, "json": template}, priorities={"normal": 5})
    body = '{id} "quoted" \\1 {body}'
    notification = hook("https://example.com/", id="n-1", body=body, data={"order": [1, None, "x"]})
    assert sent(ours, notification) == {
        "texts": [body, "n-1: 5"],
        "priority": 5,
        "data": {"order": [1, None, "x"]},
        "empty": "<>",
        "as text": 'data={"order":[1,null,"x"]}',
        "other": [1, True, 2.5, "{}", "{ id }"],
        "n-1": "https://example.com/",
    }


@given(TEXTS)
def test_any_text_survives_every_place(text: str) -> None:
    request = {
        "url": "https://example.com/texts/{body}/send",
        "query": {"t": "{body}"},
        "json": {"a": "<{body}>"},
    }
    notification = sms(body=text)
    if text in (".", ".."):
        with pytest.raises(PermanentFailure, match="invalid: the URL cannot carry"):
            composed(profile(request=request), notification)
        return
    made = composed(profile(request=request), notification)
    assert json.loads(made.body) == {"a": f"<{text}>"}
    parts = urlsplit(made.url)
    assert parse_qs(parts.query, keep_blank_values=True) == {"t": [text]}
    assert [unquote(part) for part in parts.path.split("/")] == ["", "texts", text, "send"]


def test_a_url_begins_with_a_url_and_goes_on_encoded() -> None:
    filling = {"recipient": "https://example.com/a%20b?c=d", "value.api": "https://api.example/v1"}
    assert fill_url("{recipient}", filling) == "https://example.com/a%20b?c=d"
    filled = fill_url("{value.api}/keys/{secret.key}/", {**filling, "secret.key": "a/b&c=d"})
    assert filled == "https://api.example/v1/keys/a%2Fb%26c%3Dd/"


@pytest.mark.parametrize(
    ("url", "result"),
    [
        ("https://e.example/", "https://e.example/?a=b%20%26&c=%2B"),
        ("https://e.example/?x=%2f", "https://e.example/?x=%2f&a=b%20%26&c=%2B"),
        ("https://e.example/?", "https://e.example/?a=b%20%26&c=%2B"),
        ("https://e.example/?x&", "https://e.example/?x&a=b%20%26&c=%2B"),
    ],
)
def test_a_query_is_added_to_what_is_there(url: str, result: str) -> None:
    assert add_query(url, {"a": "b &", "c": "+"}) == result
    assert add_query(url, {}) == url


@pytest.mark.parametrize("text", ["a\r\nX-Admin: 1", "a\nb", " a", "a\t"])
def test_nothing_is_injected_into_headers(text: str) -> None:
    ours = profile(request={"url": URL, "headers": {"Title": "{body}", "X": "{subject}"}})
    with pytest.raises(PermanentFailure) as caught:
        composed(ours, sms(body=text))
    assert kind(caught.value) == (PermanentFailure, Reason.INVALID)
    assert caught.value.detail == "header Title: cannot carry such a text"
    assert composed(ours, sms(body="b")).headers == {"Title": "b"}


@pytest.mark.parametrize("token", ["two\n", "li\nnes", " space"])
@pytest.mark.parametrize(
    ("name", "header"), [("gotify", "X-Gotify-Key"), ("push", "Authorization")]
)
def test_a_secret_that_no_header_can_carry(name: str, header: str, token: str) -> None:
    settings = described(
        name, secrets={"token_file": SecretStr(token)}, match=[{"host": "push.example"}]
    )
    problem = f"^provider ours: header {header}: cannot carry"
    with pytest.raises(ConfigError, match=problem) as error:
        RequestComposer(settings)
    assert token not in str(error.value)


@pytest.mark.parametrize(
    ("limits", "detail"),
    [
        ({"max_bytes": 9}, "the text has 10 bytes; ours takes 9"),
        ({"max_characters": 4}, "the text has 5 characters; ours takes 4"),
        ({"max_request_bytes": 20}, "the request has 21 bytes; ours takes 20"),
    ],
)
def test_what_is_too_long_is_refused_before_it_is_sent(limits: dict[str, int], detail: str) -> None:
    with pytest.raises(PermanentFailure) as caught:
        composed(profile(text=limits), sms(body="ääööü"))
    assert kind(caught.value) == (PermanentFailure, Reason.INVALID)
    assert caught.value.detail == detail
    grown = {name: value + 1 for name, value in limits.items()}
    assert sent(profile(text=grown), sms(body="ääööü")) == {"text": "ääööü"}


@pytest.mark.parametrize(
    ("limits", "text"),
    [
        ({"max_bytes": 9}, "ääö…"),
        ({"max_bytes": 8}, "ää…"),
        ({"max_bytes": 3}, "…"),
        ({"max_characters": 4}, "ääö…"),
        ({"max_characters": 4, "max_bytes": 6}, "ä…"),
        ({"max_bytes": 10}, "ääööü"),
    ],
)
def test_or_cut_between_characters(limits: dict[str, int], text: str) -> None:
    ours = profile(text={**limits, "truncate": True})
    assert sent(ours, sms(body="ääööü")) == {"text": text}


def test_subject_and_body_are_one_text() -> None:
    for content, text in (
        ({"subject": "S", "body": "B"}, "S\nB"),
        ({"subject": "S"}, "S"),
        ({"body": "B"}, "B"),
        ({"data": {"ä": 1}}, '{"ä":1}'),
        ({"data": "plain"}, "plain"),
        ({"body": "B", "data": 1}, "B"),
    ):
        assert sent(profile(), hook(URL, **{"data": None} | content)) == {"text": text}


@pytest.mark.parametrize(
    ("left", "longest", "asked"),
    [
        (7200.0, "10h", 7200),
        (86400.0, "10h", 36000),
        (59.9, "10h", 59),
        (0.4, "10h", 1),
        (-5.0, "10h", 1),
        (30.0, "5.5s", 5),
        (None, "10h", None),
    ],
)
def test_a_gateway_may_try_until_the_notification_expires(
    left: float | None, longest: str, asked: int | None
) -> None:
    body = {"to": "{recipient}", "ttl": "{validity}", "ms": "{validity_ms}"}
    ours = profile(request={"url": URL, "json": body, "max_validity": longest})
    expires_at = None if left is None else NOW + timedelta(seconds=left)
    times = {} if asked is None else {"ttl": asked, "ms": asked * 1000}
    assert sent(ours, sms(expires_at=expires_at)) == {"to": PHONE, **times}


def test_the_alphabet_of_a_text_and_a_value_of_the_recipient() -> None:
    body = {"type": "{encoding}", "chat": "{recipient.chat_id}", "none": "{recipient.other}"}
    ours = profile(request={"url": URL, "json": body}, encodings={"ucs-2": "unicode"})
    assert sent(ours, sms(body="Hello")) == {"type": "gsm-7"}
    assert sent(ours, sms(body="您好")) == {"type": "unicode"}
    robot = hook("https://example.com/?chat_id=-100%2B7", body="您好")
    assert sent(ours, robot) == {"type": "unicode", "chat": "-100+7"}


@pytest.mark.parametrize("name", ["dingtalk", "wecom", "feishu", "slack", "plain"])
def test_data_is_posted_as_it_is(name: str) -> None:
    composer, notification = composer_of(name)
    data = {"msgtype": "markdown", "markdown": {"title": "T", "text": "# <&>"}}
    body = json.loads(composer.compose(notification.evolve(data=data)).body)
    assert data.items() <= body.items()
    assert body.keys() - data.keys() == ({"timestamp", "sign"} if name == "feishu" else set())
    exact = notification.evolve(data=parse_json('{"z":1.10,"a":1E2}'))
    assert composer.compose(exact).body.endswith(b'"z":1.10,"a":1E2}')


def test_nobody_else_gets_a_signature_or_a_token() -> None:
    for name in ("dingtalk", "feishu", "gotify", "ntfy", "wecom", "slack"):
        composer, notification = composer_of(name)
        elsewhere = notification.evolve(recipient="https://attacker.example/robot/send?a=b")
        with pytest.raises(PermanentFailure) as caught:
            composer.compose(elsewhere)
        assert caught.value.reason is Reason.ADDRESS_FORBIDDEN


def test_another_base_and_wrong_ones() -> None:
    ours = profile(
        values={"api": {"about": "x"}}, request={"url": "{value.api}/send", "plain": "{body}"}
    )
    good = composed(ours, sms(), values={"api": "https://gateway.example/v2"})
    assert good.url == "https://gateway.example/v2/send"
    for api in ("gateway.example", "ftp://gateway.example", "https://", ""):
        with pytest.raises(ValueError, match=r"values\.api: must be a URL with"):
            composed(ours, sms(), values={"api": api})


def test_get_and_query() -> None:
    ours = profile(
        request={
            "method": "GET",
            "url": "https://gateway.example/send?v=1",
            "query": {"to": "{recipient}", "text": "{body}", "ttl": "{validity}"},
        }
    )
    request = composed(ours, sms(body="a&b ü"))
    assert (request.method, request.body, dict(request.headers)) == ("GET", b"", {})
    assert request.url == "https://gateway.example/send?v=1&to=%2B491701234567&text=a%26b%20%C3%BC"


def test_every_placeholder_that_is_known_is_filled() -> None:
    ours = profile(request={"url": URL, "json": {name: f"{{{name}}}" for name in PLACEHOLDERS}})
    notification = hook(URL, subject="S", body="B", data=[1])
    missing = {"html", "validity", "validity_ms", "generation", "validity_minutes"}
    missing |= {"validity_text", "valid_until"}
    assert sent(ours, notification).keys() == PLACEHOLDERS - missing


def test_tables_can_be_optional_and_repeated() -> None:
    content = {
        "html": [{"{if}": "{html}", "value": "{html}"}],
        "body": {"{if}": "{body}", "value": "{body}"},
        "items": ["first", {"{each}": "{data}", "value": "{item.value}"}],
        "empty": [],
    }
    ours = profile(request={"url": URL, "json": content})
    items = ["first", {"value": 0}, {"value": "{id}"}]
    expected = {"body": {"value": "B"}, "items": items, "empty": []}
    assert sent(ours, hook(URL, body="B", data=[0, "{id}"])) == expected
    assert sent(ours, hook(URL, data=7)) == {"items": ["first"], "empty": []}


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"json": {"a": {"{each}": "{data}"}}}, "json.a: a table with {each} must be an item"),
        ({"form": {"a": {"{if}": "html"}}}, "form.a.{if}: must be one placeholder"),
        ({"json": {"{if}": "{nothing}"}}, "there is no placeholder {nothing}"),
        ({"plain": "{body}", "multipart": {}}, "exclude each other"),
        ({"multipart": {'a"': "{body}"}}, "pattern"),
        ({"plain": "{body}", "required": ["html"]}, "nothing in the request has {html}"),
        ({"plain": "{to.line}"}, 'channels: must be ["email"]'),
    ],
)
def test_a_mistake_in_the_request_is_named(keys: dict, problem: str) -> None:
    with pytest.raises(ValueError) as raised:
        profile(request={"url": URL, **keys})
    assert problem in str(raised.value)


def test_a_matrix_recipient_needs_a_room_and_cannot_choose_another_path() -> None:
    composer, notification = composer_of("matrix")
    with pytest.raises(PermanentFailure, match=r"recipient\.room: is required by matrix"):
        composer.compose(notification.evolve(recipient="https://matrix.to/?room="))
    url = composer.compose(notification.evolve(recipient="https://matrix.to/?room=a/../b%3F")).url
    assert "/rooms/a%2F..%2Fb%3F/send/" in url


@pytest.mark.parametrize(("name", "host"), [("ses-api", "email"), ("amazon-sns", "sns")])
def test_the_default_url_follows_the_region(name: str, host: str) -> None:
    values = {"region": "us-west-2", "key_id": "k", "sender": "n@example.org"}
    composer, notification = composer_of(name, values=values)
    assert composer.compose(notification).url.startswith(f"https://{host}.us-west-2.amazonaws.com/")
