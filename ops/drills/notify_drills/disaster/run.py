"""Conducts the rounds of the drill ``disaster``."""

import time
from contextlib import nullcontext
from pathlib import Path

from notify_drills.account import RecordAccount
from notify_drills.disaster.careless import CarelessRound
from notify_drills.disaster.mistakes import draw_mistakes
from notify_drills.disaster.round import Round
from notify_drills.disaster.runbook import borrowed_database
from notify_drills.plan import DrillPlan
from notify_drills.report import DrillScreen, save_account
from notify_drills.site import start_site


def run_disaster_drill(plan: DrillPlan, directory: Path, screen: DrillScreen) -> bool:
    """Like ``run_people_drill``. Each round has a folder of its own below ``directory``."""
    started, account = time.monotonic(), RecordAccount(counts={}, wrong={})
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
            account |= RecordAccount(
                counts={f"{loss}: {what}": n for what, n in found.counts.items()},
                wrong={f"{what} ({loss})": ids for what, ids in found.wrong.items()},
            )
        facts = {
            "drill": plan.name,
            "run": plan.run,
            **({"seed": plan.seed} if plan.careless else {}),
            "passed": not account.wrong,
            "problems": [f"{len(ids)} {what}" for what, ids in account.wrong.items()],
            "account": account.counts,
            "recovery": {},
            "hosts": [],
            "faults": [],
            "ended by themselves": ended,
            "wrong ids": account.wrong,
            "rabbitmq": site.broker_version,
            "seconds": round(time.monotonic() - started, 1),
        }
        screen.finish(facts, save_account(facts, directory))
    return not account.wrong
