"""The table of channels is consistent, and the metrics ports of earlier releases stay."""

import json
import re

import pytest

from notify.config import PROCESSES
from notify.config.settings import MetricsSettings
from notify.core.channels import (
    CHANNEL_NAME,
    CHANNEL_SPECS,
    PERSON_ID,
    PREFERENCE_CHANNELS,
)
from notify.core.notification import PRIORITIES, Notification
from notify.formats.recipients import channel_of
from notify.operations.people.people_files import COLUMNS
from notify.stores.broker.topology import work_queue
from tests.support.source_code import ROOT

PORTS = {
    ("urgent",): 9464,
    ("normal",): 9465,
    ("archiver",): 9466,
    ("beat",): 9467,
    ("exporter",): 9468,
    ("sms", "urgent"): 9469,
    ("sms", "normal"): 9470,
    ("email", "urgent"): 9471,
    ("email", "normal"): 9472,
    ("webhook", "urgent"): 9473,
    ("webhook", "normal"): 9474,
    ("api",): 9475,
}


def test_the_published_metrics_ports_stay() -> None:
    assert {process: MetricsSettings().port(*process) for process in PORTS} == PORTS


def test_no_two_processes_or_copies_share_a_metrics_port() -> None:
    ports = [MetricsSettings().port(*each, copy=copy) for each in PROCESSES for copy in (1, 2, 3)]
    assert len(set(ports)) == len(ports)


@pytest.mark.parametrize("channel", CHANNEL_SPECS)
def test_a_channel_accepts_its_own_examples(channel: str) -> None:
    spec = CHANNEL_SPECS[channel]
    assert {name for group in spec.required for name in group} <= spec.content.keys()
    for recipient in (spec.recipient.example, spec.recipient.nobody):
        made = Notification(channel=channel, recipient=recipient, **spec.minimal_content("Hello"))
        assert made.recipient == recipient
        if spec.recipient is not PERSON_ID:  # which is never guessed
            assert CHANNEL_SPECS[channel_of(recipient)].recipient is spec.recipient


@pytest.mark.parametrize("channel", CHANNEL_SPECS)
def test_the_shipped_policies_cover_a_channels_queues(channel: str) -> None:
    assert CHANNEL_NAME.fullmatch(channel)
    for policies in json.loads((ROOT / "ops/rabbitmq/policies.json").read_text()).values():
        (pattern,) = [each["pattern"] for each in policies if each["name"] == "notify-work"]
        assert all(re.search(pattern, work_queue(channel, each)) for each in PRIORITIES)


def test_addresses_and_preferences_keep_their_order():
    """It is that of the preference page. The columns of an earlier export keep their places."""
    assert PREFERENCE_CHANNELS[:6] == ("email", "sms", "whatsapp", "push", "inbox", "webhook")
    earlier = "id key email sms webhook language zone quiet devices preferences name properties"
    assert [*COLUMNS] == [*earlier.split(), "whatsapp"]


@pytest.mark.parametrize("channel", PREFERENCE_CHANNELS)
def test_a_name_is_free_as_a_field_of_a_person_an_option_and_a_text_of_the_page(channel):
    taken = """id key language zone quiet devices preferences erased unset json by help
        heading introduction unsubscribe unsubscribed required save saved invalid unavailable"""
    assert channel not in taken.split()
    assert len(channel) <= 16, "a longer name does not fit a column preference.CATEGORY.CHANNEL"
