"""The command line's fixtures."""

from tests.cli.conftest import offline, shell

__all__ = ["offline", "shell"]
