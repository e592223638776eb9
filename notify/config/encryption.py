"""``[encryption]`` in ``notify.toml``: the key for tenants' endpoints and accounts."""

import hmac
import json
from base64 import urlsafe_b64encode
from dataclasses import asdict
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, Self

from pydantic import model_validator

from notify.config.types import RandomSecret, Strict
from notify.core.directory.accounts import AccountValues
from notify.core.directory.endpoints import Credentials
from notify.core.storage.stored_values import from_known_fields
from notify.errors import ConfigError, FieldProblem

if TYPE_CHECKING:
    from cryptography.fernet import MultiFernet

ENCRYPTION_KEY: Final = "encryption-key"
"""The file in the folder ``secrets`` that ``notify init`` and the installer create."""


class EncryptionSettings(Strict):
    """Encrypts tenants' endpoints and accounts. Only sites that have any need it."""

    key_file: RandomSecret | None = None
    """A random secret, identical on all hosts. Back it up: without it, no endpoint or account can
    be used."""
    previous_key_files: tuple[RandomSecret, ...] = ()
    """Other keys that still decrypt, during a rotation."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.key_file is None and self.previous_key_files:
            raise FieldProblem("key_file", "is required with previous_key_files")
        return self

    @cached_property
    def _cipher(self) -> "MultiFernet":
        # The import is lazy, so that a site without endpoints saves the library's memory.
        from cryptography.fernet import Fernet, MultiFernet

        if self.key_file is None:
            raise ConfigError(["encryption.key_file: is required for tenants' endpoints"])
        secrets = (e.get_secret_value().encode() for e in (self.key_file, *self.previous_key_files))
        keys = (hmac.digest(each, b"notify endpoints", "sha256") for each in secrets)
        return MultiFernet(Fernet(urlsafe_b64encode(each)) for each in keys)

    def seal(self, credentials: Credentials | AccountValues) -> str:
        """Encrypts an endpoint's credentials, or an account. Raises ``ConfigError``."""
        return self._cipher.encrypt(json.dumps(asdict(credentials)).encode()).decode()

    def open(self, sealed: str) -> Credentials:
        """Decrypts an endpoint's credentials. Raises ``ConfigError``."""
        return from_known_fields(Credentials, self._decrypt(sealed, "endpoint"))

    def open_account(self, sealed: str) -> AccountValues:
        """Decrypts an account. Raises ``ConfigError``."""
        return from_known_fields(AccountValues, self._decrypt(sealed, "account"))

    def _decrypt(self, sealed: str, what: str) -> Any:
        from cryptography.fernet import InvalidToken

        try:
            return json.loads(self._cipher.decrypt(sealed))
        except InvalidToken:
            problem = f"encryption.key_file: the {what} was stored with a key that is not listed"
            raise ConfigError([problem]) from None
