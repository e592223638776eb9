"""RabbitMQ behind TLS, with certificates for whatever names a test wants."""

import select
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Self
from urllib.parse import SplitResult, urlsplit

from tests.support.providers.peers import Peer, issue, make_certificate, server_side


class Front:
    """Where TLS ends; ``heard`` is what clients sent to it once they trusted it."""

    def __init__(self, peer: Peer, upstream: SplitResult, heard: list[bytes]) -> None:
        self.port = peer.port
        self.heard = heard
        self._upstream = upstream

    def url(self, host: str, scheme: str = "amqps", query: str = "") -> str:
        login = self._upstream.netloc.rpartition("@")[0]
        netloc = f"{login}@{host}:{self.port}"
        return self._upstream._replace(scheme=scheme, netloc=netloc, query=query).geturl()


class Fronts:
    """Makes them, all with certificates of an authority that is ``trusted`` (PEM) by nobody
    unless told to; they are gone when it is left."""

    def __init__(self, folder: Path, upstream: str) -> None:
        self._folder = folder / "fronts"
        self._folder.mkdir()
        self._upstream = urlsplit(upstream)
        self._stack = ExitStack()
        self._count = 0
        self._authority = issue(self._folder, "authority", ["basicConstraints=critical,CA:TRUE"])
        self.trusted = self._authority[0].read_text(encoding="ascii")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def __call__(self, names: str, days: int = 2) -> Front:
        self._count += 1
        folder = self._folder / str(self._count)
        folder.mkdir()
        # Its common name is one that must not count.
        pair = issue(folder, "localhost", [f"subjectAltName={names}"], days, self._authority)
        heard: list[bytes] = []
        peer = Peer(lambda inner: self._forward(inner, heard), server_side(*pair))
        return Front(self._stack.enter_context(peer), self._upstream, heard)

    def stranger(self) -> str:
        """A certificate that has signed none of them."""
        certificate, _ = make_certificate(self._folder)
        return certificate.read_text(encoding="ascii")

    def _forward(self, inner: Any, heard: list[bytes]) -> None:
        """A piece is larger than the largest record of TLS: none stays behind unread."""
        address = (self._upstream.hostname or "", self._upstream.port or 0)
        with suppress(OSError), socket.create_connection(address) as outer:
            while True:
                readable, _, _ = select.select([inner, outer], [], [])
                for source, target in ((inner, outer), (outer, inner)):
                    if source in readable:
                        if not (data := source.recv(65536)):
                            return
                        if source is inner:
                            heard.append(data)
                        target.sendall(data)
