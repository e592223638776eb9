"""Golden vectors: what OpenSSL makes of the vendors' formulas, with fixed times and secrets.

printf '%s\\n%s' MS SECRET | openssl dgst -sha256 -hmac SECRET -binary | base64      (DingTalk)
printf '' | openssl dgst -sha256 -mac HMAC -macopt hexkey:HEX -binary | base64       (Feishu,
where HEX is that of the seconds, a line break and the secret)
"""

import json
from typing import Any, get_args
from urllib.parse import parse_qsl, urlsplit

import pytest

from notify.config import profiles
from notify.core.outcomes import PermanentFailure
from notify.providers.http.client import Request
from notify.providers.signatures import (
    SIGNERS,
    SigningContext,
    aliyun,
    dingtalk,
    feishu,
    standard_webhooks,
    tencent,
)
from notify.providers.webhooks.standard_webhooks import rejection_reason

pytestmark = pytest.mark.essential

ROBOT = Request(url="https://robot.example/send?access_token=x", body=b"{}")


def signing(now: float, secret: str = "this is secret", **keys: str) -> SigningContext:
    return SigningContext(id="n-1", now=now, keys={"secret": secret, **keys})


def test_the_names_in_profiles_are_those_of_signers() -> None:
    assert set(get_args(profiles.SignerName)) == SIGNERS.keys()


@pytest.mark.parametrize(
    ("now", "secret", "stamp", "sign"),
    [
        (
            1577262236.757,
            "this is secret",
            "1577262236757",
            "hmPWwU+7lVdm3ZZz0r9tSfx0L4Q26jWOZr9+Gs6EZQM=",
        ),
        (
            1700000000.25,
            "SEC240d7bb4c0bafc62",
            "1700000000250",
            "xmxBgcDVUOgS99Yg+4NDfXzUfpWES0qn9/pTDbK/3Mg=",
        ),
    ],
)
def test_dingtalk_signs_time_and_secret_with_the_secret(
    now: float, secret: str, stamp: str, sign: str
) -> None:
    signed = dingtalk(ROBOT, signing(now, secret))
    assert parse_qsl(urlsplit(signed.url).query) == [
        ("access_token", "x"),
        ("timestamp", stamp),
        ("sign", sign),
    ]
    assert "+" not in urlsplit(signed.url).query
    assert signed.body == ROBOT.body


@pytest.mark.parametrize(
    ("now", "secret", "sign"),
    [
        (1599360473.9, "this is secret", "/eYKrXQBzTjUZJ3s6NX16VxGbTwmK7AEs8/FnvC1CSw="),
        (1700000000.0, "nIMtb7r3N9pkXyXdtAbx6e", "FqUQTprkgbuS88NMtixNVpPfOK0JXs6cAMJIfEuF5sk="),
    ],
)
def test_feishu_signs_nothing_with_time_and_secret(now: float, secret: str, sign: str) -> None:
    signed = feishu(ROBOT, signing(now, secret))
    assert json.loads(signed.body) == {"timestamp": str(int(now)), "sign": sign}
    assert signed.url == ROBOT.url


def test_alibaba_cloud_signs_as_its_manual_does() -> None:
    """https://www.alibabacloud.com/help/en/sdk/product-overview/v3-request-structure-and-signature"""
    image = "win2019_1809_x64_dtc_zh-cn_40G_alibase_20230811.vhd"
    request = Request(
        url=f"https://ecs.cn-shanghai.aliyuncs.com/?ImageId={image}&RegionId=cn-shanghai",
        headers={
            "x-acs-action": "RunInstances",
            "x-acs-version": "2014-05-26",
            "x-acs-signature-nonce": "3156853299f313e23d1673dc12e1703d",
        },
    )
    keys = {"key_id": "YourAccessKeyId"}
    signed = aliyun(request, signing(1698315752.0, "YourAccessKeySecret", **keys))
    assert signed.headers["x-acs-date"] == "2023-10-26T10:22:32Z"
    assert signed.headers["Authorization"] == (
        "ACS3-HMAC-SHA256 Credential=YourAccessKeyId,SignedHeaders=host;x-acs-action;"
        "x-acs-content-sha256;x-acs-date;x-acs-signature-nonce;x-acs-version,"
        "Signature=06563a9e1b43f5dfe96b81484da74bceab24a1d853912eee15083a6f0f3283c0"
    )


def test_tencent_cloud_signs_as_its_manual_does() -> None:
    """https://cloud.tencent.com/document/api/213/30654, whose keys are asterisks indeed."""
    request = Request(
        url="https://cvm.tencentcloudapi.com/",
        headers={
            "Content-Type": "application/json; charset=utf-8",
            "X-TC-Action": "DescribeInstances",
        },
        body=b'{"Limit": 1, "Filters": [{"Values": ["\\u672a\\u547d\\u540d"], '
        b'"Name": "instance-name"}]}',
    )
    keys = {"key_id": f"AKID{'*' * 32}"}
    signed = tencent(request, signing(1551113065.0, "*" * 32, **keys))
    assert signed.headers["X-TC-Timestamp"] == "1551113065"
    assert signed.headers["Authorization"] == (
        f"TC3-HMAC-SHA256 Credential=AKID{'*' * 32}/2019-02-25/cvm/tc3_request, "
        "SignedHeaders=content-type;host;x-tc-action, "
        "Signature=10b1a37a7301a02ca19a647ad722d5e43b4b3cff309d421d85b46093f6ab6c4f"
    )


def test_neither_signs_like_the_other() -> None:
    """Feishu answers 19021 to DingTalk's algorithm."""
    query = dict(parse_qsl(urlsplit(dingtalk(ROBOT, signing(1.7e9)).url).query))
    assert json.loads(feishu(ROBOT, signing(1.7e9)).body)["sign"] != query["sign"]


def test_standard_webhooks_signs_with_both_secrets() -> None:
    secrets = {"secret": "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "previous": "A" * 32}
    signed = standard_webhooks(ROBOT, signing(1.7e9, **secrets))
    for secret in secrets.values():
        assert not rejection_reason(
            secret,
            id="n-1",
            timestamp=signed.headers["webhook-timestamp"],
            signature=signed.headers["webhook-signature"],
            body=ROBOT.body,
            now=1.7e9,
        )


@pytest.mark.parametrize("signer", [dingtalk, feishu])
def test_a_robot_without_a_secret_gets_no_signature(signer: Any) -> None:
    assert signer(ROBOT, SigningContext(id="n-1", now=1.7e9, keys={})) is ROBOT


@pytest.mark.parametrize("body", [b"[1]", b'"text"', b"", b"\xff"])
def test_what_is_no_object_cannot_be_signed_for_feishu(body: bytes) -> None:
    with pytest.raises(PermanentFailure, match="must be an object"):
        feishu(Request(url="https://robot.example", body=body), signing(1.7e9))


def test_neither_request_nor_keys_are_printed() -> None:
    text = repr(dingtalk(ROBOT, signing(1.7e9))) + repr(signing(1.7e9))
    assert "access_token" not in text
    assert "sign=" not in text
    assert "this is secret" not in text
