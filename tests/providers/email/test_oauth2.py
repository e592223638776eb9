"""Logging in to a mail server with a token (XOAUTH2), wherever that comes from."""

import json
import sys
from base64 import b64encode
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

import pytest
from pydantic import SecretStr

from notify.core.outcomes import Reason, TemporaryFailure
from notify.providers import build_provider
from tests.support.configs import EMAIL, problems
from tests.support.providers.contracts import answer_of
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import Peer, read_request
from tests.support.providers.values import failure, kind, mail, mail_settings

SECRET = "cl1ent-s3cret"
XOAUTH2: dict[str, Any] = {"EHLO": b"250-peer\r\n250 AUTH LOGIN XOAUTH2\r\n"}
WRONG = b"334 " + b64encode(b'{"status":"401","schemes":"bearer"}') + b"\r\n"
DENIED = (TemporaryFailure, Reason.PROVIDER_DENIED)


def settings(port: int, **oauth2: Any) -> Any:
    return mail_settings(port, username="ops@example.com", oauth2=oauth2)


def login(token: str) -> bytes:
    text = f"user=ops@example.com\x01auth=Bearer {token}\x01\x01"
    return b"AUTH XOAUTH2 " + b64encode(text.encode()) + b"\r\n"


def printing(tmp_path: Path) -> tuple[str, ...]:
    """A command whose tokens have numbers."""
    log = tmp_path / "asked"
    code = f"p = open({str(log)!r}, 'a+'); p.write('x'); print(f't0ken-{{p.tell()}}')"
    return (sys.executable, "-c", code)


def test_a_token_from_a_command_is_kept_and_replaced_when_it_is_refused(tmp_path: Path) -> None:
    heard: list[bytes] = []

    def answer(_: Any) -> bytes:
        return WRONG if heard[-1] == login("t0ken-1") else b"235 welcome\r\n"

    refusal = {"": b"535 5.7.3 Authentication unsuccessful\r\n"}
    with Peer(mail_server(XOAUTH2 | {"AUTH": answer} | refusal, heard=heard)) as peer:
        provider = build_provider(settings(peer.port, command=printing(tmp_path)))
        provider.send(mail(), deadline=20)
        assert [line for line in heard if line[:4] == b"AUTH"] == [
            login("t0ken-1"),
            login("t0ken-2"),
        ]
        provider.send(mail(), deadline=20)
    assert (tmp_path / "asked").read_text() == "xx"


def test_a_token_from_a_file_that_somebody_else_keeps(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("t0ken-file\n")
    heard: list[bytes] = []
    with Peer(mail_server(XOAUTH2, heard=heard)) as peer:
        provider = build_provider(settings(peer.port, token_file=tmp_path / "token"))
        provider.send(mail(), deadline=5)
    assert login("t0ken-file") in heard


def from_server(port: int, url: str) -> Any:
    return settings(
        port,
        token_url=url,
        client_id="app-7",
        client_secret_file=SecretStr(SECRET),
        scope="https://outlook.office365.com/.default",
    )


def test_a_token_for_client_credentials() -> None:
    """https://learn.microsoft.com/en-us/entra/identity-platform/v2-oauth2-client-creds-grant-flow"""
    asked: list[bytes] = []
    heard: list[bytes] = []
    token = {"token_type": "Bearer", "expires_in": 3599, "access_token": "eyJ0-271828"}

    def serve(connection: Any) -> None:
        while request := read_request(connection):
            asked.append(request)
            connection.sendall(answer_of({"body": json.dumps(token)}))

    with Peer(serve) as issuer, Peer(mail_server(XOAUTH2, heard=heard)) as peer:
        provider = build_provider(from_server(peer.port, issuer.url))
        for _ in range(2):
            provider.send(mail(), deadline=5)
    (request,) = asked
    assert parse_qs(request.partition(b"\r\n\r\n")[2].decode()) == {
        "grant_type": ["client_credentials"],
        "client_id": ["app-7"],
        "client_secret": [SECRET],
        "scope": ["https://outlook.office365.com/.default"],
    }
    assert login("eyJ0-271828") in heard


def test_no_token_is_a_failure_for_a_time_and_tells_no_secret(tmp_path: Path) -> None:
    refusal = {"error": "invalid_client", "error_description": f"no {SECRET}"}
    answer = answer_of({"status": 401, "body": json.dumps(refusal)})

    def serve(connection: Any) -> None:
        read_request(connection)
        connection.sendall(answer)

    with Peer(serve) as issuer, Peer(mail_server(XOAUTH2)) as peer:
        failing = (sys.executable, "-c", f"raise SystemExit({SECRET!r})")
        cases = [
            (from_server(peer.port, issuer.url), "no token: HTTP 401"),
            (settings(peer.port, command=failing), "no token: the command ended with 1"),
            (settings(peer.port, command=("/no/such",)), "no token: the command cannot be run"),
            (settings(peer.port, token_file=tmp_path / "no"), "no token: its file cannot be read"),
        ]
        for each, detail in cases:
            error = failure(build_provider(each), mail(), deadline=20)
            assert kind(error) == DENIED, detail
            assert error.detail.startswith(detail)
            assert SECRET not in f"{error!r} {error.detail} {error.answer} {each!r}"


def test_a_server_that_takes_no_token(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("t0ken")
    with Peer(mail_server({"EHLO": b"250-peer\r\n250 AUTH PLAIN LOGIN\r\n"})) as peer:
        error = failure(build_provider(settings(peer.port, token_file=tmp_path / "token")), mail())
    assert kind(error) == DENIED


def test_the_token_and_what_it_was_sent_in_are_not_kept_of_a_reply(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("t0ken-271828")
    sent = login("t0ken-271828").split()[2].decode()
    reply = f"535 5.7.3 no t0ken-271828 in {sent}\r\n".encode()
    with Peer(mail_server(XOAUTH2 | {"AUTH": reply})) as peer:
        error = failure(build_provider(settings(peer.port, token_file=tmp_path / "token")), mail())
    assert kind(error) == DENIED
    assert error.answer.rstrip("=") == "5.7.3 no *** in ***"


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("username = 'a'\noauth2 = {}", "oauth2: needs one of command, token_file and token_url"),
        (
            "oauth2.command = ['a']",
            "username and password_file go together",
        ),
        (
            "username = 'a'\noauth2 = { command = ['a'], scope = 'b' }",
            "oauth2: client_id, ",
        ),
        ("username = 'a'\noauth2.token_url = 'https://a.b/'", "oauth2: token_url needs client_id"),
    ],
)
def test_what_can_be_wrong(tmp_path: Path, text: str, line: str) -> None:
    mails = f"{EMAIL}{text}\n"
    (found,) = problems(tmp_path, {"channels/email.toml": mails})
    assert line in found
