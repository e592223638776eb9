"""Stretches a few seconds of real scrapes into the minutes that the shipped rules need.

A phase is two scrapes of a site in a steady state. It continues as it was seen: a counter grows
each minute by what it grew between the scrapes, an age that grew and a timestamp that advanced
keep pace with the clock, and every other value stays. The rules are not changed.
"""

import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import groupby

import requests
from tenacity import retry, retry_if_exception_type, stop_after_delay, wait_fixed

from tests.support.monitoring.promtool import RULES
from tests.support.monitoring.scrapes import samples

_IN_RULES = set(re.findall(r"\w+", RULES.read_text(encoding="utf-8")))
_COUNTER = re.compile(r"_(total|count|sum|bucket)\{")
_AGE = re.compile(r"_(age|wait|waiting)_seconds\{")
_TIMESTAMP = re.compile(r"_(timestamp|start_time)_seconds\{")
# Several polls of the exporter, heartbeats and requests.
_BETWEEN_SCRAPES = 4.0

once_steady = retry(
    retry=retry_if_exception_type(AssertionError),
    stop=stop_after_delay(90),
    wait=wait_fixed(1),
    reraise=True,
)


@dataclass(frozen=True)
class Phase:
    before: Mapping[str, float]
    after: Mapping[str, float]
    minutes: int


def observe(ports: Mapping[str, int], minutes: int) -> Phase:
    before = _scrape(ports)
    time.sleep(_BETWEEN_SCRAPES)
    return Phase(before, _scrape(ports), minutes)


def _scrape(ports: Mapping[str, int]) -> dict[str, float]:
    found = {}
    for process, port in ports.items():
        target = {("job", "notify"), ("process", process), ("instance", f"host:{port}")}
        try:
            shown = samples(port) | {("up", frozenset()): 1}
        except requests.RequestException:
            shown = {("up", frozenset()): 0}
        for (name, labels), value in shown.items():
            if name in _IN_RULES:
                pairs = sorted((dict(labels) | dict(target)).items())
                found[name + "{" + ",".join(f'{k}="{v}"' for k, v in pairs if v) + "}"] = value
    return found


def stretched(phases: Sequence[Phase]) -> dict[str, str]:
    """Input series for promtool, with one value a minute."""
    # Hundreds of counters stay 0, and would only cost promtool time.
    names = {
        name
        for phase in phases
        for name, value in phase.after.items()
        if value or not _COUNTER.search(name) or "_bucket{" in name
    }
    return {name: " ".join(_values(name, phases)) for name in sorted(names)}


def _values(name: str, phases: Sequence[Phase]) -> list[str]:
    values, shown, previous = [], 0.0, 0.0
    for phase in phases:
        if (real := phase.after.get(name)) is None:
            values += ["stale"] * phase.minutes
            continue
        growth = max(0.0, real - phase.before.get(name, 0.0))
        for minute in range(phase.minutes):
            if _COUNTER.search(name):
                since_last_phase = real - previous if real >= previous else real
                shown += growth if minute else since_last_phase
            elif _TIMESTAMP.search(name) and real:
                if growth or (not minute and real != previous):
                    shown = 60.0 * len(values)
            elif _AGE.search(name) and growth > _BETWEEN_SCRAPES / 2:
                shown = real + 60 * minute
            else:
                shown = real
            values.append(f"{shown:f}")
        previous = real
    return values


def paged(minutes, manager):
    """The conditions that reach the pager in any of these minutes."""
    sent = set()
    for alerts, _ in groupby(minutes):
        manager.add([{"labels": labels} for labels in alerts])
        time.sleep(0.1)  # Alertmanager reads its inhibitors from a queue.
        sent |= manager.pages()[0]
        now = datetime.now(UTC).isoformat()
        manager.add([{"labels": labels, "endsAt": now} for labels in alerts])
    return sent
