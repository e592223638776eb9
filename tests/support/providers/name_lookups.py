"""What names lead to, said to libcurl by its own options, and where it would connect to."""

import os
from collections.abc import Callable
from typing import Any

import pycurl
import pytest

OpenSocket = Callable[[int, Any], int]


class Resolver:
    """Answers the lookups of each transfer with the next of these lists, then with the last."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, *answers: list[str], port: int = 443
    ) -> None:
        rest = list(answers)

        class Resolving(pycurl.Curl):  # type: ignore[misc]
            def setopt(self, option: int, value: Any) -> None:
                if option == pycurl.TIMEOUT_MS:  # set once for each transfer
                    found = rest.pop(0) if len(rest) > 1 else rest[0]
                    addresses = ",".join(f"[{each}]" if ":" in each else each for each in found)
                    super().setopt(pycurl.RESOLVE, [f"*:{port}:{addresses}"])
                super().setopt(option, value)

        monkeypatch.setattr(pycurl, "Curl", Resolving)


class Opened:
    """Notes each connection and refuses it, so that no test leaves this machine."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.places: list[tuple[str, int]] = []
        noting = self._noting

        class Refusing(pycurl.Curl):  # type: ignore[misc]
            def setopt(self, option: int, value: Any) -> None:
                if option == pycurl.OPENSOCKETFUNCTION:
                    value = noting(value)
                super().setopt(option, value)

        monkeypatch.setattr(pycurl, "Curl", Refusing)

    def _noting(self, open_socket: OpenSocket) -> OpenSocket:
        def refuse(purpose: int, address: Any) -> int:
            opened = open_socket(purpose, address)
            if opened != pycurl.SOCKET_BAD:
                os.close(opened)
                self.places.append(address.addr[:2])
            return int(pycurl.SOCKET_BAD)

        return refuse
