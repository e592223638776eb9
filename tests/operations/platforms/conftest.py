"""The command line's fixtures."""

from tests.interfaces.cli.conftest import offline, shell

__all__ = ["offline", "shell"]
