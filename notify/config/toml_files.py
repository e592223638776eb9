"""Reads TOML files as editors save them, and finds those that an editor has misnamed."""

import codecs
import re
import tomllib
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

_UTF_16: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_REMEDY: Final = "save it as UTF-8"
# Editors add these extensions unasked. Others, such as .bak and .disabled, are added on purpose.
_MISNAMED: Final = re.compile(r"([^.].*?)\.toml(?:\.txt|\.rtf)*\s*", re.IGNORECASE)


class InvalidToml(ValueError):
    """A text is not TOML. ``line`` is where the parser stopped, or 0 if that is unknown."""

    line = 0


def decode_text(content: bytes) -> str:
    """Decodes UTF-8, drops a byte order mark, and makes the line ends uniform.

    Raises ``ValueError`` with the cause and the remedy.
    """
    if content.startswith(_UTF_16) or b"\0" in content[:2]:
        raise ValueError(f"is UTF-16 text; {_REMEDY}")
    content = content.removeprefix(codecs.BOM_UTF8)
    try:
        return content.decode().replace("\r\n", "\n").replace("\r", "\n")
    except UnicodeDecodeError as error:
        line = len(content[: error.start + 1].splitlines())
        raise ValueError(f"is not UTF-8 text (line {line}); {_REMEDY}") from None


def parse_toml(text: str, parse_float: Callable[[str], Any] = float) -> dict[str, Any]:
    """Parses TOML. Raises ``ValueError``, whose message can follow a file's name."""
    try:
        return tomllib.loads(text, parse_float=parse_float)
    except RecursionError:
        raise ValueError("is nested too deeply") from None
    except (ValueError, ArithmeticError) as error:
        position = re.search(r"at line (\d+), column (\d+)", str(error))
        line, column = map(int, position.groups()) if position else (0, 0)
        cause = _likely_cause(text.split("\n")[line - 1][column - 1 : column]) if line else ""
        invalid = InvalidToml(f"is not valid TOML: {error}{cause}")
        invalid.line = line
        raise invalid from None


def _likely_cause(character: str) -> str:
    """Names the character at an error's position if it looks right, or cannot be seen."""
    if character and character in "“”„‘’":
        return '; replace the typographic quotation mark with a straight one (")'
    if not character.isascii() and not character.isprintable():
        return f"; remove the invisible character U+{ord(character):04X}"
    return ""


def read_toml(path: Path) -> dict[str, Any]:
    """Reads a TOML file.

    Raises ``OSError``, and ``ValueError``, whose message can follow the file's name.
    """
    return parse_toml(decode_text(path.read_bytes()))


def misnamed_files(folder: Path) -> Iterator[str]:
    """Yields a problem for each file that is meant as TOML, but is not read due to its name."""
    with suppress(OSError):
        for path in sorted(folder.iterdir()):
            found = _MISNAMED.fullmatch(path.name)
            if found and path.name != (name := f"{found[1]}.toml"):
                yield f"{path}: is not read because of its extension; rename it to {name}"
