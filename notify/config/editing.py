"""Changes one table in a file of the configuration, and keeps all other text."""

import fcntl
import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from notify.config.folders import private_file
from notify.config.shipped import require_config
from notify.config.toml_files import decode_text, parse_toml
from notify.errors import ConfigError


def set_table(directory: Path, file: str, name: str, values: Mapping[str, Any] | None) -> bool:
    """Adds or replaces a table in one step, or removes it if ``values`` is None.

    Returns whether it was there before. The file gets the owner and the group of ``notify.toml``,
    and nobody else may read it. Raises ``ConfigError`` and ``OSError``.
    """
    require_config(directory)
    path = (directory / file).resolve()
    header = f"[{name if re.fullmatch('[0-9A-Za-z_-]+', name) else json.dumps(name)}]"
    with (directory / "notify.toml").open() as main:
        # Otherwise a command that runs at the same time could bring a removed table back.
        fcntl.flock(main, fcntl.LOCK_EX)
        try:
            text = decode_text(path.read_bytes()) if path.exists() else ""
            others = parse_toml(text)
            existed = others.pop(name, None) is not None
            # The table ends before the comments that stand above the next one.
            table = rf"^{re.escape(header)}.*?(?=^(?:#[^\n]*\n)*\[|\Z)"
            text = re.sub(table, "", text, flags=re.MULTILINE | re.DOTALL)
            if parse_toml(text) != others:
                raise ConfigError([f"{path}: {name}: remove it with an editor"])
            if values is not None:
                # Texts, truth values and lists of texts are the same in JSON and TOML.
                lines = "".join(f"{key} = {json.dumps(value)}\n" for key, value in values.items())
                text = f"{text.rstrip()}\n\n{header}\n{lines}".lstrip()
                parse_toml(text)
        except ValueError as error:
            raise ConfigError([f"{path}: {error}"]) from None
        if existed or values is not None:
            model = os.fstat(main.fileno())
            with private_file(path) as written:
                with suppress(PermissionError):
                    os.fchown(written.fileno(), model.st_uid, model.st_gid)
                os.fchmod(written.fileno(), model.st_mode & 0o660)
                written.write(text.encode())
    return existed
