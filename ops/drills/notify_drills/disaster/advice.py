"""An operator who reads no runbook, and runs each command that Notify prints."""

import re
from typing import Final

from notify.local.processes import notify
from notify_drills.disaster.runbook import DrillOperator
from notify_drills.site import DrillSite

_OPTION: Final = r" --(?:queue|lost-before) [\w.:+-]*\w| --[a-z-]+"
_COMMAND: Final = re.compile(
    rf"notify ((?:recover|prepare|queues declare|schedule apply)(?:{_OPTION})*)"
)
_ANY_EXIT_CODE: Final = range(6)
_ROUNDS: Final = 6


def commands_in(output: str) -> list[str]:
    """The repairing commands that a text names, without the program's name."""
    return _COMMAND.findall(output)


class CarelessOperator(DrillOperator):
    def __init__(self, site: DrillSite) -> None:
        super().__init__(site)
        self._advice: list[str] = []

    def attempt(self, command: str) -> None:
        """Runs a command, whether or not it succeeds, and remembers its advice."""
        done = self._run(notify(*command.split()), expected=_ANY_EXIT_CODE)
        output = done.stderr + done.stdout
        if "add --yes" in output and command != "doctor":
            self._advice.append(f"{command} --yes")
        self._advice += commands_in(output)

    def replay_refused(self) -> None:
        """There may be none left."""
        self.attempt("dead replay --reason refused --yes")

    def follow_advice(self) -> list[str]:
        """Does what earlier commands and the doctor say. Returns the advice that never ends."""
        for _ in range(_ROUNDS):
            self.attempt("doctor")
            commands, self._advice = [*dict.fromkeys(self._advice)], []
            for each in commands:
                self.attempt(each)
            if not commands:
                break
        return commands
