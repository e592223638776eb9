"""The command line's fixtures."""

from tests.support.cli.running import offline, shell, stored

__all__ = ["offline", "shell", "stored"]
