"""Adds a provider to a channel's file: plans the change, checks it in memory, and writes it."""

import codecs
import os
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from copy import deepcopy
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any, Final

from pydantic import SecretStr

from notify.config.destinations import is_sandbox
from notify.config.editing import locked, write_like
from notify.config.hints import host_problem, unusable_values
from notify.config.load import load_draft, with_variables
from notify.config.providers import AnyProvider
from notify.config.providers_add.forms import Form, secret_name
from notify.config.providers_add.tables import ProviderTable, with_tables
from notify.config.settings import Settings
from notify.config.shipped import require_config
from notify.config.toml_files import decode_text, parse_toml
from notify.errors import ConfigError, UsageError

Answers = Mapping[str, Any]
"""Values by their dotted keys. A ``SecretStr`` is stored in a file, which its key then names."""

_DEFAULT_WEBHOOK: Final = {"name": "webhook", "type": "profile", "profile": "plain"}
# A provider inherits these from one of another kind that it replaces.
_ROUTING: Final = (
    "weight",
    "countries",
    "senders",
    "categories",
    "applications",
    "limits",
    "breaker",
)
_NETWORK: Final = ("allow", "ports", "schemes", "proxy")


def nested(answers: Answers, start: ProviderTable | None = None) -> dict[str, Any]:
    """Makes tables of dotted keys, on top of ``start``. Raises ``UsageError``."""
    table = deepcopy(dict(start or {}))
    for key, value in answers.items():
        *parents, last = key.split(".")
        within = table
        for parent in parents:
            if not isinstance(within := within.setdefault(parent, {}), dict):
                raise UsageError(f"{key}: {parent} has a value, so it cannot have keys too")
        within[last] = value
    return table


@dataclass(frozen=True, kw_only=True, slots=True)
class NewProvider:
    """A checked change that adds a provider to a channel's file.

    ``secrets`` has the new files by name, and ``settings`` the resulting configuration.
    """

    text: str
    secrets: dict[str, SecretStr]
    replaced: list[str]
    settings: Settings
    provider: AnyProvider


class ChannelFile:
    """A channel's file as it is now. An optional channel starts from its file in ``optional``.

    Every method raises ``ConfigError`` and ``OSError``.
    """

    def __init__(self, directory: Path, channel: str) -> None:
        require_config(directory)
        self.directory, self.channel = directory, channel
        self.path = directory / "channels" / f"{channel}.toml"
        self.reload()

    def reload(self) -> None:
        """Reads the file, which may have been edited since."""
        self.is_new = not self.path.exists()
        self._content = self._read()
        try:
            self._text = decode_text(self._content)
            tables = parse_toml(self._text).get("providers", [])
        except ValueError as error:
            raise ConfigError([f"{self.path}: {error}"]) from None
        if not isinstance(tables, list) or not all(isinstance(each, dict) for each in tables):
            raise ConfigError([f"{self.path}: providers: begin each one with [[providers]]"])
        has_default = self.channel == "webhook" and not self.is_new
        self._tables: list[ProviderTable] = tables or ([_DEFAULT_WEBHOOK] if has_default else [])

    @property
    def is_writable(self) -> bool:
        """Whether this user may write to the file's folder."""
        folder = self.path.resolve().parent
        return os.access(folder if folder.exists() else self.directory, os.W_OK)

    def default_name(self, form: Form) -> str:
        """Returns the default name of a new provider.

        A push provider keeps its sandbox's name, with which its devices' addresses begin.
        """
        same = (each for each in self._tables if each.get("profile") == form.kind)
        usual = form.kind.lower().replace("_", "-")[:32]
        return str(next(same, {}).get("name", usual)) if self.channel == "push" else usual

    def has_real(self, name: str) -> bool:
        """Whether a provider other than the sandbox has this name."""
        return any(e.get("name") == name and not self._is_sandbox(e) for e in self._tables)

    def plan(self, form: Form, name: str, answers: Answers) -> NewProvider:
        """Replaces the sandbox and any provider of that name, in memory."""
        secrets: dict[str, SecretStr] = {}
        values = form.start(name) | dict(answers)
        for key, value in answers.items():
            if isinstance(value, SecretStr):
                values[key] = self._file_for(secret_name(name, key), value)
                if not (self.directory / "secrets" / values[key]).exists():
                    secrets[values[key]] = value

        old = self._tables
        places = [n for n, each in enumerate(old) if each.get("name") == name]
        places += [n for n, each in enumerate(old) if self._gives_way(each, form)]
        inherited = _inherited(old[places[0]], form) if places else {}
        table = nested(values, form.start(name) | inherited)
        tables: list[ProviderTable | None] = [None if n in places else e for n, e in enumerate(old)]
        if places:
            tables[places[0]] = table
        else:
            tables.append(table)
        try:
            text = with_tables(self._text, tables)
        except ValueError:
            problem = "cannot be edited safely; add the block that --print shows with an editor"
            raise ConfigError([f"{self.path}: {problem}"]) from None

        settings = load_draft(self.directory, self.path, text, secrets)
        providers = settings.channel(self.channel).providers
        provider = next(each for each in providers if each.name == name)
        if problems := [*unusable_values(vars(provider), {})]:
            raise ConfigError(problems)
        if wrong_host := host_problem(vars(provider).get("host")):
            raise ConfigError([wrong_host])
        replaced = [str(old[n].get("name")) for n in sorted(set(places))]
        return NewProvider(
            text=text, secrets=secrets, replaced=replaced, settings=settings, provider=provider
        )

    def has(self, addition: NewProvider) -> bool:
        """Whether saving the new provider would change nothing."""
        return parse_toml(addition.text) == parse_toml(self._text) and not (
            addition.secrets or self.is_new
        )

    def save(self, addition: NewProvider) -> None:
        """Writes the secrets, and then the file in one step. A failure removes what was written."""
        folder, content = self.directory / "secrets", addition.text.encode()
        if b"\r\n" in self._content:
            content = content.replace(b"\n", b"\r\n")
        if self._content.startswith(codecs.BOM_UTF8):
            content = codecs.BOM_UTF8 + content
        with locked(self.directory) as main, ExitStack() as undo:
            taken = any(os.path.lexists(folder / name) for name in addition.secrets)
            if taken or self._read() != self._content:
                raise ConfigError([f"{self.path}: has changed meanwhile; run the command again"])
            for needed in (self.path.parent, *([folder] if addition.secrets else [])):
                if not needed.exists():
                    needed.mkdir(mode=0o750)
                    undo.callback(needed.rmdir)
                    with suppress(PermissionError):
                        os.chown(needed, main.st_uid, main.st_gid)
            for name, secret in addition.secrets.items():
                # On an installed host, the services read secrets through the folder's group.
                mode = 0o600 if folder.stat().st_gid == os.getegid() else 0o640
                undo.callback((folder / name).unlink, missing_ok=True)
                write_like(folder / name, _stored(secret), folder.stat(), mode)
            model = main if self.is_new else self.path.stat()
            write_like(self.path.resolve(), content, model, model.st_mode & 0o666)
            undo.pop_all()

    def _read(self) -> bytes:
        for path in (self.path, self.path.parent / "optional" / self.path.name):
            if path.exists():
                return path.read_bytes()
        return b""

    def _is_sandbox(self, table: ProviderTable) -> bool:
        return is_sandbox(with_variables(self.directory, table))

    def _gives_way(self, table: ProviderTable, form: Form) -> bool:
        # In these channels, each profile serves other recipients.
        is_apart = self.channel in ("push", "webhook") and table.get("profile") != form.kind
        return not is_apart and self._is_sandbox(table)

    def _file_for(self, usual: str, secret: SecretStr) -> str:
        """Returns a file name that is free, or whose file already has this secret.

        Running workers may still need a file that has another secret.
        """
        names = (usual if number == 1 else f"{usual}-{number}" for number in count(1))
        return next(
            path.name
            for path in (self.directory / "secrets" / name for name in names)
            if not os.path.lexists(path)
            or (path.is_file() and path.read_bytes() == _stored(secret))
        )


def _stored(secret: SecretStr) -> bytes:
    return f"{secret.get_secret_value()}\n".encode()


def _inherited(old: ProviderTable, form: Form) -> dict[str, Any]:
    """The keys of a replaced provider that still apply, and for which the form does not ask."""
    if old.get("profile", old.get("type")) != form.kind:
        to_recipient = form.profile and form.profile.request.to_recipient
        kept = (*_ROUTING, *(_NETWORK if to_recipient else ()))
        return {key: value for key, value in old.items() if key in kept}
    asked = {each.key.partition(".")[0] for each in form.questions} - {"limits"}
    asked |= {"sandbox", "oauth2", "aws_role"}
    return {key: value for key, value in old.items() if key not in asked}
