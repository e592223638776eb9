"""The profiles ses-api and amazon-sns against boto3 and moto."""

import json
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from email import message_from_bytes, policy
from urllib.parse import parse_qsl

import pytest

from notify.providers.http.client import Request
from notify.providers.signatures import SIGNERS, SigningContext
from tests.support.providers.contracts import contract
from tests.support.providers.values import PHONE, TEXTS, failure, mail, sms
from tests.support.providers.vendor_api import (
    PDF,
    PNG,
    RECEIPTS_TO,
    Seen,
    Vendor,
    full_email,
    has_rule,
)

REGION = "eu-west-1"
KEY_ID, SECRET = contract("ses-api")["values"]["key_id"], contract("ses-api")["secrets"]["secret"]
PUBLISHED = (
    "<PublishResponse><PublishResult><MessageId>m</MessageId></PublishResult></PublishResponse>"
)


def client(service: str, vendor: Vendor):
    import boto3

    session = boto3.Session(KEY_ID, SECRET, region_name=REGION)
    return closing(session.client(service, endpoint_url=vendor.url))


@pytest.mark.parametrize("service", ["ses", "sns"])
@pytest.mark.parametrize(
    "url",
    [
        "https://email.eu-west-1.amazonaws.com/v2/email/outbound-emails",
        "https://sns.eu-west-1.amazonaws.com",
        "https://SNS.example:443/",
        "http://127.0.0.1:4566/a%20b/c:d?b=2&a=%C3%A4%20~&a-b=&a=1",
    ],
)
@pytest.mark.essential
def test_the_signature_equals_botocores(service: str, url: str) -> None:
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest
    from botocore.credentials import Credentials

    headers = {"Content-Type": "application/json", "X-Amz-Target": "a   b"}
    request = Request(url=url, headers=headers, body="Größe".encode())
    keys = {"key_id": KEY_ID, "secret": SECRET, "region": REGION}
    ours = SIGNERS[f"aws-{service}"](request, SigningContext(id="a", now=1700000000.9, keys=keys))

    theirs = AWSRequest("POST", url, headers | {"X-Amz-Date": "20231114T221320Z"}, request.body)
    theirs.context["timestamp"] = "20231114T221320Z"
    auth = SigV4Auth(Credentials(KEY_ID, SECRET), service, REGION)
    text = auth.string_to_sign(theirs, auth.canonical_request(theirs))
    auth._inject_signature_to_request(theirs, auth.signature(text, theirs))
    assert ours.headers["Authorization"] == theirs.headers["Authorization"]


@pytest.mark.parametrize("sender", [{}, {"sender": "Notify"}])
def test_an_sms_is_the_request_of_boto3(vendor: Vendor, sender: dict[str, str]) -> None:
    vendor.answers(200, PUBLISHED)
    assert vendor.provider("amazon-sns", **sender).send(sms(body=TEXTS[2]), deadline=30).provider_id
    wanted = {"SMSType": "Transactional"} | ({"SenderID": "Notify"} if sender else {})
    attributes = {
        f"AWS.SNS.SMS.{name}": {"DataType": "String", "StringValue": value}
        for name, value in wanted.items()
    }
    with client("sns", vendor) as sns:
        sns.publish(PhoneNumber=PHONE, Message=TEXTS[2], MessageAttributes=attributes)
    ours, theirs = vendor.both()
    assert sorted(parse_qsl(ours.body.decode())) == sorted(parse_qsl(theirs.body.decode()))


def test_an_email_is_the_request_of_boto3(vendor: Vendor) -> None:
    vendor.answers(200, {"MessageId": "m"})
    vendor.provider("ses-api", configuration_set="events").send(full_email(), deadline=30)
    with client("sesv2", vendor) as ses:
        ses.send_email(
            FromEmailAddress="Billing <billing@example.org>",
            Destination={
                "ToAddresses": ["Ada Lovelace <ada@example.com>"],
                "CcAddresses": ['"Babbage, Charles" <charles@example.com>', "mary@example.com"],
                "BccAddresses": ["audit@example.org"],
            },
            Content={"Raw": {"Data": b64decode(vendor.seen[0].json["Content"]["Raw"]["Data"])}},
            ConfigurationSetName="events",
        )
    ours, theirs = vendor.both("Content-Type")
    assert ours.json == theirs.json


def test_every_error_of_botocores_models_has_a_meaning(vendor: Vendor) -> None:
    with client("sesv2", vendor) as ses, client("sns", vendor) as sns:
        emails = ses.meta.service_model.operation_model("SendEmail").error_shapes
        texts = sns.meta.service_model.operation_model("Publish").error_shapes
    assert [e.name for e in emails if not has_rule("ses-api", 400, x_amzn_errortype=e.name)] == []
    body = "<ErrorResponse><Error><Code>{}</Code></Error></ErrorResponse>".format
    unlisted = {e.error_code for e in texts if not has_rule("amazon-sns", 400, body(e.error_code))}
    # These concern topics, their encryption keys and mobile push, which an SMS does not use.
    others = {"NotFound", "EndpointDisabled", "PlatformApplicationDisabled"}
    assert {code for code in unlisted if not code.startswith("KMS")} == others


@pytest.fixture
def moto(vendor: Vendor) -> Iterator[Vendor]:
    """The loopback server hands each request to moto, in this process.

    moto's own server would need Flask, and the libraries of all the other services.
    """
    from botocore.awsrequest import AWSRequest
    from moto import mock_aws
    from moto.core.models import botocore_stubber

    def respond(seen: Seen) -> tuple[int, dict[str, str], str]:
        service = seen.headers["Authorization"].split("/")[3]
        host = {"ses": f"email.{REGION}", "sns": f"sns.{REGION}", "iam": "iam"}[service]
        # The URL only selects moto's backend. The Host header, which is signed, stays ours.
        url = f"https://{host}.amazonaws.com{seen.target}"
        request = AWSRequest(seen.method, url, dict(seen.headers), seen.body).prepare()
        status, headers, body = botocore_stubber.process_request(request)
        return status, dict(headers), body.decode() if isinstance(body, bytes) else body

    vendor.respond = respond
    with mock_aws(config={"core": {"reset_boto3_session": False}}):
        yield vendor


def backend(backends):
    from moto.core import DEFAULT_ACCOUNT_ID

    return backends[DEFAULT_ACCOUNT_ID][REGION]


def test_moto_receives_the_sms(moto: Vendor) -> None:
    from moto.sns import sns_backends

    provider = moto.provider("amazon-sns", sender="Notify")
    receipt = provider.send(sms(body=TEXTS[0]), deadline=60)
    assert backend(sns_backends).sms_messages[receipt.provider_id] == (PHONE, TEXTS[0])
    error = failure(provider, sms(body="x" * 2000), deadline=60)
    assert (error.reason, error.code) == ("unsupported", "InvalidParameter")


def test_moto_receives_the_whole_email_from_a_verified_sender_only(moto: Vendor) -> None:
    from moto.ses import ses_backends

    provider = moto.provider("ses-api")
    error = failure(provider, mail(), deadline=60)
    assert (error.reason, error.code) == ("unsupported", "MessageRejected")

    backend(ses_backends).verify_domain("example.org")
    receipt = provider.send(full_email(), deadline=60, receipts_to=RECEIPTS_TO)
    (sent,) = backend(ses_backends).sent_messages
    assert sent.id == receipt.provider_id and "audit@example.org" in sent.destinations
    message = message_from_bytes(sent.raw_data.encode(), policy=policy.default)
    assert (message["Subject"], message["X-Order"]) == ("Größe {id}", "7")
    assert (message["X-Notification-Id"], message["X-Notification-Generation"]) == ("shop:7", "2")
    assert message["Reply-To"] == "Help <help@example.org>" and "audit@" not in sent.raw_data
    files = {p.get_filename(): p.get_content() for p in message.walk() if p.get_filename()}
    assert files == {"invoice.pdf": PDF, "logo.png": PNG}


def test_moto_verifies_the_signature_of_the_request_as_it_arrives(moto: Vendor) -> None:
    from moto.core import enable_iam_authentication

    allowed = {"Effect": "Allow", "Action": "sns:Publish", "Resource": "*"}
    document = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
    with client("iam", moto) as iam:
        iam.create_user(UserName="notify")
        iam.put_user_policy(UserName="notify", PolicyName="sms", PolicyDocument=document)
        key = iam.create_access_key(UserName="notify")["AccessKey"]
    right, wrong = (
        moto.provider("amazon-sns", key_id=key["AccessKeyId"], secrets={"secret": secret})
        for secret in (key["SecretAccessKey"], "wrong")
    )
    with enable_iam_authentication():
        assert right.send(sms(body=TEXTS[1]), deadline=60).provider_id
        error = failure(wrong, sms(), deadline=60)
    assert error.reason == "provider_denied" and "SignatureDoesNotMatch" in error.answer
