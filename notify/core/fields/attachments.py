"""An email's attachment: either a file in a configured folder, or content in the message.

For a file, the message carries its path and its hash at the time of publishing. The worker reads
the file again, and sends it only if the hash is unchanged.
"""

import hashlib
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Self

from notify.core.channels import CHANNEL_SPECS
from notify.core.fields.email_fields import has_unsafe_characters
from notify.core.fields.media_types import MEDIA_TYPE, media_type, normalised_type
from notify.errors import InvalidNotification

FOLDER: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")
MAX_ATTACHMENTS: Final = 20
_MAX_PATH: Final = 512
_MAX_NAME: Final = 200
_SHA256: Final = re.compile(r"[0-9a-f]{64}")
# These characters need no escaping, neither in a cid: URL nor in a header.
_INLINE: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")
_FILE_KEYS: Final = ("folder", "file", "sha256", "size", "type")
_CONTENT_KEYS: Final = frozenset({"filename", "content", "type", "inline"})


@dataclass(frozen=True, kw_only=True, slots=True)
class Attachment:
    """An attachment. Create one with ``attach`` for a file, or with ``from_bytes`` for content.

    ``inline`` is true if the HTML refers to it as ``cid:`` followed by ``file``. One with
    ``content`` has an empty ``folder``. Invalid values raise ``InvalidNotification``, which names
    the field but not the file.
    """

    folder: str
    file: str
    sha256: str
    size: int
    type: str
    inline: bool = False
    content: bytes | None = field(default=None, repr=False)

    def __post_init__(self) -> None:
        if self.content is None:
            check_path(self.folder, self.file)
        else:
            self._check_content()
        if not _matches(_SHA256, self.sha256):
            raise _invalid("sha256 must be 64 hexadecimal digits")
        if isinstance(self.size, bool) or not isinstance(self.size, int) or self.size < 0:
            raise _invalid("size must be a number of bytes")
        if not _matches(MEDIA_TYPE, self.type):
            raise _invalid("type must be a media type like application/pdf, for one file")
        if not isinstance(self.inline, bool):
            raise _invalid("inline must be true or false")
        if self.inline and not (_matches(_INLINE, self.file) and self.type.startswith("image/")):
            raise _invalid("inline is for images with a name of letters, digits and . _ - only")

    def _check_content(self) -> None:
        name = self.file
        if not isinstance(name, str) or not 1 <= len(name) <= _MAX_NAME:
            raise _invalid(f"filename must have 1 to {_MAX_NAME} characters")
        if has_unsafe_characters(name) or "/" in name or "\\" in name or name != name.strip():
            raise _invalid("filename must have no path, control characters or surrounding spaces")
        if name.startswith("."):
            raise _invalid("filename must not begin with a full stop")
        if not isinstance(self.content, bytes) or self.folder != "":
            raise _invalid("content must be bytes, and cannot be combined with a folder")
        if (self.size, self.sha256) != (len(self.content), _sha256(self.content)):
            raise _invalid("size and sha256 must be those of the content")

    @classmethod
    def from_bytes(
        cls, filename: str, content: bytes, *, type: str | None = None, inline: bool = False
    ) -> Self:
        """Creates an attachment that travels in the notification, so workers need no folder.

        By default, the media ``type`` follows from the file name. It may have parameters, as in
        ``text/calendar; method=REQUEST``. Raises ``InvalidNotification``.
        """
        if not isinstance(content, bytes | bytearray | memoryview):
            raise _invalid("content must be bytes")
        data = bytes(content)
        if not type:
            type = media_type(filename, inline=inline is True)
        return cls(
            folder="",
            file=filename,
            sha256=_sha256(data),
            size=len(data),
            type=normalised_type(type) if isinstance(type, str) else type,
            inline=inline,
            content=data,
        )

    @property
    def name(self) -> str:
        """The file name that the recipient sees."""
        return self.file.rpartition("/")[2]

    @property
    def encoded_size(self) -> int:
        """The size of the base64 content in the JSON form, in bytes; 0 for a file in a folder."""
        return 0 if self.content is None else 4 * ((self.size + 2) // 3)

    def summary(self) -> dict[str, Any]:
        """Returns the fields that identify the attachment in hashes, without the content.

        This is a stored format.
        """
        values = {name: getattr(self, name) for name in _FILE_KEYS}
        return values | {"inline": True} if self.inline else values

    def to_dict(self) -> dict[str, Any]:
        """The JSON form, with any content in base64. ``inline`` is left out if it is false."""
        if self.content is None:
            return self.summary()
        content = b64encode(self.content).decode()
        values: dict[str, Any] = {"filename": self.file, "type": self.type, "content": content}
        return values | {"inline": True} if self.inline else values

    @classmethod
    def from_dict(cls, values: Any) -> Self:
        """Reads the JSON form. Raises ``InvalidNotification``."""
        keys = set(values) if isinstance(values, Mapping) else set()
        if {"filename", "content"} <= keys <= _CONTENT_KEYS:
            return cls.from_bytes(**{**values, "content": _decode(values["content"])})
        if keys - {"inline"} != set(_FILE_KEYS):
            raise _invalid(
                "each must be an object with folder, file, sha256, size, type, inline;"
                " or with filename, content, type, inline"
            )
        return cls(**values)


def _decode(text: Any) -> bytes:
    """Decodes base64, which may be wrapped into lines, as the command ``base64`` writes it."""
    try:
        return b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
    except (AttributeError, TypeError, ValueError):
        raise _invalid("content must be base64 (RFC 4648, with padding)") from None


def _sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def check_path(folder: Any, file: Any) -> None:
    """Checks that ``folder`` is a folder's name and that ``file`` cannot lead out of it."""
    if not _matches(FOLDER, folder):
        raise _invalid("folder must be the name of a declared folder")
    if not isinstance(file, str) or not 1 <= len(file) <= _MAX_PATH:
        raise _invalid(f"file must be a path of at most {_MAX_PATH} characters")
    if has_unsafe_characters(file):
        raise _invalid("file has characters that no file name should have")
    parts = file.split("/")
    # A name with a leading full stop is hidden or leads upwards; spaces around a name get lost.
    plain = all(part and not part.startswith(".") and part == part.strip() for part in parts)
    if len(parts[-1]) > _MAX_NAME or not plain:
        raise _invalid("file must be a path below the folder, without hidden names")


def check_attachments(channel: str, attachments: Any, has_html: bool) -> None:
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
    if inline and not has_html:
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
