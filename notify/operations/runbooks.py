"""Finds the runbooks that came with this version of Notify. Needs no configuration or server."""

import re
import sys
from difflib import get_close_matches
from pathlib import Path
from typing import Final

from notify.core.outcomes import Reason
from notify.errors import NotFound
from notify.providers.explanations import explain

INDEX: Final = "README"
_PACKAGE: Final = Path(__file__).parents[1]
# A row of a runbook's opening table: alerts and checks first, and their section last.
_ROW: Final = re.compile(r"^\| (`[^|]+)\| \[.+\]\(#([\w-]+)\) \|$", re.MULTILINE)


def runbook_paths() -> dict[str, Path]:
    """Returns the file of each runbook and of the index, by name; empty if none is installed."""
    # In a checkout, below /opt/notify, and in a wheel.
    for root in (_PACKAGE.parent, Path(sys.prefix, "share"), _PACKAGE / "share"):
        paths = {path.stem: path for path in sorted(root.glob("ops/runbooks/*.md"))}
        if INDEX in paths:
            return paths
    return {}


def sections_by_name(path: Path) -> dict[str, str]:
    """Returns the anchor of the section for each alert and check that this runbook covers."""
    opening = path.read_text(encoding="utf-8").partition("\n## ")[0]
    return {
        name: anchor
        for cell, anchor in _ROW.findall(opening)
        for name in re.findall(r"`([^`]+)`", cell)
    }


def find_runbook(name: str) -> Path:
    """Returns the runbook of this name, or the one for this alert, doctor's check or reason.

    Case and a final ".md" are ignored. Raises ``NotFound``, which suggests similar names.
    """
    paths = runbook_paths()
    if not paths:
        raise NotFound("the runbooks are missing from this installation")
    reasons = {str(reason): explain(reason).runbook for reason in Reason}
    known = {reason: paths[runbook] for reason, runbook in reasons.items() if runbook in paths}
    known |= {each.lower(): path for path in paths.values() for each in sections_by_name(path)}
    known |= {runbook.lower(): path for runbook, path in paths.items()}
    wanted = name.lower().removesuffix(".md")
    if wanted in known:
        return known[wanted]
    similar = [each for each in paths if wanted in each] or get_close_matches(wanted, known)
    names = ", ".join(sorted({known[each].stem for each in similar}))
    hint = f"did you mean {names}?" if names else '"notify runbook" lists them'
    raise NotFound(f"there is no runbook {name!r}; {hint}")
