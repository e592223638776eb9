"""Edits the ``[[providers]]`` tables of a channel's file, and keeps its comments. Pure."""

import tomllib
from collections.abc import Mapping, Sequence
from typing import Any, Final

import tomlkit
from tomlkit.items import AoT, Table

from notify.config.toml_editing import hand_over_comments, inline, new_table

HEADER: Final = "[[providers]]"
ProviderTable = Mapping[str, Any]


def table_text(table: ProviderTable) -> str:
    return f"{HEADER}\n{new_table(table).as_string()}"


def with_tables(text: str, tables: Sequence[ProviderTable | None]) -> str:
    """Makes the n-th provider equal to ``tables[n]``, removes it for None, and appends the rest.

    Raises ``ValueError`` if the file lists its providers in another way, such as an inline array.
    """
    document = tomlkit.parse(text if text.endswith("\n") or not text else f"{text}\n")
    providers = document.get("providers", AoT([]))
    if not isinstance(providers, AoT):
        raise ValueError("the providers are not [[providers]] tables")
    added = "".join(f"\n{table_text(each)}" for each in tables[len(providers) :] if each)
    for number in reversed(range(len(providers))):
        if (new := tables[number]) is not None:
            _make_equal(providers[number], new)
        else:
            following = providers[number + 1] if number + 1 < len(providers) else None
            hand_over_comments(providers[number], following)
            del providers[number]
    edited = document.as_string() + added
    if tomllib.loads(edited) != tomllib.loads(text) | {"providers": [e for e in tables if e]}:
        raise ValueError("the edited file has other values")
    return edited


def _make_equal(table: Table, new: Mapping[str, Any]) -> None:
    """A table within it keeps its header, because the keys in its comments belong to it."""
    for key in table.keys() - new.keys():
        del table[key]
    for key, value in new.items():
        if isinstance(old := table.get(key), Table) and isinstance(value, Mapping):
            _make_equal(old, value)
        elif key not in table or old != value:
            table[key] = inline(value)
