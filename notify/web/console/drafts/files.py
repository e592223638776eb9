"""Reads the files that a draft starts from, and saves a draft. No link leads out of the templates.

A file's *name* is the one in ``Template.texts``, such as ``de/sms.txt`` or ``_shared/letter.html``.
Its *content* is its text as stored, with any byte order mark and carriage returns.
"""

import os
import re
import shutil
import tempfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from notify.errors import InvalidInput
from notify.templates.folder import CONTENT, DECLARATION, SHARED, WORKFLOW, entries, read_text

_BOM: Final = "\ufeff"
_SAVING: Final = threading.Lock()


def is_shared(name: str) -> bool:
    return name.startswith(f"{SHARED}/")


def relative_path(template: str, name: str) -> str:
    """A file's path below the folder of all templates."""
    return name if is_shared(name) else f"{template}/{name}"


def text_of(content: str) -> str:
    """Returns what Notify reads from a file with this content."""
    return re.sub(r"\r\n?", "\n", content.removeprefix(_BOM))


def content_like(original: str, text: str) -> str:
    """Gives a text the line ends and the byte order mark of the content that it replaces."""
    if text == text_of(original):
        return original
    has_crlf = original.partition("\n")[0].endswith("\r")
    start = _BOM if original.startswith(_BOM) else ""
    return start + (text.replace("\n", "\r\n") if has_crlf else text)


def own_contents(directory: Path, template: str) -> dict[str, str]:
    """Reads the known files of a template and its translations. Raises ``InvalidInput``."""
    folder, known = directory / template, (DECLARATION, WORKFLOW, *CONTENT)
    return {
        path.relative_to(folder).as_posix(): _read(directory, path)
        for path in _files(folder)
        if path.name in known
    }


def shared_contents(directory: Path, texts: Mapping[str, str]) -> dict[str, str]:
    """Reads the shared files that these texts mention, directly or through others.

    It leaves out those that ``texts`` has, and those that cannot be read.
    """
    unread = {path.relative_to(directory).as_posix(): path for path in _files(directory / SHARED)}
    found, pending = {}, [*texts.values()]
    for text in pending:
        for name in [each for each in unread if each in text and each not in texts]:
            with suppress(InvalidInput):
                found[name] = _read(directory, unread.pop(name))
                pending.append(found[name])
    return found


@contextmanager
def unchanged(directory: Path, template: str, originals: Mapping[str, str]) -> Iterator[None]:
    """Keeps other drafts from being saved. Raises ``InvalidInput`` if a file has other content."""
    paths = {name: directory / relative_path(template, name) for name in originals}
    with _SAVING:
        if changed := [name for name in paths if _read(directory, paths[name]) != originals[name]]:
            raise InvalidInput(
                f"nothing was saved, because {', '.join(changed)} changed after you opened this"
                " page. Download your patch, and then reload the page"
            )
        yield


def write_files(directory: Path, template: str, contents: Mapping[str, str]) -> None:
    """Writes all before it replaces any, so a full disk changes none. Raises ``InvalidInput``."""
    written = {}
    try:
        for name, content in contents.items():
            path = directory.joinpath(relative_path(template, name)).resolve()
            descriptor, partial = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
            written[Path(partial)] = path
            with os.fdopen(descriptor, "wb") as file:
                file.write(content.encode())
                file.flush()
                os.fsync(descriptor)
            shutil.copymode(path, partial)
        for new, path in written.items():
            new.replace(path)
    except OSError as error:
        raise InvalidInput(f"the files cannot be written: {error.strerror}") from None
    finally:
        for new in written:
            new.unlink(missing_ok=True)


def _files(folder: Path) -> Iterator[Path]:
    """Yields the files in a folder, and those one level below."""
    for entry in entries(folder):
        yield from filter(Path.is_file, entries(entry) or [entry])


def _read(directory: Path, path: Path) -> str:
    try:
        if not path.resolve().is_relative_to(directory.resolve()):
            raise ValueError("is a link to a file outside the templates")
        read_text(path)  # for its checks
        return path.read_bytes().decode()
    except (OSError, ValueError) as error:
        raise InvalidInput(f"the file {path.relative_to(directory)} {error}") from None
