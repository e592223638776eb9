"""A real worker is killed, cut off or stopped between claim and acknowledgement, then run again.

Whatever the step, the notification ends where it belongs, and is sent once more only where
nobody could know that it had been sent. The simulation tries the other steps.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.stores.broker.topology import work_queue
from notify.testing.sandbox import Answer
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# Does HARM once, in whatever process comes to STEP first, just AFTER or just before it.
PATCH = """
import os, pathlib, signal
from notify.stores.broker import Publisher
from notify.config.channels import SendSettings
from notify.providers.http_provider import HttpProvider
from notify.stores.ledger import Ledger
from notify.worker import process as worker
from notify.worker.celery_internals import WorkerConsumer

STEPS = {{
    "claim": (Ledger, "claim"),
    "send": (HttpProvider, "send"),
    "record sent": (Ledger, "record_sent"),
    "record next step": (Ledger, "record_next_step"),
    "publish": (Publisher, "publish"),
    "mark published": (Ledger, "mark_published"),
}}
workers = []
# Nobody need wait the usual six seconds for the claim of a worker that is about to be killed.
if {harm!r} == "kill" and not pathlib.Path({flag!r}).exists():
    SendSettings.lease = 3.0

def remember(self, *arguments, original=WorkerConsumer.__init__, **options):
    original(self, *arguments, **options)
    workers.append(self)

WorkerConsumer.__init__ = remember

def harm():
    flag = pathlib.Path({flag!r})
    if not workers or flag.exists():
        return
    flag.touch()
    if {harm!r} == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif {harm!r} == "cut":
        workers[-1].cut_connections()
    else:
        os.kill(os.getpid(), signal.SIGTERM)

owner, name = STEPS[{step!r}]
original = getattr(owner, name)

def harmful(self, *arguments, **options):
    probing = name == "publish" and arguments[0] == ""
    if not {after} and not probing:
        harm()
    result = original(self, *arguments, **options)
    if {after} and not probing:
        harm()
    return result

setattr(owner, name, harmful)
"""
CASES = [
    ("sent", "send", True, "kill"),
    ("sent", "claim", True, "cut"),
    ("sent", "record sent", False, "cut"),
    ("sent", "claim", False, "stop"),
    ("sent", "send", False, "stop"),
    ("retry", "publish", False, "kill"),
    ("retry", "publish", True, "cut"),
    ("retry", "record next step", True, "stop"),
    ("dead", "record next step", False, "kill"),
    ("dead", "mark published", False, "kill"),
    ("dead", "publish", False, "cut"),
    ("dead", "mark published", True, "stop"),
]


def prepare(deployment: Deployment, outcome: str, step: str, after: bool, harm: str) -> Path:
    folder = deployment.directory / "patch"
    folder.mkdir()
    flag = folder / "done"
    patch = PATCH.format(flag=str(flag), harm=harm, step=step, after=after)
    (folder / "sitecustomize.py").write_text(patch)
    deployment.environ["PYTHONPATH"] = str(folder)
    first = {"sent": (), "retry": (Answer(status=503),), "dead": (Answer(status=400),)}
    deployment.sandbox.script("+491701234567", *first[outcome])
    return flag


def run_through(deployment: Deployment, notification: Notification, flag: Path) -> None:
    """Starts a worker whenever there is none, as systemd would, until the harm is done and all is
    settled."""
    worker = deployment.start("worker", "sms", "normal")

    def revived() -> None:
        nonlocal worker
        if worker.popen.poll() is not None:
            worker = deployment.start("worker", "sms", "normal")

    def over() -> bool:
        revived()
        record = deployment.ledger.record(notification.id)
        sent = record is not None and record.state == "sent"
        return flag.exists() and (sent or bool(deployment.store.get(notification.id)))

    eventually(over, "the end", 60)

    def quiet() -> bool:
        revived()
        queue = work_queue("sms", "normal")
        return deployment.depth(queue) == 0 and deployment.unacknowledged(queue) == 0

    eventually(quiet, "nothing ready or unacknowledged", 40)


@pytest.mark.slow
@pytest.mark.parametrize(("outcome", "step", "after", "harm"), CASES)
@pytest.mark.promise
def test_it_ends_where_it_belongs(
    deploy: Callable[..., Deployment], outcome: str, step: str, after: bool, harm: str
) -> None:
    only_sms = {"email": None, "webhook": None}
    deployment = deploy(unknown="resend", deadline="1s", concurrency=1, providers=only_sms)
    flag = prepare(deployment, outcome, step, after, harm)
    if outcome == "dead":
        deployment.archiver()
    notification = sms()
    deployment.send(notification)
    run_through(deployment, notification, flag)
    answers = [item.answered for item in deployment.sandbox.received()]
    # Only a kill between the send and its record leaves something that nobody knows.
    unknown = harm == "kill" and (step, after) in (("send", True), ("record sent", False))
    unknown = unknown or (harm == "kill" and (step, after) == ("record next step", False))
    expected = {"sent": ["200"], "retry": ["503", "200"], "dead": ["400"]}[outcome]
    if unknown and outcome != "retry":
        expected = {"sent": ["200", "200"], "dead": ["400", "200"]}[outcome]
    assert answers == expected
    if outcome == "dead" and not unknown:
        assert deployment.store.get(notification.id)[0].letter.reason == Reason.REFUSED
