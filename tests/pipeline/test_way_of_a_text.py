"""``notify/README.md`` lists the modules through which a text goes until it is sent."""

import json
import re
import subprocess
import sys
from collections import Counter

import pytest

from tests.deployment import ROOT, Deployment

pytestmark = [pytest.mark.broker, pytest.mark.redis]

MAP = ROOT / "notify" / "README.md"
SECTION = "The way of a text"


def listed() -> list[str]:
    """The lines ``- `room/module.py`: …`` of the section; a package stands there as ``room/``."""
    text = MAP.read_text(encoding="utf-8").partition(f"\n## {SECTION}\n")[2].partition("\n## ")[0]
    paths = re.findall(r"^- `([^`]+)`", text, flags=re.MULTILINE)
    return [f"notify/{path}".removesuffix(".py").rstrip("/").replace("/", ".") for path in paths]


def touched(deployment: Deployment) -> list[str]:
    """In the order in which it comes to them.

    Now and then a text meets what a worker does every few seconds: most of them count.
    """
    command = [sys.executable, "-m", "tests.pipeline.traced_worker"]
    ran = subprocess.run(
        command, cwd=ROOT, env=deployment.environ, capture_output=True, text=True, timeout=120
    )
    assert ran.returncode == 0 and ran.stdout, ran.stderr
    ways = Counter(tuple(json.loads(line)) for line in ran.stdout.splitlines())
    return list(ways.most_common(1)[0][0])


def test_the_map_shows_the_way_of_a_text(deployment: Deployment) -> None:
    on_map, found = listed(), touched(deployment)
    missing = [module for module in found if module not in on_map]
    too_many = [module for module in on_map if module not in found]
    said = f"{MAP.relative_to(ROOT)}, {SECTION!r}"
    assert not missing, f"{said} lacks what a text goes through: {', '.join(missing)}"
    assert not too_many, f"{said} has what no text goes through: {', '.join(too_many)}"
    assert len(found) <= 20, "more modules than a newcomer can follow"
    assert on_map == found, f"{said}: the order is {', '.join(found)}"
