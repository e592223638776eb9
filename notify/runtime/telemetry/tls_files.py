"""Keeps the content of the TLS files that a library reads anew for each connection.

redis-py and libpq take only paths. So the files are tried first, and after a failure, copies of
what they held at the last success. The copies are in memory, which needs Linux.
"""

import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import lru_cache
from pathlib import Path
from typing import TypeVar

from notify.runtime.telemetry.rotation import log_unusable

_R = TypeVar("_R")


class TlsFiles:
    """A CA file, a client certificate and its key, by the names of their options. Thread-safe."""

    def __init__(self, paths: Mapping[str, str]) -> None:
        self._paths = paths
        self._accepted: dict[str, bytes] = {}

    def call(
        self, connect: Callable[[Mapping[str, str]], _R], is_refusal: Callable[[Exception], bool]
    ) -> _R:
        """Calls ``connect`` with the paths, and once more if changed files are refused."""
        accepted, before = self._accepted, self._read()
        try:
            result = connect(self._paths)
        except Exception as error:
            after = self._read()
            changed = [n for n in accepted if not accepted[n] == before.get(n) == after.get(n)]
            if not (changed and is_refusal(error) and hasattr(os, "memfd_create")):
                raise
        else:
            if before == self._read():  # otherwise the library may have read something else
                self._accepted = before
            return result
        with ExitStack() as stack:
            copies = {name: _copy(content, stack) for name, content in accepted.items()}
            result = connect({**self._paths, **copies})
        files = ", ".join(self._paths[name] for name in changed)
        log_unusable(files, "a connection succeeds only with the earlier content")
        return result

    def _read(self) -> dict[str, bytes]:
        found = {}
        for name, path in self._paths.items():
            with suppress(OSError):
                if Path(path).is_file():
                    found[name] = Path(path).read_bytes()
        return found


@lru_cache(256)
def tls_files(**paths: str | None) -> TlsFiles:
    """Returns the one holder of these files, which all connections of a process share."""
    return TlsFiles({name: path for name, path in paths.items() if path})


def _copy(content: bytes, stack: ExitStack) -> str:
    descriptor = os.memfd_create("tls")
    stack.callback(os.close, descriptor)
    os.fchmod(descriptor, 0o600)  # libpq refuses a key that others may read
    os.write(descriptor, content)
    return f"/proc/self/fd/{descriptor}"
