"""A template's files as one string, in which they travel to a worker and are stored in Redis."""

import hashlib
import json
import zlib
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Final

_MAX_UNPACKED: Final = 16 * 1024 * 1024


def version_of(texts: Mapping[str, str]) -> str:
    """The hash of a template's files. It is the same on all systems."""
    return hashlib.sha256(repr(sorted(texts.items())).encode()).hexdigest()[:12]


def pack(texts: Mapping[str, str]) -> str:
    return b64encode(zlib.compress(json.dumps(dict(texts)).encode())).decode()


def unpack(packed: str, version: str) -> dict[str, str] | None:
    """Returns the files, or None if the string does not hold exactly that version."""
    try:
        texts = json.loads(zlib.decompressobj().decompress(b64decode(packed), _MAX_UNPACKED))
    except (ValueError, RecursionError, zlib.error):
        return None
    is_valid = isinstance(texts, dict) and all(isinstance(each, str) for each in texts.values())
    return texts if is_valid and version_of(texts) == version else None
