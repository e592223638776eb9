"""A general webhook provider takes no URL of a profile that needs credentials."""

import pytest

from notify.config.profiles import shipped, shipped_names
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend
from notify.providers.capabilities import PROFILES_WITH_CREDENTIALS
from notify.providers.routing import capable
from tests.support.providers.contracts import contract, settings_of

SLACK = "https://slack.com/api/chat.postMessage?channel=U0123ABCD"


def provider(name, **keys):
    return settings_of(name, contract(name) | {"secrets": {}}, **keys)


def takes(providers, url):
    return capable(providers, Notification(channel="webhook", recipient=url, body="B"))


def test_a_direct_message_without_a_slack_bot_is_unsupported():
    with pytest.raises(CannotSend, match="notify providers add slack-bot") as raised:
        takes([provider("plain", match=None)], SLACK)
    assert raised.value.reason == "unsupported"


@pytest.mark.parametrize(
    "url",
    [
        "https://hooks.slack.com/services/T/B/x",
        "https://api.telegram.org/bot1:a/sendMessage",
        "https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=a",
        "https://example.com/api/chat.postMessage",
    ],
)
def test_other_urls_still_get_plain_webhooks(url):
    plain = provider("plain", match=None)
    assert takes([plain], url) == [plain]


def test_an_explicit_match_takes_the_url():
    plain = provider("plain", match=[{"host": "slack.com"}])
    assert takes([plain], SLACK) == [plain]


def test_every_built_in_profile_that_needs_credentials_is_listed():
    needing = {
        match.host: name
        for name in shipped_names()
        if "webhook" in (profile := shipped(name)).channels
        and not all(each.optional for each in profile.secrets.values())
        for match in profile.match
    }
    assert needing == PROFILES_WITH_CREDENTIALS
