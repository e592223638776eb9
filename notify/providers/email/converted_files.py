"""The files of a converted email, and the HTML's references to its images."""

import mimetypes
import re
from collections.abc import Sequence
from html import unescape
from typing import Final, NamedTuple
from urllib.parse import unquote

from notify.config.email_placeholders import is_mistyped
from notify.config.providers import AnyProvider, ProfileProvider
from notify.core.fields import mime
from notify.core.fields.attachments import Attachment
from notify.core.fields.media_types import MEDIA_TYPE, UNKNOWN_TYPE, media_type
from notify.formats.mail.charsets import decode
from notify.formats.mail.layout import ENCLOSED_TYPES, ConversionLoss
from notify.formats.mail.parts import bytes_of, file_name, parameter

# A cid: URL anywhere, or any other URL from which an element or a style loads something. Between
# quotes, the former may have spaces and parentheses, as the file name from which it was made.
_REFERENCE: Final = re.compile(
    r"""cid:(?P<id>(?<="cid:)[^"<>\r\n]{1,250}+(?=")|(?<='cid:)[^'<>\r\n]{1,250}+(?=')"""
    r"""|(?:(?!&quot;|&#0?39;)[^\s"'<>)]){1,998})"""
    r"""|(?P<before>(?:\b(?:src|background)=|url\(|<link\s[^<>]{0,200}?href=)["']?+)"""
    r"""(?!(?:&quot;|&#0?39;)?cid:)(?P<url>[^\s"'<>)]+)""",
    re.IGNORECASE,
)
_NOT_IN_NAMES: Final = re.compile(r"[/\\]")
_PLAIN_NAME: Final = re.compile(r"(?!part)[A-Za-z0-9][A-Za-z0-9._-]*")
_IMAGE_MARKS: Final = re.compile(
    rb"(?P<png>\x89PNG)|(?P<jpeg>\xff\xd8\xff)|(?P<gif>GIF8)|(?P<webp>RIFF....WEBP)", re.DOTALL
)
# So many characters of a body show whether it is empty, or an image.
_START: Final = 200


class _File(NamedTuple):
    part: mime.MimePart
    name: str
    type: str
    is_inline: bool


class ConvertedFiles:
    """Gives each part a name and a type that the provider takes. Only ``attachments`` is slow."""

    def __init__(
        self, message: str, parts: Sequence[mime.MimePart], html: str, provider: AnyProvider
    ) -> None:
        profile = provider.profile if isinstance(provider, ProfileProvider) else None
        self._types_match_names = bool(profile and profile.attachment_types_match_names)
        self._if_empty = b"\r\n" if profile and profile.refuses_empty_attachments else b""
        self._message = message
        self._unresolved = {*map(_target, _REFERENCE.finditer(html))} if parts else set()
        self._inline_names: dict[str, str] = {}
        self.losses: set[ConversionLoss] = set()
        self._files = [self._file(part, number) for number, part in enumerate(parts, 1)]

    def attachments(self) -> tuple[Attachment, ...]:
        return tuple(
            Attachment.from_bytes(
                each.name,
                bytes_of(self._message, each.part) or self._if_empty,
                type=each.type,
                inline=each.is_inline,
            )
            for each in self._files
        )

    def with_names(self, html: str) -> str:
        """Returns the HTML with the inline images' names in its references."""

        def renamed(found: re.Match[str]) -> str:
            name = self._inline_names.get(_target(found))
            return f"{found['before'] or ''}cid:{name}" if name else found[0]

        return _REFERENCE.sub(renamed, html) if self._inline_names else html

    def _file(self, part: mime.MimePart, number: int) -> _File:
        name = _NOT_IN_NAMES.sub("_", file_name(part))[-195:].lstrip(". ").strip()
        start = bytes_of(self._message, part._replace(end=min(part.end, part.body_start + _START)))
        if self._if_empty and not start and not bytes_of(self._message, part):
            self.losses.add(ConversionLoss.EMPTY_FILE)
        references = self._unresolved.intersection(_references_to(part))
        self._unresolved -= references
        kind = _type_of(part, name)
        if references and (mark := _IMAGE_MARKS.match(start)) and not kind.startswith("image/"):
            kind = f"image/{mark.lastgroup}"
        if is_inline := bool(references) and kind.startswith("image/"):
            name = name if self._is_usable_inline(name) else ""
        elif references:
            self.losses.add(ConversionLoss.RESOURCE)
        if part.media_type in ENCLOSED_TYPES and not name.lower().endswith(".eml"):
            name = f"{name or f'part{number}'}.eml"
        name = name or f"part{number}{mimetypes.guess_extension(kind) or ''}"
        if is_inline:
            self._inline_names |= dict.fromkeys(references, name)
        if self._types_match_names and is_mistyped(name, kind):
            kind = media_type(name, inline=is_inline)
            is_inline = is_inline and kind.startswith("image/")
        return _File(part, name, _with_parameters(kind, part), is_inline)

    def _is_usable_inline(self, name: str) -> bool:
        if not _PLAIN_NAME.fullmatch(name) or name in self._inline_names.values():
            return False
        return not self._types_match_names or media_type(name, inline=True).startswith("image/")


def _target(reference: re.Match[str]) -> str:
    id = reference["id"]
    return f"cid:{unquote(unescape(id)).strip()}" if id else unescape(reference["url"])


def _references_to(part: mime.MimePart) -> list[str]:
    id = mime.first_value(part.headers, "content-id").strip("<> ")
    location = mime.first_value(part.headers, "content-location")
    return [f"cid:{unescape(decode(id.encode('latin-1')))}", decode(location.encode("latin-1"))]


def _type_of(part: mime.MimePart, name: str) -> str:
    kind = part.media_type
    if kind in ENCLOSED_TYPES:  # A part of that type must not be in base64.
        return UNKNOWN_TYPE
    if kind.startswith("message/") or kind == "text/rfc822-headers":  # a part of a report
        return "text/plain"
    return kind if kind != UNKNOWN_TYPE and MEDIA_TYPE.fullmatch(kind) else media_type(name)


def _with_parameters(kind: str, part: mime.MimePart) -> str:
    for each in ("charset", "method"):
        if MEDIA_TYPE.fullmatch(longer := f"{kind}; {each}={parameter(part, each)}"):
            kind = longer
    return kind
