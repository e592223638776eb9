"""HTTP requests to the API, and when they are retried.

The libraries are imported at the first request. They take two thirds of the package's import time,
which a process that only verifies callbacks or writes to an outbox need not spend.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from notify_client.errors import InvalidRequest, NotifyError, Unavailable, from_problem
from notify_client.per_process import PerProcess
from notify_client.request import to_json

if TYPE_CHECKING:
    import requests
    import tenacity

_T = TypeVar("_T")


class Reply(NamedTuple):
    json: Any
    retry_after: float
    etag: str = ""
    changed_at: str = ""


class Transport:
    """Raises ``ValueError`` for a URL or key that cannot work."""

    has_test_key = False

    def __init__(self, url: str, key: str, *, timeout: float, retry_for: float) -> None:
        if not re.match(r"https?://[^/]", url):
            raise ValueError("The API's URL must begin with http:// or https://")
        # requests would quote a malformed key in its own error.
        if not re.fullmatch(r"[!-~]+", key):
            raise ValueError("Give the API key as an argument, or set NOTIFY_API_KEY")
        self._base = f"{url.rstrip('/').removesuffix('/v1')}/v1"
        self.timeout = timeout
        self.has_test_key = key.startswith("notify_test_")
        self._retry_for = retry_for

        def authorize(request: "requests.PreparedRequest") -> "requests.PreparedRequest":
            request.headers["Authorization"] = f"Bearer {key}"
            return request

        def open_session() -> "requests.Session":
            import requests.adapters

            size = self._connections or requests.adapters.DEFAULT_POOLSIZE
            session = requests.Session()
            # As a plain header, the key would be replaced by credentials from ~/.netrc.
            session.auth = authorize
            for scheme in ("http://", "https://"):
                session.mount(scheme, requests.adapters.HTTPAdapter(pool_maxsize=size))
            return session

        self._connections = 0
        self._session = PerProcess(open_session)

    def keep_connections(self, count: int) -> None:
        """Sets, before the first request, how many connections are reused.

        Beyond ten, ``requests`` would otherwise drop them and warn.
        """
        self._connections = count

    def retrying(self, call: Callable[[], _T]) -> _T:
        """Repeats a call that raises a retryable error, with exponential backoff and jitter."""
        import tenacity

        return tenacity.Retrying(
            retry=tenacity.retry_if_exception(_may_pass_soon),
            wait=_delay,
            stop=tenacity.stop_before_delay(self._retry_for),
            reraise=True,
        )(call)

    def call(
        self, method: str, path: str, content: Mapping[str, Any] | None = None, **query: Any
    ) -> Any:
        """Makes a request with this JSON body, retries it, and returns the response's JSON."""
        body = None if content is None else to_json(content).encode()
        return self.retrying(lambda: self.request(method, path, body=body, query=query)).json

    def items(self, path: str, name: str, **query: Any) -> Iterator[Any]:
        """Yields the items of the list ``name`` on all pages, which it fetches as needed."""
        return all_items(lambda page: self.call("GET", path, **query, **page), name)

    def request(
        self,
        method: str,
        path: str,
        *,
        body: bytes | None = None,
        query: Mapping[str, Any] | None = None,
        etag: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        """Makes one request. Raises the ``NotifyError`` for its problem.

        The reply has no JSON if the resource still has this ``etag``.
        """
        import requests

        headers = {**(headers or {}), **({"Content-Type": "application/json"} if body else {})}
        if etag:
            headers["If-None-Match"] = etag
        try:
            response = self._session.get().request(
                method,
                self._base + path,
                params=query,
                data=body,
                headers=headers,
                timeout=self.timeout,
                # A redirect would turn a POST into a GET.
                allow_redirects=False,
            )
        except requests.RequestException as error:
            raise Unavailable(f"Notify did not respond: {type(error).__name__}") from error
        except UnicodeEncodeError:
            raise InvalidRequest("A parameter has a character that cannot be encoded") from None
        return _read(response)

    def close(self) -> None:
        self._session.get().close()


def all_items(fetch: Callable[[dict[str, Any]], Any], name: str) -> Iterator[Any]:
    """Like ``Transport.items``. ``fetch`` gets the parameters that select a page."""
    page = fetch({})
    yield from page[name]
    while page["next"] is not None:
        page = fetch({"cursor": page["next"]})
        yield from page[name]


def _read(response: "requests.Response") -> Reply:
    status, header = response.status_code, response.headers.get("Retry-After", "")
    retry_after = float(header) if header.isdecimal() else 0.0
    changed_at = response.headers.get("Notify-Changed-At", "")
    if status in (204, 304):
        return Reply(None, retry_after, changed_at=changed_at)
    try:
        content = response.json()
    except ValueError:
        content = None
    if isinstance(content, dict):
        if {"type", "status", "detail"} <= content.keys():
            raise from_problem(content, retry_after)
        # A batch has a result for each notification, whatever its status.
        if status < 300 or "results" in content:
            return Reply(content, retry_after, response.headers.get("ETag", ""), changed_at)
    message = f"The response (HTTP {status}) is not from Notify; check the URL and the proxy"
    if status >= 500 or status in (408, 429):
        raise Unavailable(message, retry_after=retry_after, foreign=True)
    raise NotifyError(message, type="too-large" if status == 413 else None, foreign=True)


def _may_pass_soon(error: BaseException) -> bool:
    return isinstance(error, NotifyError) and error.retryable


def _delay(state: "tenacity.RetryCallState") -> float:
    import tenacity

    backoff = tenacity.wait_random_exponential(multiplier=0.25, max=5)
    error = state.outcome.exception() if state.outcome else None
    return backoff(state) + (error.retry_after if isinstance(error, NotifyError) else 0.0)
