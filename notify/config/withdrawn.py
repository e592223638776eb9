"""The settings that no longer exist. A file or variable that has one loads, and it is ignored."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

IN_MAIN_FILE: Final = {
    "archive.batch_size": "the archiver stores up to 500 dead letters at a time",
    "archive.batch_wait": "the archiver waits up to 0.2 s",
    "care": "notify-replay.timer replays dead letters, if you enable it",
    "people": "the same number for SMS and WhatsApp is always one phone",
    "people.one_phone": "the same number for SMS and WhatsApp is always one phone",
    "smtp.add_one_click": "another program's email never gains List-Unsubscribe-Post",
    "schedules": "schedules are stored in Redis, and notify-schedules.timer backs them up",
}
"""The keys of ``notify.toml``, each with what holds in its place."""
IN_CHANNEL_FILES: Final = {
    "send.lease": "the lease follows from send.deadline",
}
"""The same for a channel's file. A key below a list, such as ``providers``, has no number."""


def drop_withdrawn(values: dict[str, Any], keys: Mapping[str, str]) -> list[str]:
    """Removes these keys from a file's values, and returns a note for each that it had."""
    return [
        _warning(found, instead)
        for key, instead in keys.items()
        for found in _drop(values, key.split("."))
    ]


def withdrawn_variables(environ: Mapping[str, str]) -> list[str]:
    """Returns a note for each variable that sets a withdrawn key of ``notify.toml``."""
    names = {f"NOTIFY_{key.replace('.', '_').upper()}": key for key in IN_MAIN_FILE}
    return [_warning(name, IN_MAIN_FILE[key]) for name, key in names.items() if environ.get(name)]


def _drop(values: Any, path: Sequence[str]) -> Iterator[str]:
    name, *rest = path
    if isinstance(values, list):
        for number, each in enumerate(values):
            yield from (f"{number}.{found}" for found in _drop(each, path))
    elif isinstance(values, dict) and name in values:
        if rest:
            yield from (f"{name}.{found}" for found in _drop(values[name], rest))
        else:
            del values[name]
            yield name


def _warning(name: str, instead: str) -> str:
    return f"{name}: is ignored; {instead}. You can remove it"
