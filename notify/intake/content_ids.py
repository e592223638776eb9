"""Recognizes a rebuilt email whose embedded images have new, random Content-IDs.

Symfony Mailer and Ruby's mail write such ids. The hash is a stored format.
"""

import hashlib
import re
from typing import Final
from urllib.parse import unquote_to_bytes

from notify.core.fields import mime

_REFERENCE: Final = re.compile(rb"""cid:([^\s"'<>()]{1,998})""", re.IGNORECASE)
_SIGNATURE: Final = re.compile(r"application/(x-)?(pkcs7|pgp)-signature")


def hash_without_content_ids(message: str) -> str | None:
    """Hashes the subject and the parts, with each reference to a part replaced by its position.

    Returns None if the message has no such reference.
    """
    parts = mime.parts(message)
    ids = (mime.first_value(each.headers, "content-id").strip("<>") for each in parts)
    positions = {id.encode("latin-1"): b"cid:%d" % n for n, id in enumerate(ids) if id}
    if not positions:
        return None

    def position_of(found: re.Match[bytes]) -> bytes:
        return positions.get(found[1]) or positions.get(unquote_to_bytes(found[1]), found[0])

    subject = mime.first_value(parts[0].headers, "subject")
    digest, has_references = hashlib.sha256(subject.encode() + b"\0"), False
    for part in parts:
        if part.has_parts or _SIGNATURE.fullmatch(part.media_type):
            continue
        try:
            content = part.hashed_content(message)
        except ValueError:
            content = message[part.body_start : part.end].encode("latin-1")
        is_text = part.media_type.startswith("text/")
        stable = _REFERENCE.sub(position_of, content) if is_text else content
        has_references = has_references or stable != content
        digest.update(hashlib.sha256(stable).digest())
    return digest.hexdigest() if has_references else None


def request_hash(email_hash: str, identity: str) -> str:
    """Returns the request hash for the recipient with this canonical address."""
    return hashlib.sha256(f"{email_hash} {identity}".encode()).hexdigest()[:16]
