"""What a request to /v1 must pass before its handler: the key, its scope, then its input."""

import asyncio
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from typing import Annotated, Any, Final

from fastapi import Request, Response, Security
from fastapi.routing import APIRoute
from fastapi.security import HTTPBearer
from starlette.requests import HTTPConnection

from notify.config import Settings
from notify.config.api_keys import ApiKey, KeyScope, find_key
from notify.web.api.bodies import BodyLimits, read_body
from notify.web.api.body_limits import limits_for
from notify.web.api.fastapi_internals import body_model, dependencies_of
from notify.web.api.headers import header
from notify.web.api.problems import ProblemError
from notify.web.api.stray_parameters import StrayParameters

BODY_PROBLEMS: Final = ("malformed", "too-large", "unsupported-encoding")
Responder = Callable[[Any, Request], Coroutine[Any, Any, Response]]


class CheckedRoute(APIRoute):
    """A route that checks who is calling, and accepts only JSON within its limits.

    FastAPI parses a body before it calls dependencies. This class authorizes the request first, so
    the body of a caller without permission is never read.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        check, respond = self.checker(), self.responder()
        model, strays = body_model(self), StrayParameters(self)
        # The limits change only with the settings, which a reload replaces.
        known: tuple[Settings, BodyLimits] | None = None

        async def check_and_respond(request: Request) -> Response:
            nonlocal known
            check(request)
            body = None
            if model:
                settings = request.app.state.services.settings
                if known is None or known[0] is not settings:
                    known = settings, limits_for(model, settings)
                body = await read_body(request, model, known[1])
            if body is None or request.scope["query_string"]:
                await strays.check(request, body)
            response = await respond(body, request)
            if isinstance(request.auth, ApiKey) and request.auth.test:
                response.headers["Notify-Test-Key"] = "true"
            return response

        return check_and_respond

    def checker(self) -> Callable[[Request], None]:
        """Returns what checks a request, and sets its ``auth`` or raises ``ProblemError``."""
        raise NotImplementedError

    def responder(self) -> Responder:
        """Returns what answers an authorized request, given its validated body or None."""
        handle = super().get_route_handler()
        return lambda body, request: handle(
            request if body is None else _ValidatedRequest(request, body)
        )


class KeyedRoute(CheckedRoute):
    """A route that needs an API key with a scope."""

    def checker(self) -> Callable[[Request], None]:
        scopes = self._scopes()

        def check_key(request: Request) -> None:
            request.scope["auth"] = key = authenticate(request)
            require_scope(key, *scopes)
            self.authorize(request)

        return check_key

    def authorize(self, request: Request) -> None:
        """A hook for further checks before the body is read. They raise ``ProblemError``."""

    def _scopes(self) -> tuple[KeyScope, ...]:
        """Returns the scopes that the route declares, by a dependency or in ``openapi_extra``."""
        for dependency in dependencies_of(self):
            if isinstance(dependency, KeyWithScope):
                return dependency.scopes
        if not self.openapi_extra or "security" not in self.openapi_extra:
            raise TypeError(f"the route {self.name} declares no scope")
        return tuple(self.openapi_extra["security"][0]["ApiKey"])


class DirectRoute(KeyedRoute):
    """Calls ``async def endpoint(body, request, **path) -> Response`` without FastAPI in between.

    Resolving parameters and validating the response would take an eighth of the CPU time. So the
    endpoint checks the parameters of its path itself.
    """

    def responder(self) -> Responder:
        return lambda body, request: self.endpoint(body, request, **request.path_params)


class _ValidatedRequest(Request):
    """Hands FastAPI a body that is already validated. It passes a model's instance on as it is."""

    def __init__(self, request: Request, body: Any) -> None:
        super().__init__(request.scope, request.receive)
        self._validated = body

    async def body(self) -> bytes:
        """FastAPI calls ``json`` only if this is not empty."""
        return b"{}"

    async def json(self) -> Any:
        return self._validated


def authenticate(request: Request) -> ApiKey:
    scheme, _, token = (header(request, b"authorization") or "").partition(" ")
    if scheme.lower() != "bearer":
        raise ProblemError("no-key", "The request has no API key")
    services, token = request.app.state.services, token.strip()
    key = find_key(services.settings.api_keys, token)
    if key is None:
        raise ProblemError("no-key", "The API key is invalid or was revoked")
    if key.expired(datetime.now(UTC)):
        raise ProblemError("no-key", f"The key expired at {key.expires}")
    if services.key_uses.is_due(id := token.split("_")[2]):  # notify_live_ID_SECRET
        # The request does not wait for Redis, which may be down.
        asyncio.get_running_loop().run_in_executor(None, services.key_uses.write, id, key.name)
    return key


class KeyWithScope(HTTPBearer):
    """A dependency for a ``KeyedRoute``: the request's key, which needs one of the scopes."""

    def __init__(self, *scopes: KeyScope) -> None:
        super().__init__(scheme_name="ApiKey", description="From `notify api-key create`.")
        self.scopes = scopes

    async def __call__(self, request: HTTPConnection) -> Any:
        return request.auth


def require_scope(key: ApiKey, *scopes: KeyScope) -> None:
    """Raises ``ProblemError`` unless the key has one of the scopes."""
    if set(scopes).isdisjoint(key.scopes):
        raise ProblemError("not-allowed", f"The key lacks the scope {' or '.join(scopes)}")


def key_with(*scopes: KeyScope) -> Any:
    """Declares that a route needs a key with one of these scopes."""
    return Security(KeyWithScope(*scopes), scopes=scopes)


SendKey = Annotated[ApiKey, key_with("send")]
ReadKey = Annotated[ApiKey, key_with("read")]
SuppressKey = Annotated[ApiKey, key_with("suppress")]
PeopleKey = Annotated[ApiKey, key_with("people")]
TenantsKey = Annotated[ApiKey, key_with("tenants")]
TopicsKey = Annotated[ApiKey, key_with("topics")]
AnyReaderKey = Annotated[ApiKey, key_with("send", "read", "people", "tenants")]
SendOrReadKey = Annotated[ApiKey, key_with("send", "read")]
