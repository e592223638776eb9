"""Reads and writes files in folders that others may change meanwhile.

For an attachment, each directory is opened relative to its parent and no symbolic link is followed,
so nobody can redirect a path between the check and the read.
"""

import errno
import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

_DIRECTORY: Final = os.O_RDONLY | os.O_CLOEXEC | os.O_DIRECTORY
# Opening a FIFO or a device must not wait for anybody.
_FILE: Final = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK


class FileMissing(Exception):
    """The path does not lead to a readable regular file."""


class FileTooLarge(Exception):
    """The file is larger than it may be."""


class FolderUnreadable(Exception):
    """The folder is missing, or this machine fails to read it."""


def read_below(folder: Path, file: str, limit: int) -> bytes:
    """The content of the file. ``file`` is a relative path without ``..``.

    Raises ``FileMissing``, ``FileTooLarge`` if there is more than ``limit`` bytes, and
    ``FolderUnreadable``. None of them says which file.
    """
    try:
        descriptor = _open_below(folder, file)
    except (FileNotFoundError, NotADirectoryError, ValueError):
        raise FileMissing("missing") from None
    except PermissionError:
        raise FileMissing("not readable") from None
    except OSError as error:
        # ELOOP is a symbolic link; ENXIO and ENODEV are sockets and devices that nobody serves.
        if error.errno in (errno.ELOOP, errno.ENXIO, errno.ENODEV, errno.ENAMETOOLONG):
            raise FileMissing("not a regular file") from None
        raise FolderUnreadable(os.strerror(error.errno or 0)) from None
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise FileMissing("not a regular file")
        with open(descriptor, "rb", closefd=False) as stream:
            content = stream.read(limit + 1)
    except OSError as error:
        raise FolderUnreadable(os.strerror(error.errno or 0)) from None
    finally:
        os.close(descriptor)
    if len(content) > limit:
        raise FileTooLarge("too large")
    return content


def _open_below(folder: Path, file: str) -> int:
    """Opens the path one name at a time, and returns the file's descriptor."""
    try:
        parent = os.open(folder, _DIRECTORY)
    except OSError as error:
        raise FolderUnreadable(os.strerror(error.errno or 0)) from None
    try:
        names = file.split("/")
        # A second line of defence: ``Attachment`` refuses such names already.
        if any(not name or name.startswith(".") for name in names):
            raise ValueError("is not a name below the folder")
        for name in names[:-1]:
            child = os.open(name, _DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
            os.close(parent)
            parent = child
        return os.open(names[-1], _FILE, dir_fd=parent)
    finally:
        os.close(parent)


@contextmanager
def private_file(path: Path) -> Iterator[BinaryIO]:
    """Writes a file that only its owner may read, and that takes its name when it is complete.

    A symbolic link of that name is replaced, not followed. ``/dev/stdout`` and its like are written
    in place. Raises ``OSError``.
    """
    if path.parent.resolve() in (Path("/dev"), Path("/dev/fd").resolve()):
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND), "wb") as device:
            yield device
        return
    if not path.is_symlink() and path.exists() and not path.is_file():
        code = errno.EISDIR if path.is_dir() else errno.EEXIST
        raise OSError(code, os.strerror(code))
    descriptor, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    partial = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)
