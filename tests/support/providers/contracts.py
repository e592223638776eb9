"""Contract fixtures of the shipped profiles: a request byte for byte, and answers with verdicts."""

import json
import socket
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from pydantic import SecretStr

from notify.config.profiles import Profile, shipped
from notify.config.providers import ProfileProvider
from notify.core.notification import Notification
from notify.providers.http_provider import HttpProvider, RequestComposer
from tests.support.providers.peers import Peer, Serve, answering, read_request
from tests.support.providers.values import HERE, LOOPBACK

FOLDER: Final = Path(__file__).parents[2] / "providers/profiles/samples"
NAMES: Final = sorted(path.stem for path in FOLDER.glob("*.toml"))


@cache
def contract(name: str) -> dict[str, Any]:
    own = tomllib.loads((FOLDER / f"{name}.toml").read_text(encoding="utf-8"))
    return contract(own["like"]) | own if "like" in own else own


def cases(kind: str) -> list[Any]:
    """(profile, case) for every case of a kind in all files."""
    return [(name, case) for name in NAMES for case in contract(name)[kind]]


def case_id(value: Any) -> str:
    return value if isinstance(value, str) else str(value.get("code", value["status"]))


def settings_of(name: str, fixture: Mapping[str, Any], **changes: Any) -> ProfileProvider:
    values: dict[str, Any] = {
        "type": "profile",
        "name": f"our-{name}",
        "profile": name,
        "values": fixture.get("values", {}),
        "secrets": {f"{n}_file": SecretStr(s) for n, s in fixture.get("secrets", {}).items()},
    }
    if shipped(name).request.to_recipient:
        values["allow"] = LOOPBACK
    if "match" in fixture:
        values["match"] = [{"host": fixture["match"]}]
    return ProfileProvider(**values | changes)


def described(profile: str | Profile, **changes: Any) -> ProfileProvider:
    values: dict[str, Any] = {"type": "profile", "name": "ours", "profile": profile}
    return ProfileProvider(**values | changes)


def notification_of(fixture: Mapping[str, Any], **changes: Any) -> Notification:
    return Notification(**fixture["notification"] | changes)


def composer_of(name: str, **changes: Any) -> tuple[RequestComposer, Notification]:
    """As the fixture says, with its clock."""
    fixture = contract(name)
    settings = settings_of(name, fixture, **changes)
    return RequestComposer(settings, clock=lambda: fixture["now"]), notification_of(fixture)


@dataclass(frozen=True, kw_only=True)
class Local:
    """A provider whose requests go to a server of this machine."""

    provider: HttpProvider
    notification: Notification


def localised(name: str, url: str, clock: Callable[[], float] | None = None) -> Local:
    """The same, with its host replaced by that of ``url``."""
    fixture = contract(name)
    clock = clock or (lambda: fixture["now"])

    def here(text: str) -> str:
        return text if "://" not in text else _moved(text, url)

    values = {key: here(text) for key, text in fixture.get("values", {}).items()}
    changes: dict[str, Any] = {"values": values}
    if fixture["notification"]["channel"] == "webhook":
        changes["match"] = HERE
    notification = notification_of(fixture)
    moved = notification.evolve(recipient=here(notification.recipient))
    provider = HttpProvider(settings_of(name, fixture, **changes), clock=clock)
    return Local(provider=provider, notification=moved)


def _moved(text: str, url: str) -> str:
    to = urlsplit(url)
    return urlsplit(text)._replace(scheme=to.scheme, netloc=to.netloc).geturl()


def serving(name: str, case: Mapping[str, Any]) -> Peer:
    """A server that gives the answer of a case, and the token of its contract."""
    token = contract(name).get("token")
    answer = answer_of(case)
    # A response that names the recipient's new id causes a second request.
    serve = answering(answer, answer) if token is None else issuing(token, lambda request: answer)
    return Peer(serve)


def answer_of(case: Mapping[str, Any]) -> bytes:
    body: bytes = case["body"].encode()
    lines = [f"HTTP/1.1 {case.get('status', 200)} As Told", f"Content-Length: {len(body)}"]
    lines += [f"{name}: {value}" for name, value in case.get("headers", {}).items()]
    return "\r\n".join([*lines, "", ""]).encode() + body


def issuing(token: Mapping[str, Any], answer: Callable[[bytes], bytes]) -> Serve:
    """Answers requests for a token as the contract says, and all others with ``answer``."""

    def serve(connection: socket.socket) -> None:
        while request := read_request(connection):
            asked = request.startswith(token["request"].encode())
            connection.sendall(answer_of(token) if asked else answer(request))

    return serve


def token_of(name: str) -> tuple[str, ...]:
    """The token of a contract, if it has one."""
    fixture = contract(name)
    return (fixture["token"]["text"],) if "token" in fixture else ()


def said_in(case: Mapping[str, Any]) -> Any:
    try:
        return json.loads(case["body"])
    except ValueError:
        return case["body"]
