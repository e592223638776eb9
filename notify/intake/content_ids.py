"""Hashes a MIME email in a way that ignores the Content-IDs of its embedded images.

Notify compares hashes to tell a retried request from a different one with the same id. Some
libraries, such as Symfony Mailer and Ruby's mail, choose new random Content-IDs each time they
build an email, which would make a retry look different. The hashes are stored, so the way they are
computed must never change.
"""

import hashlib
import re
from typing import Final
from urllib.parse import unquote_to_bytes

from notify.core.fields import mime

_REFERENCE: Final = re.compile(rb"""cid:([^\s"'<>()]{1,998})""", re.IGNORECASE)
_SIGNATURE: Final = re.compile(r"application/(x-)?(pkcs7|pgp)-signature")


def hash_without_content_ids(message: str) -> str | None:
    """Hashes an email's subject and parts, with each ``cid:`` link replaced by its part's position.

    Returns None if the message has no such link.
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
    """Combines an email's hash with one recipient's canonical address, ``identity``.

    The result identifies the request for that recipient.
    """
    return hashlib.sha256(f"{email_hash} {identity}".encode()).hexdigest()[:16]
