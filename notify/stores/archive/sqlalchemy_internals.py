"""Lets a query tell SQLite which index to use, by overriding a part of SQLAlchemy's compiler.

SQLAlchemy drops a query's ``with_hint`` for SQLite, and has no other way to write INDEXED BY.
"""

from typing import Any

from sqlalchemy import Engine
from sqlalchemy.dialects.sqlite.base import SQLiteCompiler


class _CompilerWithHints(SQLiteCompiler):
    def get_from_hint_text(self, table: Any, text: str | None) -> str | None:
        return text


def write_hints(engine: Engine) -> None:
    """Makes an engine for SQLite write each hint after the name of its table."""
    engine.dialect.statement_compiler = _CompilerWithHints
