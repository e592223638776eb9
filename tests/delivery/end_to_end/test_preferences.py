"""A run's message checks the person's preference in its claim."""

import shutil
from datetime import UTC, datetime

import pytest

from notify.core.directory.person import person_key
from notify.core.labels import CATEGORY_LABEL, PERSON_LABEL, RUN_LABEL
from notify.core.message import Envelope
from notify.stores import Stores
from notify.testing.sandbox import Answer
from tests.support.deployment import ROOT, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]


@pytest.fixture
def stores(deployment):
    shutil.copy(ROOT / "config/categories.toml", deployment.settings.directory)
    with Stores(deployment.settings) as opened:
        yield opened


def publish(deployment, person, category="news", **values):
    """Publishes a message as the router does. Its id is the person's."""
    labels = {RUN_LABEL: "run", PERSON_LABEL: person_key(person), CATEGORY_LABEL: category}
    message = sms(id=person, labels=labels, **values)
    deployment.publish_raw(Envelope(notification=message, first_queued=message.created_at))


def test_a_change_while_the_message_is_queued_decides(deployment, stores):
    cases = {  # the message's category, the person's choices, and whether it is sent
        "channel-off": ("news", {"news": {"sms": False}}, False),
        "category-off": ("news", {"news": {"*": False}}, False),
        "new-category-off": ("offers", {"offers": {"*": False}}, False),
        "other-channel-off": ("news", {"news": {"email": False}}, True),
        "other-category-off": ("orders", {"news": {"*": False}}, True),
        "required-off": ("account", {"account": {"*": False}}, True),
        "never-chose": ("news", {}, True),
    }
    for person, (category, choices, _) in cases.items():
        publish(deployment, person, category)
        stores.people.set_preferences(person_key(person), choices, by="test")
    publish(deployment, "erased", "account")
    publish(deployment, "erased-and-expired", expires_at=datetime.now(UTC))
    for person in ("erased", "erased-and-expired"):
        stores.people.mark_erased(person_key(person), by="test")
    deployment.worker()

    sent = {person for person, case in cases.items() if case[2]}
    for person in (*cases, "erased", "erased-and-expired"):
        assert deployment.until_settled(person).state == ("sent" if person in sent else "skipped")
    assert {each.id for each in deployment.sandbox.received()} == sent
    assert deployment.depth("notify.dead") == 0
    at = stores.people.get("channel-off").preferences[0].at
    said = f"channel-off: skipped: opted out of news on {at.day} {at:%B %Y}\n"
    assert deployment.cli("status", "channel-off").stdout.startswith(said)
    assert "skipped: the person was erased" in deployment.cli("status", "erased").stdout


def test_an_opt_out_between_two_attempts_stops_the_retry(deployment, stores):
    deployment.sandbox.script("+491701234567", *[Answer(status=503)] * 100)
    publish(deployment, "ada")
    deployment.worker()
    eventually(lambda: deployment.sandbox.received(), "the first attempt")
    stores.people.set_preferences(person_key("ada"), {"news": {"*": False}}, by="test")
    eventually(lambda: deployment.ledger.record("ada").state == "skipped", "skipped")
    assert deployment.depth("notify.dead") == 0
