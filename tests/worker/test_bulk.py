"""What batches send holds up nothing else."""

from collections.abc import Callable

import pytest

from notify import run_batch
from notify.testing.sandbox import Answer
from tests.support.deployment import PROVIDERS, Deployment, sms

pytestmark = [pytest.mark.broker, pytest.mark.redis]

WAITING = 3000
SLOW, SOMEBODY = "+491700000001", "+491700000002"


@pytest.mark.parametrize("limits", ["", '[providers.limits]\nrate = "3/s"\n'], ids=bool)
@pytest.mark.promise
@pytest.mark.essential
def test_a_single_one_does_not_wait_behind_a_batch(
    limits: str, deploy: Callable[..., Deployment]
) -> None:
    deployment = deploy(concurrency=4, providers={"sms": PROVIDERS["sms"] + limits})
    deployment.sandbox.script(SLOW, then=Answer(delay=0.5))
    row = {"channel": "sms", "recipient": SLOW, "body": "News"}
    assert run_batch(deployment.settings, "news", (row for _ in range(WAITING))).sent == WAITING
    deployment.start("worker", "normal")
    deployment.sandbox.wait_for(4, 30, SLOW)
    single = sms(recipient=SOMEBODY)
    deployment.send(single)
    deployment.sandbox.wait_for(1, 2, SOMEBODY)
    assert deployment.until_sent(single.id).attempt == 1
    assert deployment.ready("sms", "bulk") > WAITING * 0.9


def test_a_retry_of_what_is_bulk_is_bulk(deploy: Callable[..., Deployment]) -> None:
    deployment = deploy()
    deployment.sandbox.script(SLOW, Answer(status=503))
    process = deployment.worker("sms", "normal")
    retried = sms(recipient=SLOW, priority="bulk")
    deployment.send(retried)
    deployment.sandbox.wait_for(1, 20, SLOW, accepted_only=False)
    assert process.stop() == 0
    deployment.until_depth("notify.sms.bulk", 1)
    deployment.worker("sms", "normal")
    assert deployment.until_sent(retried.id).attempt == 2


def test_what_a_batch_sends_is_bulk_unless_it_is_urgent(deploy: Callable[..., Deployment]) -> None:
    deployment = deploy()
    row = {"channel": "sms", "recipient": SLOW, "body": "News"}
    run_batch(deployment.settings, "news", [sms(priority="urgent"), sms(), row])
    waiting = {p: deployment.ready("sms", p) for p in ("urgent", "normal", "bulk")}
    assert waiting == {"urgent": 1, "normal": 0, "bulk": 2}
