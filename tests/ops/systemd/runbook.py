"""The commands of the manual, to be run as they stand there."""

import re
from pathlib import Path

from tests.support.manual import text_of

_OPS = Path(__file__).parents[3] / "ops"


def commands(page: str, section: str, part: str = "") -> list[str]:
    """The lines that a person pastes, perhaps only of the part that begins with ``**part.**``."""
    text = text_of(_OPS / page, section)
    if part:
        (text,) = re.findall(rf"^\*\*{part}\.\*\*(.*?)(?=^\*\*|\Z)", text, re.M | re.S)
    lines = [line.strip() for line in text.splitlines() if line.startswith("    ")]
    assert lines, f"{page}: {section}: {part}: no command"
    return lines


def first_step(number: int) -> list[str]:
    """The commands of one step of the installation on a bare machine.

    Without apt-get: the image has those packages, and no network.
    """
    text = text_of(_OPS / "guides/production.md", "Install")
    step = re.split(r"^\d\. ", text, flags=re.MULTILINE)[number]
    return re.findall(r"^ {8}(?!apt-get)(.+)", step, re.MULTILINE)


def upgrading(part: str) -> list[str]:
    return commands("guides/upgrading.md", "Upgrade from 0.10.0", part)


def rolling_back(part: str) -> list[str]:
    return commands("guides/upgrading.md", "Roll back", part)
