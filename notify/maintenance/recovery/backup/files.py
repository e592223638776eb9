"""Packs the configuration and its secrets, and keeps the encryption keys apart from them.

Keys are recognized by their values, so a copy under another name or in a variable is found too.
Both tar files have paths below ``/``. Unpacking the keys' file last restores the originals.
"""

import hashlib
import os
import re
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from typing import BinaryIO, Final

from notify.config import Settings, load_settings
from notify.config.encryption import ENCRYPTION_KEY
from notify.config.entries import ENTRY_SOURCES
from notify.config.secrets import find_file, secret_files
from notify.errors import ConfigError

_REMOVED: Final = b"# The backup left out this line, which had an encryption key."
_KEY_LINE: Final = re.compile(
    rb"^.*(%b|NOTIFY_ENCRYPTION_(KEY|PREVIOUS_KEYS)=).*" % re.escape(_REMOVED), re.MULTILINE
)
_ASSIGNMENT: Final = re.compile(r"""^ *(?:export +)?(\w+)=(["']?)(.*)\2 *$""", re.MULTILINE)
# A shorter text cannot be a key, and might occur anywhere.
_SHORTEST_KEY: Final = 16


class SiteFiles:
    """The configuration in ``root``, the files that it names, and files of ``variables``.

    Raises ``OSError``.
    """

    def __init__(self, settings: Settings, root: Path, variables: Sequence[Path]) -> None:
        self._root = root = Path(os.path.normpath(root.absolute()))
        paths, self._keys = {*_below(root), *variables}, _keys_of(settings)
        # A file of variables may give a single process other keys and secrets.
        for own in ({}, *map(_read_variables, variables)):
            environ = {**os.environ, **own}
            named = [*secret_files(root, environ)]
            named += [each.path(root, environ) for each in ENTRY_SOURCES.values()]
            named += [
                Path(find_file(value, root, environ))
                for name, value in environ.items()
                if name.startswith("NOTIFY_") and name.endswith("_FILE")
            ]
            paths.update(filter(Path.is_file, named))
            with suppress(ConfigError):
                self._keys |= _keys_of(load_settings(root, environ))
        self._paths = sorted({Path(os.path.normpath(each.absolute())) for each in paths})
        # These are about to be used, or still decrypt the archive's history.
        for path in self._paths:
            if path.name.lstrip(".").startswith(ENCRYPTION_KEY) and path.is_file():
                self._keys.add(path.read_bytes().strip())
        self._keys = {key for key in self._keys if len(key) >= _SHORTEST_KEY}
        self._withheld: dict[Path, bytes] = {}

    @property
    def has_keys(self) -> bool:
        return bool(self._keys)

    @property
    def keys_fingerprint(self) -> str:
        return hashlib.sha256(b"\0".join(sorted(self._keys))).hexdigest()[:12]

    def pack(self, output: BinaryIO) -> None:
        """Writes the files as a tar archive, with the encryption keys removed."""
        with tarfile.open(fileobj=output, mode="w", dereference=True) as tar:
            for path in self._paths:
                content = b"" if path.is_dir() else path.read_bytes()
                cleaned = self._without_keys(content)
                if cleaned != content:
                    self._withheld[path] = content
                if cleaned.strip() != _REMOVED:
                    _add(tar, tar.gettarinfo(path), cleaned)

    def pack_keys(self, output: BinaryIO) -> None:
        """Writes the files from which ``pack`` has removed keys, and one for each other key."""
        with tarfile.open(fileobj=output, mode="w", dereference=True) as tar:
            for path, content in self._withheld.items():
                _add(tar, tar.gettarinfo(path), content)
            others = (k for k in self._keys if all(k not in e for e in self._withheld.values()))
            for key in sorted(others):
                name = f"{ENCRYPTION_KEY}-{hashlib.sha256(key).hexdigest()[:12]}"
                entry = tarfile.TarInfo(str(self._root / "secrets" / name).lstrip("/"))
                entry.mode = 0o600
                _add(tar, entry, key)

    def _without_keys(self, content: bytes) -> bytes:
        for key in self._keys:
            content = content.replace(key, _REMOVED)
        return _KEY_LINE.sub(_REMOVED, content)


def _add(tar: tarfile.TarFile, entry: tarfile.TarInfo, content: bytes) -> None:
    entry.size = len(content)
    tar.addfile(entry, BytesIO(content))


def _below(path: Path, above: tuple[Path, ...] = ()) -> Iterator[Path]:
    """Yields a path and all files and folders below it.

    Follows links. Skips git's history, which may hide keys, and Kubernetes' second copy.
    """
    if path.is_file():
        yield path
    elif path.is_dir() and path.resolve() not in above:
        yield path
        for each in path.iterdir():
            if each.name != ".git" and not each.name.startswith(".."):
                yield from _below(each, (*above, path.resolve()))


def _keys_of(settings: Settings) -> set[bytes]:
    keys = (settings.encryption.key_file, *settings.encryption.previous_key_files)
    return {each.get_secret_value().encode() for each in keys if each}


def _read_variables(path: Path) -> dict[str, str]:
    text = path.read_text(encoding="utf-8", errors="replace")
    return {name: value for name, _, value in _ASSIGNMENT.findall(text)}
