"""Rewrites the files of an old configuration in memory, and notes each old key that they use."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar

from notify.compat.config.attributes import OldSettings
from notify.compat.config.providers import signing_secret_names, translate_provider
from notify.config.profiles import MailProfile, Profile

_Settings = TypeVar("_Settings", bound=OldSettings)

_IGNORED: Final = {
    ("archive", "batch_size"): "the archiver stores up to 500 dead letters at a time",
    ("archive", "batch_wait"): "the archiver waits up to 0.2 s",
    ("send", "lease"): "the lease follows from send.deadline",
}
_FIRST_PROFILES: Final = frozenset(
    {"dingtalk", "feishu", "generic-http", "gotify", "ntfy", "plain", "push", "slack"}
    | {"standard-webhooks", "twilio", "wecom", "wecom-app"}
)


class OldKeys:
    """Translates the files of one configuration directory. ``find_file`` resolves a secret's name.

    Values of the wrong type are left as they are, for the loader to report.
    """

    def __init__(self, find_file: Callable[[str], str]) -> None:
        self._find_file = find_file
        self._notes: list[str] = []

    def translate_main(self, path: Path, values: dict[str, Any]) -> dict[str, Any]:
        """Rewrites the values of ``notify.toml``, and returns them."""
        self._drop_ignored(path, values)
        broker, care = _table(values, "broker"), _table(values, "care")
        if "rungs" in broker:
            broker.setdefault("retry_delays", broker.pop("rungs"))
            self._note(path, "broker.rungs: is deprecated; use broker.retry_delays")
        if care.get("enabled") is False:
            self._note(path, "care: has no effect; remove it")
        elif "care" in values:
            problem = "the archiver no longer replays dead letters; enable notify-replay.timer"
            self._note(path, f"care: {problem}")
            if "digest" in care:
                problem = 'no digest is sent; run "notify dead count --since 24h" from a timer'
                self._note(path, f"care.digest: {problem}")
        if "schedules" in values:
            problem = "schedules are stored in Redis only, and notify-schedules.timer backs them up"
            self._note(path, f"schedules: has no effect; {problem}")
        return values

    def translate_channel(
        self,
        path: Path,
        values: dict[str, Any],
        profiles: Mapping[str, Profile | MailProfile | None],
        *,
        with_providers: bool,
    ) -> list[str]:
        """Rewrites the values of a channel's file; returns the errors in its old keys."""
        self._drop_ignored(path, values)
        providers, problems = values.get("providers"), []
        for number, provider in enumerate(providers if isinstance(providers, list) else ()):
            if with_providers and isinstance(provider, dict):
                try:
                    for note in translate_provider(provider, profiles, self._find_file):
                        self._note(path, f"providers.{number}.{note}")
                except ValueError as error:
                    lines = str(error).splitlines()
                    problems += [f"{path}: providers.{number}.{line}" for line in lines]
        return problems

    def keeps_profile(self, path: Path) -> bool:
        """Whether a site's own profile had its name before a profile of that name was shipped."""
        if path.stem in _FIRST_PROFILES:
            return False
        self._note(path, "hides the shipped profile of the same name; rename or remove it")
        return True

    def noted_in(self, settings: _Settings) -> _Settings:
        """Stores the notes as the ``deprecations`` of the settings, and returns these."""
        settings._deprecations = tuple(self._notes)
        return settings

    def _drop_ignored(self, path: Path, values: dict[str, Any]) -> None:
        for (table, key), instead in _IGNORED.items():
            if _table(values, table).pop(key, None) is not None:
                self._note(path, f"{table}.{key}: has no effect; {instead}")

    def _note(self, path: Path, text: str) -> None:
        self._notes.append(f"{path}: {text}")


def old_secret_names(key: str, text: str) -> list[str]:
    """The files with secrets that an old key names."""
    return signing_secret_names(text) if key == "signing_secret_files" else []


def _table(values: Mapping[str, Any], name: str) -> dict[str, Any]:
    table = values.get(name)
    return table if isinstance(table, dict) else {}
