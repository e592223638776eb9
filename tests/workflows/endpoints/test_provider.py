"""What the provider for endpoints takes from the configuration of the channel."""

import pytest

from notify import Endpoints, InvalidNotification
from notify.config.load import WEBHOOK_SANDBOX
from tests.support.configs import WEBHOOK, load
from tests.support.workflows.endpoints_site import KEY

LOOPBACK = 'allow = "127.0.0.0/8"\n'


def settings(directory, webhook, **variables):
    files = {"channels/webhook.toml": webhook}
    return load(directory, files, NOTIFY_ENCRYPTION_KEY=KEY, **variables)


def test_the_sandbox_applies_even_if_no_provider_is_for_any_url(tmp_path):
    only_slack, sandbox = WEBHOOK.replace("plain", "slack"), "http://127.0.0.1:8470"
    channel = settings(tmp_path, only_slack, **{WEBHOOK_SANDBOX: sandbox}).channel("webhook")
    assert (channel.providers[-1].name, channel.providers[-1].sandbox) == ("endpoints", sandbox)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ("", "public addresses, on port 80 or 443"),
        (f'{LOOPBACK}schemes = ["https"]', "must begin with https"),
        (f'{LOOPBACK}proxy = "http://127.0.0.1:3128"', "through a proxy"),
    ],
)
def test_a_url_that_no_attempt_could_use_is_refused_with_the_cause(tmp_path, keys, problem):
    with (
        Endpoints(settings(tmp_path, WEBHOOK + keys), dry_run=True) as endpoints,
        pytest.raises(InvalidNotification, match=problem),
    ):
        endpoints.create("acme", "http://127.0.0.1:8000/hook")
