"""The command line: each command's module parses options, calls other packages, and prints.

``main`` has the table of commands, and imports a command only when it is run. ``context``,
``tables`` and ``progress`` are shared by the commands. ``caller`` opens the files that they are
given; ``installed`` is the entry point that gives up root.

Touches the terminal, standard input and the files that options name, and the servers through the
other packages. Uses click, rich and pydantic.
"""

from notify.cli.main import main

__all__ = ["main"]
