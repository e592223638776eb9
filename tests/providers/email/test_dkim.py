"""Signed mails verify, and a mail that cannot be signed is not sent."""

import re
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr

from notify.config import DkimSettings
from notify.core.outcomes import PermanentFailure, Reason
from notify.errors import ConfigError
from notify.providers import build_provider
from notify.testing.sandbox import Sandbox
from tests.providers.email.dkim_signing import _openssl, signer, verified
from tests.support.providers.values import TEXTS, failure, kind, mail, mail_settings, written

__all__ = ["signer"]


@pytest.mark.parametrize("text", TEXTS)
@pytest.mark.essential
def test_what_arrives_verifies(
    sandbox: Sandbox, signer: tuple[DkimSettings, bytes], text: str
) -> None:
    settings, record = signer
    provider = build_provider(
        mail_settings(sandbox.smtp_port, dkim=settings, sender_name=text, reply_to="a@example.org")
    )
    content = mail(subject=text * 9, body=f"{text}  \n\n.\n\n", html=f"<p>{text}</p>")
    provider.send(content.evolve(unsubscribe="https://example.org/u?a=1"), deadline=5)
    raw = b64decode(sandbox.received()[0].raw or "")
    assert verified(raw, record)
    assert raw.isascii()
    assert not verified(raw.replace(b"<p>", b"<q>"), record) or b"<p>" not in raw


def test_an_address_outside_ascii_verifies_too(signer: tuple[DkimSettings, bytes]) -> None:
    settings, record = signer
    content = written(mail(recipient="jlópez@bücher.example"), mail_settings(25, dkim=settings))
    assert verified(content, record)


def _signed(content: bytes) -> list[str]:
    head = re.sub(rb"\r\n[ \t]", b" ", content.partition(b"\r\n\r\n")[0])
    found = re.search(rb"^DKIM-Signature:.*\bh=([^;]*);", head)
    assert found is not None
    return found[1].decode().replace(" ", "").split(":")


def test_what_is_signed(signer: tuple[DkimSettings, bytes]) -> None:
    settings, record = signer
    changes: dict[str, Any] = {"dkim": settings, "reply_to": "help@example.org"}
    notification = mail(unsubscribe="https://example.org/u")
    content = written(notification, mail_settings(25, **changes))
    names = _signed(content)
    assert {
        "from", "to", "subject", "date", "message-id", "mime-version", "content-type",
        "reply-to", "list-unsubscribe", "list-unsubscribe-post",
    } <= set(names)  # fmt: skip
    assert names.count("from") == 2
    assert b"c=relaxed/relaxed" in content
    assert re.search(rb"[; ]l=", content.partition(b"\r\n\r\n")[0]) is None
    for line in (b"From: x@example.com", b"Subject: x", b"To: x@example.com", b"Date: x"):
        assert not verified(content.replace(b"\r\nFrom:", b"\r\n" + line + b"\r\nFrom:"), record)
        assert not verified(line + b"\r\n" + content, record)
    post = content.replace(b"One-Click", b"Two-Click")
    assert not verified(post, record)


def test_a_header_that_is_not_there_cannot_be_added(signer: tuple[DkimSettings, bytes]) -> None:
    settings, record = signer
    content = written(mail(), mail_settings(25, dkim=settings))
    assert verified(content, record)
    for line in (b"Reply-To: x@example.com", b"Cc: x@e.com", b"List-Unsubscribe: <https://e.com>"):
        assert not verified(line + b"\r\n" + content, record)


@pytest.fixture
def rsa() -> DkimSettings:
    key = SecretStr(_openssl("genrsa 1024"))
    return DkimSettings(domain="example.org", selector="s1", key_file=key)


def _broken(*_: object, **__: object) -> bytes:
    raise ValueError("the key is SECRET")


def test_a_mail_that_cannot_be_signed_is_not_sent(
    sandbox: Sandbox, rsa: DkimSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("notify.providers.email.dkim._signing_function", lambda key: _broken)
    provider = build_provider(mail_settings(sandbox.smtp_port, dkim=rsa))
    error = failure(provider, mail())
    assert kind(error) == (PermanentFailure, Reason.INTERNAL_ERROR)
    assert "SECRET" not in str(error)
    assert error.__cause__ is None
    assert sandbox.received() == []


def test_a_key_that_cannot_sign_is_noticed_before_anything_is_sent(
    rsa: DkimSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("notify.providers.email.dkim.load_pem_private_key", _broken)
    with pytest.raises(ConfigError, match="provider relay: dkim: the key cannot sign") as caught:
        build_provider(mail_settings(25, dkim=rsa))
    assert "SECRET" not in str(caught.value)


def test_keys_are_not_shown(rsa: DkimSettings, tmp_path: Path) -> None:
    text = rsa.key_file.get_secret_value().splitlines()[1]
    assert text not in repr(mail_settings(25, dkim=rsa))
    assert text not in repr(rsa.key)
