"""The image's listening addresses, each time in a network namespace of their own."""

import re
import subprocess
import sys

import pytest

from tests.support.plugins.capabilities import UNSHARE
from tests.support.source_code import ROOT

# Prints the loopback addresses at which the API's port and the metrics port accept a connection.
PROGRAM = """
import errno, pathlib, socket, sys
from notify.config import load_settings
from notify.runtime.telemetry.port import open_port
from notify.web.sockets import open_sockets

def refuse_ipv6(event, arguments):
    if event == "socket.__new__" and arguments[1] == socket.AF_INET6:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

if sys.argv[1] == "no IPv6 in the kernel":
    sys.addaudithook(refuse_ipv6)
settings = load_settings(pathlib.Path("config"), dict(each.split("=") for each in sys.argv[2:]))
open_port(settings, "archiver")
with open_sockets(settings):
    for port in (8460, 9466):
        for host in ("127.0.0.1", "::1"):
            try:
                socket.create_connection((host, port)).close()
            except OSError:
                continue
            print(host)
"""


@pytest.mark.needs_mounts
@pytest.mark.parametrize("host", ["as it is", "no IPv6 address", "no IPv6 in the kernel"])
def test_the_image_listens_on_every_family_that_the_host_has(host):
    image = (ROOT / "ops/container/Dockerfile").read_text()
    variables = re.findall(r"NOTIFY_(?:API_LISTEN|METRICS_ADDRESS)=\S+", image)
    flush = "ip -6 address flush dev lo;" if host == "no IPv6 address" else ""
    script = f'PATH=$PATH:/usr/sbin; ip link set lo up; {flush} ip -6 address >&2; exec "$@"'
    command = [*UNSHARE, "--net", "sh", "-c", script, "-", sys.executable, "-c", PROGRAM]
    done = subprocess.run([*command, host, *variables], cwd=ROOT, capture_output=True, text=True)
    ipv6 = ["::1"] if host == "as it is" and "::1/128" in done.stderr else []
    assert done.stdout.split() == 2 * ["127.0.0.1", *ipv6], done.stderr
