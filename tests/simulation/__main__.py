"""``python -m tests.simulation 0-999`` runs those seeds. See README.md in this folder."""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.simulation.clock import clock_environ
from tests.simulation.mutants import MUTANTS, mutate


def seed_range(text):
    first, _, last = text.partition("-")
    if not (seeds := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return seeds


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation")
    parser.add_argument("seeds", nargs="+", type=seed_range, help="seeds, or ranges such as 0-999")
    kinds = parser.add_mutually_exclusive_group()
    for kind in ("schedules", "sequences", "codes", "accounts"):
        text = f"run the histories with {kind}"
        kinds.add_argument(f"--{kind}", dest="kind", action="store_const", const=kind, help=text)
    parser.add_argument("--history", action="store_true", help="print the history of every seed")
    parser.add_argument("--mutant", choices=MUTANTS, help="add this bug, and stop when it is found")
    parser.add_argument("--aim", help='run only the seeds with this aim, such as "receipts"')
    options = parser.parse_args()
    if "SIMULATED_CLOCK" not in os.environ:
        return restart_under_the_clock()
    if options.mutant:
        mutate(options.mutant)
    from tests.simulation.aims import aim_of  # Notify is imported only after the mutation.
    from tests.simulation.seeds import run_seeds

    seeds = [e for each in options.seeds for e in each if options.aim in (None, aim_of(e).name)]
    if not seeds:
        return f"none of these seeds aims at {options.aim}"
    failures = run_seeds(
        seeds,
        Path(os.environ["SIMULATED_CLOCK"]).parent,
        int(os.environ["SIMULATED_REDIS_PORT"]),
        kind=options.kind,
        until_failure=bool(options.mutant),
        shows_all=options.history,
    )
    return 1 if failures else 0


def restart_under_the_clock():
    """Starts a private Redis, and runs the same command again beside it."""
    from notify.local.servers.ports import choose
    from notify.local.servers.programs import search_path

    port = str(choose(["redis"])["redis"])
    program = shutil.which("redis-server", path=search_path()) or "valkey-server"
    # The archive commits often, so it is in memory. That file system may not allow libraries.
    with TemporaryDirectory() as built, TemporaryDirectory(dir="/dev/shm") as shared:
        environ = os.environ | clock_environ(Path(built), Path(shared))
        command = [program, "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", shared]
        with subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, text=True) as redis:
            try:
                if not any("Ready to accept connections" in line for line in redis.stdout):
                    return f"Redis did not start on port {port}"
                environ |= {
                    "SIMULATED_MONOTONIC": "yes",
                    "SIMULATED_REDIS_PORT": port,
                    "PYTHONHASHSEED": "0",
                }
                return subprocess.call([sys.executable, *sys.orig_argv[1:]], env=environ)
            finally:
                redis.kill()


sys.exit(main())
