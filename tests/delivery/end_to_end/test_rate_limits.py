"""A gateway says that it gets too much: what becomes of that message, and of those after it."""

from collections.abc import Callable

import pytest

from notify.core.outcomes import Reason
from notify.stores.ledger import LedgerEntry
from notify.testing.sandbox import EVERYONE, Answer, Sandbox
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

TOO_MANY = Answer(status=429)


@pytest.fixture
def impatient(deploy: Callable[..., Deployment]) -> Deployment:
    """One retry, and then the archive."""
    deployment = deploy(give_up_after="40s")
    channel = deployment.directory / "config" / "channels" / "sms.toml"
    text = channel.read_text(encoding="utf-8")
    channel.write_text(text.replace("jitter = 0", "jitter = 0\nmax_retries = 1"), encoding="utf-8")
    return deployment


def test_a_rate_limit_uses_up_no_retry(impatient: Deployment, sandbox: Sandbox) -> None:
    server_error = Answer(status=500)
    sandbox.script(EVERYONE, *[TOO_MANY] * 3, server_error, TOO_MANY, then=Answer())
    impatient.worker()
    notification = sms()
    impatient.send(notification)
    record = impatient.until_sent(notification.id)
    assert record.attempt == 6


def test_other_failures_use_up_as_many_as_before(impatient: Deployment, sandbox: Sandbox) -> None:
    sandbox.script(EVERYONE, TOO_MANY, then=Answer(status=500))
    impatient.worker()
    notification = sms()
    impatient.send(notification)

    def dead() -> LedgerEntry | None:
        record = impatient.ledger.record(notification.id)
        return record if record and record.state == "dead" else None

    record = eventually(dead, "its end")
    assert record.step is not None
    assert record.step.reason == Reason.RETRIES_EXHAUSTED
    assert [attempt["code"] for attempt in record.attempts] == ["429", "500", "500"]


def test_urgent_ones_after_a_quiet_spell_wait_seconds_for_one_refusal(
    deployment: Deployment, sandbox: Sandbox
) -> None:
    sandbox.script(EVERYONE, TOO_MANY, then=Answer())
    worker = deployment.worker("sms", "urgent")
    first = sms(priority="urgent")
    deployment.send(first)
    deployment.until_logged(worker, "provider wants less")
    urgent = [sms(priority="urgent", recipient=f"+4917000000{n:02}") for n in range(60)]
    deployment.send(*urgent)
    eventually(lambda: len(sandbox.received()) == 62, "all of them", 20)
    assert sum(each.accepted for each in sandbox.received()) == 61
