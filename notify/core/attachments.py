"""An email's attachment: the path of a file, and its hash at the time of publishing.

The message carries no file content. The worker reads the file again, and sends it only if the hash
is unchanged.
"""

import re
import unicodedata
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields
from typing import Any, Final, Self

from notify.core.channels import CHANNEL_SPECS
from notify.errors import InvalidNotification

FOLDER: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")
MAX_ATTACHMENTS: Final = 20
_MAX_PATH: Final = 512
_MAX_NAME: Final = 200
_SHA256: Final = re.compile(r"[0-9a-f]{64}")
# Parts of these types have rules of their own, and must not be encoded.
_TYPE: Final = re.compile(r"(?!message/|multipart/)[a-z]{1,20}/[a-z0-9][a-z0-9.+-]{0,99}")
# These characters need no escaping, neither in a cid: URL nor in a header.
_INLINE: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")
# Control characters, surrogates, line separators, and the characters that reverse the reading
# direction so that "exe" looks like "pdf".
_UNSAFE_CATEGORIES: Final = frozenset({"Cc", "Cs", "Zl", "Zp"})
_BIDI_CONTROLS: Final = frozenset(
    "\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069"
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Attachment:
    """A file in a configured attachment folder. Create one with ``attach``.

    ``inline`` is true if the HTML refers to it as ``cid:`` followed by ``file``. Invalid values
    raise ``InvalidNotification``, which names the field but not the file.
    """

    folder: str
    file: str
    sha256: str
    size: int
    type: str
    inline: bool = False

    def __post_init__(self) -> None:
        check_path(self.folder, self.file)
        if not _matches(_SHA256, self.sha256):
            raise _invalid("sha256 must be 64 hexadecimal digits")
        if isinstance(self.size, bool) or not isinstance(self.size, int) or self.size < 0:
            raise _invalid("size must be a number of bytes")
        if not _matches(_TYPE, self.type):
            raise _invalid("type must be a media type like application/pdf, for one file")
        if not isinstance(self.inline, bool):
            raise _invalid("inline must be true or false")
        if self.inline and not (_matches(_INLINE, self.file) and self.type.startswith("image/")):
            raise _invalid("inline is for images with a name of letters, digits and . _ - only")

    @property
    def name(self) -> str:
        """The file name that the recipient sees."""
        return self.file.rpartition("/")[2]

    def to_dict(self) -> dict[str, Any]:
        """The JSON form; ``inline`` is left out where it is false."""
        values = asdict(self)
        if not self.inline:
            del values["inline"]
        return values

    @classmethod
    def from_dict(cls, values: Any) -> Self:
        """Reads the JSON form. Raises ``InvalidNotification``."""
        known = {item.name for item in fields(cls)}
        if not isinstance(values, Mapping) or not known - {"inline"} <= values.keys() <= known:
            raise _invalid("each must be an object with folder, file, sha256, size, type, inline")
        return cls(**values)


def check_path(folder: Any, file: Any) -> None:
    """Checks that ``folder`` is a folder's name and that ``file`` cannot lead out of it."""
    if not _matches(FOLDER, folder):
        raise _invalid("folder must be the name of a declared folder")
    if not isinstance(file, str) or not 1 <= len(file) <= _MAX_PATH:
        raise _invalid(f"file must be a path of at most {_MAX_PATH} characters")
    if any(
        unicodedata.category(each) in _UNSAFE_CATEGORIES or each in _BIDI_CONTROLS for each in file
    ):
        raise _invalid("file has characters that no file name should have")
    parts = file.split("/")
    # A name with a leading full stop is hidden or leads upwards; spaces around a name get lost.
    plain = all(part and not part.startswith(".") and part == part.strip() for part in parts)
    if len(parts[-1]) > _MAX_NAME or not plain:
        raise _invalid("file must be a path below the folder, without hidden names")


def check_attachments(channel: str, attachments: Any, html: str | None) -> None:
    """Raises ``InvalidNotification`` unless a notification can have these attachments."""
    if not isinstance(attachments, tuple) or not all(
        isinstance(each, Attachment) for each in attachments
    ):
        raise _invalid("must be a tuple of Attachment")
    if attachments and "attachments" not in CHANNEL_SPECS[channel].extras:
        raise _invalid(f"is not used by channel {channel}")
    if len(attachments) > MAX_ATTACHMENTS:
        raise _invalid(f"must be at most {MAX_ATTACHMENTS}")
    inline = [each.file for each in attachments if each.inline]
    if inline and not html:
        raise _invalid("inline needs html that shows it")
    if len(set(inline)) < len(inline):
        raise _invalid("two inline images have the same file")


def read_attachments(values: Any) -> tuple[Attachment, ...]:
    """Reads the JSON form. Raises ``InvalidNotification``."""
    if not isinstance(values, list | tuple):
        raise _invalid("must be a list of objects")
    return tuple(
        each if isinstance(each, Attachment) else Attachment.from_dict(each) for each in values
    )


def _matches(pattern: re.Pattern[str], value: Any) -> bool:
    return isinstance(value, str) and pattern.fullmatch(value) is not None


def _invalid(problem: str) -> InvalidNotification:
    return InvalidNotification("attachments", problem)
