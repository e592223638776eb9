"""Keeps results of pure, costly functions from one test to the next.

This affects only pytest's own processes, and none that a test starts.
"""

import hashlib
from functools import cache

from sqlalchemy import Connection, Engine, event
from sqlalchemy.util import LRUCache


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


def pytest_configure() -> None:
    event.listen(Engine, "engine_connect", CompiledStatements().use_on)
    # scrypt is slow on purpose, and tests look up the same erasures and passwords repeatedly.
    hashlib.scrypt = cache(hashlib.scrypt)
