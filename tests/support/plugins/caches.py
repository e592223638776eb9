"""Keeps results of pure, costly functions from one test to the next.

This affects only pytest's own processes, and none that a test starts.
"""

import hashlib
import tomllib
from contextlib import suppress
from copy import deepcopy
from functools import cache, lru_cache

from sqlalchemy import Connection, Engine, event
from sqlalchemy.util import LRUCache

_SHORT_TEXT = 1000


class CompiledStatements:
    """One cache for all engines. Each test and command has a new engine, which would compile the
    same statements again. SQLAlchemy's keys begin with the engine's own instance of its dialect."""

    def __init__(self) -> None:
        self._compiled = LRUCache(3000)

    def get(self, key):
        return self._compiled.get((key[0].statement_compiler, *key[1:]))

    def __setitem__(self, key, compiled) -> None:
        self._compiled[key[0].statement_compiler, *key[1:]] = compiled

    def use_on(self, connection: Connection) -> None:
        connection.execution_options(compiled_cache=self)


def remembering(loads):
    """Wraps ``tomllib.loads``. Each command in a test parses the same long files again."""
    remembered = lru_cache(500)(loads)

    def parse(text, /, *, parse_float=float):
        if parse_float is float and isinstance(text, str) and len(text) > _SHORT_TEXT:
            with suppress(RecursionError):
                return deepcopy(remembered(text))
        return loads(text, parse_float=parse_float)

    return parse


def pytest_configure() -> None:
    event.listen(Engine, "engine_connect", CompiledStatements().use_on)
    # scrypt is slow on purpose, and tests look up the same erasures and passwords repeatedly.
    hashlib.scrypt = cache(hashlib.scrypt)
    tomllib.loads = remembering(tomllib.loads)
