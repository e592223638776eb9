"""The command line: one module for each noun, which parses options, calls a room, and prints.

``main`` has the table of commands, and imports a command only when it is run. ``context``,
``tables`` and ``progress`` are shared by the commands. ``caller`` opens the files that they are
given; ``installed`` is the entry point that gives up root.

Called by the ``notify`` script and ``python -m notify``; no other room imports it.

Touches the terminal, standard input and the files that options name, and the servers through the
other rooms. Uses click, rich and pydantic.
"""

from notify.cli.main import main

__all__ = ["main"]
