"""Runs seeds under the simulated clock, and prints what went wrong."""

# ruff: noqa: T201

import gc
import time
import traceback
from collections import Counter
from contextlib import closing

from tests.simulation.accounts import AccountHistory, AccountSite
from tests.simulation.beats import BeatSite
from tests.simulation.codes import CodeHistory, CodeSite
from tests.simulation.excuses import Excuses
from tests.simulation.failover import check_failover
from tests.simulation.operations import Operations
from tests.simulation.plots import HISTORIES
from tests.simulation.reports import Reports
from tests.simulation.routes import check_routes
from tests.simulation.schedule_history import ScheduleHistory
from tests.simulation.second_tries import check_second_tries
from tests.simulation.sequence_history import SequenceHistory
from tests.simulation.sequence_world import SequenceSite
from tests.simulation.site import Site
from tests.simulation.steps import check_steps

_MOST_FAILURES = 20


def run_seeds(seeds, directory, redis_port, *, kind, until_failure, shows_all):
    """Returns the number of failures. It prints the history of the first one."""
    totals = {"kinds": Counter(), "faults": Counter(), "ends": Counter()}
    totals |= {"traffic": Counter(), "demands": Counter()}
    failures = 0
    site_class, play = {
        None: (Site, _play),
        "schedules": (BeatSite, _play_schedule),
        "sequences": (SequenceSite, _play_sequences),
        "codes": (CodeSite, _play_codes),
        "accounts": (AccountSite, _play_accounts),
    }[kind]
    with site_class(directory, redis_port) as site:
        gc.freeze()
        gc.set_threshold(50_000)
        for seed in seeds:
            with site.new_world(seed) as world:
                try:
                    problems, counts = play(world, seed)
                except Exception:
                    problems, counts = [traceback.format_exc()], {}
            totals["kinds"].update(each.kind.value for each in world.observer.envelopes.values())
            totals["faults"] += world.faults
            for name, each in counts.items():
                totals[name] += each
            if shows_all or (problems and not failures):
                print(f"The history of seed {seed}, in seconds:", *world.log, "", sep="\n")
            for problem in problems:
                print(f"seed {seed}: {problem}", flush=True)
            failures += bool(problems)
            if failures == (1 if until_failure else _MOST_FAILURES):
                break
    for name, counts in totals.items():
        if counts:
            print(f"{name}:", ", ".join(f"{n} {what}" for what, n in counts.most_common()))
    count = seeds.index(seed) + 1
    print(f"{failures} of {count} seeds failed, in {time.process_time():.0f} s of CPU time")
    return failures


def _play(world, seed):
    """Returns the problems, and counts that show what the checks had to judge."""
    world.note(f"aims at {world.aim.name}, with {world.setup}")
    excuses = Excuses(world)
    operations = Operations(world, excuses)
    with closing(HISTORIES[world.aim](world, seed, operations)) as history:
        history.play()
        excuses.check()
        check_steps(world)
        check_routes(world)
        check_failover(world)
        check_second_tries(world)
        problems = sorted({*Reports(history, excuses).problems()})
    counts = {"ends": excuses.used, "traffic": history.arrived(), "demands": world.demands}
    return problems, counts


def _play_schedule(world, seed):
    with closing(ScheduleHistory(world, seed)) as history:
        history.play()
        return [*history.problems()], {"ends": history.ends()}


def _play_sequences(world, seed):
    with closing(SequenceHistory(world, seed)) as history:
        history.play()
        return history.found, {"ends": history.ends()}


def _play_accounts(world, seed):
    with closing(AccountHistory(world, seed)) as history:
        history.play()
        return world.model.problems, {"ends": history.ends}


def _play_codes(world, seed):
    with closing(CodeHistory(world, seed)) as history:
        history.play()
        return world.model.problems, {"ends": history.ends}
