"""Where a Slack bot's message goes, whatever its data says."""

import pytest

from notify.config.profiles import RequestSpec
from tests.support.providers.contracts import contract, notification_of
from tests.support.providers.values import failure

MESSAGE = notification_of(contract("slack-bot"), subject=None, body=None, data={})


@pytest.mark.parametrize(
    ("data", "rest"),
    [
        ({"blocks": [{"type": "divider"}]}, {"blocks": [{"type": "divider"}]}),
        ({"text": "<@U1> {id}", "channel": "C0GENERAL"}, {"text": "<@U1> {id}"}),
        (["<!channel>"], {"text": '["&lt;!channel&gt;"]'}),
    ],
)
def test_only_the_recipient_names_the_conversation(vendor, data, rest):
    vendor.answers(200, {"ok": True, "ts": "1.2"})
    vendor.provider("slack-bot").send(MESSAGE.evolve(data=data), deadline=30)
    assert vendor.seen[0].json == {"channel": "U0123ABCD", **rest}


@pytest.mark.parametrize("query", ["", "?channel=", "?user=U0123ABCD"])
def test_a_recipient_without_a_channel_is_invalid(vendor, query):
    recipient = f"https://slack.com/api/chat.postMessage{query}"
    message = MESSAGE.evolve(recipient=recipient, data={"text": "Hello", "channel": "C0GENERAL"})
    error = failure(vendor.provider("slack-bot"), message, deadline=30)
    assert (error.detail, vendor.seen) == ("recipient.channel: is required by slack-bot", [])


@pytest.mark.parametrize("keys", [{"json": {"to": "x"}}, {"json": {"a": 1}, "data_as_is": True}])
def test_data_can_gain_only_keys_of_the_json(keys):
    with pytest.raises(ValueError, match="data_gains: needs data_as_is, and must name keys"):
        RequestSpec.model_validate({"url": "https://a.example", "data_gains": ["to"], **keys})
