"""What a request to /v1 passes before its handler: the key, then the body, then the key's scope."""

import json
import re
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from typing import Annotated, Any, Final

from fastapi import Request, Response, Security
from fastapi.routing import APIRoute
from fastapi.security import HTTPBearer
from starlette.requests import ClientDisconnect, HTTPConnection

from notify.config.api_keys import ApiKey, Scope, find_key
from notify.core.message import TooDeep, read_json
from notify.web.api.problems import ProblemError

MAX_BODY: Final = 10_000_000
BODY_PROBLEMS: Final = ("malformed", "too-large", "unsupported-encoding")
_JSON_IN_UTF8: Final = re.compile(r'application/json\s*(;\s*(charset="?utf-?8"?)?)?', re.IGNORECASE)


class KeyedRoute(APIRoute):
    """A route that needs an API key, and takes nothing but JSON.

    FastAPI parses a body before it calls dependencies. Here a stranger's body is never read.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handle = super().get_route_handler()

        async def guarded(request: Request) -> Response:
            request = _JsonRequest(request.scope, request.receive)
            request.scope["auth"] = _authenticate(request)
            if self.body_field:
                await request.load()
            return await handle(request)

        return guarded


def _authenticate(request: Request) -> ApiKey:
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer":
        raise ProblemError("no-key", "The request has no key")
    key = find_key(request.app.state.services.settings.api_keys, token.strip())
    if key is None:
        raise ProblemError("no-key", "The key is wrong, or was revoked")
    if key.expired(datetime.now(UTC)):
        raise ProblemError("no-key", f"The key expired at {key.expires}")
    return key


class _JsonRequest(Request):
    """A request whose body is read within limits, and parsed as strictly as RFC 8259 says."""

    async def load(self) -> None:
        """Prepares what ``body`` and ``json`` return. Raises ``ProblemError``."""
        if self.headers.get("content-encoding", "identity").lower() != "identity":
            raise ProblemError("unsupported-encoding", "Content-Encoding is not supported")
        if not _JSON_IN_UTF8.fullmatch(self.headers.get("content-type", "")):
            raise ProblemError("unsupported-encoding", "Content-Type is not JSON in UTF-8")
        # FastAPI's max_body_size would answer in plain text.
        announced, body = int(self.headers.get("content-length", 0)), bytearray()
        try:
            async for chunk in self.stream():
                body += chunk
                if max(announced, len(body)) > MAX_BODY:
                    raise ProblemError("too-large", f"The body has more than {MAX_BODY} bytes")
            self._body = bytes(body)
            # ``int`` raises for NaN and Infinity, which Python would let pass.
            self._json = read_json(body.decode("utf-8-sig"), parse_constant=int)
        except ClientDisconnect:
            raise ProblemError("malformed", "The body is incomplete") from None
        except UnicodeDecodeError as error:
            raise ProblemError(
                "malformed", f"The body is not UTF-8 at byte {error.start}"
            ) from None
        except json.JSONDecodeError as error:
            raise ProblemError("malformed", f"The body is not JSON in UTF-8: {error}") from None
        except TooDeep as error:
            raise ProblemError("malformed", f"The body is {error}") from None
        except ValueError:
            raise ProblemError("malformed", "A number is NaN, infinite or too long") from None


class KeyWithScope(HTTPBearer):
    """A dependency for a ``KeyedRoute``: the request's key, if it has one of the scopes."""

    def __init__(self, *scopes: Scope) -> None:
        super().__init__(scheme_name="ApiKey", description="From `notify api-key create`.")
        self._scopes = scopes

    async def __call__(self, request: HTTPConnection) -> Any:
        require_scope(request.auth, *self._scopes)
        return request.auth


def require_scope(key: ApiKey, *scopes: Scope) -> None:
    """Raises ``ProblemError`` unless the key has one of the scopes."""
    if set(scopes).isdisjoint(key.scopes):
        raise ProblemError("not-allowed", f"The key lacks the scope {' or '.join(scopes)}")


def require_listed(field: str, value: str | None, allowed: tuple[str, ...] | None) -> None:
    """Raises ``ProblemError`` unless a key's list has the value. None allows every value."""
    if allowed is not None and value not in allowed:
        names = f"only {', '.join(allowed)}" if allowed else "none"
        raise ProblemError("not-allowed", f"{field}: the key may use {names}")


SendKey = Annotated[ApiKey, Security(KeyWithScope("send"), scopes=["send"])]
ReadKey = Annotated[ApiKey, Security(KeyWithScope("read"), scopes=["read"])]
SuppressKey = Annotated[ApiKey, Security(KeyWithScope("suppress"), scopes=["suppress"])]
SendOrReadKey = Annotated[ApiKey, Security(KeyWithScope("send", "read"))]
