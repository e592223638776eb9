"""The command that the replay timer's unit runs."""

import re
import shlex
from pathlib import Path

UNIT = (Path(__file__).parents[2] / "systemd/notify-replay.service").read_text(encoding="utf-8")


def command() -> list[str]:
    found = re.search(r"^ExecStart=((?:.*\\\n)*.*)$", UNIT, re.MULTILINE)
    assert found
    program, *arguments = shlex.split(found[1].replace("\\\n", " "))
    assert program == "/opt/notify/current/bin/notify"
    return arguments
