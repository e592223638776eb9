"""Many starts of sequences: beside an urgent SMS, in batches, and with many steps."""

import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final
from uuid import uuid4

from notify_client import Client, NotifyError

from benching.children import ending
from benching.meters import precise_cpu_seconds
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.work import RECIPIENT
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key

URGENT: Final = "Slowest urgent SMS"
BATCH: Final = "`start_sequences`"
_AT_ONCE: Final = 200
_REPEATS: Final = 20
_VARIABLES: Final = {"order": "4711"}


class _Api:
    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._ours: Ours = stage.ours(concurrency=None)
        config, listen = self._ours.config, f"127.0.0.1:{choose(['api'])['api']}"
        shutil.copy(config / "channels/optional/person.toml", config / "channels")
        for steps in (2, 20):
            (config / f"sequences/steps-{steps}.toml").write_text(
                "".join(
                    f'[[steps]]\nname = "day-{n}"\nworkflow = "shipped"\nafter = "{n + 1}d"\n'
                    for n in range(steps)
                )
            )
        _, key = create_key(config, name="shop", scopes=["send"], priorities=["normal", "urgent"])
        self._ours.environ["NOTIFY_API_LISTEN"] = listen
        self._ours.declare()
        self.client = partial(Client, f"http://{listen}", key, timeout=120)

    @contextmanager
    def running(self) -> Iterator[Callable[[], float]]:
        """Yields the meter of the CPU time of the API and of Redis."""
        self._stage.reset()
        with ending([self._ours.start("api")]) as (api,), self.client() as client:
            api.until_said(READY)
            _start(client, 2)
            yield partial(precise_cpu_seconds, [api.pid, self._stage.private.redis_pid])


def run(stage: Stage) -> Findings:
    api = _Api(stage)
    bursts = Contestant(name=URGENT, run=partial(_urgent, api), compared=False)
    batches = Contestant(name=BATCH, run=partial(_batch, api, stage.sizes.starts), compared=False)
    runs = alternate([bursts, batches, *own(stage)], stage.sizes.rounds)
    aims = [Aim(of=f"{URGENT}: Behind {e}", to=URGENT, most=2) for e in ("starts", "send_ats")]
    note = f"{_AT_ONCE} requests come at once. The batches have two steps for each sequence."
    return Findings(runs=runs, aims=(*aims, Aim(of=BATCH, most=60)), notes=(note,))


def own(stage: Stage) -> list[Contestant]:
    measure, targets = partial(_steps, _Api(stage), stage), {"a00493f2": {"CPU, 20 steps": 0.5}}
    name = "Starting and acknowledging"
    return [Contestant(name=name, run=measure, compared=False, figure_targets=targets)]


def _start(client: Client, steps: int) -> str:
    return client.start_sequence(f"steps-{steps}", uuid4(), _VARIABLES).id


def _sms(client: Client, **fields: Any) -> None:
    client.send("sms", RECIPIENT, body="Hello", **fields)


def _urgent(api: _Api, _number: int) -> Run:
    later = datetime.now(UTC) + timedelta(days=1)
    bursts: dict[str, Callable[[Client], object]] = {
        "Behind plain SMS": _sms,
        "Behind starts": partial(_start, steps=2),
        "Behind send_ats": partial(_sms, send_at=later),
    }
    with api.running():
        slowest = {name: _slowest_behind(api, call) for name, call in bursts.items()}
    return Run(figures=tuple(Figure(name=n, unit="ms", value=v * 1000) for n, v in slowest.items()))


def _slowest_behind(api: _Api, call: Callable[[Client], object]) -> float:
    """Sends one urgent SMS after the other until a burst has ended."""

    def alone() -> None:
        with api.client() as own_connection:
            call(own_connection)

    slowest = 0.0
    with api.client() as client, ThreadPoolExecutor(_AT_ONCE) as pool:
        calls = [pool.submit(alone) for _ in range(_AT_ONCE)]
        while not slowest or not all(each.done() for each in calls):
            begun = time.monotonic()
            _sms(client, priority="urgent")
            slowest = max(slowest, time.monotonic() - begun)
        for each in calls:
            each.result()
    return slowest


def _batch(api: _Api, count: int, _number: int) -> Run:
    figures = []
    with api.running() as used, api.client() as client:
        for size in (count, count // 10):
            begun, before = time.monotonic(), used()
            results = client.start_sequences(
                {"sequence": "steps-2", "person": n, "variables": _VARIABLES} for n in range(size)
            )
            if errors := [each for each in results if isinstance(each, NotifyError)]:
                raise Broken(f"{len(errors)} starts were refused: {errors[0]}")
            figures += [
                Figure(name=f"Time for {size:,}", unit="s", value=time.monotonic() - begun),
                Figure(
                    name=f"CPU of {size:,}", unit="µs each", value=(used() - before) / size * 1e6
                ),
            ]
    return Run(figures=tuple(figures))


def _steps(api: _Api, stage: Stage, _number: int) -> Run:
    """Redis calls fsync at once, or each start would take a second."""
    figures, policy = [], stage.redis.config_get("appendfsync")["appendfsync"]
    stage.redis.config_set("appendfsync", "always")
    try:
        with api.running() as used, api.client() as client:
            for steps in (2, 20):
                before = used()
                for _ in range(_REPEATS):
                    client.acknowledge(_start(client, steps))
                each = (used() - before) / _REPEATS * 1000
                figures.append(Figure(name=f"CPU, {steps} steps", unit="ms each", value=each))
    finally:
        stage.redis.config_set("appendfsync", policy)
    return Run(figures=tuple(figures))
