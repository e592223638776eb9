"""Values that remember the files from which they came, so that they can be read again.

The values themselves never change. ``reread`` returns a copy of whatever contains them.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar, cast

from pydantic import BaseModel, SecretStr

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class _Source:
    """The file from which a value came.

    ``read`` takes the path, and raises ``ValueError`` if the file is unusable.
    """

    path: str
    read: Callable[[str], Any]


class _FileSecret(SecretStr):
    source: _Source

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SecretStr) and self.get_secret_value() == other.get_secret_value()

    __hash__ = SecretStr.__hash__


class _FileText(str):
    source: _Source


class _Composed(str):
    make: Callable[..., str]
    parts: tuple[Any, ...]


def from_file(value: _T, path: str, read: Callable[[str], _T]) -> _T:
    """Marks a secret or a text as the result of ``read(path)``. A pipe cannot be read again."""
    if not Path(path).is_file():
        return value
    marked = (
        _FileSecret(value.get_secret_value()) if isinstance(value, SecretStr) else _FileText(value)
    )
    # Links stay unresolved, because Kubernetes replaces a file by changing a link.
    marked.source = _Source(str(Path(path).absolute()), read)
    return cast(_T, marked)


def composed(make: Callable[..., str], *parts: Any) -> str:
    """Returns ``make(*parts)``, such as a URL with its password, which ``reread`` makes anew."""
    if not any(files_of(parts)):
        return make(*parts)
    text = _Composed(make(*parts))
    text.make, text.parts = make, parts
    return text


def files_of(value: Any) -> Iterator[str]:
    """Yields the paths that ``reread`` would read."""
    if isinstance(value, _FileSecret | _FileText):
        yield value.source.path
    for part in _parts(value).values():
        yield from files_of(part)


def reread(value: _T, on_problem: Callable[[str, str], object] = lambda *_: None) -> _T:
    """Returns the value with its files' present content; the same object if nothing has changed.

    An unusable file keeps its old content, and ``on_problem`` is called with its path and why.
    """
    if isinstance(value, _FileSecret | _FileText):
        try:
            new = value.source.read(value.source.path)
        except ValueError as error:
            on_problem(value.source.path, str(error))
            new = value
        # It has no source if the file was removed just after it was read.
        return cast(_T, new if new != value and type(new) is type(value) else value)
    parts = _parts(value)
    changed = {k: new for k, old in parts.items() if (new := reread(old, on_problem)) is not old}
    if not changed:
        return value
    if isinstance(value, BaseModel):
        return value.model_copy(update=changed)
    parts = {**parts, **changed}
    if isinstance(value, _Composed):
        return cast(_T, composed(value.make, *parts.values()))
    return cast(_T, parts if isinstance(value, dict) else tuple(parts.values()))


def _parts(value: Any) -> Mapping[Any, Any]:
    if isinstance(value, BaseModel):
        return {name: getattr(value, name) for name in type(value).model_fields}
    if isinstance(value, _Composed):
        value = value.parts
    if isinstance(value, tuple):
        return dict(enumerate(value))
    return value if isinstance(value, dict) else {}
