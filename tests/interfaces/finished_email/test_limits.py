"""The listener's limits, in an API whose memory is capped. No worker runs."""

import re
import resource
import smtplib
import socket
from base64 import encodebytes
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from uuid import uuid4

import pytest

from notify.testing.sandbox import Sandbox
from tests.interfaces.finished_email.site import HOST, Site, address, as_bytes, mail, reply_to
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost

pytestmark = [pytest.mark.broker, pytest.mark.redis]

MB = 2**20


def memory(site, name):
    status = Path(f"/proc/{site.api.popen.pid}/status").read_text()
    return int(re.search(rf"{name}:\s*(\d+) kB", status)[1]) * 1024


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    directory = tmp_path_factory.mktemp("smtp-limits")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as deployment,
    ):
        deployment.environ["NOTIFY_BROKER_CONFIRM_TIMEOUT"] = "60s"
        site = Site(deployment)
        assert site.submit(mail(), address()).startswith("250")
        cap = memory(site, "VmData") + 300 * MB
        resource.prlimit(site.api.popen.pid, resource.RLIMIT_DATA, (cap, cap))
        with socket.create_connection((HOST, site.ports["smtp"]), 120) as site.silent:
            yield site
        assert "Error" not in site.api.text().replace("503 Error", "")


def multipart(part, count):
    return b"Content-Type: multipart/mixed; boundary=b\r\n\r\n" + (b"--b\r\n" + part) * count


HOSTILE = {
    "a million parts": ("554 5.6.0 .*1000 parts", lambda: multipart(b"\r\n", 10**6)),
    "deep nesting": ("554 5.6.0 .*32 levels", lambda: b"Content-Type: message/rfc822\n\n" * 10**5),
    "a million headers": ("554 5.6.0 .*bytes of headers", lambda: b"A: b\r\n" * 10**6),
    "headers in parts": ("554 5.6.0 .*10000 headers", lambda: multipart(b"A:\r\n" * 10**4, 250)),
    "one folded header": ("554 5.6.0 .*bytes of headers", lambda: b"A: b\r\n" + b" c\r\n" * 10**6),
    "comments in From": ("554 5.6.0 .*From header", lambda: b"From: " + b"(" * 2500 + b"\r\n"),
    "control characters": ("250", lambda: (b"\x01" * 98 + b"\r\n") * 10**5),
    "only line feeds": ("552 5.3.4 .*at most", lambda: b"\n" * 10**7),
    "a line of 100 MB": ("552 5.3.4 .*more than", lambda: b"x" * 100 * MB),
    "a line of 7 MB": ("250", lambda: b"\r\n" + b"x" * 7 * MB),
}


@pytest.mark.parametrize("name", HOSTILE)
def test_a_hostile_message_gets_its_reply_within_the_cap(site, name):
    reply, make = HOSTILE[name]
    assert re.match(reply, site.submit(make(), address()))


def test_the_most_recipients_are_accepted(site):
    assert site.submit(mail("x" * 70 * 700), *(address() for _ in range(1000))).startswith("250")


@pytest.mark.slow
def test_ten_of_the_largest_messages_at_once_fit_the_cap_and_hold_up_nothing(site):
    body = encodebytes(bytes(7 * MB)).replace(b"\n", b"\r\n")
    large = b"Content-Transfer-Encoding: base64\r\n\r\n" + body
    with ExitStack() as stack, ThreadPoolExecutor(10) as pool:
        clients = [stack.enter_context(site.connected()) for _ in range(10)]
        for each in clients:
            each.mail("root"), each.rcpt(address()), each.docmd("DATA")
        # Eight stalled uploads have all places for large messages.
        for each in clients[:8]:
            each.send(large[:MB])
        assert site.submit(mail(), address()).startswith("250")
        assert site.application().send().status_code == 202

        def finish(number):
            clients[number].send(large[MB if number < 8 else 0 :] + b".\r\n")
            return clients[number].getreply()[0]

        assert list(pool.map(finish, range(10))) == [250] * 10


@pytest.mark.slow
def test_a_client_that_never_logs_in_is_sent_away(site):
    with site.silent.makefile("rb") as replies:
        assert b"\r\n421 4.7.0 There was no login within 30 seconds" in replies.read()


def test_a_client_beyond_the_limit_waits_until_an_idle_one_is_closed_for_it(site):
    with ExitStack() as stack, site.connected() as sending:
        sending.mail("root"), sending.rcpt(address())
        idle = [stack.enter_context(closing(smtplib.SMTP(HOST, site.ports["smtp"], "a", 60)))]
        for _ in range(198):
            stack.enter_context(socket.create_connection((HOST, site.ports["smtps"]), 60))
        with site.connected() as late:
            assert reply_to(late, mail(), address()).startswith("250")
        assert idle[0].getreply() == (421, b"4.4.5 The connection was idle, and others wait")
        assert sending.data(as_bytes(mail()))[0] == 250
