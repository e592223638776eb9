"""Reads the configuration directory, and reports all errors at once, with file and key.

An error in ``notify.toml`` stops every process; one in a channel's file disables that channel only.
"""

import os
import re
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from pathlib import Path
from typing import Any, TypeVar

from pydantic import ValidationError

from notify.compat.config.keys import OldKeys
from notify.config.api_keys import KEY_ID, KEYS_FILE, ApiKey
from notify.config.callbacks import CALLBACKS_FILE, CallbackSettings
from notify.config.categories import CATEGORIES_FILE, Category
from notify.config.channels import ChannelSettings, EmailSettings, SmsSettings, WebhookSettings
from notify.config.inbox import InboxChannel
from notify.config.person import PersonSettings
from notify.config.profiles import MailProfile, Profile, shipped_names
from notify.config.providers import ProfileProvider, SmtpProvider
from notify.config.push import PushSettings
from notify.config.secrets import find_file, with_passwords
from notify.config.settings import Settings
from notify.config.shipped import require_config
from notify.config.toml_files import misnamed_files, read_toml
from notify.config.types import Strict, describe_error, root_causes
from notify.core.channels import CHANNEL_SPECS, CHANNELS
from notify.core.notification import CALLBACK_NAME, CALLBACK_NAME_RULE
from notify.core.preferences import CATEGORY_NAME, CATEGORY_NAME_RULE
from notify.errors import ConfigError

ENVIRONMENT_KEYS = {
    "NOTIFY_BROKER_URLS": ("broker", "urls"),
    "NOTIFY_BROKER_PASSWORD_FILE": ("broker", "password_file"),
    "NOTIFY_MANAGEMENT_URL": ("broker", "management_url"),
    "NOTIFY_MANAGEMENT_PASSWORD_FILE": ("broker", "management_password_file"),
    "NOTIFY_REDIS_URL": ("redis", "url"),
    "NOTIFY_REDIS_PREFIX": ("redis", "prefix"),
    "NOTIFY_ARCHIVE_URL": ("archive", "url"),
    "NOTIFY_ARCHIVE_PASSWORD_FILE": ("archive", "password_file"),
    "NOTIFY_LOG_FORMAT": ("log", "format"),
    "NOTIFY_LOG_LEVEL": ("log", "level"),
    "NOTIFY_METRICS_FIRST_PORT": ("metrics", "first_port"),
    "NOTIFY_RECEIPTS_URL": ("receipts", "url"),
    "NOTIFY_RECEIPTS_SECRET_FILE": ("receipts", "secret_file"),
    "NOTIFY_LINKS_URL": ("links", "url"),
    "NOTIFY_LINKS_SECRET_FILE": ("links", "secret_file"),
    "NOTIFY_API_LISTEN": ("api", "listen"),
    "NOTIFY_CONSOLE_LISTEN": ("console", "listen"),
}
"""Single keys from the environment, for services whose addresses are known at start only."""
WEBHOOK_SANDBOX = "NOTIFY_WEBHOOK_SANDBOX"
"""The variable that sets the key ``sandbox`` of every webhook provider; ``notify up`` uses it."""
MODELS: Mapping[str, type[ChannelSettings]] = {
    **dict.fromkeys(CHANNELS, ChannelSettings),
    # These channels have defaults and keys of their own.
    "sms": SmsSettings,
    "email": EmailSettings,
    "webhook": WebhookSettings,
    "person": PersonSettings,
    "push": PushSettings,
    "inbox": InboxChannel,
}
OWN_FILES = {
    "channels": "channels/NAME.toml",
    "callbacks": CALLBACKS_FILE,
    "categories": CATEGORIES_FILE,
    "api_keys": KEYS_FILE,
}
"""The fields of ``Settings`` that are not read from ``notify.toml``."""
_Model = TypeVar("_Model", bound=Strict)
_FILE_KEY = re.compile(r"_file$|_files\.[0-9]+$")
_VARIABLE = re.compile(r"\$\{([A-Z][A-Z0-9_]*)(?::-([^}]*))?\}")


def load_settings(
    directory: Path | str | None = None, environ: Mapping[str, str] | None = None
) -> Settings:
    """Loads the configuration from ``directory`` (default: ``NOTIFY_CONFIG``, else ``config``).

    In strings, ``${NAME}`` and ``${NAME:-default}`` are replaced from the environment. A channel
    with an invalid file is left out: ``Settings.problems`` lists its errors, and
    ``Settings.channel`` raises them. If ``notify.toml`` is invalid, this raises ``ConfigError``
    with every problem found.
    """
    environment = os.environ if environ is None else environ
    return _Loader(settings_directory(directory, environment), environment).load()


def load_api_keys(directory: Path) -> tuple[dict[str, ApiKey] | None, list[str]]:
    """Reads ``api-keys.toml`` alone, and returns its valid keys by id, and its problems.

    The keys are None if the file exists but cannot be read or parsed.
    """
    loader = _Loader(directory, os.environ)
    keys = loader.read_api_keys()
    return keys, loader.problems[directory / KEYS_FILE]


def load_categories(directory: Path) -> tuple[dict[str, Category], list[str]]:
    """Reads only ``categories.toml``, and returns its valid tables and its problems."""
    loader = _Loader(directory, os.environ)
    return dict(loader.read_categories()), loader.problems[directory / CATEGORIES_FILE]


def settings_directory(
    directory: Path | str | None = None, environ: Mapping[str, str] | None = None
) -> Path:
    """Where ``load_settings`` reads."""
    environment = os.environ if environ is None else environ
    return Path(directory or environment.get("NOTIFY_CONFIG") or "config")


def state_directory(settings: Settings) -> Path:
    """The directory for this host's state: that of a SQLite archive, or else systemd's."""
    kind, _, path = settings.archive.url.partition(":///")
    if kind == "sqlite":
        return Path(path.partition("?")[0]).parent
    given = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
    return Path(given) if given else Path.home() / ".local" / "state" / "notify"


class _Loader:
    """Reads one configuration directory, and collects the problems of each file."""

    def __init__(self, root: Path, environ: Mapping[str, str]) -> None:
        self.root = root
        self.environ = environ
        self.problems = defaultdict[Path, list[str]](list)
        self.for_application = False
        self.unset: set[str] = set()
        # An invalid profile is None; its problems are listed under its own file.
        self.profiles: dict[str, Profile | MailProfile | None] = {}
        self.old = OldKeys(lambda name: find_file(name, root, environ))

    def load(self) -> Settings:
        require_config(self.root)
        main, folder = self.root / "notify.toml", self.root / "channels"
        values = self.old.translate_main(main, self._read(main) or {})
        settings = self._validate(Settings, self._with_environment(values), main)
        self.profiles = dict(self._read_profiles())
        channels: dict[str, ChannelSettings] = {}
        listed = settings.application.channels if settings else ()
        self.for_application = bool(listed)
        for path in [folder / f"{name}.toml" for name in listed] or sorted(folder.glob("*.toml")):
            if path.stem not in CHANNELS:
                self._add_problem(path, f"unknown channel; known: {', '.join(CHANNELS)}")
            elif channel := self._read_channel(path, settings or Settings()):
                channels[path.stem] = channel
        if not channels and not self.problems:
            self._add_problem(folder, "no channel is configured")
            self.problems[folder] += misnamed_files(folder)
        callbacks = dict(self._read_callbacks(channels.get("webhook")))
        if callbacks and (webhook := channels.get("webhook")):
            providers = (*webhook.providers, *(v.provider(k) for k, v in callbacks.items()))
            channels["webhook"] = webhook.model_copy(update={"providers": providers})
        categories = dict(self.read_categories())
        api_keys = self.read_api_keys() or {}
        self._check_callbacks_of(api_keys, callbacks)
        if settings is None or main in self.problems or folder in self.problems:
            raise ConfigError([line for found in self.problems.values() for line in found])
        problems = {
            path.stem if path.parent == folder else path.name: found
            for path, found in self.problems.items()
        }
        settings = settings.model_copy(
            update={
                "channels": channels,
                "callbacks": callbacks,
                "categories": categories,
                "api_keys": api_keys,
            }
        )
        return with_passwords(self.old.noted_in(settings.read_from(self.root, problems)))

    def _read_profiles(self) -> Iterator[tuple[str, Profile | MailProfile | None]]:
        for path in sorted((self.root / "providers").glob("*.toml")):
            if path.stem in shipped_names() and not self.old.keeps_profile(path):
                self._add_problem(path, "a built-in profile has this name; choose another")
                continue
            values = self._read(path)
            if values is not None and "name" in values:
                self._add_problem(path, "name: unknown key; the name is that of the file")
                values = None
            named = None if values is None else {**values, "name": path.stem}
            if named is None:
                yield path.stem, None
            elif "receipts" in named and "request" not in named:
                yield path.stem, self._validate(MailProfile, named, path)
            else:
                yield path.stem, self._validate(Profile, named, path)

    def _read_callbacks(
        self, webhook: ChannelSettings | None
    ) -> Iterator[tuple[str, CallbackSettings]]:
        """Yields the valid tables of ``callbacks.toml``, which need not exist."""
        path = self.root / CALLBACKS_FILE
        if self.for_application or not os.path.lexists(path):
            return
        taken = [each.name for each in webhook.providers] if webhook else []
        for name, values in (self._read(path) or {}).items():
            if not isinstance(values, dict):
                self._add_problem(path, f"{name}: belongs below a name, such as [shop]")
            elif not CALLBACK_NAME.fullmatch(name):
                self._add_problem(path, f"{name}: a name must be {CALLBACK_NAME_RULE}")
            elif not (self.root / "channels" / "webhook.toml").exists():
                self._add_problem(path, f"{name}: needs channels/webhook.toml, which may be empty")
            elif f"callback-{name}" in taken:
                self._add_problem(path, f"{name}: channel webhook has a provider callback-{name}")
            elif callback := self._validate(CallbackSettings, values, path, name):
                yield name, callback

    def read_categories(self) -> Iterator[tuple[str, Category]]:
        """Yields the valid tables of ``categories.toml``, which need not exist."""
        path = self.root / CATEGORIES_FILE
        if not os.path.lexists(path):
            return
        for name, values in (self._read(path) or {}).items():
            if not isinstance(values, dict):
                self._add_problem(path, f"{name}: belongs below a name, such as [news]")
            elif not CATEGORY_NAME.fullmatch(name):
                self._add_problem(path, f"{name}: a name must be {CATEGORY_NAME_RULE}")
            elif category := self._validate(Category, values, path, name):
                yield name, category

    def read_api_keys(self) -> dict[str, ApiKey] | None:
        """Returns the valid tables of ``api-keys.toml``, or None if it exists but is unreadable."""
        path = self.root / KEYS_FILE
        if self.for_application or not os.path.lexists(path):
            return {}
        if (tables := self._read(path)) is None:
            return None
        keys = {}
        for id, values in tables.items():
            if not KEY_ID.fullmatch(id) or not isinstance(values, dict):
                # Somebody may have pasted a whole key here.
                self._add_problem(path, f"{id[:20]}: must be a table with a key's id as its name")
            elif key := self._validate(ApiKey, values, path, id):
                keys[id] = key
        return keys

    def _check_callbacks_of(self, keys: Mapping[str, ApiKey], callbacks: Container[str]) -> None:
        if self.root / CALLBACKS_FILE in self.problems:
            return
        for id, key in keys.items():
            if key.callback and key.callback not in callbacks:
                problem = f"{id}.callback: is not a name in {CALLBACKS_FILE}"
                self._add_problem(self.root / KEYS_FILE, problem)

    def _read_channel(self, path: Path, settings: Settings) -> ChannelSettings | None:
        """Reads a channel's file; None if it is invalid or conflicts with other files."""
        values = {} if self.for_application and not path.exists() else self._read(path)
        if values and (
            errors := self.old.translate_channel(
                path, values, self.profiles, with_providers=not self.for_application
            )
        ):
            self.problems[path] += errors
            return None
        if values and path.stem == "webhook":
            self._add_sandbox(values.get("providers"))
        channel = None if values is None else self._validate(MODELS[path.stem], values, path)
        if channel is None or self.for_application:
            return None if path in self.problems else channel
        self._check_providers(path, channel)
        for number, provider in enumerate(channel.providers):
            if isinstance(provider, SmtpProvider) and (spec := provider.receipt_spec):
                key = "secret_file" if spec.format == "dsn" else "url"
                main_is_valid = self.root / "notify.toml" not in self.problems
                if main_is_valid and getattr(settings.receipts, key) is None:
                    problem = f"needs receipts.{key} in notify.toml"
                    self._add_problem(path, f"providers.{number}.receipts: {problem}")
        keep = settings.archive.keep
        if keep is not None and keep < channel.send.retention:
            problem = "must not be longer than archive.keep: until then a letter can be replayed"
            self._add_problem(path, f"send.retention: {problem}")
        for number, rule in enumerate(settings.archive.keep_less):
            if rule.channel in (None, path.stem) and rule.keep < channel.send.retention:
                problem = f"must not be longer than archive.keep_less.{number}.keep"
                self._add_problem(path, f"send.retention: {problem}")
        report = channel.endpoints.report_channel if isinstance(channel, WebhookSettings) else None
        if report is not None and not path.with_name(f"{report}.toml").exists():
            self._add_problem(path, f"endpoints.report_channel: channel {report} is not configured")
        return None if path in self.problems else channel

    def _add_sandbox(self, providers: Any) -> None:
        if (url := self.environ.get(WEBHOOK_SANDBOX)) and isinstance(providers, list):
            for provider in providers:
                if isinstance(provider, dict) and provider.get("type") == "profile":
                    provider["sandbox"] = url

    def _check_providers(self, path: Path, channel: ChannelSettings) -> None:
        kinds = CHANNEL_SPECS[path.stem].provider_types
        # A text that may have arrived is sent again only if the gateway recognises the repeat.
        resends_texts = path.stem == "sms" and channel.send.unknown == "resend"
        for number, provider in enumerate(channel.providers):
            if provider.type not in kinds:
                names = " or ".join(map(repr, kinds))
                self._add_problem(
                    path, f"providers.{number}.type: channel {path.stem} takes {names}"
                )
            elif (
                isinstance(provider, ProfileProvider) and path.stem not in provider.profile.channels
            ):
                names = ", ".join(provider.profile.channels)
                self._add_problem(path, f"providers.{number}.profile: is for channel {names}")
            elif provider.countries and path.stem != "sms":
                self._add_problem(path, f"providers.{number}.countries: is for channel sms only")
            elif resends_texts and not getattr(provider, "takes_idempotency_key", False):
                problem = f"resend needs a provider with takes_idempotency_key, not {provider.name}"
                self._add_problem(path, f"send.unknown: {problem}")

    def _read(self, path: Path) -> dict[str, Any] | None:
        try:
            values = read_toml(path)
        except OSError as error:
            self._add_problem(path, f"cannot be read: {error.strerror}")
        except ValueError as error:
            self._add_problem(path, str(error))
        else:
            return {key: self._expand(value, path, key) for key, value in values.items()}
        return None

    def _expand(self, value: Any, path: Path, key: str) -> Any:
        """Resolves file names and ``${NAME}`` in all texts within ``value``."""
        if isinstance(value, dict):
            return {k: self._expand(v, path, f"{key}.{k}") for k, v in value.items()}
        if isinstance(value, list):
            return [self._expand(v, path, f"{key}.{n}") for n, v in enumerate(value)]
        if not isinstance(value, str):
            return value
        if _FILE_KEY.search(key):
            value = find_file(value, self.root, self.environ)

        def replace(match: re.Match[str]) -> str:
            name, default = match.groups()
            found: str | None = self.environ.get(name)
            if not found and default is not None:
                found = default
            if found is None:
                self.unset.add(f"{path}: {key}")
                self._add_problem(path, f"{key}: environment variable {name} is not set")
            return found or ""

        return _VARIABLE.sub(replace, value)

    def _with_environment(self, values: dict[str, Any]) -> dict[str, Any]:
        for name, (section, key) in ENVIRONMENT_KEYS.items():
            text = self.environ.get(name)
            if text and isinstance(values.setdefault(section, {}), dict):
                if key.endswith("_file"):
                    text = find_file(text, self.root, self.environ)
                values[section][key] = text.split(",") if key == "urls" else text
        return values

    def _validate(
        self, model: type[_Model], values: dict[str, Any], path: Path, *tables: str
    ) -> _Model | None:
        for name, file in OWN_FILES.items():
            if model is Settings and name in values:
                self._add_problem(path, f"{name}: belongs in {path.parent / file}")
                return None
        try:
            context = {"profiles": self.profiles, "application": self.for_application}
            return model.model_validate(values, context=context)
        except ValidationError as error:
            for item in root_causes(error.errors()):
                location = list(item["loc"])
                if location[:1] == ["providers"] and len(location) > 2:
                    # pydantic inserts the provider's type here, which is no key in the file.
                    del location[2]
                key = ".".join(map(str, [*tables, *location]))
                variable = next(
                    (n for n, at in ENVIRONMENT_KEYS.items() if key.startswith(".".join(at))), ""
                )
                if self.environ.get(variable):
                    self.problems[path].append(f"{variable}: {describe_error(item)}")
                elif f"{path}: {key}" not in self.unset:
                    self._add_problem(
                        path, f"{key}: {describe_error(item)}" if key else describe_error(item)
                    )
            return None

    def _add_problem(self, path: Path, problem: str) -> None:
        self.problems[path].append(f"{path}: {problem}")
