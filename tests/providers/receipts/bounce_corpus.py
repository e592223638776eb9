"""Measures the bounce reader on the sample emails of Sisimai, which are not part of this project.

    python -m tests.providers.receipts.bounce_corpus CHECKOUT [--list]

CHECKOUT is a clone of github.com/sisimai/p5-sisimai. The expected results are those of its tests.
An email counts as quoting the original's headers if its body has a Message-ID line, or a Subject
line next to a From or Received line. Notify's headers are inserted there.
"""

import re
import sys
from base64 import encodebytes
from collections import Counter
from datetime import UTC, datetime
from email import message_from_bytes
from pathlib import Path
from quopri import encodestring
from tempfile import TemporaryDirectory

from click import echo

from notify.config.receipts import ReceiptScope
from notify.errors import InvalidInput
from notify.providers.receipts.bounces import read_bounces
from tests.support.configs import EMAIL, load

EXPECTED = re.compile(r"'(\d+)'\s*=> \[\['[^']*',\s*'[^']*',\s*'(\w+)',\s*([01])")
HEADER_BLOCK = re.compile(rb"(?:^[^\n]*\S[^\n]*\n?)+", re.M)
NOT_BOUNCES = ("feedback", "vacation", "delivered")


def expectations(checkout):
    """Returns Sisimai's reason for each email's first recipient, and whether it is hard."""
    found = {}
    for test in checkout.glob("t/*.t"):
        name = test.stem.partition("-")[2]
        for number, reason, hard in EXPECTED.findall(test.read_text(errors="replace")):
            found[f"{name}-{number}"] = reason, hard == "1"
    return found


def inserted(text, headers):
    """Returns the text with the headers in its first block of quoted headers, or None."""
    for block in HEADER_BLOCK.finditer(text):
        line = {
            name: re.search(rb"^([ \t>|]*)%s:" % name.encode(), block[0], re.I | re.M)
            for name in ("Message-ID", "Subject", "From", "Received")
        }
        quoted = line["Message-ID"] or ((line["From"] or line["Received"]) and line["Subject"])
        if quoted:
            at = block.start() + quoted.start()
            return text[:at] + b"".join(quoted[1] + each + b"\n" for each in headers) + text[at:]
    return None


def with_our_headers(mail, headers):
    """Inserts the headers into the body or an encoded part. Returns None if none are quoted."""
    head, _, body = mail.replace(b"\r\n", b"\n").partition(b"\n\n")
    for part in message_from_bytes(head + b"\n\n" + body).walk():
        encoding = str(part.get("content-transfer-encoding", "")).strip().lower()
        encode = {"base64": encodebytes, "quoted-printable": encodestring}.get(encoding)
        if encode and part.get_content_maintype() == "text" and not part.is_multipart():
            raw, changed = part.get_payload(), inserted(part.get_payload(decode=True), headers)
            if changed and raw.isascii():
                return head + b"\n\n" + body.replace(raw.encode(), encode(changed), 1)
    changed = inserted(body, headers)
    return changed and head + b"\n\n" + changed


def main(checkout, verbose):
    with TemporaryDirectory() as directory:
        files = {
            "notify.toml": f'receipts.secret_file = "{directory}/key"',
            "channels/email.toml": EMAIL + 'receipts = "dsn"',
        }
        Path(directory, "key").write_text("k" * 32)
        settings = load(Path(directory), files)
    token = settings.receipts.address(ReceiptScope("email", "mails", "n-1", "1")).token
    values = {"Id": "n-1", "Generation": "1", "Token": token}
    headers = [f"X-Notification-{name}: {value}".encode() for name, value in values.items()]

    expected, counts = expectations(checkout), Counter()
    for path in sorted(checkout.glob("set-of-emails/maildir/bsd/*.eml")):
        reason, hard = expected.get(path.stem, ("not listed", False))
        kind = reason if reason in NOT_BOUNCES else "hard bounce" if hard else "soft bounce"
        mail = with_our_headers(path.read_bytes(), headers)
        result, detail = read(mail, settings) if mail else ("quotes no headers", "")
        counts[kind, result] += 1
        if verbose:
            echo("\t".join((path.stem, kind, reason, result, detail)))
    for (kind, result), count in sorted(counts.items()):
        echo(f"{count:4}  {kind}: {result}")


def read(mail, settings):
    """Returns what the email means for the first address that it reports on."""
    try:
        receipt = read_bounces(mail, settings, datetime.now(UTC))[0]
    except InvalidInput as error:
        return "ignored", str(error)
    dead = receipt.suppress and receipt.state == "undelivered"
    return "dead address" if dead else receipt.state.value, f"{receipt.code} {receipt.detail}"


if __name__ == "__main__":
    main(Path(sys.argv[1]), "--list" in sys.argv)
