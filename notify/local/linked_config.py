"""The configuration that ``notify up`` and the demo run with: links to the user's own.

They can add API keys and callbacks to it without changing the user's files.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from notify.config.api_keys import KEYS_FILE
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.editing import set_table
from notify.config.entries import API_KEYS
from notify.config.folders import private_file
from notify.config.sequences import SEQUENCES_FOLDER
from notify.config.shipped import DEFAULT_DIRECTORY, MAIN_FILE, shipped_config
from notify.config.toml_files import read_toml

LINKED_CONFIG: Final = "linked-config"
_CHANNELS: Final = "channels"
_COPIED_KEYS: Final = ".copied-api-keys.json"


def link_config(source: Path, config: Path) -> None:
    """Fills ``config`` with links to what it lacks of ``source``, except API keys and callbacks.

    The optional channels are switched on.
    """
    channels = source / _CHANNELS
    if config.joinpath(_CHANNELS).is_symlink():  # as 0.2 or earlier has left it
        config.joinpath(_CHANNELS).unlink()
    config.joinpath(_CHANNELS).mkdir(parents=True, exist_ok=True)
    _link(config / _CHANNELS, [*channels.glob("*.toml"), *channels.glob("optional/*.toml")])
    # A first sequence needs no restart.
    _link(config, {*source.iterdir(), source / SEQUENCES_FOLDER})


def follow_channels(source: Path, config: Path) -> None:
    """Points an optional channel's link at the file that has since been put in its place."""
    for path in source.absolute().joinpath(_CHANNELS).glob("*.toml"):
        link = config / _CHANNELS / path.name
        if link.is_symlink() and link.readlink() != path:
            new = link.with_suffix(".new")
            new.symlink_to(path)
            new.replace(link)


def editable_config(directory: Path) -> Path:
    """Returns the user's own configuration, if ``directory`` only links to it.

    The default configuration belongs to the installation, so ``./config`` stands in for it.
    """
    main = directory / MAIN_FILE
    if directory.name != LINKED_CONFIG or not main.is_symlink():
        return directory
    source = main.readlink().parent
    return DEFAULT_DIRECTORY if source == shipped_config() else source


def _link(config: Path, paths: Iterable[Path]) -> None:
    """Replaces the links in a directory. Of two paths with the same name, the first counts."""
    for path in config.iterdir():
        if path.is_symlink() or path.name == CALLBACKS_FILE:
            path.unlink()
    for path in map(Path.absolute, paths):
        if path.name not in (KEYS_FILE, CALLBACKS_FILE) and not (config / path.name).exists():
            (config / path.name).symlink_to(path)


def sync_api_keys(source: Path, config: Path) -> None:
    """Applies to ``config`` what has changed in the API keys of ``source`` since the last call.

    Keys that were created or revoked in ``config`` itself stay so. While the file in ``source``
    cannot be parsed, nothing changes. Raises ``ConfigError`` and ``OSError`` for ``config``.
    """
    current = _read_keys(API_KEYS.path(source))
    state = config / _COPIED_KEYS
    copied = json.loads(state.read_bytes()) if state.exists() else {}
    if current is None or current == copied:
        return
    for id in sorted(current.keys() | copied.keys()):
        if current.get(id) != copied.get(id):
            set_table(config, KEYS_FILE, id, current.get(id), environ={})
    with private_file(state) as file:
        file.write(json.dumps(current).encode())


def _read_keys(path: Path) -> dict[str, Any] | None:
    """Returns the file's tables as JSON values, or None if it cannot be read."""
    try:
        tables = read_toml(path)
    except FileNotFoundError:
        return {}
    except (OSError, ValueError):
        return None
    # An expiry time may be a TOML datetime.
    plain = json.loads(json.dumps(tables, default=str))
    return {id: values for id, values in plain.items() if isinstance(values, dict)}
