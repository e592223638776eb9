"""Completes a finished email's headers for one provider. The body keeps its bytes."""

import re
from collections.abc import Mapping
from typing import Final

from notify.core.fields import mime
from notify.core.notification import Notification
from notify.formats.recipients.addressees import ADDRESSEE_HEADERS

ONE_CLICK: Final = {"List-Unsubscribe-Post": "List-Unsubscribe=One-Click"}
_HTTPS_LINK: Final = re.compile(r"<\s*(https://[^<>]+)>", re.IGNORECASE)
WITH_MAILBOXES: Final = (*ADDRESSEE_HEADERS, "reply-to")


def one_click_link(finished: Notification) -> str | None:
    """Returns the first https URL in List-Unsubscribe, if the email says that it takes a POST."""
    headers = mime.read_headers(finished.mime or "")[0]
    if not mime.first_value(headers, "list-unsubscribe-post"):
        return None
    found = _HTTPS_LINK.search(mime.first_value(headers, "list-unsubscribe"))
    return found and "".join(found[1].split())


def completed(
    message: str, own: Mapping[str, str], defaults: Mapping[str, str], *, keeps_addressees: bool
) -> bytes:
    """Returns the message with the headers ``own``, and those ``defaults`` that it lacks.

    Both must be encoded. Without ``keeps_addressees``, the message's To and Cc are left out.
    """
    given, body_start = mime.read_headers(message)
    replaced = {*map(str.lower, own), *(() if keeps_addressees else ADDRESSEE_HEADERS)}
    expected = {*map(str.lower, defaults), *WITH_MAILBOXES}
    kept = [
        (name, value)
        for name, value in given
        if name.lower() not in replaced
        and (name.lower() not in expected or _is_filled_in(name.lower(), value))
    ]
    present = {name.lower() for name, _ in kept}
    added = {**own, **{n: v for n, v in defaults.items() if v and n.lower() not in present}}
    head = "".join([f"{name}: {value}\r\n" for name, value in added.items()]).encode()
    body = memoryview(message.encode("latin-1"))[body_start:]
    return b"".join([head, mime.join(kept, "").encode("latin-1"), body])


def _is_filled_in(name: str, value: str) -> bool:
    # Cron's "To: root" is neither an address nor a group, and some servers refuse it.
    return bool(re.search("[@:]", value) if name in WITH_MAILBOXES else value.strip())
