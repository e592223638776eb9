"""Writes hostile mails and reads them back; runs on every Python there is, without the pipeline.

``python every_python.py ROOT FOLDER``: the repository, and a folder with the package ``idna``.
"""

import hashlib
import random
import sys
from datetime import UTC, datetime
from email import message_from_bytes
from email.header import decode_header, make_header
from email.policy import compat32, default
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType, SimpleNamespace
from typing import Any

FRAGMENTS = [
    "=?utf-8?q?=0A?=",
    "=?UTF-8?Q?=0D=0A?= Bcc: injected@example.com",
    "A subject=?UTF-8?Q?=0A?=Bcc: injected@example.com",
    "=?utf-8?b?DQpCY2M6IHg=?=",
    "=?",
    "?=",
    "?==?",
    "Bcc: x@example.com",
    " ",
    "  ",
    ":",
    '"',
    "\\",
    "<a@b>",
    ",;",
    "%0d%0a",
    "=0D=0A",
    "–",
    "’",
    "é",
    "e\u0301",
    "\xa0",
    "« œuvre »",
    "【紧急】您的订单已发货",
    "مرحبا",
    "\u202eexe.fdp",
    "👩🏽‍💻🎉",
    "\U0010fffd",
    "x",
    "y" * 70,
    "z" * 300,
]
WORST = [
    "Votre commande n° 42 – l’équipe « Été » vous répond dès que possible… " * 3,
    "【紧急】您的订单 2026-09-18 已发货，请在收到后尽快确认并妥善保管相关凭证" * 3,
    "👩🏽‍💻" * 60,
    "مرحبا بك في متجرنا، رمز التأكيد الخاص بك هو ١٢٣٤٥٦ " * 4,
    "é" * 998,
    "a" * 998,
    " leading and trailing ",
]


def hostile(count: int) -> list[str]:
    """Texts of one line, the same each time."""
    chosen = random.Random(7)
    made = ["".join(chosen.choices(FRAGMENTS, k=chosen.randint(1, 12))) for _ in range(count)]
    return [*WORST, *FRAGMENTS, *made]


def check_all(count: int) -> int:
    """How many mails were written, each read back with what was put into it."""
    texts = hostile(count)
    with TemporaryDirectory() as folder:
        for text in texts:
            _check(text, Path(folder))
    return len(texts)


def _check(text: str, folder: Path) -> None:
    from notify.core.notification import Notification
    from notify.providers.email.message import MailComposer

    notification = Notification(
        channel="email",
        recipient="ada@example.com",
        id="order-7",
        subject=text,
        body=f"{text}\n.\n\nFrom {text}",
        html=f"<p>{text}</p>",
        attachments=(_attachment(text, folder),),
        unsubscribe="https://example.com/u?t=a%20b",
    )
    # As the configuration has them, which other Pythons cannot read here: it needs pydantic.
    settings: Any = SimpleNamespace(
        name="relay",
        sender="notify@example.org",
        sender_name=text,
        reply_to=None,
        unsubscribe_mailto="out@example.org",
        dkim=None,
    )
    files: Any = SimpleNamespace(folders={"files": folder}, max_bytes=1000)
    composer = MailComposer(settings, files)
    now = datetime(2026, 5, 1, 12, 30, tzinfo=UTC)
    for eight_bit in (False, True):
        letter = composer.compose(notification, now, eight_bit=eight_bit)
        _compare(letter.content, text, notification.attachments[0].name)


def _compare(content: bytes, text: str, name: str) -> None:
    assert max(map(len, content.split(b"\r\n"))) <= 998
    assert b"\n" not in content.replace(b"\r\n", b"")
    assert b"\r" not in content.replace(b"\r\n", b"")
    message: Any = message_from_bytes(content, policy=compat32)
    assert len(message.keys()) == len(HEADERS), message.keys()
    assert sorted(message.keys()) == sorted(HEADERS)
    subject = message["Subject"].replace("\r\n ", " ")
    assert str(make_header(decode_header(subject))) == text
    texts, attached = message.get_payload()
    plain, html = texts.get_payload()
    assert plain.get_payload(decode=True).decode() == f"{text}\r\n.\r\n\r\nFrom {text}\r\n"
    assert html.get_payload(decode=True).decode() == f"<p>{text}</p>\r\n"
    assert attached.get_filename() == name
    assert attached.get_payload(decode=True) == bytes(range(256))
    modern: Any = message_from_bytes(content, policy=default)
    assert modern["From"].addresses[0].addr_spec == "notify@example.org"
    assert sorted(modern.keys()) == sorted(HEADERS)


HEADERS = [
    "From",
    "To",
    "Subject",
    "Date",
    "Message-ID",
    "X-Notification-Id",
    "Auto-Submitted",
    "List-Unsubscribe",
    "List-Unsubscribe-Post",
    "MIME-Version",
    "Content-Type",
]


def file_name(text: str) -> str:
    """As much of the text as a file system takes for a name."""
    return text.replace("/", "").encode()[:250].decode(errors="ignore")


def _attachment(text: str, folder: Path) -> Any:
    from notify.core.fields.attachments import Attachment
    from notify.errors import InvalidNotification

    content = bytes(range(256))
    values: dict[str, Any] = {"folder": "files", "size": 256, "type": "application/pdf"}
    values["sha256"] = hashlib.sha256(content).hexdigest()
    name = file_name(text.replace("\u202e", "")[:150])
    try:
        made = Attachment(file=f"{name}.pdf", **values)
    except InvalidNotification:
        made = Attachment(file="plain.pdf", **values)
    (folder / made.file).write_bytes(content)
    return made


def main(root: str, folder: str) -> None:
    """Load the modules that write mails, and nothing that needs more than ``idna``."""
    sys.path[:0] = [root, folder]
    config = ModuleType("notify.config")
    config.__path__ = [f"{root}/notify/config"]
    sys.modules[config.__name__] = config
    setattr(config, "AttachmentSettings", object)  # noqa: B010
    for name, wanted in (("providers", "SmtpProvider"), ("dkim", "DkimSettings")):
        stand_in = ModuleType(f"notify.config.{name}")
        setattr(stand_in, wanted, object)
        sys.modules[stand_in.__name__] = stand_in
    # The package itself loads the configuration.
    package = ModuleType("notify.providers")
    package.__path__ = [f"{root}/notify/providers"]
    sys.modules[package.__name__] = package
    sys.stdout.write(f"{check_all(150)} mails\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
