"""The drill outage-replay: an operator's commands, as the runbook gives them after an outage."""

import json
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from notify.batches.store import BatchStore
from notify.core.outcomes import Reason
from notify.errors import NotifyError
from notify.local.processes import notify
from notify.local.servers.process import TetheredProcess
from notify_drills.site import DrillSite
from notify_drills.traffic import PlannedFate, TrafficItem

_DIES_OF: Final[Mapping[PlannedFate, Reason]] = {
    "accepted": Reason.RETRIES_EXHAUSTED,
    "refused": Reason.REFUSED,
    "too late": Reason.EXPIRED,
    "cut": Reason.UNKNOWN_OUTCOME,
}
_REPLAYED: Final = Reason.RETRIES_EXHAUSTED
_NAME: Final = "outage-drill"
_COMMAND: Final = ("dead", "replay", "--reason", _REPLAYED, "--name", _NAME)
_POLL_SECONDS: Final = 0.5
_TIMEOUT: Final = 600.0


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayReport:
    """How the replay went. ``expected`` and ``died`` count the dead letters before, by reason.

    ``found`` is what the dry run would send again; ``sent`` what the replay did. It was killed
    after ``killed_after``. Times are epoch seconds.
    """

    expected: Mapping[str, int]
    died: Mapping[str, int]
    found: int
    killed_after: int
    sent: int
    begun: float
    ended: float

    @property
    def problems(self) -> tuple[str, ...]:
        wanted = self.expected.get(_REPLAYED, 0)
        found = []
        if self.died != self.expected:
            found.append(f"archived {dict(self.died)}, not {dict(self.expected)}")
        if self.found != wanted:
            found.append(f"the dry run found {self.found}, not {wanted}")
        if self.sent != wanted:
            found.append(f"{self.sent} were sent again, not {wanted}")
        if not 0 < self.killed_after < wanted:
            found.append("the replay was not killed in the middle")
        return tuple(found)

    def to_dict(self) -> dict[str, Any]:
        return {
            "found by the operator": self.found,
            "killed after": self.killed_after,
            "sent again": self.sent,
        }


def expected(items: Sequence[TrafficItem]) -> dict[str, int]:
    """Counts the dead letters that these items should become, by reason."""
    return dict(Counter(str(_DIES_OF[item.fate]) for item in items))


def replay(
    site: DrillSite,
    items: Sequence[TrafficItem],
    rate: float,
    *,
    announce: Callable[[str], None],
    poll: Callable[[], object],
) -> ReplayReport:
    """Counts the dead letters, reads one, makes a dry run, and replays at this rate.

    The replay is killed in the middle, and started again with the same command. ``poll`` is
    called again and again meanwhile; it may raise.
    """
    died = _run_json(site, "dead", "count", "--by", "reason")["counts"]
    announce(f"operator: counts {died}")
    (first,) = _run_json(site, "dead", "list", "--reason", _REPLAYED, "--limit", "1")[
        "dead_letters"
    ]
    (letter,) = _run_json(site, "dead", "show", str(first["seq"]))
    announce(f"operator: reads dead letter {first['seq']}: {letter['means']}")
    command = (*_COMMAND, "--rate", f"{rate:g}")
    found = int(_run_json(site, *command)["ready"])
    announce(f"operator: {found} would be sent again; replays them at {rate:g} a second")

    with closing(BatchStore(site.settings.archive.url)) as batches:

        def sent() -> int:
            batch = batches.find(_NAME)
            return 0 if batch is None else batch.sent

        def run(log: str, enough: Callable[[], bool]) -> int:
            process = TetheredProcess(
                notify(*command, "--yes"),
                log=site.directory / "log" / log,
                cwd=Path.cwd(),
                env=site.environ,
            )
            try:
                while process.alive() and not enough():
                    poll()
                    time.sleep(_POLL_SECONDS)
            finally:
                process.kill()
            return sent()

        begun = time.time()
        killed_after = run("replay.0001.log", lambda: sent() >= found // 2)
        announce(f"replay: killed after {killed_after}; started again")
        give_up = begun + found / rate + _TIMEOUT
        all_sent = run("replay.0002.log", lambda: time.time() > give_up)
    return ReplayReport(
        expected=expected(items),
        died=died,
        found=found,
        killed_after=killed_after,
        sent=all_sent,
        begun=begun,
        ended=time.time(),
    )


def _run_json(site: DrillSite, *arguments: str) -> Any:
    """Runs a command and returns its JSON output. Raises ``NotifyError`` if it fails."""
    done = subprocess.run(
        notify(*arguments, "--json"),
        env=dict(site.environ),
        capture_output=True,
        text=True,
        timeout=_TIMEOUT,
        check=False,
    )
    if done.returncode not in (0, 5):
        raise NotifyError(f"notify {' '.join(arguments)}: {done.stderr.strip()}")
    return json.loads(done.stdout)
