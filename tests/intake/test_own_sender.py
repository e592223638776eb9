"""A sender that would be refused counts as absent if it is a provider's own address."""

from contextlib import closing

import pytest

from notify import InvalidNotification, Schedules
from notify.config.api_keys import ApiKey
from notify.errors import ConfigError, NotAllowed
from notify.intake import SendRequest
from notify.intake.permissions import authorize
from notify.schedules.applications import authorize_stored, read_requested
from tests.support.configs import EMAIL, load

pytestmark = pytest.mark.essential

OWN, NAMED = "notify@example.com", "Shop <notify@example.com>"
PROVIDERS = f"""{EMAIL}
[[providers]]
name = "api"
type = "profile"
profile = "sendgrid-api"
values.sender = "api@bücher.example"
secrets.api_key_file = "env:KEY"
[[providers]]
name = "bird"
type = "python"
class = "tests.providers.email.pigeons:Pigeon"
values.sender = "bird@example.com"
"""


@pytest.fixture
def site(tmp_path):
    def allowing(*senders):
        text = f"senders.allowed = {[*senders]}\n{PROVIDERS}"
        return load(tmp_path, {"channels/email.toml": text}, KEY="k" * 40)

    return allowing


def key(*senders):
    return ApiKey(name="shop", scopes=["send"], sha256="0" * 64, senders=senders)


def email(sender, **fields):
    values = {"channel": "email", "recipient": "ada@example.com", "subject": "Hi", "body": "Hi"}
    return SendRequest(id="7", sender=sender, **values | fields)


@pytest.mark.parametrize("channel", ["email", "person"])
@pytest.mark.parametrize(
    "sender", [OWN, NAMED, "Notify@EXAMPLE.com", "api@xn--bcher-kva.example", "bird@example.com"]
)
def test_the_request_equals_one_without_a_sender(site, channel, sender):
    named, plain = (authorize(email(e, channel=channel), key(), site()) for e in (sender, None))
    assert named == plain


@pytest.mark.parametrize(
    ("of_key", "of_site", "used"),
    [([OWN], [OWN], NAMED), ([OWN], [], None), ([], [OWN], None), ([f"A <{OWN}>"], [OWN], None)],
)
def test_a_sender_is_kept_exactly_if_both_lists_allow_it(site, of_key, of_site, used):
    assert authorize(email(NAMED), key(*of_key), site(*of_site)).sender == used


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (email("ceo@example.com"), NotAllowed),
        (email("notify+x@example.com"), NotAllowed),
        (email(f"{OWN}.example"), NotAllowed),
        (email(f'"{OWN}" <ceo@example.com>'), (NotAllowed, InvalidNotification)),
        (email(f"{OWN}, ceo@example.com"), InvalidNotification),
        (email(OWN, channel="sms", recipient="+491701234567"), NotAllowed),
    ],
)
def test_other_senders_are_refused(site, request_, error):
    with pytest.raises(error, match="sender"):
        authorize(request_, key(), site())


def test_an_invalid_channel_file_is_not_the_callers_mistake(site):
    with pytest.raises(ConfigError):
        authorize(email(OWN), key(), site("no address"))


def test_a_schedule_is_stored_without_it_and_a_stored_sender_needs_permission(site):
    with closing(Schedules(site(OWN))) as schedules:
        plain, named = (
            read_requested(schedules, each, "daily", email(NAMED), {"every": "24h"})
            for each in (key(), key(OWN))
        )
        assert (plain.sender, named.sender) == (None, NAMED)
        authorize_stored(schedules, key(), plain)
        with pytest.raises(NotAllowed):
            authorize_stored(schedules, key(), named)
