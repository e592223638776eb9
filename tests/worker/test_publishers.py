"""What somebody can do who may publish, and nothing else: publish."""

import bz2
import json
import re
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from notify.client import Client
from notify.config import load_settings
from notify.core.deadletter import CONTENT_TYPE, encode, from_envelope
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.stores.archive import DeadLetterFilter
from tests.support.deployment import Deployment, sms
from tests.support.plugins.budgets import check_budget
from tests.support.waiting import eventually
from tests.worker.strangers import Stranger, changed, good, own, publish

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

VICTIM = "notify.delay.urgent.4s"
PLANNED = "20991217T155300Z"
LATER = "2099-01-01T00:00:00+00:00"


def celery_task(name: str, number: int = 0, **options: Any) -> Stranger:
    """One of those that Celery has built in, to be held until later."""
    stranger = changed(f"{name}-{number}", task=f"celery.{name}", eta=LATER, **options)
    return replace(stranger, body=json.dumps([[number], {}, {}]).encode())


def group() -> Stranger:
    """Asks the worker to publish to a queue to which the publisher may not."""
    options = {"queue": "notify.sms.normal", "exchange": "", "routing_key": VICTIM}
    task = {"task": "any", "args": [], "kwargs": {}, "options": options}
    stranger = changed("group", task="celery.group")
    return replace(stranger, body=json.dumps([[[task], "result", "g", []], {}, {}]).encode())


def memory_at_most(pid: int) -> int:
    """The most that a process ever had, in MB."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+) kB", status)[0]) // 1024


@pytest.mark.budgeted
def test_no_message_of_a_publisher_holds_up_an_urgent_text(deployment: Deployment) -> None:
    """Celery's own tasks, a bomb, and what is nested deep enough to end Python 3.13."""
    deployment.fork = False  # its memory is measured
    url = deployment.publisher_url()
    worker = deployment.worker("sms", "urgent")
    deployment.archiver()
    bomb = own("bomb", {"compression": "application/x-bz2"})
    bomb = replace(bomb, body=bz2.compress(b" " * 400_000_000))
    deep = b'{"a":' * 9_500 + b"1" + b"}" * 9_500
    nested = own("nested", {})
    nested = replace(nested, body=b'[[],{"notification":{"v":1,"data":' + deep + b"}},{}]")
    strangers = [
        *(celery_task("backend_cleanup", number) for number in range(20)),
        *(celery_task(name) for name in ("chord", "chunks", "map", "accumulate")),
        celery_task("backend_cleanup", 20, expires=LATER, reply_to="x", timelimit=[1, 1]),
        *(group(), bomb, nested),
    ]
    publish(url, strangers, "sms.urgent")
    text = sms("Your code", priority="urgent")
    with Client(load_settings(environ=deployment.environ | {"NOTIFY_BROKER_URLS": url})) as client:
        client.send(text)
    deployment.until_sent(text.id)

    def archived() -> int:
        return sum(row.count for row in deployment.store.find(DeadLetterFilter(limit=100)))

    eventually(lambda: archived() == len(strangers), "each message in the archive")
    raw = [row.letter.raw for row in deployment.store.find(DeadLetterFilter(limit=100))]
    assert sorted(each or b"" for each in raw) == sorted(stranger.body for stranger in strangers)
    assert deployment.depth(VICTIM) == 0
    assert worker.popen.poll() is None
    check_budget(memory_at_most(worker.popen.pid), 250)


def forged_letter(id: str) -> Stranger:
    """One as Notify writes them, of a notification that never was."""
    envelope = Envelope(notification=sms("Forged", id=id))
    letter = from_envelope(envelope, Reason.RETRIES_EXHAUSTED, "it was away", (), datetime.now(UTC))
    message = encode(letter, now=datetime.now(UTC))
    return Stranger(body=message.body, headers=message.headers, properties=message.properties)


@pytest.mark.essential
def test_what_only_notify_may_say_is_not_believed(deployment: Deployment) -> None:
    url = deployment.publisher_url()
    deployment.archiver()
    claims: dict[str, Any] = {
        "notify-alone": True,
        "notify-attempt": 40,
        "notify-generation": 7,
        "notify-first-queued": "2001-01-01T00:00:00+00:00",
        "notify-provider": "nobody",
    }
    taken = [f"schedule:standup:{PLANNED}", f"schedule-news-{PLANNED}:1", "heartbeat:sms-normal:1"]
    letter = forged_letter("letter")
    publish(url, [own("claims", claims), letter, *map(good_stranger, taken)], "sms.normal")
    late = own("late", claims)
    late.properties["expiration"] = "0"
    publish(url, [late], "sms.urgent")  # nobody consumes it: RabbitMQ itself gives it up
    deployment.worker()
    record = deployment.until_sent("claims")
    assert (record.generation, record.attempt) == (1, 1)

    eventually(lambda: deployment.store.count(DeadLetterFilter()) == 5, "the rest in the archive")
    letters = [row.letter for row in deployment.store.find(DeadLetterFilter(limit=10))]
    assert {each.reason for each in letters if each.id in taken} == {"invalid"}
    assert {each.id for each in letters} > set(taken)
    (forged,) = (each for each in letters if each.reason == "unparseable")
    assert forged.raw == letter.body
    assert forged.headers["amqp"]["content_type"] == CONTENT_TYPE
    (expired,) = (each for each in letters if each.id == "late")
    assert (expired.reason, expired.generation, expired.attempt) == ("expired", 1, 1)
    assert [each.id for each in deployment.sandbox.received()] == ["claims"]
    assert "must not begin with schedule:" in deployment.cli("dead", "replay", taken[0]).stdout


def good_stranger(id: str) -> Stranger:
    message = good(id)
    return Stranger(body=message.body, headers=message.headers, properties=message.properties)
