"""The result of a drill: as a value, as JSON, and on the screen."""

import json
import sys
import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil, inf
from pathlib import Path
from statistics import median
from typing import Any, Final, Self

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn
from rich.table import Table
from rich.text import Text

from notify.errors import NotifyError
from notify.runtime.telemetry.logs import legible
from notify_drills.excuses import UNEXCUSED, UNSEEN
from notify_drills.plan import RECOVERY_LIMITS, DrillPlan, Fault
from notify_drills.replay import ReplayReport
from notify_drills.tally import (
    Arrival,
    DrillTally,
    Evidence,
    RecordTally,
    host_recoveries,
    recoveries,
)
from notify_drills.traffic import TIMED_PRIORITIES, TrafficItem

MAX_IDS: Final = 50
_BARS = ("published", "sent", "archived")


@dataclass(frozen=True, kw_only=True, slots=True)
class DrillResult:
    """A finished drill. ``begun`` is when publishing began (epoch seconds)."""

    plan: DrillPlan
    broker: str
    tally: DrillTally
    records: RecordTally
    evidence: Evidence
    begun: float
    seconds: float
    repeats: int
    settled: bool
    ended_by_themselves: Sequence[str]
    latencies: Mapping[str, Sequence[float]] = field(default_factory=dict)
    """Seconds from publishing to the gateway, for each group that nothing should hold up."""
    replay: ReplayReport | None = None

    @property
    def problems(self) -> tuple[str, ...]:
        unsettled = () if self.settled else ("not all messages left the queues",)
        missing = len(self.evidence.queues.keys() - self.tally.published)
        unpublished = (f"{missing} never confirmed",) if missing else ()
        late = tuple(
            f"{name}: a hundredth took {p99(found):.1f} s or more"
            for name, found in self.latencies.items()
            if p99(found) >= self.plan.drill.max_p99
        )
        replayed = self.replay.problems if self.replay else ()
        hosts = (line for each in host_recoveries(self.evidence) for line in each.problems)
        records = (f"{len(ids)} {what}" for what, ids in self.records.wrong.items())
        return (
            *self.tally.problems,
            *records,
            *unsettled,
            *unpublished,
            *late,
            *replayed,
            *hosts,
        )

    @property
    def passed(self) -> bool:
        return not self.problems

    def to_dict(self) -> dict[str, Any]:
        plan, times = self.plan, recoveries(self.evidence)
        return {
            "drill": plan.name,
            "run": plan.run,
            "passed": self.passed,
            "problems": list(self.problems),
            "account": tally_dict(self.tally)
            | dict(self.records.counts)
            | (self.replay.to_dict() if self.replay else {})
            | latencies_dict(self.latencies),
            "recovery": recovery_dict(self.evidence.faults, times),
            "hosts": [
                {
                    "fault": each.fault.kind,
                    "host": each.fault.host,
                    "away": round(each.fault.returned - each.fault.at, 1),
                    "urgent": each.urgent and round(each.urgent, 1),
                    "limit": RECOVERY_LIMITS[each.fault.kind],
                    "scheduled": each.scheduled and round(each.scheduled, 1),
                    "return": round(each.pause_at_return, 1),
                    "slowest retry": round(each.slowest_retry, 1),
                }
                for each in host_recoveries(self.evidence)
            ],
            "faults": fault_list(self.evidence.faults, times, self.begun),
            "publishes repeated": self.repeats,
            "ended by themselves": list(self.ended_by_themselves),
            "wrong ids": wrong_ids(self.tally)
            | {what: sorted(ids)[:MAX_IDS] for what, ids in self.records.wrong.items()},
            "count": len(self.evidence.queues) if plan.drill.three_hosts else plan.count,
            "every": plan.every,
            "rate": plan.rate,
            "outage": plan.outage,
            "seed": plan.seed,
            "rabbitmq": self.broker,
            "seconds": round(self.seconds, 1),
        }


def save_tally(report: Mapping[str, Any], directory: Path) -> Path:
    """Writes a drill's result below ``directory``, and returns the path. Raises ``NotifyError``."""
    path = directory / "accounts" / f"{report['drill']}-{report['run']}.json"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(report, ensure_ascii=False, indent=2) + "\n", encoding="utf-8")
    except OSError as error:
        raise NotifyError(f"{path}: cannot be written: {error.strerror}") from error
    return path


def tally_dict(tally: DrillTally) -> dict[str, Any]:
    spare = {f"sent by the spare, {name}": n for name, n in tally.by_spare.items()}
    return {
        "published": len(tally.published),
        "sent once": len(tally.once),
        "sent more than once": tally.repeated,
        **spare,
        "archived": dict(sorted(tally.archived.items())),
        "unknown": tally.unknown,
        UNSEEN: len(tally.unseen),
        "in flight at the faults": tally.in_flight,
        UNEXCUSED: len(tally.unexcused),
        "lost": len(tally.lost),
    }


def wrong_ids(tally: DrillTally) -> dict[str, list[str]]:
    """The ids to look into, by what is wrong: ``notify status ID`` and the logs tell more."""
    wrong = {
        "lost": tally.lost,
        UNEXCUSED: tally.unexcused,
        "wrongly repeated": tally.wrongly_repeated,
        "wrongly archived": tally.wrongly_archived,
        "needlessly archived": tally.needlessly_archived,
    }
    return {name: sorted(ids)[:MAX_IDS] for name, ids in wrong.items() if ids}


def fault_list(
    faults: Sequence[Fault], recovered: Sequence[float | None], begun: float
) -> list[dict[str, Any]]:
    """Describes each fault, with its time in seconds since ``begun``."""
    return [
        {
            "kind": fault.kind,
            "queue": fault.queue,
            "at": round(fault.at - begun, 2),
            "lasted": round(fault.until - fault.at, 2),
            "recovered after": None if seconds is None else round(seconds, 2),
        }
        for fault, seconds in zip(faults, recovered, strict=True)
    ]


def recovery_dict(
    faults: Sequence[Fault], recovered: Sequence[float | None]
) -> dict[str, dict[str, Any]]:
    """For each kind of fault, how many there were and how long it took to deliver again."""
    times: dict[str, list[float | None]] = {}
    for fault, seconds in zip(faults, recovered, strict=True):
        times.setdefault(fault.kind, []).append(seconds)
    summary = {}
    for kind, found in sorted(times.items()):
        known = [seconds for seconds in found if seconds is not None]
        summary[kind] = {
            "faults": len(found),
            "median s": round(median(known), 1) if known else None,
            "longest s": round(max(known), 1) if known else None,
        }
    return summary


def latencies(begun: Mapping[str, float], arrivals: Iterable[Arrival]) -> list[float]:
    """Seconds from publishing to the first arrival at the gateway, shortest first.

    A notification that never arrived counts as infinite.
    """
    first = dict.fromkeys(begun, inf)
    for each in arrivals:
        if each.id in first:
            first[each.id] = min(each.at, first[each.id])
    return sorted(first[id] - at for id, at in begun.items())


def latencies_of_others(
    items: Sequence[TrafficItem],
    begun: Mapping[str, float],
    arrivals: Sequence[Arrival],
    faults: Sequence[Fault],
) -> dict[str, list[float]]:
    """Latencies to the healthy receivers while others misbehaved, by priority."""
    counted = {id for id, at in begun.items() if any(f.struck <= at <= f.until for f in faults)}
    others = [item for item in items if item.id in counted and not item.misbehaviour]
    return {
        f"others, {priority}": latencies(
            {item.id: begun[item.id] for item in others if item.priority == priority}, arrivals
        )
        for priority in TIMED_PRIORITIES
    }


def p99(found: Sequence[float]) -> float:
    """The 99th percentile of sorted values."""
    return found[ceil(0.99 * len(found)) - 1] if found else 0.0


def latencies_dict(groups: Mapping[str, Sequence[float]]) -> dict[str, Any]:
    return {
        f"{group}: {name} s": round(value, 3) if value < inf else None
        for group, found in groups.items()
        if found
        for name, value in (("median", median(found)), ("p99", p99(found)), ("longest", found[-1]))
    }


class DrillScreen:
    """On a terminal: events above bars that grow. Elsewhere one line for each event.

    ``as_json``: the tally is one JSON document on standard output, and all else goes to
    standard error.
    """

    def __init__(self, *, as_json: bool = False) -> None:
        self._as_json = as_json
        self._begun = time.monotonic()
        self._lock = threading.Lock()
        self._console = Console(stderr=as_json, highlight=False, soft_wrap=True)
        self._progress = Progress(
            TextColumn("{task.description}"),
            BarColumn(),
            MofNCompleteColumn(),
            console=self._console,
            transient=True,
            disable=not self._console.is_terminal,
        )
        self._bars = {name: self._progress.add_task(name, total=None) for name in _BARS}

    def __enter__(self) -> Self:
        self._progress.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._progress.stop()

    def announce(self, text: str) -> None:
        """One event, with the seconds since the start. From any thread."""
        topic, colon, rest = legible(text).partition(":")
        with self._lock:
            at = time.monotonic() - self._begun
            self._console.print(
                Text.assemble((f"{at:6.1f} s  ", "dim"), (topic + colon, "bold"), rest)
            )

    def show(self, total: int, **completed: int) -> None:
        """Moves the bars: ``published``, ``sent`` and ``archived``."""
        for name, bar in self._bars.items():
            self._progress.update(bar, completed=completed[name], total=total)

    def finish(self, report: dict[str, Any], saved: Path) -> None:
        self._progress.stop()
        if self._as_json:
            sys.stdout.write(json.dumps(report, indent=2) + "\n")
            return
        self._console.print()
        if hosts := report["hosts"]:
            table = Table(
                *hosts[0], box=None, pad_edge=False, header_style="dim", title_justify="left"
            )
            table.title = "seconds from the fault until notifications arrive steadily again"
            table.caption = "return: the longest pause of urgent ones while the host rejoined"
            table.caption_justify = "left"
            for row in hosts:
                table.add_row(*("never" if each is None else str(each) for each in row.values()))
            self._console.print(table)
        elif report["faults"]:
            columns = ("fault", "times", "median s", "longest s")
            table = Table(
                *columns, box=None, pad_edge=False, header_style="dim", title_justify="left"
            )
            table.title = "from the fault to the first send after it"
            for kind, summary in report["recovery"].items():
                table.add_row(
                    kind, *("" if each is None else str(each) for each in summary.values())
                )
            self._console.print(table)

        table = Table("", "", box=None, pad_edge=False, show_header=False, title_justify="left")
        table.title = f"drill {report['drill']} on RabbitMQ {report['rabbitmq']}"
        for name, value in tally_lines(report):
            table.add_row(name, value)
        self._console.print(table)

        for problem in report["problems"]:
            self._console.print(Text(legible(f"FAILED: {problem}"), style="bold red"))
        if report["passed"]:
            self._console.print(Text("passed", style="bold green"))
        self._console.print(f"the whole account: {saved}")


def tally_lines(report: Mapping[str, Any]) -> list[tuple[str, str]]:
    """The tally for people, one row for each line of it."""
    tally = dict(report["account"])
    rows: list[tuple[str, str]] = []
    for name, value in tally.items():
        if name == "archived":
            rows += [(f"archived: {reason}", str(n)) for reason, n in value.items()]
        else:
            rows.append((name, str(value)))
    return rows
