"""Refuses to start any program but Python while a unit test runs; see ``../unit.py``.

The folder is on the test's ``PYTHONPATH``, so the test's Python processes load this file too. It
imports nothing that an interpreter has not loaded already.
"""

import os
import sys

REFUSALS = "UNIT_TEST_REFUSALS"
"""While this variable is set, it names the file that lists the refused programs."""


def _is_python(program):
    """Whether this is the interpreter, or a command that pip has installed beside it."""
    return os.path.dirname(program) == os.path.dirname(sys.executable)  # noqa: PTH120


def _refuse_programs(event, arguments):
    # The hook is still called at the interpreter's exit, when the module's globals are gone.
    is_start = event in {"subprocess.Popen", "os.exec", "os.posix_spawn", "os.system"}
    if is_start and (refusals := os.environ.get(REFUSALS)):
        program = os.fsdecode(arguments[0])
        if not _is_python(program):
            with open(refusals, "a") as file:  # noqa: PTH123
                file.write(f"the program {program}\n")
            raise RuntimeError(f"a unit test may not start {program}")


sys.addaudithook(_refuse_programs)
