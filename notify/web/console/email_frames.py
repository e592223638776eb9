"""Prepares an email's HTML for a sandboxed frame, in which it runs and loads nothing."""

import re
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote

from notify.core.fields import mime
from notify.core.fields.attachments import read_attachments
from notify.errors import InvalidNotification
from notify.formats.mail.parts import bytes_of

FRAME_POLICY: Final = (
    "default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:;"
    " form-action 'none'; base-uri 'none'"
)
"""Emails need their inline styles."""
# The sandbox holds even if the frame's URL is opened by itself.
PREVIEW_HEADERS: Final = {
    "Content-Security-Policy": f"sandbox; {FRAME_POLICY}; frame-ancestors 'self'",
    "X-DNS-Prefetch-Control": "off",
}
Images = Mapping[str, tuple[str, bytes]]
"""The media type and the content of each inline image, by its content id."""

# A browser connects to the hosts that these name even if the policy forbids loading from them.
_CONNECTING: Final = re.compile(r"<(?:link|i?frame|object|embed)(?=[\s/>])", re.IGNORECASE)
_DOCTYPE: Final = re.compile(r"(\s*<!doctype[^>]*>)?", re.IGNORECASE)
_CONTENT_ID: Final = re.compile(r"""(?<=["'(=])cid:([^"'\s)>]+)""", re.IGNORECASE)
# An email may refer to one image any number of times.
_MAX_EMBEDDED_BYTES: Final = 20_000_000


def framed_html(html: str, images: Images) -> str:
    """Returns the HTML with its inline images, and with the policy that forbids all else."""
    room = _MAX_EMBEDDED_BYTES

    def embed(found: re.Match[str]) -> str:
        nonlocal room
        type, content = images.get(unquote(found[1]), ("", b""))
        if not type or len(content) > room:
            return found[0]
        room -= len(content)
        return f"data:{type};base64,{b64encode(content).decode()}"

    html = _CONNECTING.sub("<wbr", _CONTENT_ID.sub(embed, html))
    policy = f'<meta http-equiv="Content-Security-Policy" content="{FRAME_POLICY}">'
    # The frame may open no window, so a click leaves the email where it is.
    return _DOCTYPE.sub(rf'\g<0><base target="_blank">{policy}', html, count=1)


def inline_images(notification: Mapping[str, Any]) -> Images:
    """Returns the images in a notification's JSON form, which a dead letter may have malformed."""
    images = {}
    with suppress(InvalidNotification, ValueError):
        for each in read_attachments(notification.get("attachments", ())):
            if each.inline and each.content is not None:
                images[each.file] = each.type, each.content
        message = notification.get("mime")
        for part in mime.parts(message) if isinstance(message, str) else ():
            id = mime.first_value(part.headers, "content-id").strip("<> ")
            if id and part.media_type.startswith("image/"):
                images[id] = part.media_type, bytes_of(str(message), part)
    return images
