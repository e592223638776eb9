"""The keys of ``notify.toml`` as environment variables, derived from the models.

A key's variable is NOTIFY_ and its path in capitals: ``console.login`` is NOTIFY_CONSOLE_LOGIN. If
the key names a file, the same name without _FILE holds that file's content.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import cache
from types import UnionType
from typing import Annotated, Any, Final, Literal, Union, get_args, get_origin

from pydantic import BaseModel, SecretStr

from notify.config.api_keys import KEYS_FILE
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.categories import CATEGORIES_FILE
from notify.config.settings import Settings
from notify.config.toml_files import parse_toml

OWN_FILES: Final = {
    "channels": "channels/NAME.toml",
    "callbacks": CALLBACKS_FILE,
    "categories": CATEGORIES_FILE,
    "api_keys": KEYS_FILE,
}
"""The fields of ``Settings`` that are not read from ``notify.toml``."""
FROM_VARIABLE: Final = "env:"
"""In any file, ``token_file = "env:SMS_TOKEN"`` takes the secret from that variable."""

_FILE_SUFFIX: Final = re.compile(r"_FILE(S?)$")
# Stands for a table's name in a key's path, as in alertmanager.NAME.priority.
_ANY_NAME: Final = "NAME"
_ALIASES: Final = {
    "NOTIFY_MANAGEMENT_URL": "NOTIFY_BROKER_MANAGEMENT_URL",
    "NOTIFY_MANAGEMENT_PASSWORD_FILE": "NOTIFY_BROKER_MANAGEMENT_PASSWORD_FILE",
}
# These have always set their keys. A site may have given any other name a meaning of its own with
# ${NAME} in notify.toml, and it keeps that meaning.
_ALWAYS_KEYS: Final = {
    *_ALIASES,
    *("NOTIFY_BROKER_URLS", "NOTIFY_BROKER_PASSWORD_FILE", "NOTIFY_REDIS_URL"),
    *("NOTIFY_REDIS_PREFIX", "NOTIFY_ARCHIVE_URL", "NOTIFY_ARCHIVE_PASSWORD_FILE"),
    *("NOTIFY_LOG_FORMAT", "NOTIFY_LOG_LEVEL", "NOTIFY_METRICS_FIRST_PORT"),
    *("NOTIFY_RECEIPTS_URL", "NOTIFY_RECEIPTS_SECRET_FILE", "NOTIFY_LINKS_URL"),
    *("NOTIFY_LINKS_SECRET_FILE", "NOTIFY_API_LISTEN", "NOTIFY_CONSOLE_LISTEN"),
}


@dataclass(frozen=True, kw_only=True, slots=True)
class KeyVariable:
    """A variable that sets the key at ``path``; with ``content``, to the content of a file."""

    name: str
    path: tuple[str, ...]
    annotation: Any
    content: bool = False

    def read(self, text: str) -> Any:
        """Returns what the key would hold in TOML. Raises ``ValueError``, without the text."""
        kind = _bare(self.annotation)
        if get_origin(kind) is dict:
            return read_structure(text)
        if get_origin(kind) not in (tuple, list):
            return self._read_one(text, kind)
        item = _bare(get_args(kind)[0])
        if text.lstrip().startswith("[") or _is_model(item):
            found = read_structure(text)
            is_secrets = self.content and isinstance(found, list)
            return [read_secret(str(each)) for each in found] if is_secrets else found
        return [self._read_one(each.strip(), item) for each in text.split(",") if each.strip()]

    def _read_one(self, text: str, kind: Any) -> Any:
        return read_secret(text) if self.content else _read_scalar(text, kind)


@cache
def key_variables() -> Mapping[str, KeyVariable]:
    """Every variable by its name. Those of named tables have NAME in place of the name."""
    found = {each.name: each for each in _variables(Settings, ())}
    for each in [*found.values()]:
        name = _FILE_SUFFIX.sub(r"\1", each.name)
        found.setdefault(name, replace(each, name=name, content=True))
    return {alias: replace(found[name], name=alias) for alias, name in _ALIASES.items()} | found


def set_variables(environ: Mapping[str, str], taken: Collection[str] = ()) -> list[KeyVariable]:
    """The variables that are set and not empty, each table before the keys within it.

    ``taken`` are the names to which ``notify.toml`` itself refers.
    """
    names = [name for name in environ if name.startswith("NOTIFY_") and environ[name]]
    found = (_find(name) for name in names if name in _ALWAYS_KEYS or name not in taken)
    return sorted(filter(None, found), key=lambda each: (len(each.path), each.name))


def nearest_variable(name: str) -> str | None:
    """The variable of which this unknown name may be a misspelling."""
    prefix, _, rest = name.upper().partition("_")
    if not get_close_matches(prefix, ["NOTIFY"], 1, 0.8) or _find(name):
        return None
    known = [each.removeprefix("NOTIFY_") for each in key_variables()]
    # With a whole word more, it may be a command's option: NOTIFY_ARCHIVE_COPY_PASSWORD_FILE.
    known = [each for each in known if abs(len(each) - len(rest)) <= 3]
    return next((f"NOTIFY_{each}" for each in get_close_matches(rest, known, 1, 0.86)), None)


def put_value(values: dict[str, Any], variable: KeyVariable, value: Any) -> tuple[str, ...]:
    """Sets the variable's key within ``values``, and returns its path as ``values`` spells it."""
    path, table = [], values
    for name in variable.path[:-1]:
        # A variable's name has neither hyphens nor small letters.
        path.append(next((key for key in table if key.lower().replace("-", "_") == name), name))
        table = table.setdefault(path[-1], {})
        if not isinstance(table, dict):
            return ()  # Validation reports that.
    table[variable.path[-1]] = value
    return (*path, variable.path[-1])


def read_secret(text: str) -> SecretStr:
    """Reads a secret by the rules for its file. Raises ``ValueError``."""
    if not text.strip():
        raise ValueError("is empty")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError("is not UTF-8 text") from None
    return SecretStr(text.removesuffix("\n").removesuffix("\r"))


def read_structure(text: str) -> Any:
    """Reads a list or a table, in TOML's inline form or in JSON. Raises ``ValueError``."""
    with suppress(ValueError):
        return _read_toml_value(text)
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        raise ValueError('must be TOML or JSON, such as ["a", "b"] or { a = "b" }') from None


def _read_toml_value(text: str) -> Any:
    (value,) = parse_toml(f"value = {text.strip()}").values()
    return value


def _read_scalar(text: str, kind: Any) -> Any:
    """Parses a number or a boolean as TOML does. The value of a text setting stays unchanged."""
    if kind in (int, float, bool) or (get_origin(kind) is Literal and text not in get_args(kind)):
        with suppress(ValueError):
            return _read_toml_value(text)
    return text


def _find(name: str) -> KeyVariable | None:
    if name in key_variables():
        return key_variables()[name]
    for each in _of_named_tables():
        before, _, after = each.name.partition(f"_{_ANY_NAME}_")
        if match := re.fullmatch(f"{before}_([A-Z0-9_]+)_{after}", name):
            path = tuple(match[1].lower() if part == _ANY_NAME else part for part in each.path)
            return replace(each, name=name, path=path)
    return None


@cache
def _of_named_tables() -> list[KeyVariable]:
    """Returns the variables for the keys of named tables.

    The longest comes first, in case one key's name is the end of another's.
    """
    found = (each for each in key_variables().values() if _ANY_NAME in each.path)
    return sorted(found, key=lambda each: -len(each.name))


def _variables(model: type[BaseModel], tables: tuple[str, ...]) -> Iterator[KeyVariable]:
    for name, field in model.model_fields.items():
        if model is Settings and name in OWN_FILES:
            continue
        path, kind = (*tables, field.alias or name), _bare(field.annotation)
        if _is_model(kind):
            yield from _variables(kind, path)
            continue
        yield KeyVariable(name="_".join(("NOTIFY", *path)).upper(), path=path, annotation=kind)
        if get_origin(kind) is dict and _is_model(named := _bare(get_args(kind)[1])):
            yield from _variables(named, (*path, _ANY_NAME))


def _bare(annotation: Any) -> Any:
    """The type without its validators, and without None as an alternative."""
    arguments = [each for each in get_args(annotation) if each is not type(None)]
    origin = get_origin(annotation)
    if origin is Annotated or (origin in (Union, UnionType) and len(arguments) == 1):
        return _bare(arguments[0])
    return annotation


def _is_model(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, BaseModel)
