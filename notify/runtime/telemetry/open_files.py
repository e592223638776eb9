"""The limit on open files: what a worker needs, and raising it as far as the system allows."""

import resource
from contextlib import suppress
from typing import Final

# Files that a worker has open apart from those of its sends.
_BASE_FILES: Final = 128
# As LimitNOFILE in the units.
_PLENTY: Final = 65536


def files_needed(concurrency: int) -> int:
    """Each concurrent send needs a connection, a file or two, and at most three connections to
    Redis."""
    return _BASE_FILES + 6 * concurrency


def raise_file_limit(needed: int = 0) -> None:
    """Raises the soft limit, which is often 1,024, towards the hard one. It is never lowered."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = max(needed, _PLENTY)
    if hard != resource.RLIM_INFINITY:
        wanted = min(wanted, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        # A sandbox may forbid the call.
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def file_limit(concurrency: int) -> tuple[bool, str]:
    """Whether the limit suffices for a worker with so many concurrent sends, and the numbers."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = files_needed(concurrency)
    message = f"{soft} files may be open, a worker of {concurrency} sends needs {needed}"
    return soft == resource.RLIM_INFINITY or soft >= needed, message
