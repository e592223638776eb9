"""One worker for all channels: what holds up one of them holds up no other."""

import signal
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import requests

from notify.core.notification import Notification
from notify.local.servers.ports import choose
from notify.testing.sandbox import Answer
from tests.support.celery_cli import cut
from tests.support.deployment import Deployment, Process, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def worker(deployment: Deployment, priority: str = "normal") -> Process:
    """One that consumes already."""
    process = deployment.start("worker", priority)
    deployment.until_logged(process, '"event":"ready"')
    return process


def hook(deployment: Deployment, name: str, **values: Any) -> Notification:
    url = f"{deployment.sandbox.http_url}/hook/{name}"
    return Notification(channel="webhook", recipient=url, data={"name": name}, **values)


def mail(number: int) -> Notification:
    return Notification(
        channel="email", recipient=f"a{number}@example.com", subject="Hi", body="Hello"
    )


@pytest.mark.slow
@pytest.mark.promise
def test_a_channel_that_hangs_or_is_paused_holds_up_no_other(
    deploy: Callable[..., Deployment],
) -> None:
    """Texts take all their threads, mails have no provider; then the connection is lost."""
    deployment = deploy(concurrency=2, deadline="280s")
    hanging = [sms(recipient=f"+49170000000{n}") for n in range(6)]
    for each in hanging:
        deployment.sandbox.script(each.recipient, then=Answer(delay=270))
    deployment.cli("providers", "disable", "email", "mails")
    mails = [mail(number) for number in range(6)]
    process = worker(deployment)
    deployment.send(*hanging, *mails)
    begun = deployment.sandbox.wait_for(2, 30, accepted_only=False)
    deployment.until_logged(process, '"event":"paused"')
    deployment.until_depth("notify.email.normal", 6)
    hooks = [hook(deployment, f"before-{number}") for number in range(10)]
    deployment.send(*hooks)
    for each in hooks:
        deployment.until_sent(each.id)
    assert deployment.ready("sms") == 4

    # RabbitMQ hands out again what the lost connection held, while the old sends still hang.
    cut(deployment)
    deployment.until_logged(process, "Connection to broker lost")
    after = hook(deployment, "after")
    deployment.send(after)
    deployment.until_sent(after.id)
    texts = {each.id for each in deployment.sandbox.received()}
    assert texts & {each.id for each in hanging} == {each.id for each in begun}
    deployment.until_depth("notify.email.normal", 6)

    deployment.cli("providers", "enable", "email", "mails")
    for each in mails:
        deployment.until_sent(each.id)
    assert process.popen.poll() is None


@pytest.mark.slow
def test_when_it_stops_it_finishes_what_is_under_way_and_hands_back_the_rest_at_once(
    deploy: Callable[..., Deployment],
) -> None:
    """The rest has no thread: a send from before the connection was lost has the only one."""
    deployment = deploy(concurrency=1, heartbeat=2, deadline="90s")
    slow, waiting = sms(recipient="+491700000001"), sms(recipient="+491700000002")
    process = worker(deployment)
    # The stop outlasts many heartbeats, and the 30 s for which the watchdog does without a probe.
    deployment.sandbox.script(slow.recipient, then=Answer(delay=45))
    deployment.send(slow)
    deployment.sandbox.wait_for(1, 20, slow.recipient, accepted_only=False)
    cut(deployment)
    deployment.until_logged(process, "Connection to broker lost")
    deployment.send(waiting)
    last = hook(deployment, "last")
    deployment.sandbox.script("/hook/last", then=Answer(delay=6))
    deployment.send(last)
    deployment.sandbox.wait_for(1, 20, "/hook/last", accepted_only=False)
    process.popen.send_signal(signal.SIGTERM)
    deployment.until_depth("notify.sms.normal", 2)
    record = deployment.ledger.record(slow.id)
    assert record is not None
    assert record.state == "sending"
    assert process.popen.wait(150) == 0
    assert deployment.until_sent(last.id).attempt == 1
    assert deployment.until_sent(slow.id).attempt == 1
    assert deployment.depth("notify.webhook.normal") == 0
    assert deployment.ledger.record(waiting.id) is None


def test_it_is_seen_as_one_process_with_several_queues(
    deploy: Callable[..., Deployment], tmp_path: Path
) -> None:
    """By systemd, by Prometheus, and by who looks for consumers."""
    port = choose(["metrics"])["metrics"]
    deployment = deploy(metrics=port)
    deployment.cli("providers", "disable", "email", "mails")
    address = tmp_path / "notify.socket"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        supervisor.bind(str(address))
        supervisor.settimeout(20)
        deployment.environ["NOTIFY_SOCKET"] = str(address)
        process = worker(deployment, "urgent")
        urgent = [mail(1).evolve(priority="urgent"), hook(deployment, "x", priority="urgent")]
        deployment.send(*urgent, sms(priority="urgent"))
        message = ""
        while "email paused" not in message:
            message = supervisor.recv(4096).decode()
    assert "STATUS=consuming; " in message
    assert "WATCHDOG=1" in message
    deployment.until_sent(urgent[1].id)
    text = requests.get(f"http://127.0.0.1:{port}/metrics", timeout=10).text
    for channel, paused in (("sms", "0.0"), ("email", "1.0"), ("webhook", "0.0")):
        assert f'notify_paused{{channel="{channel}",priority="urgent"}} {paused}' in text
    assert process.stop() == 0


def test_it_goes_on_without_a_channel_that_is_not_configured(
    deploy: Callable[..., Deployment],
) -> None:
    deployment = deploy(providers={"email": None})
    process = worker(deployment)
    notification = sms()
    deployment.send(notification)
    deployment.until_sent(notification.id)
    eventually(lambda: deployment.ready() == 0, "an empty queue")
    assert process.stop() == 0
