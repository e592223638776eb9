"""``notify api-key``: adds keys to ``api-keys.toml`` and removes them, and keeps all other text."""

import tomllib
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from notify.batches.store import BatchStore
from notify.config import Settings
from notify.config.api_keys import KEYS_FILE, ApiKey, new_token, token_hash
from notify.config.editing import set_table
from notify.config.platform import sqlite_file
from notify.config.types import describe_error
from notify.errors import NotFound, UsageError
from notify.stores.archive import migrations


def check_name_is_free(settings: Settings, name: str) -> None:
    """Raises ``UsageError`` if a new application of this name could read a batch's notifications.

    The ids of both begin with "NAME:". An existing application can always get another key. Raises
    ``StoreUnavailable``.
    """
    if any(key.name == name for key in settings.api_keys.values()):
        return
    # On an installed host this runs as root, which must not become the owner of a new archive.
    if (file := sqlite_file(settings.archive.url)) and not file.exists():
        return
    with closing(BatchStore(settings.archive.url)) as batches:
        with batches.reading() as connection:
            has_tables = migrations.version(connection) is not None
        if has_tables and batches.find(name):
            raise UsageError(
                f'name: a batch is named "{name}", and a key of that name could read its'
                " notifications; choose another name"
            )


def new_key(**values: Any) -> tuple[str, str, dict[str, Any]]:
    """Returns the id, the text and the entry of a key with these fields of ``ApiKey``.

    Raises ``UsageError``.
    """
    id, token = new_token(test=values.get("test", False))
    try:
        key = ApiKey.model_validate(values | {"sha256": token_hash(token)})
    except ValidationError as error:
        item = error.errors()[0]
        raise UsageError(f"{item['loc'][0]}: {describe_error(item)}") from None
    return id, token, key.model_dump(mode="json", exclude_defaults=True)


def create_key(directory: Path, **values: Any) -> tuple[str, str]:
    """Stores a key with these fields of ``ApiKey``, and returns its id and its text.

    Raises ``UsageError`` for a field, ``ConfigError`` for the file, and ``OSError``.
    """
    id, token, entry = new_key(**values)
    set_table(directory, KEYS_FILE, id, entry)
    return id, token


def revoke_key(directory: Path, id: str) -> str:
    """Removes a key, even an invalid one, and returns its name if it has one.

    Raises ``NotFound``, ``ConfigError`` and ``OSError``.
    """
    name = ""
    with suppress(OSError, ValueError, KeyError, TypeError):  # ``set_table`` names the cause
        name = str(tomllib.loads((directory / KEYS_FILE).read_text("utf-8-sig"))[id]["name"])
    if not set_table(directory, KEYS_FILE, id, None):
        raise NotFound("there is no key with this id; see notify api-key list")
    return name
