"""The Markdown that the reference pages share."""

import re
from collections.abc import Iterable, Sequence


def escaped(text: str) -> str:
    """Keeps Markdown from reading plain text as emphasis or HTML. Code spans stay as they are."""
    return re.sub(r"(`[^`]*`)|([*<])", lambda found: found[1] or f"\\{found[2]}", text)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [
        "| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |"
        for row in (header, *rows)
    ]
    return "\n".join((lines[0], "|---" * len(header) + "|", *lines[1:]))
