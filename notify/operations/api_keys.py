"""``notify api-key``: adds keys to ``api-keys.toml`` and removes them, and keeps all other text."""

from pathlib import Path
from typing import Any

from pydantic import ValidationError

from notify.config.api_keys import KEYS_FILE, ApiKey, new_token, token_hash
from notify.config.editing import set_table
from notify.config.types import describe_error
from notify.errors import NotFound, UsageError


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
    set_table(directory, KEYS_FILE, id, key.model_dump(mode="json", exclude_defaults=True))
    return id, token


def revoke_key(directory: Path, id: str) -> None:
    """Removes a key, even an invalid one. Raises ``NotFound``, ``ConfigError`` and ``OSError``."""
    if not set_table(directory, KEYS_FILE, id, None):
        raise NotFound("there is no key with this id; see notify api-key list")
