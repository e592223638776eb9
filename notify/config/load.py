"""Reads the configuration directory, and reports all errors at once, with file and key.

An error in ``notify.toml`` stops every process; one in a channel's file disables that channel only.
"""

import os
import re
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from pydantic import SecretStr, ValidationError

from notify.config.accounts import site_problems
from notify.config.allowlist import half_written
from notify.config.api_keys import KEY_ID, ApiKey
from notify.config.callbacks import CALLBACKS_FILE, CallbackSettings
from notify.config.categories import CATEGORIES_FILE, Category
from notify.config.channels import (
    ChannelSettings,
    EmailSettings,
    PhoneSettings,
    PushSettings,
    SmsSettings,
    WebhookSettings,
)
from notify.config.content import ContentSettings
from notify.config.destinations import is_sandbox, listed_providers
from notify.config.entries import API_KEYS
from notify.config.environment import (
    FROM_VARIABLE,
    OWN_FILES,
    key_variables,
    nearest_variable,
    put_value,
    read_secret,
    set_variables,
)
from notify.config.hints import explain_error, unusable_values
from notify.config.inbox import InboxChannel
from notify.config.old_providers import FIRST_PROFILES, translate_provider
from notify.config.person import PersonSettings
from notify.config.platform import sqlite_file
from notify.config.profiles import MailProfile, Profile, shipped, shipped_names
from notify.config.providers import (
    EndpointProvider,
    ProfileProvider,
    SmtpProvider,
    build_provider_validators,
    reports_clicks,
)
from notify.config.secrets import find_file, with_passwords
from notify.config.settings import LogSettings, Settings
from notify.config.shipped import MAIN_FILE, require_config
from notify.config.toml_files import misnamed_files, parse_toml, read_toml
from notify.config.types import Strict, root_causes
from notify.config.withdrawn import (
    IN_CHANNEL_FILES,
    IN_MAIN_FILE,
    drop_withdrawn,
    withdrawn_variables,
)
from notify.core.channels import CHANNEL_SPECS, CHANNELS, PHONE_CHANNELS, has_phone_numbers
from notify.core.directory.endpoints import ENDPOINTS_PROVIDER
from notify.core.directory.preferences import CATEGORY_NAME, CATEGORY_NAME_RULE
from notify.core.lifecycle.guard_retention import DEFAULT_RETENTION
from notify.core.notification import CALLBACK_NAME, CALLBACK_NAME_RULE
from notify.errors import ConfigError, FieldProblem

ENVIRONMENT_KEYS = {name: each.path for name, each in key_variables().items()}
"""The path of the key that each variable sets."""
WEBHOOK_SANDBOX = "NOTIFY_WEBHOOK_SANDBOX"
"""The variable that sets the key ``sandbox`` of every webhook provider; ``notify up`` uses it."""
SANDBOX_CONTENT = "NOTIFY_SANDBOX_CONTENT"
"""The variable that keeps all content of the channels that send only to the sandbox, unless they
have a table ``[content]``; ``notify up`` uses it."""
MODELS: Mapping[str, type[ChannelSettings]] = {
    **dict.fromkeys(CHANNELS, ChannelSettings),
    **dict.fromkeys(PHONE_CHANNELS, PhoneSettings),
    # These channels have defaults and keys of their own.
    "sms": SmsSettings,
    "email": EmailSettings,
    "webhook": WebhookSettings,
    "person": PersonSettings,
    "push": PushSettings,
    "inbox": InboxChannel,
}
_Model = TypeVar("_Model", bound=Strict)
_FILE_KEY = re.compile(r"_file$|_files\.[0-9]+$")
_VARIABLE_NAME = re.compile(r"[A-Z][A-Z0-9_]*")
_VARIABLE = re.compile(r"\$\{([A-Z][A-Z0-9_]*)(?::-([^}]*))?\}")


def load_settings(
    directory: Path | str | None = None, environ: Mapping[str, str] | None = None
) -> Settings:
    """Loads the configuration from ``directory`` (default: ``NOTIFY_CONFIG``, else ``config``).

    Variables such as NOTIFY_REDIS_URL override the keys of ``notify.toml``.
    In strings, ``${NAME}`` and ``${NAME:-default}`` are replaced from the environment. A channel
    with an invalid file is left out: ``Settings.problems`` lists its errors, and
    ``Settings.channel`` raises them. If ``notify.toml`` is invalid, this raises ``ConfigError``
    with every problem found.
    """
    environment = os.environ if environ is None else environ
    return _Loader(settings_directory(directory, environment), environment).load()


def load_draft(
    directory: Path, channel_file: Path, text: str, secrets: Mapping[str, SecretStr]
) -> Settings:
    """Loads the configuration as if a channel's file had this text, and these secrets existed."""
    # A test of the new provider must not be diverted by the variables of "notify up".
    loader = _Loader(directory, {**os.environ, WEBHOOK_SANDBOX: "", SANDBOX_CONTENT: ""})
    loader.drafts, loader.draft_secrets = {channel_file: text}, secrets
    settings = loader.load()
    if settings.application.channels:
        raise ConfigError(["application.channels: an application's configuration has no providers"])
    return settings


def load_before_adding_callback(directory: Path, environ: Mapping[str, str], name: str) -> Settings:
    """Loads a configuration whose providers may already name a callback that is yet to be added."""
    loader = _Loader(directory, environ)
    loader.draft_callback = name
    return loader.load()


def load_profiles(directory: Path, needed: str = "") -> dict[str, Profile]:
    """The built-in and the site's own profiles. Raises ``ConfigError`` if ``needed`` is invalid."""
    loader = _Loader(directory, os.environ)
    own = {name: each for name, each in loader.read_profiles() if isinstance(each, Profile)}
    if problems := loader.problems.get(directory / "providers" / f"{needed}.toml"):
        raise ConfigError(problems)
    return {name: shipped(name) for name in shipped_names()} | own


def with_variables(directory: Path, table: Mapping[str, Any]) -> dict[str, Any]:
    """The table with ``${NAME}`` replaced, whatever else is wrong with it."""
    return dict(_Loader(directory, os.environ).expand(dict(table), directory, ""))


def misspelt_variables(directory: Path | None) -> list[str]:
    """Describes the variables that nothing reads, and whose names are nearly those of settings."""
    loader = _Loader(settings_directory(directory), os.environ)
    with suppress(ConfigError):
        loader.load()
    return [
        f"{name} is not a setting, and is ignored; did you mean {meant}?"
        for name in sorted(os.environ.keys() - loader.referenced)
        if (meant := nearest_variable(name))
    ]


def load_api_keys(directory: Path) -> tuple[dict[str, ApiKey] | None, list[str]]:
    """Reads the API keys alone, and returns the valid ones by id, and the problems.

    The keys are None if the file exists but cannot be read or parsed.
    """
    loader = _Loader(directory, os.environ)
    keys = loader.read_api_keys()
    return keys, loader.problems[API_KEYS.path(directory)]


def load_log_settings(directory: Path | None) -> LogSettings:
    """Reads ``[log]`` alone, whatever is wrong elsewhere; the defaults if it is invalid itself."""
    loader = _Loader(settings_directory(directory), os.environ)
    try:
        return LogSettings.model_validate(loader.read_main().get("log", {}))
    except ValidationError:
        return LogSettings()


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
    if file := sqlite_file(settings.archive.url):
        return file.parent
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
        # What is about to be written: the texts of files, and secrets by their files' names.
        self.drafts: dict[Path, str] = {}
        self.draft_secrets: Mapping[str, SecretStr] = {}
        self.draft_callback: str | None = None
        # The variables to which the files refer, and the variable that has set each key.
        self.referenced: set[str] = set()
        self.set_by: dict[tuple[str, ...], str] = {}
        self.secret_variables: dict[str, str] = {}
        # An invalid profile is None; its problems are listed under its own file.
        self.profiles: dict[str, Profile | MailProfile | None] = {}
        self.deprecations: list[str] = []
        self.withdrawn: list[str] = []

    def load(self) -> Settings:
        require_config(self.root, environ=self.environ)
        main, folder = self.root / MAIN_FILE, self.root / "channels"
        values = self.read_main()
        build_provider_validators()
        settings = self._validate(Settings, values, main)
        self.profiles = dict(self.read_profiles())
        channels: dict[str, ChannelSettings] = {}
        listed = settings.application.channels if settings else ()
        self.for_application = bool(listed)
        paths = [folder / f"{name}.toml" for name in listed]
        for path in paths or sorted({*folder.glob("*.toml"), *self.drafts}):
            if path.stem not in CHANNELS:
                self._add_problem(path, f"unknown channel; known: {', '.join(CHANNELS)}")
            elif channel := self._read_channel(path, settings or Settings()):
                channels[path.stem] = channel
        has_key = settings is None or settings.encryption.key_file is not None
        found = {name: [*site_problems(name, channels, has_key=has_key)] for name in channels}
        for name, lines in found.items():
            for line in lines:
                self._add_problem(folder / f"{name}.toml", line)
                channels.pop(name, None)
        if not channels and not self.problems:
            self._add_problem(folder, "no channel is configured")
            self.problems[folder] += misnamed_files(folder)
        callbacks = dict(self._read_callbacks(channels.get("webhook")))
        if callbacks and (webhook := channels.get("webhook")):
            providers = (*webhook.providers, *(v.provider(k) for k, v in callbacks.items()))
            channels["webhook"] = webhook.model_copy(update={"providers": providers})
        if settings and settings.encryption.key_file and (webhook := channels.get("webhook")):
            if any(each.name == ENDPOINTS_PROVIDER for each in webhook.providers):
                self._add_problem(main, "encryption: channel webhook has a provider endpoints")
            sandbox = self.environ.get(WEBHOOK_SANDBOX) or None
            providers = (*webhook.providers, EndpointProvider.beside(webhook.providers, sandbox))
            channels["webhook"] = webhook.model_copy(update={"providers": providers})
        categories = dict(self.read_categories())
        api_keys = self.read_api_keys() or {}
        self._check_callbacks_of(api_keys, callbacks)
        for channel in channels.values():
            self._check_replies_callbacks(channel, callbacks)
        unreferenced = {k: v for k, v in self.environ.items() if k not in self.referenced}
        if settings and settings.allowlist.recipients is None and not self.for_application:
            for problem in half_written(values.get("allowlist"), unreferenced, self.root):
                self._add_problem(main, f"allowlist: {problem}")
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
        withdrawn = (*self.withdrawn, *withdrawn_variables(unreferenced))
        settings = settings.read_from(
            self.root, problems, deprecations=(*self.deprecations,), withdrawn=withdrawn
        )
        return with_passwords(settings)

    def read_main(self) -> dict[str, Any]:
        """The values of ``notify.toml``, which need not exist, with those of the variables."""
        main = self.root / MAIN_FILE
        values = (self._read(main, IN_MAIN_FILE) if os.path.lexists(main) else None) or {}
        if isinstance(broker := values.get("broker"), dict) and "rungs" in broker:
            broker.setdefault("retry_delays", broker.pop("rungs"))
            self.deprecations.append(
                f"{main}: broker.rungs: is deprecated; use broker.retry_delays"
            )
        for variable in set_variables(self.environ, self.referenced):
            try:
                value = variable.read(self.environ[variable.name])
            except ValueError as error:
                self.problems[main].append(f"{variable.name}: {error}")
                continue
            value = self.expand(value, main, ".".join(variable.path), literal=True)
            path = put_value(values, variable, value)
            other = self.set_by.setdefault(path, variable.name)
            if path and self.environ[other] != self.environ[variable.name]:
                self.problems[main].append(f"{variable.name}: {other} is set too; remove one")
        return values

    def read_profiles(self) -> Iterator[tuple[str, Profile | MailProfile | None]]:
        for path in sorted((self.root / "providers").glob("*.toml")):
            if path.stem in FIRST_PROFILES and path.stem in shipped_names():
                self._add_problem(path, "a built-in profile has this name; choose another")
                continue
            if path.stem in shipped_names():
                note = "hides the shipped profile of the same name; rename or remove it"
                self.deprecations.append(f"{path}: {note}")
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
        """Returns the valid keys of the file and the variable; None if the file is unreadable."""
        if self.for_application:
            return {}
        path, variable = API_KEYS.path(self.root, self.environ), Path(API_KEYS.variable)
        try:
            keys = dict(self._valid_keys(API_KEYS.in_variable(self.environ), variable))
        except ValueError as error:
            keys = {}
            self._add_problem(variable, str(error))
        if variable in self.problems:
            self.problems[path] += self.problems.pop(variable)
        tables = self._read(path) if os.path.lexists(path) else {}
        return None if tables is None else dict(self._valid_keys(tables, path)) | keys

    def _valid_keys(self, tables: Mapping[str, Any], path: Path) -> Iterator[tuple[str, ApiKey]]:
        for id, values in tables.items():
            if not KEY_ID.fullmatch(id) or not isinstance(values, dict):
                # Somebody may have pasted a whole key here.
                self._add_problem(path, f"{id[:20]}: must be a table with a key's id as its name")
            elif key := self._validate(ApiKey, values, path, id):
                yield id, key

    def _check_callbacks_of(self, keys: Mapping[str, ApiKey], callbacks: Container[str]) -> None:
        if self.root / CALLBACKS_FILE in self.problems:
            return
        for id, key in keys.items():
            if key.callback and key.callback not in callbacks:
                problem = f"{id}.callback: is not a name in {CALLBACKS_FILE}"
                self._add_problem(API_KEYS.path(self.root, self.environ), problem)

    def _check_replies_callbacks(self, channel: ChannelSettings, known: Container[str]) -> None:
        """Reports the callbacks that providers name for replies, but that are not configured.

        A missing callback is no error of the channel, so that sending and STOP go on working.
        """
        path = self.root / CALLBACKS_FILE
        if self.for_application or path in self.problems or not isinstance(channel, PhoneSettings):
            return
        for provider, name in channel.replies_callbacks.items():
            if name not in known and name != self.draft_callback:
                problem = f"is missing, but is the replies_callback of the provider {provider}"
                self._add_problem(path, f"{name}: {problem}")
        for each in channel.providers:
            for name in each.replies_routed_to if isinstance(each, ProfileProvider) else ():
                if name not in known and name != self.draft_callback:
                    problem = f"is missing, but is in replies_routed_to of the provider {each.name}"
                    self._add_problem(path, f"{name}: {problem}")

    def _read_channel(self, path: Path, settings: Settings) -> ChannelSettings | None:
        """Reads a channel's file; None if it is invalid or conflicts with other files."""
        is_absent = self.for_application and not path.exists()
        values = {} if is_absent else self._read(path, IN_CHANNEL_FILES)
        if values and not self.for_application and not self._translate_providers(path, values):
            return None
        if values and path.stem == "webhook":
            self._add_sandbox(values.get("providers"))
        channel = None if values is None else self._validate(MODELS[path.stem], values, path)
        if values and not self.for_application:
            self._check_values(path, values.get("providers"))
        if channel is None or self.for_application:
            return None if path in self.problems else channel
        self._check_providers(path, channel)
        main_is_valid = self.root / "notify.toml" not in self.problems
        for number, provider in enumerate(channel.providers):
            if isinstance(provider, SmtpProvider) and (spec := provider.receipt_spec):
                key = "secret_file" if spec.format == "dsn" else "url"
                if main_is_valid and getattr(settings.receipts, key) is None:
                    problem = f"needs receipts.{key} in notify.toml"
                    self._add_problem(path, f"providers.{number}.receipts: {problem}")
            elif reports_clicks(provider) and main_is_valid and not settings.receipts.url:
                problem = "needs receipts.url in notify.toml"
                self._add_problem(path, f"providers.{number}.report_clicks: {problem}")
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
        channel = self._with_content(path, channel, settings.archive.keep_sent)
        return None if path in self.problems else channel

    def _translate_providers(self, path: Path, values: Mapping[str, Any]) -> bool:
        """Rewrites the providers that have keys of release 0.1; returns whether all are valid."""
        providers, is_valid = values.get("providers"), True
        find = partial(find_file, root=self.root, environ=self.environ)
        for number, provider in enumerate(providers if isinstance(providers, list) else ()):
            notes = translate_provider(provider, self.profiles, find)
            try:
                for note in notes if isinstance(provider, dict) else ():
                    self.deprecations.append(f"{path}: providers.{number}.{note}")
            except ValueError as error:
                is_valid = False
                for line in str(error).splitlines():
                    self._add_problem(path, f"providers.{number}.{line}")
        return is_valid

    def _with_content(
        self, path: Path, channel: ChannelSettings, keep_sent: float
    ) -> ChannelSettings:
        """Checks ``[content]``, and adds it where ``SANDBOX_CONTENT`` asks for that."""
        has_content, keep = bool(CHANNEL_SPECS[path.stem].content), channel.content.keep
        if keep and not has_content:
            self._add_problem(path, "content: set it in the channels of the workflows' messages")
        elif keep and keep > keep_sent:
            problem = "must not be longer than archive.keep_sent: content is shown with its record"
            self._add_problem(path, f"content.keep: {problem}")
        is_open = has_content and keep_sent and "content" not in channel.model_fields_set
        if not (is_open and self.environ.get(SANDBOX_CONTENT)):
            return channel
        if not all(is_sandbox(each, self.environ) for each in listed_providers(channel)):
            return channel
        content = ContentSettings(keep=min(keep_sent, DEFAULT_RETENTION), untemplated=True)
        return channel.model_copy(update={"content": content})

    def _check_values(self, path: Path, tables: Any) -> None:
        """Reports providers' unusable values, if the file has a single provider or other errors.

        Beside another provider an unusable one may do no harm, and then gets only a warning.
        """
        if isinstance(tables, list) and (len(tables) == 1 or path in self.problems):
            for number, table in enumerate(tables):
                for problem in (
                    unusable_values(table, self.profiles) if isinstance(table, dict) else ()
                ):
                    self._add_problem(path, f"providers.{number}.{problem}")

    def _add_sandbox(self, providers: Any) -> None:
        if (url := self.environ.get(WEBHOOK_SANDBOX)) and isinstance(providers, list):
            for provider in providers:
                if isinstance(provider, dict) and provider.get("type") == "profile":
                    provider["sandbox"] = url

    def _check_providers(self, path: Path, channel: ChannelSettings) -> None:
        kinds = CHANNEL_SPECS[path.stem].provider_types
        # A text that may have arrived is sent again only if the gateway recognises the repeat.
        resends_texts = has_phone_numbers(path.stem) and channel.send.unknown == "resend"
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
            elif provider.countries and not has_phone_numbers(path.stem):
                names = " or ".join(PHONE_CHANNELS)
                self._add_problem(
                    path, f"providers.{number}.countries: is for channel {names} only"
                )
            elif resends_texts and not getattr(provider, "takes_idempotency_key", False):
                problem = f"resend needs a provider with takes_idempotency_key, not {provider.name}"
                self._add_problem(path, f"send.unknown: {problem}")

    def _read(
        self, path: Path, withdrawn: Mapping[str, str] | None = None
    ) -> dict[str, Any] | None:
        try:
            values = parse_toml(self.drafts[path]) if path in self.drafts else read_toml(path)
        except OSError as error:
            self._add_problem(path, f"cannot be read: {error.strerror}")
        except ValueError as error:
            self._add_problem(path, str(error))
        else:
            self.withdrawn += (f"{path}: {e}" for e in drop_withdrawn(values, withdrawn or {}))
            return {key: self.expand(value, path, key) for key, value in values.items()}
        return None

    def expand(self, value: Any, path: Path, key: str, *, literal: bool = False) -> Any:
        """Resolves file names and, unless ``literal``, ``${NAME}`` in the texts of ``value``."""
        if isinstance(value, dict):
            items = value.items()
            return {k: self.expand(v, path, f"{key}.{k}", literal=literal) for k, v in items}
        if isinstance(value, list):
            numbered = enumerate(value)
            return [self.expand(v, path, f"{key}.{n}", literal=literal) for n, v in numbered]
        if not isinstance(value, str):
            return value
        if _FILE_KEY.search(key):
            if value.startswith(FROM_VARIABLE):
                return self._secret_in(value.removeprefix(FROM_VARIABLE), path, key)
            if value in self.draft_secrets:
                return self.draft_secrets[value]
            # A secret in place of its file's name may be too long for one. Reading reports that.
            with suppress(OSError):
                value = find_file(value, self.root, self.environ)

        def replace(match: re.Match[str]) -> str:
            name, default = match.groups()
            self.referenced.add(name)
            found: str | None = self.environ.get(name)
            if not found and default is not None:
                found = default
            if found is None:
                self.unset.add(f"{path}: {key}")
                self._add_problem(path, f"{key}: environment variable {name} is not set")
            return found or ""

        return value if literal else _VARIABLE.sub(replace, value)

    def _secret_in(self, name: str, path: Path, key: str) -> SecretStr | str:
        """The secret in a variable. Without one, the problem is noted, and the text is empty."""
        self.referenced.add(name)
        # Whatever else follows "env:" may be the secret itself.
        problem = f"{FROM_VARIABLE} must be followed by a variable's name in capitals"
        if _VARIABLE_NAME.fullmatch(name):
            try:
                secret = read_secret(self.environ[name])
            except (KeyError, ValueError) as error:
                state = "is not set" if isinstance(error, KeyError) else error
                problem = f"environment variable {name} {state}"
            else:
                self.secret_variables[f"{path}: {key}"] = name
                return secret
        self.unset.add(f"{path}: {key}")
        self._add_problem(path, f"{key}: {problem}")
        return ""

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
                if f"{path}: {key}" in self.unset:
                    continue
                problem = explain_error(item, model, values, self.root, self.profiles)
                cause = item.get("ctx", {}).get("error")
                if model is Settings and (line := self._blame_variable(key, problem, cause)):
                    self.problems[path].append(line)
                    continue
                if name := self.secret_variables.get(f"{path}: {key}", ""):
                    problem = f"environment variable {name} {problem}"
                self._add_problem(path, f"{key}: {problem}" if key else problem)
            return None

    def _blame_variable(self, key: str, problem: str, cause: object) -> str:
        """Words a problem with the variable that has caused it; empty if none is involved."""
        involved = []
        for path, name in reversed(self.set_by.items()):
            own = ".".join(path)
            if path and f"{key}.".startswith(f"{own}."):
                within = key.removeprefix(own).strip(".")
                return ": ".join(filter(None, (name, "" if within.isdigit() else within, problem)))
            # A check of several keys names the one at fault.
            if isinstance(cause, FieldProblem) and own == ".".join((key, *cause.fields)).strip("."):
                return f"{name}: {cause.problem}"
            if own.startswith(f"{key}."):
                involved.append(name)
        return f"{', '.join(sorted(involved))}: {key}: {problem}" if involved else ""

    def _add_problem(self, path: Path, problem: str) -> None:
        self.problems[path].append(f"{path}: {problem}")
