"""The path of a person's page.

The hash of an id must not reach a URL, and with it histories and proxies' logs: short ids and
numbers can all be tried. The path has that hash encrypted with a secret of the site, so it is the
same on all hosts and can be shared.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from fastapi import Request

from notify.errors import LedgerUnavailable, NotFound
from notify.stores import Stores

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers import Cipher, modes

_HASH: Final = re.compile("[0-9a-f]{32}")
_TOKEN: Final = re.compile("[A-Za-z0-9_-]{22}")


def person_path(stores: Stores, key: str) -> str:
    """The page of the person with this hash. Raises ``LedgerUnavailable``."""
    return _path(_cipher(stores), key)


def person_link(request: Request, key: str | None) -> str | None:
    """Like ``person_path``, for templates. Without Redis there is no such page, and no link."""
    if not (key and _HASH.fullmatch(key)):
        return None
    state = request.state
    if not hasattr(state, "person_cipher"):  # A page reads the secret once for all its links.
        state.person_cipher = None
        with suppress(LedgerUnavailable):
            state.person_cipher = _cipher(request.app.state.services.stores)
    return _path(state.person_cipher, key) if state.person_cipher else None


def key_in_path(stores: Stores, segment: str) -> str:
    """Returns the person's hash. Raises ``NotFound`` and ``LedgerUnavailable``."""
    if not _TOKEN.fullmatch(segment):
        raise NotFound("This is not the address of a person's page. Search for the person.")
    return _cipher(stores).decryptor().update(urlsafe_b64decode(f"{segment}==")).hex()


def _path(cipher: "Cipher[modes.ECB]", key: str) -> str:
    token = cipher.encryptor().update(bytes.fromhex(key))
    return f"/people/{urlsafe_b64encode(token).decode().rstrip('=')}"


def _cipher(stores: Stores) -> "Cipher[modes.ECB]":
    # The import is lazy, so that an API that shows no person saves the library's memory.
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

    # A hash is exactly one block, so ECB has no pattern to reveal.
    return Cipher(algorithms.AES(stores.sessions.path_secret()), modes.ECB())
