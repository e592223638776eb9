"""Lets a package export names without importing their modules until they are first used.

A package's ``__init__`` assigns the result of ``lazy_exports`` to its ``__getattr__`` (PEP 562). A
program that needs only a small part of the package then does not pay for loading the rest.
"""

from collections.abc import Callable, Mapping
from importlib import import_module


def lazy_exports(package: str, homes: Mapping[str, str]) -> Callable[[str], object]:
    """Returns a package's ``__getattr__``. ``homes`` maps each exported name to its module."""

    def find(name: str) -> object:
        if name not in homes:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(import_module(homes[name]), name)

    return find
