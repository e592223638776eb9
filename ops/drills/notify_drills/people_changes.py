"""What the drill ``people`` changes while runs wait: consent, devices, people and templates."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final

from notify.core.directory.person import person_key
from notify.errors import LedgerUnavailable, Unavailable
from notify.operations.people.people import People
from notify.stores import Stores
from notify.stores.directory.people import Choices, PersonUpdate
from notify.stores.redis.durability import wait_until_durable
from notify_drills.people_tally import PeopleEvidence
from notify_drills.people_traffic import CATEGORY, PlannedRun, RunCase, edited_files

AUTHOR: Final = "drill"
ALL_OFF: Final[Choices] = {CATEGORY: {"sms": False, "email": False}}
_EDIT_EVERY: Final = 4.0


class PeopleChanges:
    """``opted_out`` and ``moved`` are those of ``PeopleEvidence``."""

    def __init__(self, stores: Stores, runs: Sequence[PlannedRun]) -> None:
        self._stores = stores
        self._runs = runs
        self.opted_out: dict[str, float] = {}
        self.moved: dict[str, float] = {}
        self.edits = 0
        self._edit_at = 0.0

    def make(self, evidence: PeopleEvidence) -> None:
        """Makes the changes that are due. A later call repeats those that an outage prevents."""
        if time.monotonic() > self._edit_at:
            self._edit_templates()
        with_sms = [run for run in self._runs if evidence.got(run, "sms")]
        moving = (run for run in self._runs if run.run_case is RunCase.DEVICE_MOVES)
        leaving = [run for run in with_sms if run.run_case is RunCase.OPTS_OUT]
        erased = [run for run in with_sms if run.run_case is RunCase.ERASED]
        self._change(self._opt_out, leaving, self.opted_out)
        self._change(self._erase, erased, self.opted_out)
        self._change(self._move, [r for r in moving if r.device in evidence.contacted], self.moved)

    def stop_editing(self) -> None:
        self._edit_at = inf

    def is_durable(self) -> bool:
        settings = self._stores.settings.redis
        try:
            wait_until_durable(self._stores.redis, settings, marker=f"{settings.prefix}:probe")
        except LedgerUnavailable:
            return False
        return True

    def _change(
        self,
        write: Callable[[Sequence[PlannedRun]], int],
        runs: Sequence[PlannedRun],
        times: dict[str, float],
    ) -> None:
        """Notes in ``times`` when the change is durable. ``write`` returns how many it changed."""
        if due := [run for run in runs if times.get(run.id, inf) == inf]:
            times |= {run.id: inf for run in due}
            with suppress(Unavailable):
                write(due)
                # If Redis has lost the first write meanwhile, the second changes something.
                if self.is_durable() and not write(due):
                    times |= {run.id: time.time() for run in due}

    def _opt_out(self, runs: Sequence[PlannedRun]) -> int:
        updates = [PersonUpdate(key=person_key(run.person), choices=ALL_OFF) for run in runs]
        return self._stores.people.update_many(updates, by=AUTHOR).changed

    def _erase(self, runs: Sequence[PlannedRun]) -> int:
        stored = [run.person for run in runs if self._stores.people.get(run.person).stored]
        for id in stored:
            People.on(self._stores, by=AUTHOR).erase(id)
        return len(stored)

    def _move(self, runs: Sequence[PlannedRun]) -> int:
        """Somebody else signs in on each device."""
        owners = {f"next-{run.person}": run.device for run in runs}
        updates = [
            PersonUpdate(key=person_key(id), id=id, register=[device])
            for id, device in owners.items()
        ]
        return self._stores.people.update_many(updates, by=AUTHOR).changed

    def _edit_templates(self) -> None:
        self.edits += 1
        for name, text in edited_files(self.edits).items():
            path = self._stores.settings.directory / name
            new = path.with_name(f".{path.name}")
            new.write_text(text, encoding="utf-8")
            new.replace(path)
        self._edit_at = time.monotonic() + _EDIT_EVERY
