"""Signs emails with DKIM, and verifies them."""

import subprocess
from base64 import b64decode, b64encode

import dkim
import pytest
from pydantic import SecretStr

from notify.config import DkimSettings


def _openssl(command: str, given: str = "") -> str:
    return subprocess.run(
        ["openssl", *command.split()], input=given, capture_output=True, text=True, check=True
    ).stdout


def _public(key: str, kind: str) -> bytes:
    """What stands in the DNS."""
    pem = _openssl("pkey -pubout", key)
    der = b64decode("".join(pem.splitlines()[1:-1]))
    shown = der if kind == "rsa" else der[-32:]
    return f"v=DKIM1; k={kind}; p={b64encode(shown).decode()}".encode()


@pytest.fixture(scope="module", params=["rsa", "ed25519"])
def signer(request: pytest.FixtureRequest) -> tuple[DkimSettings, bytes]:
    """Settings, and the record that belongs to them."""
    make = {"rsa": "genrsa 1024", "ed25519": "genpkey -algorithm ed25519"}[request.param]
    key = _openssl(make)
    settings = DkimSettings(domain="example.org", selector="s1", key_file=SecretStr(key))
    return settings, _public(key, request.param)


def verified(content: bytes, record: bytes) -> bool:
    asked: list[bytes] = []

    def answer(name: bytes, timeout: int = 5) -> bytes:
        asked.append(name)
        return record

    found = dkim.verify(content, dnsfunc=answer)
    assert set(asked) <= {b"s1._domainkey.example.org."}
    return bool(found)
