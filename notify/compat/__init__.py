"""Everything that exists only for programs, configuration and data of earlier releases.

Each module or subpackage here is named after the package that calls it, and ranks with that
package in the import order: ``notify.compat.config`` may import whatever ``notify.config`` may.
Other packages contain no legacy cases, only a few calls into this one.

``ops/guides/upgrading.md`` lists the old forms and their replacements.
"""

import sys
from functools import cache


def deprecated(old: str, new: str) -> None:
    """Prints one line on standard error that names the replacement of an old form.

    This is not a Python warning, which is hidden by default and would stop a program that runs
    with ``-W error``.
    """
    sys.stderr.write(f"notify: deprecated: {old}; use {new}\n")


deprecated_once = cache(deprecated)
"""The same, but only once in each process: for functions that a program calls repeatedly."""
