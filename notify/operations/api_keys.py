"""``notify api-key``: adds keys to ``api-keys.toml`` and removes them, and keeps all other text."""

import fcntl
import json
import os
import re
import tomllib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from notify.config.api_keys import KEYS_FILE, ApiKey, new_token, token_hash
from notify.config.folders import private_file
from notify.config.types import describe_error
from notify.errors import ConfigError, NotFound, UsageError


def create_key(directory: Path, **values: Any) -> tuple[str, str]:
    """Stores a key with these fields of ``ApiKey``, and returns its id and its text.

    Raises ``UsageError`` for a field, ``ConfigError`` for the file, and ``OSError``.
    """
    id, token = new_token(test=values.get("test", False))
    try:
        key = ApiKey.model_validate(values | {"sha256": token_hash(token)})
    except ValidationError as error:
        item = error.errors()[0]
        raise UsageError(f"{item['loc'][0]}: {describe_error(item)}") from None
    fields = key.model_dump(mode="json", exclude_defaults=True)
    # Texts, truth values and lists of texts are the same in JSON and TOML.
    lines = [f"{name} = {json.dumps(value)}\n" for name, value in fields.items()]
    _edit(directory, lambda text: f"{text.rstrip()}\n\n[{id}]\n{''.join(lines)}".lstrip())
    return id, token


def revoke_key(directory: Path, id: str) -> None:
    """Removes a key, even an invalid one. Raises ``NotFound``, ``ConfigError`` and ``OSError``."""

    def remove(text: str) -> str:
        others = tomllib.loads(text)
        if others.pop(id, None) is None:
            raise NotFound("there is no key with this id; see notify api-key list")
        # The table ends before the comments that stand above the next one.
        table = rf"^\[{re.escape(id)}\].*?(?=^(?:#[^\n]*\n)*\[|\Z)"
        text = re.sub(table, "", text, flags=re.MULTILINE | re.DOTALL)
        if tomllib.loads(text) != others:
            raise ConfigError([f"{directory / KEYS_FILE}: {id}: remove it with an editor"])
        return text

    _edit(directory, remove)


def _edit(directory: Path, change: Callable[[str], str]) -> None:
    """Replaces the file's text in one step. Whoever may read ``notify.toml`` may read it, too."""
    path = (directory / KEYS_FILE).resolve()
    with (directory / "notify.toml").open() as main:
        # Otherwise a command that runs at the same time could bring a revoked key back.
        fcntl.flock(main, fcntl.LOCK_EX)
        try:
            text = change(path.read_text(encoding="utf-8") if path.exists() else "")
            tomllib.loads(text)
        except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
            raise ConfigError([f"{path}: is not valid TOML: {error}"]) from None
        model = os.fstat(main.fileno())
        with private_file(path) as file:
            with suppress(PermissionError):
                os.fchown(file.fileno(), model.st_uid, model.st_gid)
            os.fchmod(file.fileno(), model.st_mode & 0o664)
            file.write(text.encode())
