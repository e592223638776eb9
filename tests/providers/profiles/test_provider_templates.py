"""A notification that names a template at its provider: what is accepted, and who sends what."""

import json
from datetime import UTC, datetime
from urllib.parse import parse_qs, urlsplit

import pytest

from notify import InvalidNotification, Notification
from notify.batches.replay_rules import ReplayEdits
from notify.config import load_settings
from notify.core.outcomes import CannotSend
from notify.providers.http_provider import RequestComposer
from notify.providers.routing import capable
from tests.support.providers.contracts import composer_of, contract, localised, serving, settings_of
from tests.support.providers.values import failure
from tests.support.source_code import ROOT

ALIASES = {
    "aliyun": {"login": {"id": "SMS_7", "variables": ["code", "minutes"]}, "hello": "SMS_8"},
    "tencent": {"login": {"id": "77", "variables": ["code", "minutes"]}, "hello": "78"},
}
BY_NAME = {"minutes": "5", "code": "0552"}


def sms(template="login", variables=None, **values):
    values = {"channel": "sms", "recipient": "+8613900001234"} | values
    return Notification(provider_template=template, provider_variables=variables, **values)


def provider(name, **changes):
    aliases = {"templates": ALIASES[name]} if name in ALIASES else {}
    return settings_of(name, contract(name), **aliases | changes)


def sent_by(name, notification):
    """The template and the variables in the provider's request."""
    request = RequestComposer(provider(name)).compose(notification)
    if name == "tencent":
        body = json.loads(request.body)
        return body["TemplateId"], body["TemplateParamSet"]
    query = parse_qs(urlsplit(request.url).query)
    return query["TemplateCode"][0], json.loads(query.get("TemplateParam", ["null"])[0])


@pytest.mark.parametrize(
    ("name", "notification", "expected"),
    [
        ("aliyun", sms("login", BY_NAME), ("SMS_7", BY_NAME)),
        ("aliyun", sms("login", ["0552", 5]), ("SMS_7", BY_NAME)),
        ("aliyun", sms("hello"), ("SMS_8", None)),
        ("aliyun", sms("SMS_9", {"name": '"{id}"'}), ("SMS_9", {"name": '"{id}"'})),
        ("aliyun", sms("79", ["x"], body="0552"), ("SMS_15305****", {"content": "0552"})),
        ("tencent", sms("login", BY_NAME), ("77", ["0552", "5"])),
        ("tencent", sms("login", {"2": "5", "1": "0552"}), ("77", ["0552", "5"])),
        ("tencent", sms("hello"), ("78", [])),
        ("tencent", sms(79, {"code": "0552"}), ("79", ["0552"])),
        ("tencent", sms("79", list("abcdefghijk")), ("79", list("abcdefghijk"))),
    ],
)
def test_each_provider_gets_its_own_template_and_form_of_variables(name, notification, expected):
    assert sent_by(name, notification) == expected
    reordered = json.loads(json.dumps(notification.to_dict(), sort_keys=True))
    assert sent_by(name, Notification.from_dict(reordered)) == expected


@pytest.mark.parametrize(
    ("name", "notification", "cause"),
    [
        ("aliyun", sms("79"), "has no template 79"),
        ("aliyun", sms("SMS_9", ["x"]), "needs variables with names, not a list"),
        ("aliyun", sms("login", {"code": "1"}), "needs the variables code, minutes"),
        ("tencent", sms("SMS_9"), "has no template SMS_9"),
        ("tencent", sms("79", BY_NAME), "needs the variables as a list, not by name"),
        ("tencent", sms("login", ["1", "2", "3"]), "needs the variables code, minutes"),
        ("twilio", sms(), "has no templates, and the notification has no body"),
    ],
)
def test_a_provider_that_lacks_the_template_says_why(name, notification, cause):
    with pytest.raises(CannotSend) as raised:
        capable([provider(name)], notification)
    assert raised.value.detail == f"no provider can send it (our-{name}: {cause})"


def test_providers_without_templates_send_the_body():
    providers = [provider(name) for name in ("aliyun", "tencent", "twilio")]
    notification = sms("SMS_9", BY_NAME)
    assert capable(providers, notification) == providers[:1]
    with_body = notification.evolve(body="Your code is 0552")
    assert capable(providers, with_body) == providers
    assert parse_qs(composer_of("twilio")[0].compose(with_body).body.decode())["Body"] == [
        "Your code is 0552"
    ]


def test_without_a_configured_template_a_plain_sms_goes_to_the_next_provider():
    values = {k: v for k, v in contract("aliyun")["values"].items() if k != "template"}
    providers = [provider("aliyun", values=values), provider("twilio")]
    assert capable(providers, sms(None, body="Hello")) == providers[1:]


@pytest.mark.parametrize(
    ("notification", "reason", "at_provider"),
    [(sms("SMS_9"), "provider_refused", False), (sms(None, body="1"), "provider_denied", True)],
)
def test_only_a_refusal_of_the_configured_template_counts_against_the_breaker(
    notification, reason, at_provider
):
    with serving("aliyun", {"body": '{"Code": "isv.SMS_TEMPLATE_ILLEGAL"}'}) as peer:
        error = failure(localised("aliyun", peer.url).provider, notification)
    assert (error.reason, error.at_provider, error.fails_over) == (reason, at_provider, True)


def test_variables_are_removed_from_the_providers_response():
    body = '{"Code": "isv.INVALID_JSON_PARAM", "Message": "bad value Ada Lovelace, 055210"}'
    with serving("aliyun", {"body": body}) as peer:
        notification = sms("SMS_9", {"name": "Ada Lovelace", "code": "055210"})
        error = failure(localised("aliyun", peer.url).provider, notification)
    assert "bad value" in error.answer
    assert "Lovelace" not in error.answer
    assert "055210" not in error.answer


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"template": ""}, "provider_template: must be 1 to 128"),
        ({"template": "a b"}, "provider_template: must be 1 to 128"),
        ({"template": None, "variables": ["1"], "body": "x"}, "provider_variables: needs"),
        ({"template": None, "provider_language": "de", "body": "x"}, "provider_language: needs"),
        ({"template": None}, "body: is required"),
        ({"provider_language": "German!"}, "provider_language: must be a language code"),
        ({"variables": "0552"}, "provider_variables: must be an object or a list"),
        ({"variables": {"1": "a", "3": "b"}}, "provider_variables: must all have names"),
        ({"variables": {"1": "a", "code": "b"}}, "provider_variables: must all have names"),
        ({"variables": {"a b": "c"}}, "provider_variables: a name must be"),
        ({"variables": {"sum": 1.5}}, "provider_variables: sum must be text or a whole number"),
        ({"variables": [None]}, "provider_variables: 1 must be text"),
        ({"variables": ["\ud800"]}, "provider_variables: 1 must not contain"),
        ({"variables": ["x"] * 51}, "provider_variables: must be at most 50"),
        (
            {"channel": "webhook", "recipient": "https://example.com/", "body": "x"},
            "provider_template: is not used by channel webhook",
        ),
    ],
)
def test_bad_input_names_its_field(values, problem):
    with pytest.raises(InvalidNotification, match=f"^{problem}"):
        sms(**values)


def test_the_template_counts_in_the_digest_and_is_encoded_only_if_it_is_set():
    plain = sms(None, body="x")
    others = [sms(body="x"), sms(body="x", variables=["1"]), sms(body="x", provider_language="de")]
    assert len({each.content_hash for each in [plain, *others]}) == 4
    assert not any(name.startswith("provider_") for name in plain.to_dict())
    assert sms(variables=["1", "2"]).content_hash == sms(variables={"2": 2, "1": 1}).content_hash
    large = sms(variables=["x" * 20_000])
    assert large.size_at_most >= large.size


def test_templates_need_a_profile_that_has_them():
    with pytest.raises(ValueError, match="templates: is not used by the profile twilio"):
        provider("twilio", templates={"login": "1"})


def test_a_replay_with_a_corrected_body_leaves_out_the_template():
    settings, now = load_settings(ROOT / "config"), datetime.now(UTC)
    edited = ReplayEdits(body="New").apply(sms("login", BY_NAME), settings, now)
    assert (edited.body, edited.provider_template, edited.provider_variables) == ("New", None, {})
    moved = ReplayEdits(recipient="+8613900001235").apply(sms("login", BY_NAME), settings, now)
    assert (moved.body, moved.provider_variables) == (None, BY_NAME)
