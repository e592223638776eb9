"""What the built-in profiles must do because of how their vendors behave."""

import json

import pytest

from notify.config.profiles import shipped, shipped_names
from notify.core.outcomes import CannotSend, PermanentFailure
from notify.providers.routing import capable
from tests.support.providers.contracts import composer_of, contract, localised, serving, settings_of
from tests.support.providers.values import failure

# These have no vendor, so the HTTP status is all that a response means.
GENERIC = {"generic-http", "plain", "push"}
VENDORS = sorted(shipped_names() - GENERIC)


def body_of(name, **changes):
    composer, notification = composer_of(name)
    return json.loads(composer.compose(notification.evolve(**changes)).body)


@pytest.mark.parametrize("name", VENDORS)
def test_an_unlisted_refusal_is_retried(name):
    assert shipped(name).answers.retry_unlisted


@pytest.mark.parametrize("status", [301, 400, 404, 410, 422])
def test_a_vendors_unlisted_refusal_blames_nobody(status):
    with serving("twilio", {"status": status, "body": "<html>"}) as peer:
        local = localised("twilio", peer.url)
        error = failure(local.provider, local.notification)
    assert (error.kind, error.reason) == ("temporary", "provider_refused")
    assert (error.fails_over, error.at_provider, error.suppress) == (True, False, False)


@pytest.mark.parametrize(
    ("name", "body"),
    [
        ("twilio", '{"code": 21610}'),
        ("twilio", '{"error_code": 30004}'),
        ("vonage", '{"messages": [{"status": "7"}]}'),
        ("aliyun", '{"Code": "isv.CUSTOMER_REFUSED"}'),
        ("aliyun", '{"Code": "isv.BLACK_KEY_CONTROL_LIMIT"}'),
        ("tencent", '{"Response": {"Error": {"Code": "FailedOperation.PhoneNumberInBlacklist"}}}'),
    ],
)
def test_an_opt_out_does_not_fail_over(name, body):
    with serving(name, {"body": body}) as peer:
        local = localised(name, peer.url)
        error = failure(local.provider, local.notification)
    assert (type(error), error.fails_over) == (PermanentFailure, False)


@pytest.mark.parametrize(
    ("countries", "recipient", "takes"),
    [
        (None, "+13052345678", False),
        (None, "+8613900001234", True),
        (None, "+85291234567", True),
        (["+86"], "+85291234567", False),
        (["+1", "+852"], "+13052345678", True),
    ],
)
def test_aliyun_gets_no_number_that_it_could_read_as_a_chinese_one(countries, recipient, takes):
    aliyun = settings_of("aliyun", contract("aliyun"), countries=countries)
    twilio = settings_of("twilio", contract("twilio"))
    composer, notification = composer_of("aliyun", countries=countries)
    notification = notification.evolve(recipient=recipient)
    assert capable([aliyun, twilio], notification) == ([aliyun, twilio] if takes else [twilio])
    if not takes:
        with pytest.raises(CannotSend):
            composer.compose(notification)


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("feishu", '<at user_id="all">x</at>', '<_at user_id="all">x</at>'),
        ("feishu", "a<AT id=all></AT> <attention>", "a<_AT id=all></AT> <attention>"),
        ("wecom", "<@ada> a < b", "<_@ada> a < b"),
        ("mattermost", "<!channel> @all **@HERE** <@U1>", "<_!channel> @_all **@_HERE** <_@U1>"),
        ("mattermost", "&#64;channel &commat;all", "&_#64;channel &_commat;all"),
        ("mattermost", "ada@here.example @allison a & b", "ada@here.example @allison a & b"),
    ],
)
def test_a_text_cannot_mention_the_whole_chat(name, text, expected):
    """In ``expected``, the underscore after a sign stands for a zero-width space."""
    for sign in "<@&":
        expected = expected.replace(f"{sign}_", f"{sign}\u200b")
    body = json.dumps(body_of(name, subject=None, body=text, data=None), ensure_ascii=False)
    assert json.dumps(expected, ensure_ascii=False) in body


def test_data_can_mention_on_purpose():
    data = {"text": "@channel"}
    assert body_of("mattermost", subject=None, body=None, data=data) == data


@pytest.mark.parametrize(
    ("name", "fits", "too_long"), [("ntfy", 4095, 4096), ("teams", 19_000, 20_000)]
)
def test_size_limits(name, fits, too_long):
    composer, notification = composer_of(name)
    composer.compose(notification.evolve(subject=None, body="a" * fits, data=None))
    with pytest.raises(PermanentFailure, match="invalid"):
        composer.compose(notification.evolve(subject=None, body="a" * too_long, data=None))


def test_telegram_posts_to_the_recipients_topic():
    recipient = "https://api.telegram.org/sendMessage?chat_id=-100&message_thread_id=7"
    body = body_of("telegram", recipient=recipient)
    assert (body["chat_id"], body["message_thread_id"]) == ("-100", "7")


def test_slack_handles_govslack():
    url = "https://hooks.slack-gov.com/services/T1/B1/x"
    assert any(each.holds(url) for each in shipped("slack").match)
