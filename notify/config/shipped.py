"""The configuration that comes with Notify: ``notify init`` copies it, ``notify up`` can use it."""

import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from notify.config.toml_files import misnamed_files
from notify.errors import ConfigError, NotFound

MAIN_FILE: Final = "notify.toml"
DEFAULT_DIRECTORY: Final = Path("config")
_PACKAGE: Final = Path(__file__).parents[1]
# In a checkout, the shipped directory may also hold somebody's keys, users and secrets.
_CONTENTS: Final = (
    MAIN_FILE,
    "callbacks.toml",
    "categories.toml",
    "channels",
    "examples",
    "providers",
    "schedules",
    "sequences",
    "templates",
)


def shipped_config() -> Path:
    """Returns the directory of the shipped configuration. Raises ``NotFound``."""
    # In a wheel, below /opt/notify, and in a checkout.
    for root in (_PACKAGE / "share", Path(sys.prefix, "share"), _PACKAGE.parent):
        if (root / "config" / MAIN_FILE).is_file():
            return root / "config"
    raise NotFound("the shipped configuration is missing from this installation")


def copy_shipped_config(directory: Path) -> Iterator[tuple[Path, bool]]:
    """Copies each shipped file that ``directory`` lacks. Raises ``NotFound`` and ``OSError``.

    Yields each file's path, and whether it was written. An existing file is never changed.
    """
    shipped = shipped_config()
    for source in sorted(shipped.rglob("*")):
        name = source.relative_to(shipped)
        if name.parts[0] not in _CONTENTS or not source.is_file():
            continue
        content, target = source.read_bytes(), directory / name
        target.parent.mkdir(parents=True, exist_ok=True)
        try:
            with target.open("xb") as file:
                file.write(content)
        except FileExistsError:
            yield target, False
        else:
            yield target, True


def require_config(
    directory: Path, *, main_file: bool = True, environ: Mapping[str, str] = os.environ
) -> None:
    """Raises ``ConfigError`` unless the directory, and with ``main_file`` its notify.toml, exists.

    If a variable names RabbitMQ, the files of the channels suffice, and an application that lists
    its channels in a variable needs no file at all. The error names the command that creates a
    configuration.
    """
    if main_file and environ.get("NOTIFY_BROKER_URLS") and not any(misnamed_files(directory)):
        # Unlike Path.is_dir, this does not raise for a directory that may not be entered.
        has_channels = os.path.isdir(directory / "channels")  # noqa: PTH112
        if has_channels or environ.get("NOTIFY_APPLICATION_CHANNELS"):
            return
    try:
        if not directory.is_dir():
            problem = f"{directory}: there is no such directory"
        elif main_file and not (directory / MAIN_FILE).exists():
            problem = f"{directory / MAIN_FILE}: there is no such file"
        else:
            return
    except OSError as error:
        raise ConfigError([f"{directory}: cannot be read: {error.strerror}"]) from None
    if misnamed := [*misnamed_files(directory)]:
        raise ConfigError([problem, *misnamed])
    argument = "" if directory == DEFAULT_DIRECTORY else f" {shlex.quote(str(directory))}"
    raise ConfigError([f'{problem}; run "notify init{argument}" to create a configuration'])
