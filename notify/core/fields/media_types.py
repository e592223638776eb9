"""Media types of attachments: syntax, defaults, and the parameters that mail clients need."""

import re
from functools import cache
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import mimetypes

UNKNOWN_TYPE: Final = "application/octet-stream"
# The types message/* and multipart/* are excluded, because such MIME parts have rules of their own,
# and must not be encoded.
_TYPE: Final = r"(?!message/|multipart/)[a-z]{1,20}/[a-z0-9][a-z0-9.+-]{0,99}"
_VALUE: Final = r"[A-Za-z0-9][A-Za-z0-9._+-]{0,39}|\"[A-Za-z0-9][A-Za-z0-9 .,:/_+-]{0,59}\""
# The file name and the boundary are set elsewhere.
_PARAMETER: Final = rf"(?!name=|filename=|boundary=)[a-z][a-z0-9-]{{0,29}}=(?:{_VALUE})"
MEDIA_TYPE: Final = re.compile(rf"{_TYPE}(?:; {_PARAMETER}){{0,5}}")
_COMPRESSED_TYPES: Final = {"gzip": "application/gzip", "bzip2": "application/x-bzip2"}
_OFFICE: Final = "application/vnd.openxmlformats-officedocument"
# Extensions that the table of media types in Python 3.11 lacks.
_NEWER_TYPES: Final = {
    ".docx": f"{_OFFICE}.wordprocessingml.document",
    ".xlsx": f"{_OFFICE}.spreadsheetml.sheet",
    ".pptx": f"{_OFFICE}.presentationml.presentation",
    ".odt": "application/vnd.oasis.opendocument.text",
    ".ods": "application/vnd.oasis.opendocument.spreadsheet",
    ".odp": "application/vnd.oasis.opendocument.presentation",
    ".ics": "text/calendar",
    ".md": "text/markdown",
    ".webp": "image/webp",
}
_METHOD: Final = re.compile(rb"^METHOD:([A-Z-]{1,20})\r?$", re.MULTILINE | re.IGNORECASE)


def normalised_type(text: str) -> str:
    """Normalises a media type to the spelling that ``MEDIA_TYPE`` matches.

    The values of parameters keep their case.
    """
    essence, *parts = (each.strip(" \t") for each in text.removesuffix(";").split(";"))
    parameters = (each.partition("=") for each in parts)
    return "; ".join([essence.lower(), *(f"{n.lower()}={value}" for n, _, value in parameters)])


def media_type(file: str, *, inline: bool = False) -> str:
    """Returns an attachment's default media type, from the file name.

    The result is part of the hashes that detect duplicate requests, so it must not change for any
    name. Only an ``inline`` attachment gets one of ``_NEWER_TYPES`` here. The others get such a
    type from ``outgoing_type``, when the email is sent.
    """
    found, compression = _media_types().guess_type(f"./{file}")
    if compression is not None:
        found = _COMPRESSED_TYPES.get(compression)
    # An attached email is sent as a plain file, not as a nested message.
    if found and not found.startswith(("message/", "multipart/")):
        return found
    return _newer_type(file) if inline else UNKNOWN_TYPE


def outgoing_type(declared: str, file: str, content: bytes) -> tuple[str, dict[str, str]]:
    """The type and the parameters with which an attachment is sent.

    Text gets its charset if it is UTF-8, and a calendar its method, which makes it an invitation.
    """
    essence, *parts = (_newer_type(file) if declared == UNKNOWN_TYPE else declared).split("; ")
    parameters = {name: value.strip('"') for name, _, value in (p.partition("=") for p in parts)}
    if essence == "text/calendar" and (method := _METHOD.search(content)):
        parameters.setdefault("method", method[1].decode().upper())
    if essence.startswith("text/") and "charset" not in parameters and _needs_utf8(content):
        parameters["charset"] = "utf-8"
    return essence, parameters


def _newer_type(file: str) -> str:
    return _NEWER_TYPES.get(PurePosixPath(file).suffix.lower(), UNKNOWN_TYPE)


def _needs_utf8(content: bytes) -> bool:
    """Whether the content is UTF-8 with characters outside ASCII.

    Without a charset, text is read as ASCII.
    """
    try:
        return not content.decode().isascii()
    except UnicodeDecodeError:
        return False


@cache
def _media_types() -> "mimetypes.MimeTypes":
    """Returns Python's built-in table of media types. The system's table differs between hosts."""
    import mimetypes

    return mimetypes.MimeTypes()
