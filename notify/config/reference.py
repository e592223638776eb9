"""Every key of the configuration with its meaning and default, as the models have them."""

import ast
import inspect
import json
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from textwrap import dedent
from typing import Any, NamedTuple, get_args

from pydantic import BaseModel, BeforeValidator
from pydantic.fields import FieldInfo

from notify.config.api_keys import KEYS_FILE, ApiKey
from notify.config.callbacks import CALLBACKS_FILE, CallbackSettings
from notify.config.categories import CATEGORIES_FILE, Category
from notify.config.channels import ChannelSettings
from notify.config.environment import OWN_FILES, key_variables
from notify.config.load import MODELS
from notify.config.settings import Settings
from notify.config.types import parse_duration, read_age_or_zero


class Key(NamedTuple):
    """A key as it stands in TOML, its tables before it; without a default it is required."""

    key: str
    default: str
    meaning: str


def reference() -> list[dict[str, str]]:
    """One row for each key; ``of`` lists the files or provider types that have the key."""
    owners: dict[Key, dict[str, None]] = {}
    files: dict[str, type[BaseModel]] = {"notify.toml": Settings, **MODELS}
    files |= {CALLBACKS_FILE: CallbackSettings, CATEGORIES_FILE: Category, KEYS_FILE: ApiKey}
    for file, model in files.items():
        for owner, key in _keys(model, file):
            owners.setdefault(key, {})[owner] = None
    variables: dict[str, list[str]] = {}
    for each in key_variables().values():
        name = f"{each.name} for the content" if each.content else each.name
        variables.setdefault(".".join(each.path).replace(".NAME.", "."), []).append(name)
    rows = [key._asdict() | {"of": ", ".join(names)} for key, names in owners.items()]
    for row in rows:
        if row["of"] == "notify.toml" and row["key"] in variables:
            row["meaning"] += f" Environment: {', or '.join(variables[row['key']])}."
    return rows


def _keys(
    model: type[BaseModel], owner: str, tables: str = "", values: BaseModel | None = None
) -> Iterator[tuple[str, Key]]:
    """Yields the keys of a model and its nested models; ``values`` overrides their defaults."""
    meanings = _meanings(model)
    overrides = model.DEFAULTS if issubclass(model, ChannelSettings) else {}
    for name, item in model.model_fields.items():
        if model is Settings and name in OWN_FILES:
            continue
        key = f"{tables}{item.alias or name}"
        default = getattr(values, name) if values else item.get_default(call_default_factory=True)
        if name in overrides:
            default = type(default).model_validate(overrides[name])
        parsed = any(isinstance(each, BeforeValidator) for each in item.metadata)
        # A model that is written as one text, such as the name of a profile, has no keys here.
        inner = [] if parsed else list(_models(item.annotation))
        if name in meanings or not inner:
            required = item.is_required() and values is None
            shown = "required" if required else _toml(default, item)
            yield owner, Key(key, shown, meanings.get(name, ""))
        for each in inner:
            kind = each.model_fields.get("type") if len(inner) > 1 else None
            owned_by = f"type {get_args(kind.annotation)[0]}" if kind else owner
            given = default if isinstance(default, each) else None
            yield from _keys(each, owned_by, f"{key}.", given)


def _models(annotation: Any) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for each in get_args(annotation):
        yield from _models(each)


@cache
def _meanings(model: type[BaseModel]) -> dict[str, str]:
    """The docstring below each field. pydantic could collect them, but would at every start.

    A computed class has no source, so its fields have descriptions instead.
    """
    found = {
        name: each.description for name, each in model.model_fields.items() if each.description
    }
    described = set(found)
    for each in reversed(model.__mro__):
        if issubclass(each, BaseModel) and each.__module__.startswith("notify."):
            if described.issuperset(inspect.get_annotations(each)):
                continue
            (tree,) = ast.parse(dedent(inspect.getsource(each))).body
            for key, text in pairwise(getattr(tree, "body", [])):
                if isinstance(key, ast.AnnAssign) and isinstance(text, ast.Expr):
                    found[ast.unparse(key.target)] = " ".join(ast.literal_eval(text.value).split())
    return found


def _toml(value: Any, item: FieldInfo) -> str:
    # The defaults of a table are listed with its own keys.
    if value is None or isinstance(value, BaseModel):
        return ""
    readers = {getattr(each, "func", None) for each in item.metadata}
    if readers & {parse_duration, read_age_or_zero}:
        units = {"d": 86400, "h": 3600, "m": 60, "s": 1}
        unit = next((unit for unit, seconds in units.items() if value % seconds == 0), "s")
        return f'"{value / units[unit]:g}{unit}"'
    return json.dumps(value, default=str)
