"""Writes values as TOML, and removes a table, with tomlkit. Pure."""

import re
from collections.abc import Mapping
from typing import Any, Final, cast

import tomlkit
from tomlkit.items import Item, Key, Table

_LAST_COMMENTS: Final = re.compile(r"(?m)(?:^#.*\n)*+\Z")


def inline(value: Any) -> Item:
    """A value on one line, with inline tables."""
    if isinstance(value, Mapping):
        pairs = ", ".join(_pair(tomlkit.key(key), each) for key, each in value.items())
        return tomlkit.value(f"{{ {pairs} }}")
    if isinstance(value, list | tuple):
        return tomlkit.value(f"[{', '.join(inline(each).as_string() for each in value)}]")
    return cast(Item, tomlkit.item(value))


def assignment(key: str, value: Any) -> str:
    """One line of TOML. Dots in ``key`` separate tables."""
    return _pair(tomlkit.key(key.split(".")), value)


def _pair(key: Key, value: Any) -> str:
    return f"{key.as_string()} = {inline(value).as_string()}"


def new_table(values: Mapping[str, Any]) -> Table:
    table = tomlkit.table()
    table.update({key: inline(value) for key, value in values.items()})
    return table


def hand_over_comments(removed: object, following: object) -> None:
    """Keeps the comments above a table's header, which tomlkit counts to the table before."""
    if isinstance(removed, Table) and isinstance(following, Table):
        found = _LAST_COMMENTS.search(removed.as_string())
        following.trivia.indent = (found[0] if found else "") + following.trivia.indent
