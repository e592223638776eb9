"""A private network of hosts, made of Linux namespaces.

    the caller ── bridge ─┬─ a host
    (10.0.0.254)          ├─ a host
                          └─ …

The bridge and the caller are in a namespace too, so the machine's own network is never changed. No
namespace has a name or a mount: the kernel removes each with its last process, even after SIGKILL.

A namespace belongs to a thread, and is inherited by the threads and processes that it starts.
"""

import ctypes
import os
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final, Self

from notify.errors import Unavailable
from notify.local.servers.programs import search_path

BRIDGE_ADDRESS: Final = "10.0.0.254"
# CLONE_NEWNET and CLONE_NEWUTS, by their names in /proc: the network and the host name.
_NAMESPACES: Final = {"net": 0x40000000, "uts": 0x04000000}
_UNUSED_MAC: Final = "02:00:00:00:00:00"


class PrivateNetwork:
    """A bridge for hosts with these addresses in 10.0.0.0/24. Entering moves the thread to it.

    Every fault is silent: packets vanish, and nobody gets a reset or an ICMP error. For that, all
    ARP entries are static. Everything raises ``Unavailable`` if the kernel refuses.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self._namespaces: dict[str, list[int]] = {}
        self._resources = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as starting:
            starting.enter_context(_namespaces_restored())
            self._create_namespaces(BRIDGE_ADDRESS)
            _ip("link add name eth0 type bridge")
            self._configure(BRIDGE_ADDRESS)
            starting.callback(self._resources.close)
            self._entered = starting.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._entered.close()

    def plug_in(self, address: str, hostname: str) -> None:
        """Adds a host. As after a boot, it knows no connection that its address had before."""
        bridge = f"/proc/{os.getpid()}/fd/{self._namespaces[BRIDGE_ADDRESS][0]}"
        with _namespaces_restored():
            self._create_namespaces(address)
            socket.sethostname(hostname)
            _ip(f"link add name eth0 type veth peer name to-{address} netns {bridge}")
            self._configure(address)
        with self.on_host(BRIDGE_ADDRESS):
            _ip(f"link set dev to-{address} master eth0 up")

    def unplug(self, address: str) -> None:
        """Permanently removes a host from the network; its processes are not touched."""
        with self.on_host(BRIDGE_ADDRESS):
            _ip(f"link delete dev to-{address}")

    def partition(self, address: str, *, cut: bool) -> None:
        """Cuts a host off from the other hosts, or reconnects it. The caller still reaches all."""
        others = [each for each in self._addresses if each != address]
        for host, peers in ((address, others), *((each, [address]) for each in others)):
            with self.on_host(host):
                _ip(*(_arp_entry(peer, _UNUSED_MAC if cut else _mac(peer)) for peer in peers))

    @contextmanager
    def on_host(self, address: str) -> Iterator[None]:
        """Moves the calling thread to that host for the time of the block."""
        with _namespaces_restored():
            for descriptor in self._namespaces[address]:
                _libc("setns", descriptor, 0)
            yield

    def _create_namespaces(self, address: str) -> None:
        _libc("unshare", sum(_NAMESPACES.values()))
        self._namespaces[address] = _open_namespaces(self._resources)

    def _configure(self, address: str) -> None:
        peers = {BRIDGE_ADDRESS, *self._addresses} - {address}
        _ip(
            "link set dev lo up",
            f"link set dev eth0 address {_mac(address)} up",
            f"address add {address}/24 dev eth0",
            *(_arp_entry(peer, _mac(peer)) for peer in peers),
        )


@contextmanager
def _namespaces_restored() -> Iterator[None]:
    """Brings the calling thread back to its present namespaces at the end of the block."""
    with ExitStack() as stack:
        for descriptor in _open_namespaces(stack):
            stack.callback(_libc, "setns", descriptor, 0)
        yield


def _open_namespaces(stack: ExitStack) -> list[int]:
    """Returns descriptors of the calling thread's namespaces, which close with the stack."""
    descriptors = [os.open(f"/proc/thread-self/ns/{name}", os.O_RDONLY) for name in _NAMESPACES]
    for descriptor in descriptors:
        stack.callback(os.close, descriptor)
    return descriptors


def _libc(function: str, *arguments: int) -> None:
    """Calls ``unshare`` or ``setns``, which the module ``os`` has only from Python 3.12 on."""
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise Unavailable(
            f"cannot use network namespaces: {os.strerror(ctypes.get_errno())}; they need root,"
            " and in a container the capabilities SYS_ADMIN and NET_ADMIN"
        )


def _ip(*commands: str) -> None:
    done = subprocess.run(
        ["ip", "-batch", "-"],
        input="\n".join(commands),
        env={"PATH": search_path()},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise Unavailable(
            f"cannot set up a private network: ip: {' '.join(done.stderr.split())}; it needs the"
            " capability NET_ADMIN, and a kernel with bridge and veth"
        )


def _mac(address: str) -> str:
    return f"02:00:{socket.inet_aton(address).hex(':')}"


def _arp_entry(address: str, mac: str) -> str:
    return f"neighbour replace {address} lladdr {mac} dev eth0 nud permanent"
