"""Writes changes as a unified diff, for ``git apply`` and ``patch -p1``."""

import re
from collections.abc import Mapping, Sequence
from difflib import unified_diff
from typing import Final

# Unlike ``splitlines``, these programs end a line only at a line feed.
_LINE: Final = re.compile(r"[^\n]*\n|[^\n]+")


def make_patch(changes: Mapping[str, Sequence[str]]) -> str:
    """``changes`` has each file's old and new content, by its path.

    There is no ``diff --git`` header. With one, git would read the paths from the repository's
    root, and silently skip the files when it runs in a subdirectory.
    """
    return "".join(
        line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n"
        for path, (old, new) in changes.items()
        for line in unified_diff(_LINE.findall(old), _LINE.findall(new), f"a/{path}", f"b/{path}")
    )
