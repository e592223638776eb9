"""Everything that release 0.2 has stored is still read, and means the same."""

import json

import pytest
import requests

from notify import Notification
from notify.core import deadletter
from tests.support.release_data import DATABASES, RELEASES, load, notification_in
from tests.support.waiting import eventually

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

RELEASE = "fb34684"
# What the release has printed for these is no command's output.
NOT_COMMANDS = ("wire message", "records that wait")
ARRIVED = ("sent", "delivered")


@pytest.fixture(params=DATABASES)
def site(request):
    with load(request, RELEASE, request.param) as loaded:
        yield loaded


def test_every_command_shows_what_the_release_showed(site):
    """That includes the versions of templates, and the fingerprints of the batches' files."""
    expected = json.loads(site.read("expected.json"))
    commands = {key: value for key, value in expected.items() if not key.startswith(NOT_COMMANDS)}
    assert len(commands) > 70
    site.compare(commands)


@pytest.mark.parametrize("database", DATABASES)
def test_waiting_messages_keep_their_content_and_digest(database):
    sample = RELEASES / RELEASE / database
    expected = json.loads((sample / "expected.json").read_text())
    for number, message in enumerate(json.loads((sample / "wire.json").read_text()), 1):
        stored = expected[f"wire message {number} in {message['queue']}"]
        if message["queue"] == "notify.dead":
            letter = deadletter.decode(message["body"].encode())
            assert [letter.id, letter.reason, letter.generation, letter.content_hash] == stored
        elif message["queue"] != "notify.receipts":
            notification = notification_in(message)
            assert [notification.to_dict(), notification.content_hash] == stored[:2]


@pytest.mark.parametrize(
    ("values", "digest"),
    [
        (
            {"channel": "sms", "recipient": "+491701230002", "body": "Grüße refused-1"},
            "059ede03102ef83e0e8f65ae71cbb412",
        ),
        (
            {"channel": "email", "recipient": "nobody@example.com"}
            | {"subject": "Hello", "body": "How are you?"},
            "b88af101fa6cb448895e7ce1da941d08",
        ),
        (
            {"channel": "webhook", "recipient": "http://127.0.0.1:35883/hook/gone"}
            | {"data": {"order": 7}},
            "e0e3f6b370b946029bbfe53431865665",
        ),
    ],
)
def test_digests_keep_their_values(values, digest):
    assert Notification(**values).content_hash == digest


def test_what_waited_in_queues_and_streams_is_delivered_and_archived_once(site):
    site.run("providers enable email sandbox-mail")
    site.queue_messages()
    site.deployment.archiver()
    # Its record was in the stream, and its receipt in a queue.
    site.until_state("in-stream-1", "delivered")
    eventually(lambda: site.json("dead list --id dead-on-wire")["dead_letters"], "it is archived")

    site.start_worker("normal")
    site.start_worker("urgent")
    waiting = ("delayed-hook", "queued-mail", "queued-sms", "shop:order-2")
    for id in waiting:
        site.until_state(id, *ARRIVED)
    assert [site.received()[id] for id in waiting] == [1] * len(waiting)
    assert site.json("status delayed-hook")["ledger"]["attempt"] == 2


def test_nothing_that_the_release_sent_is_sent_again_and_its_batch_resumes(site):
    # These two are known to the ledger by their digests.
    site.deployment.send(
        Notification(channel="sms", recipient="+491701230001", body="Grüße sent-1", id="sent-1")
    )
    site.run("send sms +491701230101 --body Spring --id spring:2")
    assert site.json("send --file files/spring.csv --name spring", code=5)["published"] == 2

    published = site.json("batch show winter")["published"]
    site.execute("UPDATE batches SET rate = 0")
    site.run("batch resume winter")
    site.run("dead replay refused-1 --yes")
    site.work_off()
    remaining = [f"winter:{line}" for line in range(2 + published, 22)]
    assert site.received() == dict.fromkeys([*remaining, "refused-1"], 1)
    assert site.deployment.depth("notify.dead") == 0


def test_a_file_keeps_the_name_of_its_batch(site):
    """The name is the start of the file's fingerprint, and is all that prevents a second copy."""
    command = "send --file files/winter.csv --template code"
    assert site.json(command)["batch"] == "file-d3f161d7442f611a"
    command = "send --file files/spring.csv --on-error skip"
    assert site.json(command, code=5)["batch"] == "file-8b732ec03b1ab1b5"


def test_an_api_key_still_opens_the_api(site):
    site.deployment.api()
    key = (RELEASES / RELEASE / "api-key.txt").read_text().strip()
    url, headers = f"{site.deployment.api_url}/v1/notifications", {"Authorization": f"Bearer {key}"}
    found = requests.get(f"{url}/shop:order-1", headers=headers, timeout=30)
    assert (found.status_code, found.json()["state"]) == (200, "delivered")
    # The note of an accepted request still tells a repeat from another request with its id.
    text = {"id": "order-2", "channel": "sms", "recipient": "+491701230008", "body": "Over HTTP"}
    repeated, other = (
        requests.post(url, json=text | change, headers=headers, timeout=30)
        for change in ({}, {"body": "Another text"})
    )
    assert (repeated.status_code, other.status_code) == (200, 422)
    assert repeated.json()["duplicate"] is True
