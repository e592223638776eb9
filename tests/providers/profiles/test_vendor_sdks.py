"""The profiles of Twilio, Vonage, Aliyun, Tencent and Slack, compared with the vendors' own SDKs.

The SDK and the profile send the same message to one server on loopback. Each SDK is imported by its
test, so that collecting the tests stays quick.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlsplit

import pytest

from notify.config.profiles import shipped
from notify.core.outcomes import DeliveryFailure
from notify.providers import build_provider
from notify.providers.http.answers import ParsedBody, lookup
from notify.templates import Template
from tests.support.intake.folders import declared
from tests.support.providers.contracts import answer_of, contract, localised, settings_of
from tests.support.providers.peers import Peer, read_request
from tests.support.providers.values import failure, sms

# The SDKs use deprecated functions, and leave their connections open.
pytestmark = [
    pytest.mark.heavy,
    pytest.mark.filterwarnings(
        "ignore::DeprecationWarning",
        "ignore::ResourceWarning",
        "ignore::pytest.PytestUnraisableExceptionWarning",
    ),
]

TEXT = "Grüße 您好 *~+ & 100% 🙂"


@dataclass
class Seen:
    """A request as the server got it. Header names are in lower case."""

    method: str
    path: str
    query: dict
    headers: dict
    body: bytes

    @property
    def form(self):
        return dict(parse_qsl(self.body.decode()))

    def picked(self, *names):
        return {name: self.headers.get(name) for name in names}


class Vendor(Peer):
    """Records requests, and gives the first successful response of the profile's contract."""

    def __init__(self, name):
        super().__init__(self._respond)
        self.name, self.seen = name, []
        self.response = contract(name)["successes"][0]
        self.values = contract(name).get("values", {})
        self.secrets = contract(name).get("secrets", {})

    @property
    def host(self):
        return f"127.0.0.1:{self.port}"

    def _respond(self, connection):
        head, _, body = read_request(connection).partition(b"\r\n\r\n")
        start, *lines = head.decode().split("\r\n")
        method, target, _ = start.split()
        url, pairs = urlsplit(target), (line.split(":", 1) for line in lines)
        headers = {name.lower(): value.strip() for name, value in pairs}
        self.seen.append(Seen(method, url.path, dict(parse_qsl(url.query)), headers, body))
        closing = {"Content-Type": "application/json", "Connection": "close"}
        connection.sendall(answer_of(self.response | {"headers": closing}))

    def local(self, **changes):
        local = localised(self.name, f"http://{self.host}")
        return local.provider, local.notification.evolve(**changes)

    def send(self, **changes):
        """Sends through the profile, and returns the notification and the receipt."""
        provider, notification = self.local(**changes)
        return notification, provider.send(notification, deadline=10)


def expiring(name, seconds):
    return datetime.fromtimestamp(contract(name)["now"], UTC) + timedelta(seconds=seconds)


def test_twilio():
    from twilio.rest import Client

    with Vendor("twilio") as vendor:
        sent, receipt = vendor.send(body=TEXT, expires_at=expiring("twilio", 600))
        client = Client(vendor.values["account"], vendor.secrets["auth_token"])
        client.api.base_url = f"http://{vendor.host}"
        message = client.messages.create(
            to=sent.recipient, from_=vendor.values["sender"], body=TEXT, validity_period=600
        )
    ours, theirs = vendor.seen
    assert (ours.method, ours.path, ours.form) == (theirs.method, theirs.path, theirs.form)
    names = ("authorization", "content-type")
    assert ours.picked(*names) == theirs.picked(*names)
    assert receipt.provider_id == message.sid


@pytest.mark.parametrize("sender", [None, "+15005550006"])
@pytest.mark.parametrize("token", [{}, {"auth_token": "only-for-receipts"}])
def test_twilio_with_an_api_key_and_a_messaging_service(sender, token):
    from twilio.rest import Client

    account, key, service = (kind + "0" * 32 for kind in ("AC", "SK", "MG"))
    with Vendor("twilio") as vendor:
        values = {"account": account, "api_key": key, "messaging_service": service}
        values |= {"api": f"http://{vendor.host}"} | ({"sender": sender} if sender else {})
        fixture = {"values": values, "secrets": {"api_secret": "s3cret"} | token}
        build_provider(settings_of("twilio", fixture)).send(sent := sms(body=TEXT), deadline=10)
        client = Client(key, "s3cret", account)
        client.api.base_url = values["api"]
        origin = {"messaging_service_sid": service} | ({"from_": sender} if sender else {})
        client.messages.create(to=sent.recipient, body=TEXT, **origin)
    ours, theirs = vendor.seen
    assert (ours.path, ours.form) == (theirs.path, theirs.form)
    assert (b"From=" in ours.body) == bool(sender)
    assert ours.headers["authorization"] == theirs.headers["authorization"]


def vonage_sdk(vendor):
    from requests.adapters import HTTPAdapter
    from vonage_http_client import Auth, HttpClient
    from vonage_sms import Sms

    class WithoutTls(HTTPAdapter):
        def send(self, request, **options):
            request.url = request.url.replace("https://", "http://")
            return super().send(request, **options)

    auth = Auth(api_key=vendor.values["key"], api_secret=vendor.secrets["api_secret"])
    client = HttpClient(auth, {"rest_host": vendor.host})
    client._session.mount("https://", WithoutTls())
    return Sms(client)


@pytest.mark.parametrize("id_length", [100, 101, 128])
def test_vonage(id_length):
    from pydantic import ValidationError
    from vonage_sms import SmsMessage

    with Vendor("vonage") as vendor:
        expires_at = expiring("vonage", 600)
        sent, receipt = vendor.send(id="a" * id_length, body=TEXT, expires_at=expires_at)
        values = {"to": sent.recipient[1:], "from_": vendor.values["sender"], "text": TEXT}
        values |= {"type": "unicode", "ttl": 600_000}
        try:
            message = SmsMessage(**values, client_ref=sent.id)
        except ValidationError:  # The id is too long for Vonage, so the profile leaves it out.
            message = SmsMessage(**values)
        response = vonage_sdk(vendor).send(message)
    ours, theirs = vendor.seen
    assert (ours.method, ours.path, ours.form) == (theirs.method, theirs.path, theirs.form)
    names = ("authorization", "content-type")
    assert ours.picked(*names) == theirs.picked(*names)
    assert receipt.provider_id == response.messages[0].message_id


@pytest.mark.parametrize(
    ("statuses", "kind", "detail"),
    [
        ("01", "permanent", "only 1 of 2 parts were accepted: too many messages"),
        ("900", "permanent", "only 2 of 3 parts were accepted: the account has no credit"),
        ("07", "permanent", "only 1 of 2 parts were accepted: the number is barred"),
        ("11", "temporary", "too many messages"),
    ],
)
def test_vonage_and_its_sdk_both_fail_if_any_part_fails(statuses, kind, detail):
    from vonage_sms import PartialFailureError, SmsMessage

    parts = [{"status": each, "message-id": f"m{n}"} for n, each in enumerate(statuses)]
    body = json.dumps({"message-count": str(len(parts)), "messages": parts})
    with Vendor("vonage") as vendor:
        vendor.response = {"body": body}
        error = failure(*vendor.local())
        with pytest.raises(PartialFailureError):
            vonage_sdk(vendor).send(SmsMessage(to="491701234567", from_="Shop", text=TEXT))
    assert (error.kind, error.detail, error.suppress) == (kind, detail, False)
    # Another provider would repeat the parts that were accepted.
    assert error.fails_over == ("0" not in statuses)


def from_template(id, variables):
    """The content that a template with this in its ``sms.json`` renders."""
    text = f'{{"provider_template": {id}, "provider_variables": {variables}}}'
    texts = {"template.toml": declared(code="line", n="number"), "sms.json": text}
    return Template(Path("one"), texts).render("sms", {"code": '0"5', "n": 1.5}).fields


ALIYUN_MESSAGES = [
    (
        from_template('"SMS_9"', '{"a": {{ code }}, "b": {{ n }}}'),
        "SMS_9",
        {"a": '0"5', "b": "1.5"},
    ),
    ({"body": TEXT}, None, {"content": TEXT}),
    (
        {"provider_template": "SMS_7", "provider_variables": {"code": "0552", "name": TEXT}},
        "SMS_7",
        {"code": "0552", "name": TEXT},
    ),
    ({"provider_template": "SMS_8"}, "SMS_8", None),
]


@pytest.mark.parametrize(("content", "template", "variables"), ALIYUN_MESSAGES)
def test_aliyun(content, template, variables):
    from alibabacloud_dysmsapi20170525.client import Client
    from alibabacloud_dysmsapi20170525.models import SendSmsRequest
    from alibabacloud_tea_openapi.utils import Utils
    from alibabacloud_tea_openapi.utils_models import Config

    with Vendor("aliyun") as vendor:
        sent, receipt = vendor.send(**content)
        key_id, secret = vendor.values["key_id"], vendor.secrets["secret"]
        config = Config(
            access_key_id=key_id, access_key_secret=secret, endpoint=vendor.host, protocol="http"
        )
        request = SendSmsRequest(
            phone_numbers=sent.recipient[1:],
            sign_name=vendor.values["sign_name"],
            template_code=template or vendor.values["template"],
            template_param=variables and json.dumps(variables, ensure_ascii=False, separators=",:"),
            out_id=sent.id,
        )
        response = Client(config).send_sms(request)
    ours, theirs = vendor.seen
    assert (ours.method, ours.path, ours.query) == (theirs.method, theirs.path, theirs.query)
    names = ("x-acs-action", "x-acs-version", "x-acs-content-sha256", "content-type")
    assert (ours.picked(*names), ours.body) == (theirs.picked(*names), theirs.body)
    assert receipt.provider_id == response.body.biz_id

    # These are the headers that Alibaba Cloud requires to be signed.
    signed = {
        name: value
        for name, value in ours.headers.items()
        if name in ("host", "content-type") or name.startswith("x-acs-")
    }
    request = SimpleNamespace(
        method=ours.method, pathname=ours.path, query=ours.query, headers=signed
    )
    body_hash = sha256(ours.body).hexdigest()
    expected = Utils.get_authorization(request, "ACS3-HMAC-SHA256", body_hash, key_id, secret)
    assert ours.headers["authorization"] == expected


def has_tencent_signature(seen, secret):
    """Checks a request with the SDK's function, for the headers that the request names."""
    from tencentcloud.common.sign import Sign

    fields = seen.headers["authorization"].removeprefix("TC3-HMAC-SHA256 ").split(", ")
    credential, names, signature = (field.partition("=")[2] for field in fields)
    _, day, service, _ = credential.split("/")
    headers = "".join(f"{name}:{seen.headers[name].lower()}\n" for name in names.split(";"))
    request = f"{seen.method}\n{seen.path}\n\n{headers}\n{names}\n{sha256(seen.body).hexdigest()}"
    lines = ("TC3-HMAC-SHA256", seen.headers["x-tc-timestamp"], credential.partition("/")[2])
    text = "\n".join((*lines, sha256(request.encode()).hexdigest()))
    return signature == Sign.sign_tc3(secret, day, service, text)


@pytest.mark.parametrize(
    ("content", "template", "variables"),
    [
        ({"body": TEXT}, None, [TEXT]),
        ({"provider_template": "77", "provider_variables": ["0552", TEXT]}, "77", ["0552", TEXT]),
        ({"provider_template": "78"}, "78", []),
        (from_template(79, "[{{ code }}, {{ n }}]"), "79", ['0"5', "1.5"]),
    ],
)
def test_tencent(content, template, variables):
    from tencentcloud.common.credential import Credential
    from tencentcloud.common.profile.client_profile import ClientProfile
    from tencentcloud.common.profile.http_profile import HttpProfile
    from tencentcloud.sms.v20210111.models import SendSmsRequest
    from tencentcloud.sms.v20210111.sms_client import SmsClient

    with Vendor("tencent") as vendor:
        sent, receipt = vendor.send(**content)
        secret = vendor.secrets["secret"]
        profile = ClientProfile(httpProfile=HttpProfile(protocol="http", endpoint=vendor.host))
        client = SmsClient(Credential(vendor.values["key_id"], secret), "ap-guangzhou", profile)
        request = SendSmsRequest()
        request.PhoneNumberSet, request.SessionContext = [sent.recipient], sent.id
        request.SmsSdkAppId, request.SignName = vendor.values["app"], vendor.values["sign_name"]
        request.TemplateId = template or vendor.values["template"]
        request.TemplateParamSet = variables
        response = client.SendSms(request)
    ours, theirs = vendor.seen
    assert (ours.method, ours.path) == (theirs.method, theirs.path)
    assert json.loads(ours.body) == json.loads(theirs.body)
    names = ("x-tc-action", "x-tc-version", "x-tc-region", "content-type")
    assert ours.picked(*names) == theirs.picked(*names)
    assert receipt.provider_id == response.SendStatusSet[0].SerialNo
    assert has_tencent_signature(theirs, secret)
    assert has_tencent_signature(ours, secret)
    assert not has_tencent_signature(ours, "another secret")


# Tencent's SDK has one list of codes for all actions of the API. The profile leaves these unlisted,
# so that the next provider is asked.
TENCENT_UNLISTED = {
    "only managing signatures and templates gives them": """
        ForbidAddMarketingTemplates NotEnterpriseCertification ProhibitSubAccountUse
        QualificationIdNotApproved QualificationIdNotFound SignIdNotExist SignNumberLimit
        SignAlreadyPassedCheck SignExistAndUnapproved SignNameLengthTooLong ImageInvalid
        InvalidDocumentType InvalidInternational InvalidSignPurpose InvalidSmsType InvalidUsedMethod
        InvalidTemplateFormat MarketingTemplateWithoutUnsubscribe TemplateWithDirtyWords
    """,
    "only queries give them": """
        BeginTimeVerifyFail EndTimeVerifyFail InvalidStartTime LimitVerifyFail OffsetVerifyFail
    """,
    "the profile sends to exactly one number": """
        MultiSmsInfoSetEmpty EmptyPhoneNumberSet PhoneNumberCountLimit
    """,
    "they do not say who is at fault": """
        FailResolvePacket JsonParseFail OtherError ParametersOtherError InvalidParameter
        InvalidParameters MissingParameter UnsupportedOperation
    """,
}


def tencent_failure(code):
    with Vendor("tencent") as vendor:
        vendor.response = {"body": json.dumps({"Response": {"Error": {"Code": code}}})}
        return failure(*vendor.local())


def test_every_code_in_tencents_sdk_has_a_deliberate_meaning():
    from tencentcloud.sms.v20210111 import errorcodes

    codes = [code for name, code in vars(errorcodes).items() if name.isupper()]
    rules = shipped("tencent").answers.codes
    unlisted = {code for code in codes if lookup(rules, 200, ParsedBody(code=code)) is None}
    expected = {name for names in TENCENT_UNLISTED.values() for name in names.split()}
    assert {code.rpartition(".")[2] for code in unlisted} == expected

    errors: dict[str, DeliveryFailure] = {code: tencent_failure(code) for code in codes}
    assert [code for code, error in errors.items() if error.code != code] == []
    assert all(errors[code].fails_over for code in unlisted)
    assert {code for code, error in errors.items() if error.suppress} == {
        "FailedOperation.PhoneNumberInBlacklist",
        "InvalidParameterValue.IncorrectPhoneNumber",
    }
    assert {code for code, error in errors.items() if error.kind == "unknown"} == {
        "InternalError.ParseBackendResponseFail",
        "InternalError.SendAndRecvFail",
        "InternalError.Timeout",
    }


def test_slack():
    from slack_sdk.webhook import WebhookClient

    with Vendor("slack") as vendor:
        sent, _ = vendor.send(subject=None, body="Grüße 您好 🙂")
        response = WebhookClient(sent.recipient).send(text=sent.body)
    ours, theirs = vendor.seen
    assert (ours.method, ours.path) == (theirs.method, theirs.path)
    assert json.loads(ours.body) == json.loads(theirs.body)
    assert theirs.headers["content-type"].startswith(ours.headers["content-type"])
    assert response.body == "ok"


BLOCKS = [{"type": "section", "text": {"type": "mrkdwn", "text": "*Grüße*"}}]


@pytest.mark.parametrize("data", [None, {"text": "Grüße", "blocks": BLOCKS, "unfurl_links": False}])
def test_slack_bot(data):
    from slack_sdk import WebClient

    with Vendor("slack-bot") as vendor:
        sent, receipt = vendor.send(subject=None, body="Grüße 您好 🙂", data=data)
        client = WebClient(vendor.secrets["token"], f"http://{vendor.host}/api/")
        response = client.chat_postMessage(channel="U0123ABCD", **data or {"text": sent.body})
    ours, theirs = vendor.seen
    assert (ours.method, ours.path, ours.query) == (theirs.method, theirs.path, theirs.query)
    assert json.loads(ours.body) == json.loads(theirs.body)
    names = ("authorization", "content-type")
    assert ours.picked(*names) == theirs.picked(*names)
    assert receipt.provider_id == response["ts"]


def test_slack_bot_reads_each_error_as_the_sdk_does():
    from slack_sdk import WebClient
    from slack_sdk.errors import SlackApiError

    with Vendor("slack-bot") as vendor:
        client = WebClient(vendor.secrets["token"], f"http://{vendor.host}/api/")
        for vendor.response in (each for each in contract("slack-bot")["failures"] if each["body"]):
            with pytest.raises(SlackApiError) as theirs:
                client.chat_postMessage(channel="U0123ABCD", text="Hello")
            assert failure(*vendor.local(), deadline=10).code == theirs.value.response["error"]
