"""The commands of a runbook, to be run as they stand there."""

import re
from pathlib import Path

_RUNBOOKS = Path(__file__).parents[3] / "ops" / "runbooks"


def commands(name: str, part: str) -> list[str]:
    """The lines that a person pastes, in the part that begins with ``**part.**``."""
    text = (_RUNBOOKS / name).read_text(encoding="utf-8")
    (found,) = re.findall(rf"^\*\*{part}\.\*\*(.*?)(?=^\*\*|\Z)", text, re.MULTILINE | re.DOTALL)
    lines = [line.strip() for line in found.splitlines() if line.startswith("    ")]
    assert lines, f"{name}: {part}: no command"
    return lines


def first_step(number: int) -> list[str]:
    """The commands of one step of "From a bare machine to a delivered notification".

    Without apt-get: the image has those packages, and no network.
    """
    text = (_RUNBOOKS / "README.md").read_text(encoding="utf-8").partition("## From a bare")[2]
    step = re.split(r"^\d\. ", text.partition("\n## ")[0], flags=re.MULTILINE)[number]
    return re.findall(r"^ {8}(?!apt-get)(.+)", step, re.MULTILINE)
