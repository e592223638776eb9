"""Mails are put together as the email package would have put them together."""

import hashlib
from email import message_from_bytes
from email.message import EmailMessage
from email.policy import SMTP, compat32
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify.config import AttachmentSettings
from notify.core.fields.attachments import Attachment
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from tests.support.providers.values import TEXTS, mail, mail_settings, written

# The email package takes more characters for the ends of lines than mail has, and its policies
# leave no other out.
SIGNS = st.characters(
    exclude_categories=["Cs"],
    exclude_characters="\0\r\x0b\x0c\x1c\x1d\x1e\x85\u2028\u2029",
)
TEXT = st.lists(
    st.sampled_from(["a", "\n", " ", ".", "\n.", "From ", "=", "--", "é", "文", "x" * 70])
    | st.text(SIGNS, max_size=5),
    max_size=30,
).map("".join)
VERBATIM: Any = compat32.clone(linesep="\r\n", max_line_length=0, mangle_from_=False)
PLACES = st.lists(st.sampled_from(["file", "image"]), max_size=3)


CONTENTS = [bytes(range(number * 7)) * 9 for number in range(4)]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> AttachmentSettings:
    folder: Path = tmp_path_factory.mktemp("files")
    for number, content in enumerate(CONTENTS):
        (folder / f"{number}.png").write_bytes(content)
    return AttachmentSettings(folders={"files": folder})


def attachments(places: list[str]) -> tuple[Attachment, ...]:
    return tuple(
        Attachment(
            folder="files",
            file=f"{number}.png",
            sha256=hashlib.sha256(CONTENTS[number]).hexdigest(),
            size=len(CONTENTS[number]),
            type="image/png",
            inline=role == "image",
        )
        for number, role in enumerate(places)
    )


def composed(notification: Notification) -> EmailMessage:
    """The same as somebody else would write it with the email package."""
    made = EmailMessage(policy=SMTP)
    contents = list(zip(notification.attachments, CONTENTS, strict=False))
    images = [each for each in contents if each[0].inline]
    if notification.body:
        made.set_content(notification.body, cte="base64")
    if notification.html:
        add = made.add_alternative if notification.body else made.set_content
        add(notification.html, subtype="html", cte="base64")
    html_part: Any = made.get_body(("html",)) if images else None
    for about, content in images:
        html_part.add_related(content, "image", "png", filename=about.name, disposition="inline")
    for about, content in contents:
        if not about.inline:
            made.add_attachment(content, "image", "png", filename=about.name)
    return message_from_bytes(made.as_bytes(), policy=SMTP)


def shape(part: Any) -> Any:
    """What a reader finds: a tree of types, and the decoded content in the leaves."""
    name = part.get_content_type()
    if part.is_multipart():
        return (name, *map(shape, part.get_payload()))
    content = part.get_payload(decode=True)
    if part.get_content_maintype() == "text":
        content = content.replace(b"\r\n", b"\n").removesuffix(b"\n")
    return name, part.get_content_disposition(), part.get_filename(), content


def check(notification: Notification, files: AttachmentSettings, eight_bit: bool) -> None:
    content = written(notification, files=files, eight_bit=eight_bit)
    assert content.endswith(b"\r\n")
    assert b"\n" not in content.replace(b"\r\n", b"")
    assert b"\r" not in content.replace(b"\r\n", b"")
    assert max(map(len, content.split(b"\r\n"))) <= 998
    assert content.isascii() or eight_bit
    assert message_from_bytes(content, policy=VERBATIM).as_bytes() == content
    message = message_from_bytes(content, policy=SMTP)
    assert not any(part.defects for part in message.walk())
    assert shape(message) == shape(composed(notification))


@settings(deadline=None)
@given(body=TEXT, html=TEXT, places=PLACES, eight_bit=st.booleans())
def test_any_content(
    files: AttachmentSettings, body: str, html: str, places: list[str], eight_bit: bool
) -> None:
    if not (body.strip() or html.strip()):
        body = "x"
    if not html:
        places = [each for each in places if each == "file"]
    notification = mail(body=body or None, html=html or None, attachments=attachments(places))
    check(notification, files, eight_bit)


@pytest.mark.parametrize("eight_bit", [False, True])
@pytest.mark.parametrize("places", [[], ["file"], ["image"], ["image", "file", "image", "file"]])
@pytest.mark.parametrize("text", [*TEXTS, "x", "\n", "a\n\nb\n", "é" * 600, "x" * 77, "\x01\x7f"])
def test_these_contents(
    files: AttachmentSettings, text: str, places: list[str], eight_bit: bool
) -> None:
    about = attachments(places)
    check(mail(body=text, html=f"<p>{text}</p>", attachments=about), files, eight_bit)
    check(mail(body=None, html=f"<p>{text}</p>", attachments=about), files, eight_bit)


def test_each_provider_has_a_sender_of_its_own() -> None:
    senders = [
        mail_settings(25, sender=f"{name}@example.org", sender_name=shown, reply_to=reply_to)
        for name in ("a", "b")
        for shown in (None, "Ada", "– Ada –")
        for reply_to in (None, "c@example.org")
    ]
    for sender in [*senders, *senders]:
        content = written(mail(), sender)
        message: Any = message_from_bytes(content, policy=SMTP)
        assert message["From"].addresses[0].addr_spec == sender.sender
        assert message["From"].addresses[0].display_name == (sender.sender_name or "")
        assert message["Reply-To"] == sender.reply_to
        assert content.index(b"\r\nTo: ") < content.index(b"\r\nSubject: ")


INVITATION = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nSUMMARY:Grüße\r\nEND:VCALENDAR\r\n".encode()
SHEET = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"


@pytest.mark.parametrize(
    ("name", "content", "given", "essence", "parameters"),
    [
        ("notes.txt", "Grüße".encode(), None, "text/plain", {"charset": "utf-8"}),
        ("list.csv", "Zoë".encode(), "text/csv", "text/csv", {"charset": "utf-8"}),
        ("old.txt", "Grüße".encode("latin-1"), None, "text/plain", {}),
        (
            "a.txt",
            b"\xfc",
            "Text/Plain;Charset=ISO-8859-1",
            "text/plain",
            {"charset": "ISO-8859-1"},
        ),
        ("a.ics", INVITATION, None, "text/calendar", {"method": "REQUEST", "charset": "utf-8"}),
        ("a", b"", 'text/calendar; method="CANCEL"', "text/calendar", {"method": "CANCEL"}),
        ("a.XLSX", b"PK", None, SHEET, {}),
    ],
)
def test_an_attachment_arrives_with_its_type_and_parameters(
    name, content, given, essence, parameters
):
    email = mail(attachments=(Attachment.from_bytes(name, content, type=given),))
    queued = Notification.from_dict(email.to_dict())
    (part,) = message_from_bytes(written(queued), policy=SMTP).iter_attachments()
    assert (part.get_content_type(), dict(part["Content-Type"].params)) == (essence, parameters)
    assert (part.get_payload(decode=True), part.get_filename()) == (content, name)


@pytest.mark.parametrize(
    "given", ["text/plain; a=b\r\nBcc: x", 'text/plain; a="', "text/plain; name=b.exe", "a/b; c"]
)
def test_a_parameter_cannot_add_a_header_or_rename_the_file(given):
    with pytest.raises(InvalidNotification, match="type must be a media type"):
        Attachment.from_bytes("a.txt", b"", type=given)


def test_a_webp_image_can_be_inline_without_a_type():
    assert Attachment.from_bytes("logo.webp", b"RIFF", inline=True).type == "image/webp"
