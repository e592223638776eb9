"""x"""

import json
import re
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from time import monotonic
from typing import Any, Final
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from notify.config.profiles import OF_RECIPIENT, PLACEHOLDER, PLACEHOLDERS, TOKEN, Text
from notify.config.providers import HTTP, ProfileProvider
from notify.core.notification import Notification
from notify.core.outcomes import Outcome, PermanentFailure, Reason, Receipt, TemporaryFailure
from notify.core.segments import count
from notify.errors import ConfigError
from notify.providers.addresses import Guard
from notify.providers.answers import TokenRefused, judge, read_body
from notify.providers.http import HttpClient, Request, Response
from notify.providers.redaction import Private, excerpt, hide, names, private_to, url_credentials
from notify.providers.signatures import SIGNERS, Signing
from notify.providers.tokens import TokenCache, fetch_token

Filling = Mapping[str, Any]
# In place of a token, where a request is not to be sent.
NO_TOKEN: Final = "***"
_MISSING: Final = object()
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_UNSENDABLE: Final = re.compile(r"[\r\n\x00]|^\s|\s$")
_OF_TEXTS: Final = frozenset({"subject", "body", "text", "message"})
_SECRET_NAME: Final = re.compile(r"authorization|signature|secret|token|key$", re.IGNORECASE)


@dataclass(frozen=True, kw_only=True, slots=True)
class Reply:
    """What a provider answered to one request, and what that means for the notification."""

    outcome: Outcome
    response: Response = field(repr=False)
    private: Callable[[], Private] = field(repr=False)

    @property
    def excerpt(self) -> str:
        """The start of the answer, without anything that is not the provider's own."""
        return excerpt(self.response.body, self.private())


class HttpProvider:
    """One account at one provider. Used by many threads at once."""

    def __init__(self, settings: ProfileProvider, clock: Callable[[], float] = time.time) -> None:
        """Raises ``ConfigError`` where nothing could be sent with these settings."""
        self.name = settings.name
        self._to_recipient = settings.to_recipient
        self._answers = settings.all_answers
        self._composer = RequestComposer(settings, clock)
        self._secrets = tuple(_spellings(settings))
        # Without a guard, its URLs are the operator's own.
        guard = Guard(allow=settings.allow, ports=settings.ports, schemes=settings.schemes)
        self._client = HttpClient(
            guard=guard if settings.to_recipient else None,
            proxy=settings.proxy,
            certificates=settings.ca_file,
        )
        self._tokens: TokenCache | None = None
        if (endpoint := settings.profile.token) is not None:
            given = settings.given
            kind, body = encode_body(given, content=endpoint.content, form=endpoint.form)
            request = Request(
                method=endpoint.method,
                url=add_query(fill_url(endpoint.url, given), fill_pairs(endpoint.query, given)),
                headers={"Content-Type": kind} if body else {},
                body=body,
            )
            fetch = partial(fetch_token, self._client, request, endpoint, given.values())
            self._tokens = TokenCache(fetch)

    def send(self, notification: Notification, *, deadline: float) -> Receipt:
        """Make the request of the profile, once, and once more where only the token was refused.

        Raises ``DeliveryFailure``.
        """
        reply = self.ask(notification, deadline=deadline)
        if isinstance(reply.outcome, Receipt):
            return reply.outcome
        reply.outcome.answer = reply.excerpt
        raise reply.outcome

    def ask(self, notification: Notification, *, deadline: float) -> Reply:
        """As ``send``, with the answer. Raises ``DeliveryFailure`` where there is none."""
        ends = monotonic() + deadline
        # What cannot be sent at all needs no token.
        request = self._composer.compose(notification)
        if self._tokens is None:
            return self._ask(notification, request, ends)
        token = self._tokens.get(ends)
        request = self._composer.compose(notification, token.text)
        reply = self._ask(notification, request, ends, token.text)
        if isinstance(reply.outcome, TokenRefused):
            newer = self._tokens.get(ends, refused=token)
            request = self._composer.compose(notification, newer.text)
            reply = self._ask(notification, request, ends, newer.text, token.text)
        return reply

    def _ask(
        self, notification: Notification, request: Request, ends: float, *tokens: str
    ) -> Reply:
        """``tokens`` are the one that the request has, and older ones: the answer may have both."""
        left = ends - monotonic()
        if left <= 0:
            raise TemporaryFailure(Reason.CONNECTION_FAILED, "no time was left to send")
        response = self._client.send(request, left)
        parsed = read_body(response, self._answers)
        private = partial(self._private, notification, *tokens)
        failure = judge(
            response,
            self._answers,
            parsed,
            datetime.now(UTC),
            harmless=lambda code: excerpt(code.encode(), private()) == code,
        )
        outcome: Outcome
        if failure is None:
            code = str(response.status)
            outcome = Receipt(provider=self.name, provider_id=parsed.id, code=code)
        else:
            # Only the status says that a recipient itself wants nothing more.
            gone = failure.reason is Reason.ENDPOINT_GONE and response.status == 410
            failure.suppress |= gone and self._to_recipient
            outcome = failure
        return Reply(outcome=outcome, response=response, private=private)

    def _private(self, notification: Notification, *tokens: str) -> Private:
        """What must not be kept, or shown, of a request about this notification."""
        logins = map(self._composer.credentials, tokens or (NO_TOKEN,))
        return private_to(notification, (*self._secrets, *tokens, *logins))

    def preview(self, notification: Notification) -> str:
        """The request in HTTP's own form, without secrets and recipient; what is sent to a person
        stands in it. Raises ``PermanentFailure`` where it cannot be sent."""
        request = self._composer.compose(notification)
        self._client.check(request)
        secrets = self._private(notification, NO_TOKEN).secrets
        parts = urlsplit(request.url)
        place = hide(f"{parts.path}?{parts.query}" if parts.query else parts.path, secrets)
        if notification.channel == "webhook":
            # The URL of a robot is its password, and its query may be a signature.
            place = f"/{NO_TOKEN}"
        port = f":{parts.port}" if parts.port else ""
        lines = [f"{request.method} {parts.scheme}://{parts.hostname}{port}{place}"]
        for name, value in request.all_headers.items():
            secret = _SECRET_NAME.search(name) and name.lower() != "idempotency-key"
            lines.append(f"{name}: {NO_TOKEN if secret else hide(value, secrets)}")
        return "\n".join([*lines, "", hide(request.body.decode(errors="replace"), secrets)])


class RequestComposer:
    """Makes the requests of one provider. Used by many threads."""

    def __init__(self, settings: ProfileProvider, clock: Callable[[], float] = time.time) -> None:
        """``clock`` tells the seconds since 1970.

        Raises ``ConfigError`` where no notification could be sent with these values and secrets.
        """
        self._matches = settings.matches
        self._profile = settings.profile
        self._clock = clock
        self._given = settings.given
        self._used = settings.profile.placeholders()
        url = settings.url_file
        self._url = url.get_secret_value() if url else settings.profile.request.url
        self._keys = {name.partition(".")[2]: text for name, text in self._given.items()}
        # A mistake in the configuration is none of each notification.
        token = self._profile.token
        urls = [] if settings.to_recipient else [self._url]
        urls += [] if token is None else [token.url]
        problem = ""
        if not all(HTTP.match(fill_url(url, self._given)) for url in urls):
            problem = "the URL of its requests must start with http:// or https:// and a host"
        try:
            self._headers({**dict.fromkeys((*PLACEHOLDERS, TOKEN), "x"), **self._given})
        except PermanentFailure as failure:
            problem = failure.detail
        if problem:
            raise ConfigError([f"provider {settings.name}: {problem}"])

    def compose(self, notification: Notification, token: str = NO_TOKEN) -> Request:
        """The whole request, with its signature. Raises ``PermanentFailure``."""
        if self._matches and not any(each.holds(notification.recipient) for each in self._matches):
            # It would get what is meant for others: a signature, or a token.
            problem = "the recipient is not one of this provider's"
            raise PermanentFailure(Reason.ADDRESS_FORBIDDEN, problem)
        now, profile = self._clock(), self._profile
        request = profile.request
        filling = {**self._given, TOKEN: token, **self._fill(notification, now)}
        if request.data_as_is and notification.data is not None:
            kind, body = "application/json", encode_json(notification.data)
        else:
            kind, body = encode_body(
                filling, content=request.content, form=request.form, plain=request.plain
            )
        made = Request(
            method=request.method,
            url=add_query(fill_url(self._url, filling), fill_pairs(request.query, filling)),
            headers={**({"Content-Type": kind} if body else {}), **self._headers(filling)},
            body=body,
        )
        if request.signer is not None:
            signing = Signing(id=notification.id, now=now, keys=self._keys)
            made = SIGNERS[request.signer](made, signing)
        most = profile.text.max_request_bytes
        if most is not None and len(made.body) > most:
            problem = f"the request has {len(made.body)} bytes; {profile.name} takes {most}"
            raise PermanentFailure(Reason.INVALID, problem)
        return made

    def credentials(self, token: str) -> str:
        """What stands in the header Authorization after "Basic"; empty where nothing does."""
        pair = self._profile.request.basic
        return _basic(pair, {**self._given, TOKEN: token}) if pair else ""

    def _headers(self, filling: Filling) -> dict[str, str]:
        """Raises ``PermanentFailure`` where a text cannot be the value of a header."""
        request = self._profile.request
        headers = fill_pairs(request.headers, filling)
        bearer = fill_text(request.bearer, filling) if request.bearer else None
        if bearer is not None:
            headers["Authorization"] = bearer
        for name, text in headers.items():
            if _UNSENDABLE.search(text):
                raise PermanentFailure(Reason.INVALID, f"header {name}: cannot carry such a text")
        if bearer is not None:
            headers["Authorization"] = f"Bearer {bearer}"
        elif request.basic is not None:
            headers["Authorization"] = f"Basic {_basic(request.basic, filling)}"
        return headers

    def _fill(self, notification: Notification, now: float) -> dict[str, Any]:
        """What the placeholders stand for that are about the notification, or the time."""
        profile, request = self._profile, self._profile.request
        priority: Any = notification.priority
        found = {
            "id": notification.id,
            "recipient": notification.recipient,
            "digits": notification.recipient.removeprefix("+"),
            "html": notification.html,
            "data": notification.data,
            "priority": profile.priorities.get(priority, priority),
            "timestamp": str(int(now)),
            "timestamp_ms": str(int(now * 1000)),
        }
        if notification.expires_at is not None:
            left = notification.expires_at.timestamp() - now
            seconds = int(max(request.min_validity, min(left, request.max_validity)))
            found |= {"validity": seconds, "validity_ms": seconds * 1000}
        if self._used & _OF_TEXTS:
            found |= self._texts(notification)
        if "encoding" in self._used:
            encoding = count(notification.body or "").encoding
            found["encoding"] = profile.encodings.get(encoding, encoding)
        if any(name.startswith(OF_RECIPIENT) for name in self._used):
            pairs = parse_qsl(urlsplit(notification.recipient).query)
            found |= {f"{OF_RECIPIENT}{name}": text for name, text in pairs}
        return found

    def _texts(self, notification: Notification) -> dict[str, str | None]:
        """Subject, body, both together, and what there is without the subject."""
        rules = self._profile.text
        table = str.maketrans(rules.escapes)
        subject, body = (
            None if text is None else text.translate(table)
            for text in (notification.subject, notification.body)
        )
        data = as_text(notification.data).translate(table)
        text = "\n".join(part for part in (subject, body) if part) or data
        found = {"subject": subject, "body": body, "text": text, "message": body or data or subject}
        as_is = self._profile.request.data_as_is and notification.data is not None
        if as_is or _fits(text, rules):
            return found
        if rules.truncate:
            return {name: each and _cut(each, rules) for name, each in found.items()}
        size, most, unit = len(text), rules.max_characters, "characters"
        if most is None or size <= most:
            size, most, unit = len(text.encode()), rules.max_bytes, "bytes"
        problem = f"the text has {size} {unit}; {self._profile.name} takes {most}"
        raise PermanentFailure(Reason.INVALID, problem)


def _fits(text: str, rules: Text) -> bool:
    characters, size = rules.max_characters, rules.max_bytes
    return (characters is None or len(text) <= characters) and (
        size is None or len(text.encode()) <= size
    )


def _cut(text: str, rules: Text) -> str:
    """The text, and three dots in place of its end where it is too long."""
    if _fits(text, rules):
        return text
    text = text[: (rules.max_characters or len(text)) - 1]
    most = (rules.max_bytes or len(text.encode()) + 3) - len("…".encode())
    return text.encode()[: max(most, 0)].decode(errors="ignore") + "…"


def _basic(pair: tuple[str, str], filling: Filling) -> str:
    login = ":".join(fill_text(part, filling) or "" for part in pair)
    return b64encode(login.encode()).decode()


def _spellings(settings: ProfileProvider) -> Iterator[str]:
    """What opens the provider, in the forms in which it is used and quoted."""
    yield from url_credentials(settings.proxy or "")
    if settings.url_file is not None:
        yield from names(settings.url_file.get_secret_value())
    for name, text in settings.given.items():
        if name.startswith("secret."):
            yield from (text, text.removeprefix("whsec_"))
            yield from names(text) if "://" in text else ()
        elif "://" in text:
            yield from url_credentials(text)


# Filling in placeholders.


def encode_body(
    filling: Filling,
    *,
    content: Any = None,
    form: Mapping[str, Any] | None = None,
    plain: str | None = None,
) -> tuple[str, bytes]:
    """The Content-Type of a body, and its bytes; there is one of the three, or no body."""
    if form is not None:
        return "application/x-www-form-urlencoded", urlencode(fill_pairs(form, filling)).encode()
    if plain is not None:
        return "text/plain; charset=utf-8", (fill_text(plain, filling) or "").encode()
    if content is None:
        return "", b""
    filled = fill_json(content, filling)
    return "application/json", encode_json(None if filled is _MISSING else filled)


def fill_text(
    template: str, filling: Filling, encode: Callable[[str], str] = lambda text: text
) -> str | None:
    """The text, with what is filled in encoded; None if it only stands for what is missing."""
    whole = PLACEHOLDER.fullmatch(template)
    if whole and filling.get(whole[1]) is None:
        return None
    return PLACEHOLDER.sub(lambda found: encode(as_text(filling.get(found[1]))), template)


def fill_json(template: Any, filling: Filling) -> Any:
    """The value; a text that is only a placeholder becomes what it stands for, of any type."""
    if isinstance(template, str):
        whole = PLACEHOLDER.fullmatch(template)
        value = filling.get(whole[1]) if whole else fill_text(template, filling)
        return _MISSING if value is None else value
    if isinstance(template, dict):
        pairs = ((fill_text(n, filling) or n, fill_json(i, filling)) for n, i in template.items())
        return {name: item for name, item in pairs if item is not _MISSING}
    if isinstance(template, list):
        items = (fill_json(item, filling) for item in template)
        return [item for item in items if item is not _MISSING]
    return template


def fill_pairs(template: Mapping[str, Any], filling: Filling) -> dict[str, str]:
    """Names and texts that are encoded later, all together; what is no text is JSON."""
    filled = {
        name: fill_text(item, filling)
        if isinstance(item, str)
        else as_text(fill_json(item, filling))
        for name, item in template.items()
    }
    return {name: text for name, text in filled.items() if text is not None}


def fill_url(template: str, filling: Filling) -> str:
    """A URL. A placeholder it begins with is a URL itself; others are parts of its path.

    Raises ``PermanentFailure`` where a text would lead to another path.
    """

    def segment(text: str) -> str:
        if text in (".", ".."):
            raise PermanentFailure(Reason.INVALID, "the URL cannot carry such a text")
        return quote(text, safe=":")

    start = PLACEHOLDER.match(template)
    base = as_text(filling.get(start[1])) if start else ""
    return base + (fill_text(template[start.end() if start else 0 :], filling, segment) or "")


def add_query(url: str, pairs: Mapping[str, str]) -> str:
    """The URL with further pairs; what it has already stays as it is."""
    if not pairs:
        return url
    joint = "?" if "?" not in url else "" if url.endswith(("?", "&")) else "&"
    return f"{url}{joint}{urlencode(pairs, quote_via=quote, safe='')}"


def as_text(value: Any) -> str:
    """A text as it is, and JSON of all else; nothing for None."""
    if value is None:
        return ""
    return value if isinstance(value, str) else encode_json(value).decode()


def encode_json(value: Any) -> bytes:
    """The bytes in which we send a JSON value."""
    return _ENCODER.encode(value).encode()
