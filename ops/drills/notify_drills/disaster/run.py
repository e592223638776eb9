"""Conducts the rounds of the drill ``disaster``."""

import time
from contextlib import nullcontext
from pathlib import Path

from notify_drills.disaster.careless import CarelessRound
from notify_drills.disaster.mistakes import draw_mistakes
from notify_drills.disaster.round import Round
from notify_drills.disaster.runbook import borrowed_database
from notify_drills.plan import DrillPlan
from notify_drills.report import DrillScreen, save_tally
from notify_drills.site import start_site
from notify_drills.tally import RecordTally


def run_disaster_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Like ``run_people_drill``. Each round has a folder of its own below ``directory``."""
    started, tally = time.monotonic(), RecordTally(counts={}, wrong={})
    ended: list[str] = []
    with screen:
        for loss in plan.losses:
            screen.announce(f"round: {loss}")
            with (
                borrowed_database(plan.archive) if plan.archive else nullcontext(),
                start_site(plan, (), directory / f"disaster-{loss}", screen.announce) as site,
            ):
                if plan.careless:
                    found = CarelessRound(draw_mistakes(loss, plan.seed), site, screen).run()
                else:
                    found = Round(loss, site, screen).run()
            ended += [f"{loss}: {each}" for each in site.processes.ended_by_themselves]
            tally |= RecordTally(
                counts={f"{loss}: {what}": n for what, n in found.counts.items()},
                wrong={f"{what} ({loss})": ids for what, ids in found.wrong.items()},
            )
        report = {
            "drill": plan.name,
            "run": plan.run,
            **({"seed": plan.seed} if plan.careless else {}),
            "passed": not tally.wrong,
            "problems": [f"{len(ids)} {what}" for what, ids in tally.wrong.items()],
            "account": tally.counts,
            "recovery": {},
            "hosts": [],
            "faults": [],
            "ended by themselves": ended,
            "wrong ids": tally.wrong,
            "rabbitmq": site.broker_version,
            "seconds": round(time.monotonic() - started, 1),
        }
        screen.finish(report, save_tally(report, directory))
    return not tally.wrong
