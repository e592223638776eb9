"""What a mail client shows of a finished email, and which parts are files."""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from notify.core.fields import mime
from notify.formats.mail.charsets import has_bad_bytes
from notify.formats.mail.parts import bytes_of, file_name, parameter, text_of

ENCLOSED_TYPES: Final = ("message/rfc822", "message/global")
_ALTERNATIVE: Final = "multipart/alternative"
_RELATED: Final = "multipart/related"
_SMIME: Final = ("application/pkcs7-mime", "application/x-pkcs7-mime")


class ConversionLoss(StrEnum):
    """What is lost if an email becomes a text, HTML and files. The values are shown to people."""

    INVITATION = "an invitation becomes a file"
    ENCLOSED = "an enclosed message becomes a file"
    REPORT = "a report's parts become files"
    SIGNATURE = "the signature can no longer be verified"
    ENCRYPTED_PART = "an encrypted part becomes files"
    ALTERNATIVE = "a further form of the text is left out"
    BAD_BYTES = "bytes that are not in the text's charset are replaced"
    RESOURCE = "a part that the HTML uses becomes a file"
    EMPTY_FILE = "an empty file gets a line break"


_LOSSES_BY_TYPE: Final = {
    "multipart/signed": ConversionLoss.SIGNATURE,
    "multipart/report": ConversionLoss.REPORT,
    "multipart/encrypted": ConversionLoss.ENCRYPTED_PART,
    **dict.fromkeys(ENCLOSED_TYPES, ConversionLoss.ENCLOSED),
}


class ShownText(NamedTuple):
    text: str
    is_html: bool


class _Views(NamedTuple):
    """The texts that a client shows if it prefers plain text, and if it prefers HTML."""

    plain: Sequence[ShownText] = ()
    rich: Sequence[ShownText] = ()


class MailLayout:
    """Reads a message. Each text is shown, is a file, or is an alternative that is left out.

    A client that prefers plain text shows the texts ``plain``, and one that prefers HTML ``rich``.
    Either can have texts of both types, and none is blank.
    """

    def __init__(self, message: str) -> None:
        self._message = message
        self.files: list[mime.MimePart] = []
        self.losses: set[ConversionLoss] = set()
        self._children: dict[int, list[mime.MimePart]] = {}
        parts, above = mime.parts(message), list[mime.MimePart]()
        for part in parts:
            del above[part.depth :]
            if above:
                self._children.setdefault(id(above[-1]), []).append(part)
            above.append(part)
        self.top = parts[0]
        self.is_encrypted = self.top.media_type == "multipart/encrypted"
        if self.top.media_type in _SMIME:
            self.is_encrypted = parameter(self.top, "smime-type").lower() != "signed-data"
            self.losses.add(ConversionLoss.SIGNATURE)
        self.plain, self.rich = self._read(self.top, is_first=True)

    def _read(
        self, part: mime.MimePart, *, is_first: bool = False, is_file: bool = False
    ) -> _Views:
        """``is_first`` says that the part begins the message, or is one of its alternatives."""
        kind = part.media_type
        is_file = is_file or (part.disposition == "attachment" and part.depth > 0)
        if kind in _LOSSES_BY_TYPE:
            self.losses.add(_LOSSES_BY_TYPE[kind])
        if kind.startswith("multipart/") and part.has_parts:
            if kind == _ALTERNATIVE and not is_file:
                return self._choose(part, is_first)
            return _joined(
                self._read(
                    each,
                    is_first=is_first and not number,
                    is_file=is_file or (kind == _RELATED and _is_resource(each, number, part)),
                )
                for number, each in enumerate(self._children[id(part)])
            )
        is_named = bool(file_name(part)) and not (is_first and part.disposition == "inline")
        return self._file(part) if is_file or is_named else self._show(part)

    def _show(self, part: mime.MimePart) -> _Views:
        kind = part.media_type
        # A client shows a broken type, and a multipart without parts, as plain text.
        is_plain = kind == "text/plain" or "/" not in kind or kind.startswith("multipart/")
        if kind == "text/calendar" and part.disposition != "attachment":
            self.losses.add(ConversionLoss.INVITATION)
        if part.disposition == "attachment" or not (is_plain or kind == "text/html"):
            return self._file(part)
        content = bytes_of(self._message, part)
        text = text_of(content, part)
        if has_bad_bytes(content, text):
            self.losses.add(ConversionLoss.BAD_BYTES)
        shown = [ShownText(text, not is_plain)] if text.strip() else []
        return _Views(shown, shown)

    def _file(self, part: mime.MimePart) -> _Views:
        self.files.append(part)
        return _Views()

    def _choose(self, alternative: mime.MimePart, is_first: bool) -> _Views:
        """Takes the last plain form and the last HTML form. The files of every form are kept."""
        forms, optional = [], []
        for each in self._children[id(alternative)]:
            if _is_optional(each):
                optional.append(each)
            elif each.media_type.startswith("text/"):
                forms.append(self._show(each))
            else:
                forms.append(self._read(each, is_first=is_first))
        if not (forms := [each for each in forms if each.plain]):
            self.files += optional
            return _Views()
        plain = [each for each in forms if not any(text.is_html for text in each.plain)]
        rich = [each for each in forms if any(text.is_html for text in each.rich)]
        chosen = (plain or forms)[-1], (rich or forms)[-1]
        views = _Views(chosen[0].plain, chosen[1].rich)
        kept = {*views.plain, *views.rich}
        if optional or any(not kept.issuperset((*each.plain, *each.rich)) for each in forms):
            self.losses.add(ConversionLoss.ALTERNATIVE)
        return views


def _joined(all_views: Iterable[_Views]) -> _Views:
    plain: list[ShownText] = []
    rich: list[ShownText] = []
    for views in all_views:
        plain += views.plain
        rich += views.rich
    return _Views(plain, rich)


def _is_optional(form: mime.MimePart) -> bool:
    """Whether an alternative is a form of the text that most clients pass over, such as AMP."""
    is_usual = form.media_type in ("text/plain", "text/html", "text/calendar")
    is_file = form.disposition == "attachment" or bool(file_name(form))
    return form.media_type.startswith("text/") and not is_usual and not is_file


def _is_resource(part: mime.MimePart, number: int, related: mime.MimePart) -> bool:
    """Whether a related part is one that the main part refers to.

    Programs also put the text beside the HTML here, without an id.
    """
    id = mime.first_value(part.headers, "content-id").strip("<> ")
    is_main = not number or id == parameter(related, "start").strip("<> ") != ""
    is_addressable = bool(id or mime.first_value(part.headers, "content-location"))
    return is_addressable and not is_main and not part.media_type.startswith("multipart/")
