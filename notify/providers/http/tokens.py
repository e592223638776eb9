"""Access tokens that expire: fetched on first use, shared by all sends, renewed early.

HTTP providers get theirs from the endpoint in their profile, or sign a JWT. Mail providers get
theirs from an OAuth 2 endpoint, a command or a file.
"""

import re
import subprocess
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Final
from urllib.parse import urlencode

from notify.config import profiles
from notify.config.profiles import ResponseSpec
from notify.config.providers import OAuth2Settings
from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.core.text.untrusted_json import read_json
from notify.providers.failures import login_failure
from notify.providers.http.answers import classify, find, read_body
from notify.providers.http.client import HttpClient, Request
from notify.providers.http.placeholders import add_query, encode_body, fill_pairs, fill_url
from notify.runtime.loop import Lock

# A token must fit into a URL, a header and JSON, and be long enough to be redacted.
_TOKEN: Final = re.compile(r"[!-~]{3,8192}")
# Only words and short numbers count as error codes, so that a token is never quoted as one.
_CODE: Final = re.compile(r"-?[0-9]{1,10}|[A-Za-z_]{1,32}")
_RENEWAL_MARGIN: Final = 60.0
_MIN_LIFETIME: Final = 1.0
_MAX_LIFETIME: Final = 366 * 86400.0


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Token:
    """A token, and when to renew it (monotonic).

    Tokens compare by identity, because some servers issue the same text again.
    """

    text: str = field(repr=False)
    renew_at: float
    issued_at: float = 0.0

    @classmethod
    def good_for(cls, text: str, seconds: float, since: float) -> "Token":
        """Returns a token that is renewed early by a tenth of its lifetime, at most by a minute.

        Raises ``TemporaryFailure`` if the text cannot be a token.
        """
        if not _TOKEN.fullmatch(text):
            raise login_failure(Reason.PROVIDER_ERROR, "no token: the value is not a valid token")
        seconds = min(max(seconds, _MIN_LIFETIME), _MAX_LIFETIME)
        renew_at = since + seconds - min(_RENEWAL_MARGIN, seconds / 10)
        return cls(text=text, renew_at=renew_at, issued_at=since)


class TokenCache:
    """Holds one token for all sends. One of them fetches it while the others wait."""

    def __init__(self, fetch: Callable[[float], Token], *, min_age: float | None = None) -> None:
        """``fetch`` takes a timeout in seconds, and may raise ``TemporaryFailure``.

        A token that is younger than ``min_age`` seconds is kept even if it was refused.
        """
        self._min_age = min_age
        self._fetch = fetch
        self._lock = Lock()
        self._token: Token | None = None
        # The failure of the last fetch, unless that only ran out of time.
        self._failure: TemporaryFailure | None = None
        self._fetches = 0

    def get(self, ends: float, refused: Token | None = None) -> Token:
        """Returns a valid token other than ``refused``. Raises ``TemporaryFailure``.

        ``ends`` is the deadline of the attempt (monotonic).
        """
        if refused and self._min_age and monotonic() < refused.issued_at + self._min_age:
            refused = None
        fetches = self._fetches
        token = self._cached(refused)
        if token is not None:
            return token
        if not self._lock.acquire(timeout=max(ends - monotonic(), 0.0)):
            problem = "no token: waited for another fetch"
            raise login_failure(Reason.CONNECTION_FAILED, problem)
        try:
            token = self._cached(refused)
            if token is None and self._fetches != fetches and self._failure is not None:
                # The fetch that this send waited for has failed, and another would fail too.
                raise _copy(self._failure)
            return token or self._renew(ends)
        finally:
            self._lock.release()

    def _cached(self, refused: Token | None) -> Token | None:
        token = self._token
        valid = token is not None and token is not refused and monotonic() < token.renew_at
        return token if valid else None

    def _renew(self, ends: float) -> Token:
        self._token = self._failure = None
        try:
            self._token = self._fetch(ends - monotonic())
            return self._token
        except TemporaryFailure as error:
            # A timeout is not shared: a send with more time left tries again.
            self._failure = _copy(error) if monotonic() < ends else None
            raise
        finally:
            self._fetches += 1


def _copy(failure: TemporaryFailure) -> TemporaryFailure:
    """Copies a failure for another send, because the code that catches it may modify it."""
    return login_failure(
        failure.reason, failure.detail, code=failure.code, retry_after=failure.retry_after
    )


def profile_tokens(
    spec: profiles.TokenSpec,
    given: Mapping[str, str],
    client: HttpClient,
    clock: Callable[[], float],
    divert: Callable[[Request], Request] | None = None,
) -> TokenCache:
    """Returns the tokens that a profile describes, for a provider's values and secrets.

    ``divert`` may readdress the request for a token. Raises ``ValueError`` for an unusable key.
    """
    signer = None
    if spec.jwt is not None:
        # The import is lazy, so that other workers do not load the cryptography.
        from notify.providers.http.signing_keys import JwtSigner

        try:
            signer = JwtSigner(spec.jwt, given)
        except ValueError as error:
            raise ValueError(f"secrets.{spec.jwt.key}_file: {error}") from None

    def fetch(deadline: float) -> Token:
        values = {**given, profiles.JWT: signer.sign(clock())} if signer else given
        if not spec.url:
            return Token.good_for(values[profiles.JWT], spec.lifetime, since=monotonic())
        content_type, body = encode_body(values, content=spec.content, form=spec.form)
        request = Request(
            method=spec.method,
            url=add_query(fill_url(spec.url, values), fill_pairs(spec.query, values)),
            headers={"Content-Type": content_type} if body else {},
            body=body,
        )
        request = divert(request) if divert else request
        return fetch_token(client, request, spec, values.values(), deadline)

    return TokenCache(fetch, min_age=spec.min_age)


def fetch_token(
    client: HttpClient,
    request: Request,
    settings: profiles.TokenSpec,
    secrets: Collection[str],
    deadline: float,
) -> Token:
    """Sends the request for a token, and reads the response as ``settings`` describe it.

    Every failure is a ``TemporaryFailure``, because the message itself has not been sent. The
    response is meant to contain a secret, so a failure quotes only its code, and no code that is
    among ``secrets``.
    """
    started = monotonic()
    try:
        response = client.send(request, deadline)
    except DeliveryFailure as error:
        # The reasons of an unknown outcome would say that the message may have arrived.
        unknown = isinstance(error, UnknownOutcome)
        reason = Reason.CONNECTION_FAILED if unknown else error.reason
        raise login_failure(reason, f"no token: {error.detail}") from None
    answers = ResponseSpec(code=settings.code, success=settings.success)
    failure = classify(
        response,
        answers,
        read_body(response, answers),
        datetime.now(UTC),
        may_quote=lambda code: bool(_CODE.fullmatch(code)) and code not in secrets,
    )
    if failure is not None:
        reason = failure.reason
        if isinstance(failure, PermanentFailure):
            reason = Reason.PROVIDER_DENIED
        elif isinstance(failure, UnknownOutcome):
            reason = Reason.PROVIDER_ERROR
        detail = f"no token: {settings.means.get(failure.code, failure.detail)}"
        wait = failure.retry_after
        raise login_failure(reason, detail, code=failure.code, retry_after=wait)
    try:
        value = read_json(response.body if response.whole else b"")
    except ValueError:
        value = None
    text = find(value, settings.field)
    if not isinstance(text, str) or not _TOKEN.fullmatch(text):
        status = str(response.status)
        problem = f"no token: HTTP {status} with an answer that has none"
        raise login_failure(Reason.PROVIDER_ERROR, problem, code=status)

    lifetime = find(value, settings.expires_field) if settings.expires_field else None
    if isinstance(lifetime, str) and re.fullmatch("[0-9]{1,10}", lifetime):
        lifetime = int(lifetime)
    # NaN differs from itself; ``math.isnan`` would overflow on a huge integer.
    if isinstance(lifetime, bool) or not isinstance(lifetime, int | float) or lifetime != lifetime:
        lifetime = settings.lifetime
    return Token.good_for(text, lifetime, since=started)


def access_tokens(settings: OAuth2Settings) -> TokenCache:
    """Returns the tokens that a mail server accepts instead of a password (XOAUTH2)."""
    if settings.command is not None:
        return TokenCache(partial(_from_command, settings.command, settings.lifetime))
    if isinstance(settings.token_file, Path):
        return TokenCache(partial(_from_file, settings.token_file, settings.lifetime))
    if settings.token_file is not None:
        text = settings.token_file.get_secret_value().strip()
        return TokenCache(lambda _: Token.good_for(text, settings.lifetime, since=monotonic()))
    # The client credentials grant: RFC 6749, section 4.4.
    secret = settings.client_secret_file
    fields = {
        "client_id": settings.client_id,
        "client_secret": secret.get_secret_value() if secret else None,
        "scope": settings.scope,
    }
    form = {name: text for name, text in fields.items() if text is not None}
    endpoint = profiles.TokenSpec(
        url=settings.token_url or "", code=("error",), lifetime=settings.lifetime
    )
    request = Request(
        url=endpoint.url,
        headers={"Content-Type": "application/x-www-form-urlencoded"},
        body=urlencode({"grant_type": "client_credentials", **form}).encode(),
    )
    return TokenCache(partial(fetch_token, HttpClient(), request, endpoint, form.values()))


def _from_command(command: tuple[str, ...], lifetime: float, deadline: float) -> Token:
    """Runs a command that prints a token. Its error output may quote a secret, and is dropped."""
    started = monotonic()
    try:
        process = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=deadline, check=False
        )
    except subprocess.TimeoutExpired:
        problem = "no token: the command took too long"
        raise login_failure(Reason.CONNECTION_FAILED, problem) from None
    except OSError as error:
        problem = f"no token: the command cannot be run: {error.strerror}"
        raise login_failure(Reason.PROVIDER_DENIED, problem) from None
    if process.returncode != 0:
        problem = f"no token: the command ended with {process.returncode}"
        raise login_failure(Reason.PROVIDER_DENIED, problem)
    return Token.good_for(process.stdout.decode(errors="replace").strip(), lifetime, since=started)


def _from_file(path: Path, lifetime: float, deadline: float) -> Token:
    """Reads a token from a file that another program keeps fresh."""
    try:
        text = path.read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        problem = f"no token: its file cannot be read: {error.strerror}"
        raise login_failure(Reason.PROVIDER_DENIED, problem) from None
    return Token.good_for(text.strip(), lifetime, since=monotonic())
