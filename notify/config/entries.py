"""Where API keys and console users are: in a file, which may be a mount, and in a variable."""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from notify.config.api_keys import KEYS_FILE
from notify.config.environment import read_structure
from notify.config.toml_files import parse_toml


@dataclass(frozen=True, slots=True)
class EntrySource:
    """The file and the environment variable that hold API keys or console users.

    ``variable`` adds entries to the file's. With the suffix _FILE, it sets the file's path.
    """

    file: str
    variable: str

    def path(self, directory: Path, environ: Mapping[str, str] = os.environ) -> Path:
        return directory / (environ.get(f"{self.variable}_FILE") or self.file)

    def in_variable(self, environ: Mapping[str, str] = os.environ) -> dict[str, Any]:
        """Returns the entries in the environment variable.

        The variable has the text of such a file, or one inline table. Raises ``ValueError``.
        """
        text = environ.get(self.variable, "")
        return dict(read_structure(text) if text.lstrip().startswith("{") else parse_toml(text))


API_KEYS: Final = EntrySource(KEYS_FILE, "NOTIFY_API_KEYS")
CONSOLE_USERS: Final = EntrySource("console-users.toml", "NOTIFY_CONSOLE_USERS")
ENTRY_SOURCES: Final = {each.file: each for each in (API_KEYS, CONSOLE_USERS)}
