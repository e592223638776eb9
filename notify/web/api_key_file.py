"""Follows ``api-keys.toml``, so that new and revoked API keys need no reload."""

import logging
from pathlib import Path

from notify.config import Settings
from notify.config.entries import API_KEYS
from notify.config.load import load_api_keys
from notify.runtime.telemetry.logs import event

log = logging.getLogger(__name__)


class KeyFile:
    """Notices changes of the file by its content. Not thread-safe."""

    def __init__(self, directory: Path) -> None:
        self._path = API_KEYS.path(directory)
        self._previous: bytes | int | None = None
        # The first check counts as a change: the file may be newer than the process's settings.
        self._applied: bytes | int | None = None

    def changed(self) -> bool:
        """Returns True once for each new content, when two calls in a row have seen it.

        The second look skips a file that an editor or ``scp`` is still writing.
        """
        content: bytes | int
        try:
            content = self._path.read_bytes()
        except OSError as error:
            content = error.errno or 0
        settled, self._previous = content == self._previous, content
        if not settled or content == self._applied:
            return False
        self._applied = content
        return True


def with_current_keys(settings: Settings) -> Settings:
    """Returns the settings with the valid keys that the file has now.

    If the file cannot be read or parsed, the keys stay as they are. Otherwise old and new keys are
    never merged: a mistake in one table must not keep a revoked key alive.
    """
    keys, problems = load_api_keys(settings.directory)
    if problems:
        what = "API keys not updated" if keys is None else "invalid API keys ignored"
        log.error(what, extra=event(problems=problems))
    if keys is None or keys == settings.api_keys:
        return settings
    old = settings.api_keys
    added, revoked = sorted(keys.keys() - old.keys()), sorted(old.keys() - keys.keys())
    log.info("API keys updated", extra=event(added=added, revoked=revoked))
    for id, key in keys.items():
        if key.callback and key.callback not in settings.callbacks:
            fields = event(id=id, callback=key.callback)
            log.warning("an API key names a callback that is not loaded; reload", extra=fields)
    return settings.model_copy(update={"api_keys": keys})
