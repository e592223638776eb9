"""A batch that is cancelled is not sent any more, wherever its rows wait."""

import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from notify.core.message import Envelope
from notify.stores.archive import DeadLetterFilter
from notify.stores.ledger import BATCH, REPLAY, Cancellation
from notify.stores.ledger.cancellations import selectors
from tests.support.cli.running import Ran, shell
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually

__all__ = ["shell"]

NOW = datetime(2027, 3, 1, tzinfo=UTC)
ROWS = 12


@pytest.mark.broker
@pytest.mark.redis
def test_what_waits_in_a_queue_is_archived_and_not_sent(
    deployment: Deployment, shell: Callable[..., Ran], tmp_path: Path
) -> None:
    path = tmp_path / "people.csv"
    ids, labels = {5: "own", 6: "spring:own", 7: "labelled"}, {7: "of-the-shop"}
    rows = "".join(
        f"{ids.get(n, '')},sms,+49170{n:07},Hi,{labels.get(n, '')}\n" for n in range(ROWS)
    )
    path.write_text("id,channel,recipient,body,label.batch\n" + rows)
    assert shell("send", "--file", str(path), "--name", "spring").code == 0
    deployment.send(sms(id="spring-2:7"), sms(id="spring:a"))
    for options, state in (
        ((), "published"),
        (("--yes",), "cancelled"),
        (("--lift", "--yes"), "published"),
        (("--yes",), "cancelled"),
    ):
        report = json.loads(shell("cancel", "--batch", "spring", "--json", *options).out)
        assert "--lift" in options or report["counts"] == {"waiting": ROWS}
        assert json.loads(shell("batch", "show", "spring", "--json").out)["state"] == state
    deployment.worker()
    deployment.archiver()
    cancelled = DeadLetterFilter(reason="cancelled")
    eventually(lambda: deployment.store.count(cancelled) == ROWS, "all are archived")
    for id in ("spring-2:7", "spring:a"):
        deployment.until_sent(id)
    assert len(deployment.sandbox.received()) == 2
    facts = json.loads(shell("batch", "show", "spring", "--json").out)
    assert (facts["state"], facts["published"], facts["cancelled"]) == ("cancelled", ROWS, ROWS)
    assert (facts["sent"], facts["waiting"], facts["dead"]) == (0, 0, 0)
    assert shell("send", "--file", str(path), "--name", "spring").code == 2
    assert "somebody cancelled it" in shell("dead", "show", "own").out

    # What is published later under its name is sent.
    assert shell("dead", "replay", "--all", "--yes").code == 5
    assert deployment.ready() == 0
    again = shell("dead", "replay", "--reason", "cancelled", "--name", "after-all", "--yes")
    assert again.code == 0, again
    for id in ("own", "spring:3"):
        deployment.until_sent(id)
    eventually(lambda: len(deployment.sandbox.received()) == 2 + ROWS, "all are delivered")


@pytest.mark.parametrize(
    ("id", "labels", "meant"),
    [
        ("spring:17", {}, (BATCH,)),
        ("spring:x", {}, ()),
        ("spring-2:17", {}, ()),
        ("17", {"batch": "spring"}, (BATCH,)),
        ("summer:17", {"replay": "spring"}, (REPLAY,)),
        ("summer:17", {"batch": "summer"}, ()),
    ],
)
def test_what_a_cancellation_means(id: str, labels: dict[str, str], meant: tuple[str, ...]) -> None:
    envelope = Envelope(notification=sms(id=id, labels=labels), first_queued=NOW)
    for kind in (BATCH, REPLAY):
        for before in (NOW, NOW + timedelta(microseconds=1)):
            cancellation = Cancellation(kind=kind, value="spring", before=before)
            assert Cancellation.from_json(cancellation.to_json()) == cancellation
            selected = cancellation.selector in selectors(id, None, labels)
            assert (selected and cancellation.covers(envelope)) == (kind in meant and before > NOW)
