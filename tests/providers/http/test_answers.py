"""What answers mean: by the profile's table, by its successes, or by the status."""

import codecs
import json
from datetime import UTC, datetime
from typing import Any

import pytest

from notify.config.profiles import ResponseSpec
from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers.http.answers import classify, read_body
from notify.providers.http.client import Response, to_utf8
from tests.support.providers.values import kind

pytestmark = pytest.mark.essential

NOW = datetime(2026, 5, 1, 12, tzinfo=UTC)
TEMPORARY = {
    401: Reason.PROVIDER_DENIED,
    402: Reason.PROVIDER_DENIED,
    403: Reason.PROVIDER_DENIED,
    407: Reason.PROVIDER_DENIED,
    408: Reason.PROVIDER_ERROR,
    421: Reason.PROVIDER_ERROR,
    425: Reason.PROVIDER_ERROR,
    429: Reason.PROVIDER_BUSY,
    503: Reason.PROVIDER_BUSY,
}


def outcome(
    body: bytes | str = b"", status: int = 200, headers: Any = (), **answers: Any
) -> DeliveryFailure | None:
    """What an answer means by such a table."""
    content = body if isinstance(body, bytes) else body.encode()
    response = Response(status=status, headers=dict(headers), body=content, whole=True)
    table = ResponseSpec.model_validate(answers)
    return classify(response, table, read_body(response, table), NOW)


def meant_by(status: int) -> tuple[type, Reason] | None:
    if status in TEMPORARY:
        return TemporaryFailure, TEMPORARY[status]
    if status == 410:
        return PermanentFailure, Reason.ENDPOINT_GONE
    return {
        2: None,
        3: (PermanentFailure, Reason.REDIRECTED),
        4: (PermanentFailure, Reason.REFUSED),
    }.get(status // 100, (TemporaryFailure, Reason.PROVIDER_ERROR))


@pytest.mark.parametrize("status", [0, 1, 99, *range(100, 600), 600, 999])
def test_every_status_has_one_meaning(status: int) -> None:
    failure = outcome(status=status)
    assert (failure and kind(failure)) == meant_by(status)
    if failure:
        assert (failure.code, failure.detail) == (str(status), f"HTTP {status}")
        assert failure.slow_down == (status == 429)
        assert failure.retry_after is None


@pytest.mark.parametrize(
    ("status", "headers", "wait", "slow_down"),
    [
        (503, {"retry-after": "7"}, 7.0, True),
        (503, {}, None, False),
        (500, {"retry-after": "7"}, 7.0, False),
        (410, {"retry-after": "7"}, None, False),
        # The end of a rate limit stands in for it, where it is about too much.
        (429, {"ratelimit-reset": "30"}, 30.0, True),
        (429, {"x-ratelimit-reset": str(int(NOW.timestamp()) + 30)}, 30.0, True),
        (503, {"x-rate-limit-reset": "30"}, 30.0, True),
        (429, {"ratelimit-reset": "30", "retry-after": "7"}, 7.0, True),
        (429, {"ratelimit-reset": "30", "retry-after": "soon"}, 30.0, True),
        (500, {"ratelimit-reset": "30"}, None, False),
    ],
)
def test_how_long_to_wait(
    status: int, headers: dict[str, str], wait: float | None, slow_down: bool
) -> None:
    failure = outcome(status=status, headers=headers)
    assert failure is not None
    assert (failure.retry_after, failure.slow_down) == (wait, slow_down)


def test_a_code_says_how_long_to_wait_too() -> None:
    table: dict[str, Any] = {"code": "c", "retry_after": "wait.seconds"}
    busy = {"code": 9, "outcome": "temporary", "action": "slow_down", "wait": "1m"}
    other = {"code": 8, "outcome": "temporary"}

    def wait(body: str, headers: Any = ()) -> float | None:
        failure = outcome(body, headers=headers, codes=[busy, other], **table)
        assert failure is not None
        return failure.retry_after

    assert wait('{"c": 9}') == 60.0
    assert wait('{"c": 9, "wait": {"seconds": 2.5}}') == 2.5
    assert wait('{"c": 9, "wait": {"seconds": 2.5}}', {"retry-after": "7"}) == 7.0
    assert wait('{"c": 9}', {"x-ratelimit-reset": "30"}) == 30.0
    assert wait('{"c": 8}', {"x-ratelimit-reset": "30"}) is None


@pytest.mark.parametrize(
    ("value", "wanted", "same"),
    [
        ("0", 0, True),
        (0, "0", True),
        (0.0, 0, True),
        ("0.0", 0, True),
        (1.5, "1.5", True),
        (" 7 ", 7, True),
        ("00", 0, False),
        (1, True, False),
        (True, 1, False),
        ("true", True, False),
        (True, True, True),
        ("ok", "OK", False),
        ([0], 0, False),
        ("", "", True),
    ],
)
def test_when_a_code_is_the_same(value: Any, wanted: Any, same: bool) -> None:
    body = json.dumps({"code": value})
    assert (outcome(body, code="code", success=[wanted]) is None) is same
    listed = [{"code": wanted, "outcome": "temporary"}]
    failure = outcome(body, code="code", codes=listed)
    assert isinstance(failure, TemporaryFailure) is same


def test_the_first_entry_that_holds_decides() -> None:
    table = [
        {"code": 1, "status": 400, "outcome": "temporary"},
        {"code": 1, "contains": ["quota", "credit"], "outcome": "temporary", "means": "no money"},
        {"code": 1, "outcome": "permanent", "reason": "invalid"},
        {"status": 504, "outcome": "unknown"},
        {"status": 409, "outcome": "sent"},
    ]
    answers: dict[str, Any] = {"code": ["error.code", "code"], "message": "text", "codes": table}
    cases: list[tuple[str, int, Any]] = [
        ('{"code": 1, "text": "Credit"}', 400, (TemporaryFailure, Reason.PROVIDER_ERROR)),
        ('{"code": 1, "text": "No Credit"}', 200, (TemporaryFailure, Reason.PROVIDER_ERROR)),
        ('{"code": 1}', 200, (PermanentFailure, Reason.INVALID)),
        ('{"error": {"code": 1}, "code": 7}', 200, (PermanentFailure, Reason.INVALID)),
        # A proxy answers in HTML: sent again although it may have arrived, it would come twice.
        ("<html>", 504, (UnknownOutcome, Reason.CONNECTION_LOST)),
        ('{"code": 7}', 409, None),
        ('{"code": 7}', 200, (PermanentFailure, Reason.REFUSED)),
        ("{}", 200, None),
    ]
    for body, status, expected in cases:
        failure = outcome(body, status, **answers)
        assert (failure and kind(failure)) == expected, (body, status)


@pytest.mark.parametrize("body", ["", "OK", "<html>", "{}", '{"c": null}', "[]", '{"c": 0', "\xff"])
def test_a_success_that_nobody_can_read_is_unknown(body: str) -> None:
    failure = outcome(body, code="c", success=[0])
    assert failure is not None
    assert kind(failure) == (UnknownOutcome, Reason.CONNECTION_LOST)
    assert failure.detail == "HTTP 200 with an answer that cannot be read"
    busy = outcome(body, 503, code="c", success=[0])
    assert busy is not None
    assert kind(busy) == (TemporaryFailure, Reason.PROVIDER_BUSY)


def test_what_is_set_for_one_provider_comes_first() -> None:
    profile = ResponseSpec.model_validate(
        {"code": "c", "success": [0], "codes": [{"code": 1, "outcome": "permanent"}]}
    )
    own = ResponseSpec.model_validate(
        {"success": [0, 5], "codes": [{"code": 1, "outcome": "sent"}]}
    )
    both = profile.after(own)
    assert (both.code, both.success, len(both.codes)) == (("c",), (0, 5), 2)
    assert both.codes[0].outcome == "sent"


@pytest.mark.parametrize(
    ("answer", "path", "found"),
    [
        ({"id": "abc"}, "id", "abc"),
        ({"id": 42}, "id", "42"),
        ({"messages": [{"message-id": "x-1"}]}, "messages.0.message-id", "x-1"),
        ({"messages": []}, "messages.0.message-id", ""),
        ({"a": "text"}, "a.b", ""),
        ({"id": True}, "id", ""),
        ({"id": {"x": 1}}, "id", ""),
        ({"id": "x" * 65}, "id", ""),
        ({"id": "a\nb"}, "id", ""),
        ({"id": "ключ"}, "id", ""),
        ([], "id", ""),
    ],
)
def test_the_provider_s_own_id(answer: Any, path: str, found: str) -> None:
    response = Response(status=200, body=json.dumps(answer).encode(), whole=True)
    assert read_body(response, ResponseSpec(id=path)).id == found


MARK = codecs.BOM_UTF8
CODES = [
    (b'{"code":%s,"msg":"x"}', "application/json"),
    (b'{"code":"%s"}', "application/json"),
    (b'{"code":%s.0}', "application/json"),
    ('{"code":%s,"msg":"成功"}'.encode("gbk"), "application/json; charset=GBK"),
    (MARK + MARK + b'{"code":%s}', "application/json"),
    (b"%s", "text/plain"),
    (b'"%s"', "application/json"),
    (b"%s\r\n", "text/html"),
    (MARK + b"%s", "text/plain"),
]


@pytest.mark.parametrize(("body", "content_type"), CODES)
def test_a_code_means_the_same_however_it_is_written(body: bytes, content_type: str) -> None:
    for code, accepted in ((b"0", True), (b"1002", False)):
        failure = outcome(to_utf8(body % code, content_type), code="code", success=[0])
        assert (failure is None) is accepted


@pytest.mark.parametrize("body", [b"0", b'"0"', b" 0\r\n", MARK + b"0", "0".encode("utf-16")])
def test_a_text_that_is_a_code(body: bytes) -> None:
    assert outcome(to_utf8(body, "text/plain"), format="text", success=[0]) is None


TEXT = '{"code":0,"msg":"成功"}'
GBK = TEXT.encode("gbk")


@pytest.mark.parametrize(
    ("body", "content_type"),
    [
        (GBK, "application/json; charset=GBK"),
        (GBK, 'text/html;Charset="gb2312"'),
        (GBK, "text/plain; charset = gb18030; q=1"),
        (MARK + GBK, "application/json; charset=gbk"),
        (TEXT.encode("big5"), "application/json; charset=Big5"),
        (TEXT.encode(), ""),
        (MARK + b"\r\n" + MARK + TEXT.encode(), ""),
        (TEXT.encode("utf-16"), ""),
        (TEXT.encode("utf-16-be"), "application/json; charset=utf-16"),
        (codecs.BOM_UTF16_LE * 2 + TEXT.encode("utf-16-le"), ""),
        (TEXT.encode("utf-32"), ""),
        # What was said is not so.
        (TEXT.encode(), "application/json; charset=ISO-8859-1"),
        # No text encodings, or none that there is.
        (TEXT.encode(), "application/json; charset=unicode_escape"),
        (TEXT.encode(), "application/json; charset=x-\0é"),
        (TEXT.encode(), "application/json; charset=iso-8859-99"),
        (TEXT.encode(), f"application/json; charset={'x' * 9000}"),
    ],
)
def test_a_body_is_read_by_what_it_says(body: bytes, content_type: str) -> None:
    assert to_utf8(body, content_type).decode() == TEXT


@pytest.mark.parametrize("name", ["unicode_escape", "idna", "punycode", "utf-7", "base64", "hex"])
def test_no_codec_that_python_has_besides_is_used(name: str) -> None:
    body = b'{"code":"\\u0030+ADA-","msg":"\xc3\xa9"}'
    assert to_utf8(body, f"application/json; charset={name}") == body


def test_what_nobody_can_read_keeps_its_signs_in_ascii() -> None:
    assert to_utf8(b'{"code":0,"msg":"\xb3\xff"}', "").startswith(b'{"code":0,"msg":"')


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (b'<?xml version="1.0"?><R xmlns="urn:x"><E><C> 7 </C><C>8</C></E></R>', "7"),
        (b'<!DOCTYPE R [<!ENTITY e "7">]><R><E><C>&e;</C></E></R>', None),
        (b"<E>" * 5000 + b"</E>" * 5000, None),
        (b"<R><E><C>7", None),
        (b"\xff", None),
    ],
    ids=["namespace", "entity", "deep", "cut", "not text"],
)
def test_xml_is_read_without_namespaces_and_entities(body: bytes, code: str | None) -> None:
    response = Response(status=400, body=body, whole=True)
    assert read_body(response, ResponseSpec(format="xml", code="E.C")).code == code
