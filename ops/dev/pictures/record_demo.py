"""Runs the demo and saves what it prints as demo.svg, beside this file."""

import os
import re
import subprocess
import sys
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory

from rich.console import Console
from rich.text import Text

COLUMNS = 104


def main() -> None:
    # Styled as on a terminal, but without the live table, which is gone at the end anyway.
    terminal = {
        "COLUMNS": str(COLUMNS),
        "TERM": "xterm",
        "FORCE_COLOR": "1",
        "TTY_INTERACTIVE": "0",
    }
    with TemporaryDirectory() as data:
        command = [sys.executable, "-m", "notify", "drill", "demo", "--data", data]
        output = subprocess.check_output(command, env=os.environ | terminal, text=True)

    console = Console(record=True, width=COLUMNS, file=StringIO())
    text = Text.from_ansi(output)
    text.rstrip()
    console.print(text)
    svg = console.export_svg(title="ops/demo", unique_id="demo", font_aspect_ratio=0.602)
    # rich would load a font from the web; the reader's own will do.
    svg = re.sub(r"@font-face \{.*?\}", "", svg, flags=re.DOTALL)
    svg = svg.replace("Fira Code", "Menlo, DejaVu Sans Mono")
    # Without this, some viewers drop the spaces with which a piece of text begins.
    svg = svg.replace("<svg ", '<svg xml:space="preserve" ', 1)
    lines = [line.strip() for line in svg.splitlines() if line.strip()]
    picture = Path(__file__).parents[2] / "pictures" / "demo.svg"
    picture.write_text("\n".join(lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
