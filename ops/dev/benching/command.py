"""The command line of ``ops/bench``."""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Final

from benching import report
from benching.against import compare
from benching.checkouts import export
from benching.registry import SCENARIOS, Scenario
from benching.saying import put, say
from benching.sizes import FULL, SHORT, USUAL
from benching.stage import Stage, stage
from benching.values import Broken, Findings, NotComparable
from notify.errors import NotifyError

DONE: Final = 0
FAILED: Final = 1
TERMINATED: Final = 143


def main(arguments: Sequence[str]) -> int:
    given = _parser().parse_args(arguments)
    if given.list:
        for each in SCENARIOS:
            put(f"{each.name:<14}{each.title}{'' if each.by_default else ' (not by default)'}")
        return DONE
    # Everything that was started is stopped on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(TERMINATED))
    sizes = replace(
        given.sizes,
        rounds=given.rounds or given.sizes.rounds,
        records=given.records or given.sizes.records,
        archives=given.archives,
    )
    names = given.only or [
        each.name
        for each in SCENARIOS
        if each.by_default or given.all or (given.against is not None and not each.paired)
    ]
    try:
        # The other commit gets its own servers: its queues and keys may differ from today's.
        other = nullcontext() if given.against is None else stage(sizes, export(given.against))
        with stage(sizes) as at, other as against:
            if against is not None:
                against.gateway = at.gateway  # requests are alike only at the same address
            put(report.heading(sizes, at.machine()))
            return run_scenarios([each for each in SCENARIOS if each.name in names], at, against)
    except (Broken, NotifyError, OSError) as error:
        say(f"ops/bench: {type(error).__name__}: {error}")
        return FAILED


def run_scenarios(scenarios: Sequence[Scenario], at: Stage, against: Stage | None = None) -> int:
    """Prints each scenario's tables as soon as it ends. One that fails does not stop the others."""
    code = DONE
    for scenario in scenarios:
        say(f"{scenario.name}: {scenario.title}")
        begun = time.monotonic()
        try:
            tables = report.tables(_findings(scenario, at, against))
        except NotComparable as reason:
            tables = f"Not compared: {reason}"
        except Exception as error:
            say(traceback.format_exc())
            tables, code = f"Failed: {type(error).__name__}: {error}", FAILED
        put(f"\n### {scenario.title} (`{scenario.name}`)\n\n{tables}")
        say(f"  {scenario.name} took {time.monotonic() - begun:.0f} s")
    return code


def _findings(scenario: Scenario, at: Stage, against: Stage | None) -> Findings:
    if against is not None and scenario.paired:
        at.reset()
        against.reset()
        return scenario.paired(at, against)
    if against is not None:
        return compare(scenario.own, at, against)
    at.reset()
    return scenario.run(at)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="ops/bench",
        description="Measures Notify and its baselines side by side. Prints Markdown tables on"
        " standard output, and progress on standard error.",
    )
    names = [each.name for each in SCENARIOS]
    parser.add_argument("--list", action="store_true", help="list the scenarios")
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument(
        "--only", action="append", choices=names, metavar="NAME", help="run this scenario"
    )
    selection.add_argument("--all", action="store_true", help="run every scenario")
    parser.add_argument(
        "--against",
        metavar="COMMIT",
        help="compare CPU times with this commit instead of the baselines",
    )
    form = parser.add_mutually_exclusive_group()
    for sizes, what in (
        (SHORT, "tiny sizes, to check that it works"),
        (FULL, "a million queued and ten million records; takes hours"),
    ):
        form.add_argument(
            f"--{sizes.form}", dest="sizes", action="store_const", const=sizes, help=what
        )
    parser.set_defaults(sizes=USUAL)
    parser.add_argument("--rounds", type=_positive, help="rounds of each scenario (default: 3)")
    parser.add_argument(
        "--records", type=_positive, help="records in the archives of the scenario console"
    )
    parser.add_argument(
        "--archives", type=Path, metavar="DIR", help="keep the archives of the scenario console"
    )
    return parser


def _positive(text: str) -> int:
    if (value := int(text)) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return value
