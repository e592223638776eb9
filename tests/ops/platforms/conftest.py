"""The command line's fixtures."""

from tests.support.cli.running import offline, shell

__all__ = ["offline", "shell"]
