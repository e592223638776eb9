"""Shortens the start of a process that runs one command."""

import atexit
import gc
import os
import sys
from importlib import import_module
from typing import Final

# More than a command's imports create. Services choose their own number once they have started.
_YOUNG_OBJECTS: Final = 300_000
_WITHOUT_REDIS: Final = (
    *("", "init", "config", "template", "runbook", "api-key", "console-user", "callback"),
    *("receipt", "up", "drill"),
)


def shorten_start(command: str) -> None:
    """Must precede the command's imports."""
    # Imports make many objects and little garbage, and the exit needs no search for cycles.
    gc.set_threshold(_YOUNG_OBJECTS)
    atexit.register(gc.freeze)
    # Otherwise pydantic reads the entry points of every installed package.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "1")
    if command not in _WITHOUT_REDIS:
        _import_redis_alone()


def _import_redis_alone() -> None:
    """Keeps redis-py from loading OpenTelemetry's SDK, for metrics that Notify does not use.

    That saves about 2 MB and 50 ms in each process. Tracing can still import the SDK afterwards.
    """
    if "opentelemetry" in sys.modules:
        return
    sys.modules["opentelemetry"] = None  # type: ignore[assignment]
    try:
        import_module("redis")
    finally:
        del sys.modules["opentelemetry"]
