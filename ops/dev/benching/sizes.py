"""How much work each scenario does: in the short form, the usual one and the full one."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final


@dataclass(frozen=True, kw_only=True)
class Sizes:
    """Numbers of messages, unless a name or comment says otherwise."""

    form: str
    rounds: int
    # The concurrencies among which each contestant's best is found.
    concurrencies: tuple[int, ...]
    baseline_threads: tuple[int, ...]
    in_flight: int
    """The concurrency with a gateway that takes 200 ms."""
    published: int
    posted: int
    delivered: int
    delivered_by_baselines: int
    """They are slower, so they get fewer."""
    shared: int
    """What the versions of a comparison deliver or accept together, in turns."""
    recorded: int
    mails: int
    signed_mails: int
    rendered: int
    end_to_end: int
    """The scenario also runs with ten times as many."""
    queued: int
    """Normal notifications behind which urgent ones are timed."""
    urgent_rate: float
    urgent_seconds: float
    runs: int
    waiting_runs: int
    """Runs that wait while urgent ones are timed."""
    subscribers: int
    burst: int
    """What one sender posts at once. The topic of the shipped site has ten times as many people."""
    imported: int
    """People in the larger of two imports or topics; the smaller has a hundredth of them."""
    records: int
    """In the archives behind the console."""
    archives: Path | None = None
    """Where those archives are kept for the next run."""
    inbox_items: int
    """In the larger of the two tables of inbox items."""
    stored: int
    """Of each kind of item, in the larger of the two deployments that get the same requests."""
    streams: int
    idle_seconds: float
    """For how long the streams are watched while nothing happens."""
    steady_seconds: float
    """For how long each steady rate lasts in a round."""
    recurring: int
    """Schedules of the larger of two applications; the smaller has a hundredth of them."""
    sequences: int
    """Waiting sequences of the larger of two applications; the smaller has a hundredth of them."""
    starts: int
    """Sequences that one loop starts in batches."""
    templates: int
    rows: int
    """Of the longer of two files; the shorter has a tenth of them."""
    schedules: int
    due: int
    ahead: int
    """The seconds from storing the schedules that are ``due`` until their time."""


SHORT: Final = Sizes(
    form="short",
    rounds=1,
    concurrencies=(16,),
    baseline_threads=(8,),
    in_flight=32,
    published=200,
    posted=200,
    delivered=120,
    delivered_by_baselines=120,
    shared=3_000,
    recorded=9_000,
    mails=60,
    signed_mails=30,
    rendered=10,
    end_to_end=40,
    queued=8_000,
    urgent_rate=20.0,
    urgent_seconds=0.5,
    runs=120,
    waiting_runs=200,
    subscribers=300,
    burst=100,
    imported=1_000,
    records=2_000,
    inbox_items=20_000,
    stored=500,
    streams=100,
    idle_seconds=1.0,
    steady_seconds=1.0,
    recurring=100,
    sequences=100,
    starts=100,
    templates=10,
    rows=200,
    schedules=100,
    due=20,
    ahead=8,
)
USUAL: Final = Sizes(
    form="usual",
    rounds=3,
    concurrencies=(64, 256),
    baseline_threads=(2, 8, 32),
    in_flight=500,
    published=2_500,
    posted=5_000,
    delivered=8_000,
    delivered_by_baselines=1_200,
    shared=24_000,
    recorded=20_000,
    mails=2_000,
    signed_mails=500,
    rendered=300,
    end_to_end=1_000,
    queued=30_000,
    urgent_rate=50.0,
    urgent_seconds=6.0,
    runs=4_000,
    waiting_runs=100_000,
    subscribers=100_000,
    burst=1_000,
    imported=1_000_000,
    records=200_000,
    inbox_items=10_000_000,
    stored=20_000,
    streams=5_000,
    idle_seconds=30.0,
    steady_seconds=15.0,
    recurring=1_000_000,
    sequences=30_000,
    starts=10_000,
    templates=400,
    rows=20_000,
    schedules=10_000,
    due=2_000,
    ahead=20,
)
FULL: Final = replace(
    USUAL,
    form="full",
    queued=1_000_000,
    urgent_seconds=60.0,
    records=10_000_000,
    stored=100_000,
    schedules=1_000_000,
    due=10_000,
)
