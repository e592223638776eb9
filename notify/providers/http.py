"""One HTTP request over libcurl, and honestly what came of it.

What libcurl does by itself, and must not do here: it takes proxies from the environment, and it
repeats a request whose kept connection ends without an answer, although the server may have it.
"""

import codecs
import errno
import json
import os
import re
import socket
import ssl
import zlib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from threading import current_thread, local, main_thread
from time import monotonic
from typing import Any, Final
from urllib.parse import quote, urlsplit

import certifi
import idna
import pycurl

from notify.config.certificates import verification_reason
from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers.addresses import Forbidden, Guard

MAX_BODY: Final = 65536
# Of all heads together, with interim answers and trailers.
_MAX_HEAD: Final = 65536
_MAX_LINES: Final = 500
# Many servers close a connection that was idle for 5 seconds, and a request that crosses with the
# close may or may not have arrived. So we give up idle connections first.
MAX_IDLE: Final = 4
_KEPT_CONNECTIONS: Final = 4
# What is written at once is one record of TLS: of a part of one the server can read nothing, and so
# REQUEST_SIZE is 0 only if it has nothing.
_WRITTEN_AT_ONCE: Final = 16384
# CURLOPT_QUICK_EXIT, for which pycurl has no name: who closes a handle does not wait for the name
# lookups that were given up.
_QUICK_EXIT: Final = 322
# Fedora's, for a Python that was built elsewhere and looks for them elsewhere.
_FEDORA_CERTIFICATES: Final = "/etc/pki/tls/certs/ca-bundle.crt"
# As libcurl takes them: a header without a value ends in a semicolon.
_HEADER_LINE: Final = re.compile(
    r"[!-9;-~]+(?:;|: [^\s\x00\ud800-\udfff][^\r\n\x00\ud800-\udfff]*)"
)
# Verification results of OpenSSL, see x509_vfy.h. libcurl compares names itself, when OpenSSL has
# nothing to complain about (0), and before it takes that over (1).
_NO_RESULT: Final = (0, 1)
_HOSTNAME_MISMATCH: Final = 62
# The signs that have a meaning in URLs (RFC 3986), and what is encoded already.
_SENT_AS_IS: Final = "!#$%&'()*+,/:;=?@[]~"
_TLS_ERROR: Final = re.compile(r"::([a-z0-9 ]+)$")

_USUAL_HEADERS: Final = {
    "User-Agent": "notify/0.1",
    "Accept": "application/json, */*;q=0.1",
    "Accept-Encoding": "identity",
}
# The text encodings that servers name, and no other codec that Python has. Whatever is valid
# UTF-8 is not taken for one of the last kind, in which everything is valid.
_CHARSET: Final = re.compile(
    r"""charset \s*=\s* ["']? (?:
        (?P<gb> gb2312 | (?:x-)?gbk | gb-?18030 | cp936 )
        | (?P<wide> big5(?:-hkscs)? | euc-(?:jp|kr) | shift[-_]jis | iso-2022-(?:jp|kr) )
        | (?P<narrow> iso-8859-[0-9]{1,2} | windows-125[0-8] | koi8-[ru] )
    ) (?![\w.:-])""",
    re.IGNORECASE | re.VERBOSE,
)
# What only stands in a text of ASCII that is none: UTF-16 and 32, ISO 2022.
_NOT_ASCII: Final = re.compile(rb"[\x00\x1b]")


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """``method`` is GET, POST or PUT. ``Host`` and the length of the body are added."""

    method: str = "POST"
    url: str = field(repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    body: bytes = field(default=b"", repr=False)

    @property
    def all_headers(self) -> dict[str, str]:
        """The default headers, overridden by those of this request."""
        own = {name.lower() for name in self.headers}
        defaults = {name: text for name, text in _USUAL_HEADERS.items() if name.lower() not in own}
        return {**defaults, **self.headers}


@dataclass(frozen=True, kw_only=True, slots=True)
class Response:
    """``headers`` have their names in lower case, and lists with commas where they are repeated.

    ``whole`` is whether all of the body came, and was not too long.
    """

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    whole: bool = False


class HttpClient:
    """Sends requests from any number of threads; each thread keeps a few connections.

    Follows no redirects, keeps no cookies, and takes nothing from the environment.
    """

    def __init__(
        self,
        *,
        guard: Guard | None = None,
        proxy: str | None = None,
        certificates: str | None = None,
    ) -> None:
        """``certificates`` (PEM) are trusted instead of what this machine trusts.

        Without a guard, requests may go anywhere: their URLs are the operator's own.
        """
        self._guard = guard
        self._options: dict[int, Any] = {
            # Signals would hit other threads.
            pycurl.NOSIGNAL: 1,
            _QUICK_EXIT: 1,
            pycurl.PROTOCOLS: pycurl.PROTO_HTTP | pycurl.PROTO_HTTPS,
            pycurl.HTTP_VERSION: pycurl.CURL_HTTP_VERSION_1_1,
            pycurl.PROXY: proxy or "",
            pycurl.NOPROXY: "",
            pycurl.MAXAGE_CONN: MAX_IDLE,
            pycurl.MAXCONNECTS: _KEPT_CONNECTIONS,
            pycurl.DNS_CACHE_TIMEOUT: 0,
            pycurl.UPLOAD_BUFFERSIZE: _WRITTEN_AT_ONCE,
            pycurl.SSLVERSION: pycurl.SSLVERSION_TLSv1_2,
            pycurl.SSL_OPTIONS: pycurl.SSLOPT_NO_PARTIALCHAIN,
        }
        if proxy is not None and urlsplit(proxy).port is None:
            self._options[pycurl.PROXYPORT] = 80
        if certificates is not None:
            self._options[pycurl.CAINFO_BLOB] = certificates.encode()
        else:
            self._options |= _trusted_by_this_machine()
        self._proxied = proxy is not None
        self._local = local()

    def check(self, request: Request) -> None:
        """Raises ``PermanentFailure`` where the request cannot be sent, or must not.

        Which addresses its host has is only known, and checked, when it is connected to.
        """
        self._encode(request)

    def _encode(self, request: Request) -> tuple[str, list[bytes]]:
        """URL and headers as libcurl takes them. Raises ``PermanentFailure``."""
        try:
            url = _encode_url(request.url)
            # libcurl counts the body, and sends a login that stands in the URL.
            own = {"content-length", "authorization" if "@" in urlsplit(url).netloc else ""}
            lines = [
                f"{name}: {value}" if value else f"{name};"
                for name, value in request.all_headers.items()
                if name.lower() not in own
            ]
            if not all(map(_HEADER_LINE.fullmatch, lines)):
                raise ValueError("not a header")
        except ValueError:
            raise PermanentFailure(Reason.REFUSED, "the URL or a header cannot be sent") from None
        if self._guard is not None:
            scheme = url.partition(":")[0]
            if scheme not in self._guard.schemes:
                raise PermanentFailure(Reason.ADDRESS_FORBIDDEN, "scheme not allowed")
            if self._proxied and scheme == "http":
                # A proxy takes such requests by URL, and chooses the address itself.
                problem = "plain http through a proxy cannot be checked"
                raise PermanentFailure(Reason.ADDRESS_FORBIDDEN, problem)
        # Without "Expect", large bodies do not wait for an interim answer.
        return url, [line.encode() for line in (*lines, "Expect:")]

    def send(self, request: Request, deadline: float) -> Response:
        """Send a request once, within ``deadline`` seconds from the name lookup to the last byte.

        Any status from 200 on is a response, whatever follows it. Raises ``TemporaryFailure`` if
        surely nothing of the request has left, ``PermanentFailure`` if it must not or cannot be
        sent, and ``UnknownOutcome`` if it may have arrived.
        """
        ends = monotonic() + deadline
        url, headers = self._encode(request)
        if self._guard is None or not self._proxied:
            return self._send(request, url, headers, ends)
        # The proxy is told an address that was checked, or it would look the name up once more.
        failure = TemporaryFailure(Reason.CONNECTION_FAILED, "timed out")
        addresses = self._look_up(url, self._guard, ends)
        for position, address in enumerate(addresses):
            left = ends - monotonic()
            if left <= 0:
                break
            try:
                share = left / (len(addresses) - position)
                return self._send(request, url, headers, ends, address=address, connecting=share)
            except TemporaryFailure as error:
                failure = error
        raise failure

    def _send(
        self,
        request: Request,
        url: str,
        headers: list[bytes],
        ends: float,
        *,
        address: str | None = None,
        connecting: float = 0.0,
    ) -> Response:
        """``address`` is where a proxy is to connect to, within ``connecting`` seconds."""
        handle: _Handle | None = getattr(self._local, "handle", None)
        if handle is None or handle.process != os.getpid():
            guard = None if self._proxied else self._guard
            handle = self._local.handle = _Handle(self._options, guard)
        curl, transfer = handle.curl, handle.transfer
        curl.setopt(pycurl.URL, url)
        if request.body or request.method != "GET":
            curl.setopt(pycurl.POSTFIELDS, request.body)
        else:
            curl.setopt(pycurl.HTTPGET, 1)
        curl.setopt(pycurl.CUSTOMREQUEST, request.method)
        curl.setopt(pycurl.HTTPHEADER, headers)
        if address is not None:
            curl.setopt(pycurl.CONNECT_TO, [f"::{address}:"])
            curl.setopt(pycurl.CONNECTTIMEOUT_MS, _milliseconds(connecting))
        while True:
            transfer.begin()
            curl.setopt(pycurl.TIMEOUT_MS, _milliseconds(ends - monotonic()))
            error = None
            try:
                curl.perform()
            except pycurl.error as caught:
                # Its text has the host.
                error = int(caught.args[0])
            status = curl.getinfo(pycurl.RESPONSE_CODE)
            if status >= 200:
                return transfer.response(status, finished=error is None)
            if transfer.repeats and not curl.getinfo(pycurl.REQUEST_SIZE):
                # A kept connection was closed before it took a single byte.
                continue
            raise _failure(curl, error, transfer)

    def _look_up(self, url: str, guard: Guard, ends: float) -> list[str]:
        """The addresses of a host that are allowed, for a proxy to connect to.

        libcurl shows each before it connects; here it never does. Raises ``PermanentFailure`` where
        none is allowed, and ``TemporaryFailure`` where there is none.
        """
        found: list[str] = []
        refusals: list[Forbidden] = []

        def note(_: int, address: Any) -> int:
            host, port = address.addr[:2]
            try:
                guard.check(host, port)
                found.append(f"[{host}]" if ":" in host else host)
            except Forbidden as error:
                refusals.append(error)
            return int(pycurl.SOCKET_BAD)

        with pycurl.Curl() as curl:
            for option, value in self._options.items():
                curl.setopt(option, value)
            curl.setopt(pycurl.PROXY, "")
            curl.setopt(pycurl.OPENSOCKETFUNCTION, note)
            curl.setopt(pycurl.URL, url)
            curl.setopt(pycurl.TIMEOUT_MS, _milliseconds(ends - monotonic()))
            with suppress(pycurl.error):
                curl.perform()
        if found:
            return found
        if refusals:
            raise PermanentFailure(Reason.ADDRESS_FORBIDDEN, str(refusals[0]))
        raise TemporaryFailure(Reason.CONNECTION_FAILED, "name lookup failed")


class _Transfer:
    """What libcurl tells about the request under way. Its methods are called by libcurl."""

    def __init__(self, guard: Guard | None) -> None:
        self._guard = guard
        self.begin()

    def begin(self) -> None:
        self.body = bytearray()
        self.opened = False
        self.refusal: Forbidden | None = None
        # Whether libcurl wanted to send the request a second time.
        self.repeats = False
        self._sent = False
        self._head_size = 0
        self._lines: list[bytes] = []

    def response(self, status: int, *, finished: bool) -> Response:
        """Build the response from what was received. ``finished``: libcurl reported no error."""
        # Only the last head counts, without the trailers, and only if it is complete.
        headers: dict[str, str] = {}
        head_ended = False
        for line in self._lines:
            if line.startswith(b"HTTP/"):
                headers, head_ended = {}, False
            elif line in (b"\r\n", b"\n"):
                head_ended = True
            elif not head_ended:
                name, _, value = line.decode("latin-1").partition(":")
                name, value = name.rstrip().lower(), value.strip()
                headers[name] = f"{headers[name]}, {value}" if name in headers else value
        if not head_ended:
            headers = {}
        body = _unpack(bytes(self.body), headers)
        return Response(
            status=status,
            headers=headers,
            body=to_utf8(body[:MAX_BODY], headers.get("content-type", "")),
            whole=finished and head_ended and len(body) <= MAX_BODY,
        )

    def open_socket(self, _: int, address: Any) -> int:
        """Called with each address of the host, right before it is connected to."""
        if self._sent:
            self.repeats = True
            return int(pycurl.SOCKET_BAD)
        try:
            if self._guard is not None:
                self._guard.check(*address.addr[:2])
            opened = socket.socket(address.family, address.socktype, address.protocol)
        except Forbidden as error:
            self.refusal = error
            return int(pycurl.SOCKET_BAD)
        except OSError:
            return int(pycurl.SOCKET_BAD)
        self.opened = True
        return opened.detach()

    def may_send(self, *_: object) -> int:
        """Called on a connection that stands, before the request is written to it."""
        if self._sent:
            self.repeats = True
            return int(pycurl.PREREQFUNC_ABORT)
        self._sent = True
        return int(pycurl.PREREQFUNC_OK)

    def take_header(self, line: bytes) -> int | None:
        """Called with each line of each head, those of interim answers and trailers included."""
        self._lines.append(line)
        self._head_size += len(line)
        too_much = self._head_size > _MAX_HEAD or len(self._lines) > _MAX_LINES
        return 0 if too_much else None

    def take_body(self, chunk: bytes) -> int | None:
        self.body += chunk
        if len(self.body) > MAX_BODY:
            del self.body[MAX_BODY:]
            return 0
        return None


class _Handle:
    """libcurl's handle of one thread in one process, with its connections."""

    def __init__(self, options: Mapping[int, Any], guard: Guard | None) -> None:
        self.process = os.getpid()
        self.curl = pycurl.Curl()
        # It knows nothing of the handle, so that a thread that ends closes its connections at once.
        self.transfer = _Transfer(guard)
        callbacks = {
            pycurl.OPENSOCKETFUNCTION: self.transfer.open_socket,
            pycurl.PREREQFUNCTION: self.transfer.may_send,
            pycurl.HEADERFUNCTION: self.transfer.take_header,
            pycurl.WRITEFUNCTION: self.transfer.take_body,
        }
        if current_thread() is main_thread():
            # libcurl calls it each second, and only then does Python see Ctrl+C.
            callbacks |= {pycurl.NOPROGRESS: 0, pycurl.XFERINFOFUNCTION: lambda *_: None}
        for option, value in (*options.items(), *callbacks.items()):
            self.curl.setopt(option, value)

    def __del__(self) -> None:
        if self.process != os.getpid():
            _INHERITED.append(self.curl)


# A forked process must not close the connections of its parent: TLS would say goodbye.
_INHERITED: Final[list[pycurl.Curl]] = []


def _failure(curl: pycurl.Curl, error: int | None, transfer: _Transfer) -> DeliveryFailure:
    """Why there is no response, in words that name neither host nor content."""
    if curl.getinfo(pycurl.REQUEST_SIZE):
        late = error == pycurl.E_OPERATION_TIMEDOUT
        reason = Reason.DEADLINE_PASSED if late else Reason.CONNECTION_LOST
        return UnknownOutcome(reason, "no answer to the request")
    if transfer.refusal is not None and not transfer.opened:
        return PermanentFailure(Reason.ADDRESS_FORBIDDEN, str(transfer.refusal))
    if error in (pycurl.E_URL_MALFORMAT, pycurl.E_UNSUPPORTED_PROTOCOL):
        return PermanentFailure(Reason.REFUSED, "the URL or a header cannot be sent")
    reason, detail = Reason.CONNECTION_FAILED, "broken off"
    proxy_status = curl.getinfo(pycurl.HTTP_CONNECTCODE)
    system_error = curl.getinfo(pycurl.OS_ERRNO)
    if proxy_status and not 200 <= proxy_status <= 299:
        reason = Reason.PROVIDER_DENIED if proxy_status in (403, 407) else reason
        detail = f"the proxy answered {proxy_status}"
    elif error == pycurl.E_OPERATION_TIMEDOUT:
        detail = "timed out"
    elif error in (pycurl.E_COULDNT_RESOLVE_HOST, pycurl.E_COULDNT_RESOLVE_PROXY):
        detail = "name lookup failed"
    elif error == pycurl.E_PEER_FAILED_VERIFICATION:
        result = curl.getinfo(pycurl.SSL_VERIFYRESULT)
        if result in _NO_RESULT:
            result = _HOSTNAME_MISMATCH
        reason, detail = verification_reason(result), f"certificate not verified ({result})"
    elif error == pycurl.E_SSL_CONNECT_ERROR:
        found = _TLS_ERROR.search(curl.errstr())
        reason, detail = Reason.TLS_FAILED, found[1] if found else "TLS handshake failed"
    elif system_error:
        detail = errno.errorcode.get(system_error, detail)
    return TemporaryFailure(reason, detail)


def _unpack(body: bytes, headers: Mapping[str, str]) -> bytes:
    """What comes packed although nobody asked for that; not much more than a body may have.

    libcurl could do it, but takes no body at all from servers that call UTF-8 an encoding.
    """
    if headers.get("content-encoding", "").lower() not in ("gzip", "x-gzip", "deflate"):
        return body
    # The window size, which also says: gzip or zlib, or neither's head.
    for size in (47, -15):
        with suppress(zlib.error):
            return zlib.decompressobj(size).decompress(body, MAX_BODY + 1)
    return body


def to_utf8(body: bytes, content_type: str) -> bytes:
    """The body in UTF-8, without byte order marks; what is not valid becomes U+FFFD.

    A mark counts first, then zero bytes as in JSON (RFC 4627, section 3), then the ``charset`` of
    the Content-Type.
    """
    if body.isascii() and not _NOT_ASCII.search(body):
        return body
    found = _CHARSET.search(content_type)
    wide = found and ("gb18030" if found["gb"] else found["wide"])
    names = [wide, "utf-8", found and found["narrow"]]
    while body.startswith(codecs.BOM_UTF8):
        body = body.removeprefix(codecs.BOM_UTF8)
        names.insert(0, "utf-8")
    by_zeros = json.detect_encoding(body)
    if by_zeros != "utf-8":
        names.insert(0, by_zeros)
    known = [name for name in names if name]
    for name in known:
        with suppress(UnicodeError, LookupError):
            return body.decode(name).lstrip("\ufeff \t\r\n").encode(errors="replace")
    return body.decode(known[0], errors="replace").lstrip("\ufeff \t\r\n").encode(errors="replace")


def _milliseconds(seconds: float) -> int:
    """libcurl takes 0 for "without end"."""
    return max(1, int(seconds * 1000))


@lru_cache(256)
def _encode_url(url: str) -> str:
    """The URL in ASCII. Raises ``ValueError`` where it has no host, or is not one of HTTP."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("not a URL of HTTP")
    place = parts.netloc
    if not place.isascii():
        login, at, place = place.rpartition("@")
        host, colon, port = place.partition(":")
        host = idna.encode(host, uts46=True).decode()
        place = f"{quote(login, safe=':%')}{at}{host}{colon}{port}"
    target = f"{parts.path}?{parts.query}" if parts.query else parts.path
    return f"{parts.scheme}://{place}{quote(target, safe=_SENT_AS_IS)}"


def _trusted_by_this_machine() -> dict[int, str]:
    """libcurl's option for the certificates that this machine trusts; where it has none, certifi's.

    A folder is better than a file, of which each handle would have a copy in memory; OpenSSL finds
    a certificate there by its hash. ``SSL_CERT_FILE`` is somebody's wish.
    """
    paths = ssl.get_default_verify_paths()
    hashed = paths.capath is not None and any(Path(paths.capath).glob("*.0"))
    if paths.capath is not None and hashed and paths.openssl_cafile_env not in os.environ:
        return {pycurl.CAPATH: paths.capath}
    known = (paths.cafile, _FEDORA_CERTIFICATES)
    found = (path for path in known if path is not None and Path(path).is_file())
    return {pycurl.CAINFO: next(found, certifi.where())}
