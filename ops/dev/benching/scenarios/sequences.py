"""Sequences beside as many ``send_at``s, with few waiting and with a hundred times as many."""

import shutil
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any, Final
from unittest.mock import patch

import requests
from redis import Redis

from benching import schedules as scheduling
from benching.meters import precise_cpu_seconds
from benching.rounds import Contestant, alternate
from benching.scheduleplace import Place, place
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from notify import load_settings
from notify.archiver.changes import ChangeKeeper
from notify.archiver.mover import move_waiting
from notify.intake.sequences.request import SequenceRequest
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.operations.sequences.starting import start_sequence
from notify.schedules.store import Schedules
from notify.stores import Stores

FEW: Final = "Few waiting"
MANY: Final = "100 times as many"
_DAYS: Final = (1, 3, 7)
_FILE: Final = "".join(
    f'[[steps]]\nname = "day-{each}"\nworkflow = "shipped"\nafter = "{each}d"\n' for each in _DAYS
)
_VARIABLES: Final = {"order": "4711"}
_REPEATS: Final = 100
_FSYNC: Final = "appendfsync"


def run(stage: Stage) -> Findings:
    most, folder = stage.sizes.sequences, stage.new_file("sequences")
    folder.mkdir()
    with place(folder, stage.servers) as at, ExitStack() as stack:
        # Otherwise each request would poll for a second, which costs more than its own work.
        stack.callback(at.redis.config_set, _FSYNC, at.redis.config_get(_FSYNC)[_FSYNC])
        at.redis.config_set(_FSYNC, "always")
        config = folder / "config"
        shutil.copy(config / "channels/optional/person.toml", config / "channels")
        (config / "sequences/three.toml").write_text(_FILE)
        _, key = create_key(config, name="shop", scopes=["send", "read"])
        sites = {
            name: _Site(stage, stack, at, key, database, size)
            for database, name, size in ((1, FEW, max(1, most // 100)), (2, MANY, most))
        }
        contestants = [Contestant(name=n, run=e.measure, compared=False) for n, e in sites.items()]
        runs = dict(alternate(contestants, stage.sizes.rounds))
        runs["Memory"] = (sites[MANY].memory(),)
    aims = [Aim(of=each, to=f"{each}: Three send_ats", most=1.2) for each in sites]
    aims += (Aim(of=MANY + e, to=FEW + e, most=1.2) for e in ("", ": Look", ": Acknowledge"))
    note = (
        f"The larger deployment has {most:,} waiting sequences of three steps. Requests are given"
        " in the CPU time of the API and of Redis, which has appendfsync always."
    )
    return Findings(runs=runs, aims=tuple(aims), notes=(note,))


class _Site:
    """An API on a database of Redis of its own. The benchmark does the archiver's work."""

    def __init__(
        self, stage: Stage, stack: ExitStack, at: Place, key: str, database: int, size: int
    ) -> None:
        listen, folder = f"127.0.0.1:{choose(['api'])['api']}", stage.new_file("state")
        folder.mkdir()
        url = f"{stage.servers.redis_url.rpartition('/')[0]}/{database}"
        environ = dict(at.environ) | {
            "NOTIFY_REDIS_URL": url,
            "NOTIFY_ARCHIVE_URL": f"sqlite:///{folder}/archive.sqlite3",
            "NOTIFY_API_LISTEN": listen,
            "NOTIFY_CONSOLE_LISTEN": f"127.0.0.1:{choose(['console'])['console']}",
            "NOTIFY_CONSOLE_LOGIN": "none",
        }
        settings = load_settings(environ=environ)
        self._redis = stack.enter_context(Redis.from_url(url))
        stack.callback(self._redis.flushdb, asynchronous=True)
        self._stores = stack.enter_context(Stores(settings))
        self._schedules = stack.enter_context(Schedules(settings))
        self._fill(size)
        own = replace(at, environ=environ, settings=settings)
        api = stack.enter_context(scheduling.process(own, "-m", "notify", "api"))
        self._pids, self._numbers = [api, stage.private.redis_pid], count()
        self._url, self._session = f"http://{listen}/v1", stack.enter_context(requests.Session())
        self._session.headers["Authorization"] = f"Bearer {key}"
        until(self._is_ready, "the API", 60, every=0.2)

    def measure(self, _number: int) -> Run:
        ids = self._new_ids()
        calls = {"Start": self._start, "Three send_ats": self._send_ats, "Look": self._look}
        costs = {name: self._cost(call, ids) for name, call in calls.items()}
        costs["Acknowledge"] = self._cost(self._acknowledge, ids)
        return Run(figures=tuple(Figure(name=n, unit="µs each", value=v) for n, v in costs.items()))

    def memory(self) -> Run:
        """Redis's bytes for each step. Raises ``Broken`` if an ending leaves any content."""
        ids, stored, used = self._new_ids(), self._schedules.counts(), [self._used()]
        for call in (self._start, self._acknowledge, self._send_ats):
            for id in ids:
                call(id)
            used.append(self._used())
            if call == self._acknowledge and self._schedules.counts() != stored:
                raise Broken("an acknowledgement has left steps in the store")
        grown = {
            "A waiting step": used[1] - used[0],
            "A step after an ending": used[2] - used[0],
            "A waiting send_at": used[3] - used[2],
        }
        steps = len(ids) * len(_DAYS)
        return Run(
            figures=tuple(Figure(name=n, unit="bytes", value=v / steps) for n, v in grown.items())
        )

    def _fill(self, size: int) -> None:
        with patch.object(Schedules, "wait_for_disk"):
            for number in range(size):
                request = SequenceRequest(
                    id=f"shop:old-{number}",
                    sequence="three",
                    person=f"u{number}",
                    variables=_VARIABLES,
                )
                start_sequence(request, self._stores, self._schedules)
        self._archive()

    def _archive(self) -> None:
        stores = self._stores
        ChangeKeeper(stores.change_sync, stores.database, archiver=True).catch_up()
        move_waiting(stores.stream, stores.database)

    def _used(self) -> int:
        self._archive()
        return int(self._redis.info("memory")["used_memory_dataset"])

    def _new_ids(self) -> list[str]:
        return [f"new-{next(self._numbers)}" for _ in range(_REPEATS + 1)]

    def _cost(self, call: Callable[[str], None], ids: list[str]) -> float:
        call(ids[0])
        before = precise_cpu_seconds(self._pids)
        for id in ids[1:]:
            call(id)
        return (precise_cpu_seconds(self._pids) - before) / _REPEATS * 1e6

    def _call(self, method: str, path: str, body: Any = None) -> None:
        self._session.request(method, f"{self._url}/{path}", json=body).raise_for_status()

    def _start(self, id: str) -> None:
        body = {"id": id, "sequence": "three", "person": id, "variables": _VARIABLES}
        self._call("POST", "sequences", body)

    def _send_ats(self, id: str) -> None:
        run = {"channel": "person", "recipient": id, "template": "shipped", "variables": _VARIABLES}
        for days in _DAYS:
            at = (datetime.now(UTC) + timedelta(days=days)).isoformat()
            own = {"id": f"{id}-{days}", "send_at": at, "labels": {"series": id}}
            self._call("POST", "notifications", run | own)

    def _look(self, id: str) -> None:
        self._call("GET", f"sequences/{id}")

    def _acknowledge(self, id: str) -> None:
        self._call("POST", f"sequences/{id}/acknowledge")

    def _is_ready(self) -> bool:
        with suppress(requests.ConnectionError):
            self._look("old-0")
            return True
        return False
