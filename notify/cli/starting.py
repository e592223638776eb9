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
_WITH_REQUESTS: Final = ("worker", "exporter")


def shorten_start(command: str) -> None:
    """Must precede the command's imports."""
    # Imports make many objects and little garbage, and the exit needs no search for cycles.
    gc.set_threshold(_YOUNG_OBJECTS)
    atexit.register(gc.freeze)
    # Otherwise pydantic reads the entry points of every installed package.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "1")
    if command not in _WITHOUT_REDIS:
        # redis-py would load OpenTelemetry's SDK, for metrics that Notify does not use.
        _import_without("redis", "opentelemetry")
        # tenacity would load Tornado, which comes with Flower.
        _import_without("tenacity", "tornado")
    if command in _WITH_REQUESTS:
        # requests would load this second detector of encodings, which only files and emails need.
        _import_without("requests", "chardet")


def _import_without(library: str, optional: str) -> None:
    """Imports a library as if an optional one were not installed, which saves megabytes.

    The optional one can still be imported afterwards.
    """
    if optional in sys.modules:
        return
    sys.modules[optional] = None  # type: ignore[assignment]
    try:
        import_module(library)
    finally:
        del sys.modules[optional]
