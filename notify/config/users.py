"""``console-users.toml``: who may log in to the console, with which password and role."""

import hashlib
import hmac
import re
import secrets
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from pydantic import Field, ValidationError

from notify.config.entries import CONSOLE_USERS
from notify.config.toml_files import read_toml
from notify.config.types import Strict, describe_error
from notify.config.web import Role
from notify.core.text.normal_forms import normalized
from notify.errors import ConfigError

USERS_FILE: Final = CONSOLE_USERS.file
USER_NAME: Final = re.compile(r"[a-z0-9][a-z0-9._@-]{0,63}")
USER_NAME_RULE: Final = "must be 1 to 64 lower-case letters, digits, '.', '_', '@' or '-'"


class ConsoleUser(Strict):
    """One user; the table has their name."""

    role: Role
    """viewer, support or operator."""
    password_hash: str = Field(pattern=r"^scrypt:[0-9a-f]{32}:[0-9a-f]{64}$", repr=False)
    """The salt and the hash of the password, as "notify console-user set" writes them."""

    def has_password(self, password: str) -> bool:
        salt = bytes.fromhex(self.password_hash.split(":")[1])
        return hmac.compare_digest(hash_password(password, salt), self.password_hash)


def hash_password(password: str, salt: bytes | None = None) -> str:
    """Hashes with the cost that OWASP's Password Storage Cheat Sheet gives for 16 MiB."""
    salt = salt or secrets.token_bytes(16)
    typed = normalized("NFKC", password).encode(errors="replace")
    hashed = hashlib.scrypt(typed, salt=salt, n=1 << 14, r=8, p=5, dklen=32)
    return f"scrypt:{salt.hex()}:{hashed.hex()}"


def read_users(directory: Path) -> dict[str, ConsoleUser]:
    """Returns the users of the file and the variable by name. Raises ``ConfigError``."""
    path = CONSOLE_USERS.path(directory)
    in_file = _valid_users(str(path), lambda: read_toml(path))
    return in_file | _valid_users(CONSOLE_USERS.variable, CONSOLE_USERS.in_variable)


def _valid_users(path: str, read: Callable[[], dict[str, Any]]) -> dict[str, ConsoleUser]:
    try:
        tables = read()
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise ConfigError([f"{path}: cannot be read: {error.strerror}"]) from None
    except ValueError as error:
        raise ConfigError([f"{path}: {error}"]) from None
    users, problems = {}, []
    for name, values in tables.items():
        if not USER_NAME.fullmatch(name):
            problems.append(f"{path}: {name}: a name {USER_NAME_RULE}")
        try:
            users[name] = ConsoleUser.model_validate(values)
        except ValidationError as error:
            for item in error.errors():
                key = ".".join(map(str, [name, *item["loc"]]))
                problems.append(f"{path}: {key}: {describe_error(item)}")
    if problems:
        raise ConfigError(problems)
    return users
