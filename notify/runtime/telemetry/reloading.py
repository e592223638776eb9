"""On SIGHUP a process reads its configuration again, and applies what it can without a restart."""

import logging
import signal
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final

from notify.config import Settings, load_settings
from notify.config.secrets import with_rotated_files
from notify.errors import ConfigError
from notify.runtime.telemetry.logs import event, set_up_logging
from notify.runtime.telemetry.systemd import tell_reloading

log = logging.getLogger(__name__)

# A unit has only the secrets that were named when it started, and a link that was signed with
# another secret would never work.
_NEED_RESTART: Final = ("broker", "redis", "archive", "metrics", "links", "encryption", "allowlist")
SET_OF_CHANNELS: Final = "channels.*"
"""A section that stands for any channel that is added, corrected or removed as a whole."""


def start_log(settings: Settings) -> None:
    """Sets up the log of a starting process, and says whether an allowlist is in force."""
    set_up_logging(settings.log.level, settings.log.format)
    log.info(settings.allowlist.summary)


def adopt_log(old: Settings, new: Settings) -> Settings:
    """Applies the new log level and format, which every process can change."""
    set_up_logging(new.log.level, new.log.format)
    return old.model_copy(update={"log": new.log})


def adoptable(old: Settings, new: Settings) -> Settings:
    """Returns ``new``, but with ``old`` for API keys, what needs a restart and what is broken."""
    kept = {name: getattr(old, name) for name in (*_NEED_RESTART, "api_keys")}
    if new.problems:
        kept["channels"] = old.channels | new.channels
        kept["callbacks"] = {**old.callbacks, **new.callbacks}
        kept["categories"] = old.categories | new.categories
    return new.model_copy(update=kept)


class Reloader:
    """Reloads the configuration. An invalid configuration is logged and changes nothing.

    ``adopt`` takes the current and the new settings, applies what it can, and returns the settings
    that are then in force. Keys that still differ are logged as needing a restart, if they are in
    the ``sections`` that this process uses. Finally ``then`` is called with a note for the
    operator, or "", and must tell systemd that the process is ready again.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        adopt: Callable[[Settings, Settings], Settings] = adopt_log,
        sections: Collection[str],
        then: Callable[[str], None],
    ) -> None:
        self._settings = settings
        self._adopt = adopt
        self._sections = sections
        self._then = then
        self._lock = threading.Lock()

    def watch(self) -> None:
        """Reloads at each SIGHUP, also at one from during the start. For the main thread."""
        signal.signal(signal.SIGHUP, lambda *_: threading.Thread(target=self.reload).start())
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])

    def reload(self) -> None:
        with self._lock:
            tell_reloading()
            note = "new configuration refused, see the log"
            try:
                note = self._reload()
            except ConfigError as error:
                log.error("new configuration refused", extra=event(problems=list(error.problems)))
            finally:
                self._then(note)

    def _reload(self) -> str:
        before, new = self._settings, load_settings()
        if new.problems:
            log.error("part of the new configuration refused", extra=event(problems=new.problems))
        self._settings = with_rotated_files(self._adopt(before, new))
        changed = [key for key in differing(before, self._settings) if self._concerns(key)]
        pending = [key for key in differing(self._settings, new) if self._concerns(key)]
        if SET_OF_CHANNELS in self._sections:
            pending += [key for key in _new_queues(self._settings, new) if not self._concerns(key)]
        log.info("configuration read again", extra=event(changed=changed, needs_restart=pending))
        notes = []
        if new.problems:
            notes.append("part of the new configuration refused, see the log")
            # What is broken differs too, and a restart would stop it.
            pending = [key for key in pending if not _may_be_broken(key, new)]
        if pending:
            notes.append(f"restart to use the new {', '.join(pending)}")
        return "; ".join(notes)

    def _concerns(self, key: str) -> bool:
        if key.rpartition(".")[0] == "channels" and SET_OF_CHANNELS in self._sections:
            return True
        return any(key == name or key.startswith(name + ".") for name in self._sections)


def _new_queues(old: Settings, new: Settings) -> Iterator[str]:
    """Yields the keys that begin to forward replies or to keep content, each through a queue."""
    if not old.forwards_replies:
        forwarding = (name for name, each in new.phone_channels.items() if each.replies_callbacks)
        yield from (f"channels.{name}.providers" for name in forwarding)
    if not old.keeps_content:
        keeping = (name for name, each in new.channels.items() if each.content.keep)
        yield from (f"channels.{name}.content" for name in keeping)


def _may_be_broken(key: str, new: Settings) -> bool:
    """Whether the key may differ only because a file of ``new`` was refused."""
    section, _, rest = key.partition(".")
    if section != "channels":
        return section in ("api_keys", "callbacks", "categories")
    lacks_callbacks = rest == "webhook.providers" and not new.knows_all_callbacks
    return lacks_callbacks or rest.partition(".")[0] not in new.channels


def differing(old: Settings, new: Settings) -> list[str]:
    """The keys whose values differ, as in ``channels.sms.retry.first``; never the values."""
    return sorted(_differing("", old.model_dump(), new.model_dump()))


def _differing(path: str, old: Any, new: Any) -> Iterator[str]:
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in old.keys() | new.keys():
            yield from _differing(f"{path}.{key}" if path else str(key), old.get(key), new.get(key))
    elif old != new:
        yield path
