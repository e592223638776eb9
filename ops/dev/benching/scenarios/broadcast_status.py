"""The CPU time that the API takes for the status of a large broadcast, with SQLite."""

import time
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

import requests

from benching.children import ending
from benching.meters import precise_cpu_seconds
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Figure, Findings, Run
from notify.core.deadletter import DeadLetter
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.labels import BROADCAST_LABEL, PERSON_LABEL, RUN_LABEL, UNTIL_LABEL
from notify.core.lifecycle.record import NotificationRecord, State
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.stores.archive import DeadLetterStore, RecordStore
from notify.stores.archive.records.results import update_results

_ID: Final = "shop:news"
_LOOKUPS: Final = 5
_BATCH: Final = 2000
_KEEP_SENT: Final = 86400
# What becomes of the SMS of ten people. Unless it is delivered, an email follows.
_CASES: Final = {
    "No fallbacks": [State.DELIVERED] * 10,
    "Half fall back": [State.DELIVERED] * 5 + [State.SENT, State.UNDELIVERED] * 2 + [State.FAILED],
}
_ENDINGS: Final = {
    State.DELIVERED: ("reached", "delivered"),
    State.SENT: ("fallback", "not delivered within 5m"),
    State.UNDELIVERED: ("fallback", "undelivered"),
    State.FAILED: ("fallback", "failed"),
}
# The URL of each case's archive. With --against, both commits read the same one.
_filled: dict[str, str] = {}


def run(stage: Stage) -> Findings:
    return Findings(runs=alternate(own(stage), stage.sizes.rounds))


def own(stage: Stage) -> list[Contestant]:
    contestants = []
    for name, states in _CASES.items():
        ours = stage.ours(concurrency=1)
        _, key = create_key(ours.config, name="shop", scopes=["read"])
        url = ours.environ["NOTIFY_ARCHIVE_URL"]
        if _filled.setdefault(name, url) == url:
            _fill(url, stage.sizes.subscribers, states)
        ours.environ["NOTIFY_ARCHIVE_URL"] = _filled[name]
        measure = partial(_measure, ours, key)
        contestants.append(Contestant(name=name, run=measure, targets={"e0a0585f": 1 / 3}))
    return contestants


def _measure(ours: Ours, key: str, _round: int) -> Run:
    address = f"127.0.0.1:{choose(['api'])['api']}"

    def look_up() -> Any:
        url, headers = f"http://{address}/v1/broadcasts/{_ID}", {"Authorization": f"Bearer {key}"}
        response = requests.get(url, headers=headers, timeout=120)
        response.raise_for_status()
        return response.json()

    with ending([ours.start("api", NOTIFY_API_LISTEN=address)]) as (api,):
        api.until_said(READY)
        status, before = look_up(), precise_cpu_seconds(api.pids)
        began = time.perf_counter()
        for _ in range(_LOOKUPS):
            look_up()
        seconds = time.perf_counter() - began
        used = precise_cpu_seconds(api.pids) - before
    figures = (
        Figure(name="Rate", unit="per second", value=_LOOKUPS / seconds),
        Figure(name="CPU for one status", unit="ms", value=1000 * used / _LOOKUPS),
    )
    payload = f"{sum(status['runs'].values())} runs"
    facts = {"ids": _ID, "payload": payload, "counted at": "the client"}
    return Run(figures=figures, facts={"count": _LOOKUPS, **facts})


def _fill(url: str, people: int, states: list[State]) -> None:
    """Stores a finished broadcast, with the histories that release 0.5.0 writes."""
    with closing(RecordStore(url)) as records:
        records.create()
        ended = _history(("broadcast", "published", f"{people},0,{people}"))
        records.add([_record(_ID, "person", State.ROUTED, "", attempts=ended)])
        for first in range(0, people, _BATCH):
            numbers = range(first, min(people, first + _BATCH))
            batch = [each for n in numbers for each in _family(n, states[n % len(states)])]
            records.add(each for each in batch if each.state is not State.FAILED)
            DeadLetterStore(records).add([_letter(e) for e in batch if e.state is State.FAILED])
        while update_results(records, _KEEP_SENT):
            pass
        while update_results(records, _KEEP_SENT):  # the new results were changes too
            pass


def _family(number: int, sms: State) -> Iterator[NotificationRecord]:
    key = person_key(f"u{number}")
    id = run_id(_ID, key)
    labels = {RUN_LABEL: id, PERSON_LABEL: key}
    events = [("started", "workflow news", ""), ("message", "sms", f"{id}:sms")]
    events.append((*_ENDINGS[sms], f"{id}:sms"))
    yield _record(f"{id}:sms", "sms", sms, key, labels | {UNTIL_LABEL: "delivered"})
    if sms is not State.DELIVERED:
        events.append(("message", "email", f"{id}:email"))
        yield _record(f"{id}:email", "email", State.SENT, key, labels)
    yield _record(id, "person", State.ROUTED, key, attempts=_history(*events))


def _history(*events: tuple[str, str, str]) -> tuple[dict[str, Any], ...]:
    at = datetime.now(UTC).isoformat(timespec="milliseconds")
    same = {"generation": 1, "attempt": 1, "at": at, "provider": "router", "outcome": "event"}
    return tuple(
        same | {"reason": kind, "detail": detail, "code": code, "ms": 0}
        for kind, detail, code in events
    )


def _record(
    id: str, channel: str, state: State, key: str, labels: dict[str, str] | None = None, **more: Any
) -> NotificationRecord:
    now = datetime.now(UTC)
    return NotificationRecord(
        id=id,
        generation=1,
        state=state,
        channel=channel,
        priority="bulk",
        recipient="u***",
        recipient_key=key,
        created_at=now,
        changed_at=now,
        template="news",
        labels={BROADCAST_LABEL: _ID, **(labels or {})},
        **more,
    )


def _letter(sms: NotificationRecord) -> DeadLetter:
    return DeadLetter(
        id=sms.id, channel="sms", reason="refused", dead_at=sms.changed_at, labels=dict(sms.labels)
    )
