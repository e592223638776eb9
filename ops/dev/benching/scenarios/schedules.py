"""``notify beat`` against unmodified RedBeat."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import redirect_stdout
from typing import Final

from benching import schedules as scheduling
from benching.scheduleplace import place
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run

OURS: Final = "notify beat"
CONFIRMED: Final = "RedBeat, with confirms"
PLAIN: Final = "RedBeat, without confirms"
_NAMES: Final = {"ours": OURS, "confirm": CONFIRMED, "plain": PLAIN}


def run(stage: Stage) -> Findings:
    """So many due in one second, each in its quorum queue, while very many are stored."""
    sizes = stage.sizes
    folder = stage.new_file("schedules")
    folder.mkdir()
    with redirect_stdout(sys.stderr), place(folder, stage.servers, sizes.ahead) as at:
        found = scheduling.measure(at, sizes.schedules, sizes.due, sizes.rounds)
        scheduling.forget(at)
    runs = {name: _bursts(found["burst"][key]) for key, name in _NAMES.items()}
    for key, name in (("ours", "notify"), ("stock", "RedBeat")):
        look = found["idle"][key][sizes.schedules]["median_ms"]
        figure = Figure(name="idle look", unit="ms", value=look)
        runs[f"{name}, a look at {sizes.schedules:,}"] = (Run(figures=(figure,)),)
    return Findings(runs=runs, aims=(Aim(of=OURS, to=CONFIRMED), Aim(of=OURS, to=PLAIN)))


def _bursts(rows: Sequence[Mapping[str, float]]) -> tuple[Run, ...]:
    return tuple(
        Run(
            figures=(
                Figure(name="Rate", unit="per second", value=row["per_second"]),
                Figure(name="all due", unit="s", value=row["all_s"]),
                Figure(name="Peak memory", unit="MB", value=row["memory_peak_mb"]),
            )
        )
        for row in rows
    )
