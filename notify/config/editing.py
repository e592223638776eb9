"""Changes one entry in a file of the configuration and keeps all other text, or prints an entry."""

import errno
import fcntl
import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, Literal

import tomlkit

from notify.config.entries import ENTRY_SOURCES, EntrySource
from notify.config.folders import private_file
from notify.config.shipped import MAIN_FILE, require_config
from notify.config.toml_editing import hand_over_comments, new_table
from notify.config.toml_files import decode_text, parse_toml
from notify.errors import ConfigError

EntryForm = Literal["file", "variable"]
_READ_ONLY: Final = (errno.EROFS, errno.EACCES, errno.EPERM, errno.EBUSY)


def entry_text(file: str, name: str, values: Mapping[str, Any], form: EntryForm) -> str:
    """A table to add to the file, or the variable's new value, which keeps its other entries.

    Raises ``ConfigError``.
    """
    if form == "file":
        return _table(name, values)
    entries = _in_variable(ENTRY_SOURCES[file], os.environ) | {name: values}
    return json.dumps(entries, separators=(",", ":"), default=str)


def set_table(
    directory: Path,
    file: str,
    name: str,
    values: Mapping[str, Any] | None,
    environ: Mapping[str, str] = os.environ,
) -> bool:
    """Adds or replaces a table in one step, or removes it if ``values`` is None.

    Returns whether it was there before. The file gets the owner and the group of ``notify.toml``,
    and nobody else may read it. Raises ``ConfigError`` and ``OSError``.
    """
    source = ENTRY_SOURCES[file]
    if name in _in_variable(source, environ):
        raise ConfigError([f"{source.variable}: has {name}; change it there, and restart the API"])
    require_config(directory)
    path = source.path(directory, environ).resolve()
    with locked(directory) as model:
        try:
            text = decode_text(path.read_bytes()) if path.exists() else ""
            existed = name in parse_toml(text)
            text = _without_table(text, name)
            if values is not None:
                text = f"{text.rstrip()}\n\n{_table(name, values)}".lstrip()
            parse_toml(text)
        except ValueError as error:
            raise ConfigError([f"{path}: {error}"]) from None
        if existed or values is not None:
            try:
                write_like(path, text.encode(), model, model.st_mode & 0o660)
            except OSError as error:
                if error.errno not in _READ_ONLY:
                    raise
                header = _table(name, {}).strip()
                remedy = "use --print" if values else f"remove {header} from its source"
                reason = f"{error.strerror}; if it is a read-only mount, {remedy}"
                raise OSError(error.errno, reason, str(source.path(directory, environ))) from None
    return existed


@contextmanager
def locked(directory: Path) -> Iterator[os.stat_result]:
    """Locks ``notify.toml``, or else the directory, and yields its owner and mode.

    Otherwise a command that runs at the same time could bring a removed table back.
    """
    main = directory / MAIN_FILE
    descriptor = os.open(main if main.exists() else directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield os.fstat(descriptor)
    finally:
        os.close(descriptor)


def write_like(path: Path, content: bytes, model: os.stat_result, mode: int) -> None:
    """Replaces a file in one step, with the owner and group of ``model`` if that is allowed."""
    with private_file(path) as written:
        with suppress(PermissionError):
            os.fchown(written.fileno(), model.st_uid, model.st_gid)
        os.fchmod(written.fileno(), mode)
        written.write(content)


def _in_variable(source: EntrySource, environ: Mapping[str, str]) -> dict[str, Any]:
    try:
        return source.in_variable(environ)
    except ValueError as error:
        raise ConfigError([f"{source.variable}: {error}"]) from None


def _without_table(text: str, name: str) -> str:
    document = tomlkit.parse(text)
    if name in document:
        following = dict(pairwise(document)).get(name)
        hand_over_comments(document[name], following and document[following])
        del document[name]
    return document.as_string()


def _table(name: str, values: Mapping[str, Any]) -> str:
    return tomlkit.dumps({name: new_table(values)})
