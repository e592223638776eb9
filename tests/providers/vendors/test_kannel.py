"""The profile kannel against Debian's Kannel, which sends to a small SMSC that speaks SMPP."""

import os
import re
import shutil
import socket
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta

import pytest

from notify.config.profiles import shipped
from notify.config.receipts import ReceiptScope
from notify.local.servers.ports import choose
from notify.providers.receipts.reading import read_receipt
from notify.providers.receipts.signatures import VendorRequest
from tests.support.deployment import ROOT
from tests.support.ports import is_listening
from tests.support.providers.peers import Peer
from tests.support.providers.receipt_examples import settings
from tests.support.providers.reply_reading import read_replies
from tests.support.providers.values import failure, sms
from tests.support.providers.vendor_api import RECEIPTS_TO, Vendor, running_vendor
from tests.support.waiting import eventually

__all__ = ["settings"]

CONFIG = """
group = core
admin-port = {admin}
admin-interface = 127.0.0.1
admin-password = unused
smsbox-port = {box}
smsbox-interface = 127.0.0.1

group = smsc
smsc = smpp
smsc-id = carrier
host = 127.0.0.1
port = {smsc}
transceiver-mode = true
smsc-username = notify
smsc-password = unused
system-type = ""
allowed-prefix = "+49"

group = smsbox
bearerbox-host = 127.0.0.1
sendsms-port = {sendsms}
sendsms-interface = 127.0.0.1

group = sendsms-user
username = notify
password = s3cret-271828
concatenation = true
max-messages = 6
"""
BIND, SUBMIT, DELIVER, RESPONSE = 0x09, 0x04, 0x05, 0x80000000
REJECTED = "491700000016"
REPORTS = {"491700000001": "DELIVRD", "491700000002": "UNDELIV", "491700000034": "EXPIRED"}


@dataclass
class Submitted:
    to: str
    coding: int
    validity: bytes
    content: bytes


@dataclass
class Smsc:
    """Accepts each submit_sm of SMPP 3.4, and sends the delivery report that its number selects."""

    submitted: list[Submitted] = field(default_factory=list)
    send: Callable[..., None] | None = None

    def __call__(self, connection: socket.socket) -> None:
        def send(command: int, sequence: int, body: bytes = b"", status: int = 0) -> None:
            connection.sendall(struct.pack(">4I", 16 + len(body), command, status, sequence) + body)

        self.send = send
        with connection.makefile("rb") as stream:
            while len(head := stream.read(16)) == 16:
                size, command, _, sequence = struct.unpack(">4I", head)
                body = stream.read(size - 16)
                if command == SUBMIT:
                    to, wants_report = self._record(body)
                    id = len(self.submitted)
                    send(SUBMIT | RESPONSE, sequence, b"%d\0" % id, 0x0B if to == REJECTED else 0)
                    if wants_report and to in REPORTS:
                        send(DELIVER, id, report(id, to))
                elif not command & RESPONSE:
                    send(command | RESPONSE, sequence, b"smsc\0" if command == BIND else b"")

    def _record(self, body: bytes) -> tuple[str, bool]:
        _service, rest = body.split(b"\0", 1)
        _sender, rest = rest[2:].split(b"\0", 1)
        to, rest = rest[2:].split(b"\0", 1)
        has_header = rest[0] & 0x40
        _schedule, validity, rest = rest[3:].split(b"\0", 2)
        wants_report, _, coding, _, size = rest[:5]
        content = rest[5 : 5 + size]
        content = content[content[0] + 1 :] if has_header else content
        self.submitted.append(Submitted(to.decode(), coding, validity, content))
        return to.decode(), bool(wants_report)

    def reply(self, sender: str, coding: int, parts: list[bytes]) -> None:
        for number, part in enumerate(parts, 1):
            header = bytes([5, 0, 3, 7, len(parts), number]) if len(parts) > 1 else b""
            addresses = b"\0\1\1%s\0\1\1%s\0" % (sender.encode(), b"4915112345678")
            flags = bytes([0x40 if header else 0, *bytes(6), coding, 0, len(header + part)])
            self.send(DELIVER, number, addresses + flags + header + part)

    def texts(self, to: str, count: int = 1) -> list[Submitted]:
        def found() -> list[Submitted]:
            parts = [each for each in self.submitted if each.to == to]
            return parts if len(parts) >= count else []

        return eventually(found, f"{count} parts for {to}")


def report(id: int, to: str) -> bytes:
    dates = "submit date:2603011000 done date:2603011000"
    text = f"id:{id} sub:001 dlvrd:001 {dates} stat:{REPORTS[to]} err:000 text:".encode()
    addresses = b"\0\1\1%s\0\5\0Notify\0" % to.encode()
    return addresses + b"\4" + bytes(8) + bytes([len(text)]) + text


@dataclass
class Kannel:
    admin_url: str = field(default="", kw_only=True)
    url: str
    smsc: Smsc
    replies: Vendor

    def provider(self, **secrets: str):
        return Vendor(url=self.url).provider("kannel", secrets=secrets)


@pytest.fixture(scope="module")
def kannel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kannel]:
    folder, ports, smsc = (
        tmp_path_factory.mktemp("kannel"),
        choose(["admin", "box", "sendsms"]),
        Smsc(),
    )
    with ExitStack() as stack:
        peer = stack.enter_context(Peer(smsc))
        replies = stack.enter_context(running_vendor())
        replies.answers(200, "", Content_Type="text/plain")
        guide = (ROOT / "ops/reference/vendors/kannel.md").read_text()
        service = re.search("group = sms-service[^`]+", guide)[0].replace("URL", f"{replies.url}/r")
        (folder / "kannel.conf").write_text(f"{CONFIG.format(smsc=peer.port, **ports)}\n{service}")
        for name, port in (("bearerbox", "box"), ("smsbox", "sendsms")):
            program = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
            assert program, "Kannel is not installed: run ops/setup --tests"
            log = stack.enter_context((folder / f"{name}.log").open("w"))
            command = [program, "kannel.conf"]
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, stderr=log))
            stack.callback(process.kill)
            eventually(lambda port=port: is_listening(ports[port]), f"the port of {name}")
        running = Kannel(f"http://127.0.0.1:{ports['sendsms']}", smsc, replies)

        def ready() -> bool:
            first = running.provider().attempt(sms(recipient="+491709999999"), deadline=30)
            return first.response.body.startswith(b"0: Accepted")

        eventually(
            lambda: "Connected to bearerbox" in (folder / "smsbox.log").read_text(), "smsbox"
        )
        eventually(ready, "the connection to the SMSC")
        yield replace(running, admin_url=f"http://127.0.0.1:{ports['admin']}")


def test_texts_reach_the_smsc_whole_and_in_their_alphabet(kannel: Kannel) -> None:
    provider, wide = kannel.provider(), "您好 🎉 " + "ж" * 100
    provider.send(sms(recipient="+491700000100", body="Größe & 5 € +1 %d"), deadline=30)
    provider.send(sms(recipient="+491700000101", body=wide), deadline=30)
    (plain,) = kannel.smsc.texts("491700000100")
    # GSM 03.38 has ö at 0x7c, ß at 0x1e, and € after an escape.
    assert (plain.coding, plain.content) == (0, b"Gr\x7c\x1ee & 5 \x1b\x65 +1 %d")
    parts = kannel.smsc.texts("491700000101", 2)
    assert {each.coding for each in parts} == {8}
    assert b"".join(each.content for each in parts).decode("utf-16-be") == wide


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        ("--set=smsc=carrier", "set values.sender)\n"),
        ("--set=username=other", "check secrets.password_file"),
        ("--set=api={0.admin_url}", "port and path of values.api"),
        ("--set=api={0.url}/cgi-bin/sendsms", "Notify appends /cgi-bin/sendsms"),
    ],
    ids=["no sender", "wrong login", "admin port", "whole URL"],
)
def test_the_advice_fits_the_mistake(kannel: Kannel, offline, monkeypatch, mistake, advice) -> None:
    monkeypatch.setenv("PASSWORD", "s3cret-271828")
    options = (f"--set=api={kannel.url}", "--set=username=notify", "--secret=password=env:PASSWORD")
    test = (mistake.format(kannel), "--test-to=+491700000103")
    ran = offline("providers", "add", "kannel", *options, *test)
    assert (ran.code, advice in ran.err.partition("What to do: ")[2]) == (1, True), ran


def test_the_expiry_becomes_the_validity_period(kannel: Kannel) -> None:
    expires_at = datetime.now(UTC) + timedelta(hours=5)
    kannel.provider().send(sms(recipient="+491700000102", expires_at=expires_at), deadline=30)
    (text,) = kannel.smsc.texts("491700000102")
    until = datetime.strptime(text.validity[:12].decode(), "%y%m%d%H%M%S").replace(tzinfo=UTC)
    assert abs(until - expires_at) < timedelta(minutes=5)


@pytest.mark.parametrize(
    ("to", "state"),
    [(to, "delivered" if to.endswith("01") else "undelivered") for to in (*REPORTS, REJECTED)],
)
def test_a_delivery_report_becomes_a_receipt(kannel: Kannel, to: str, state: str) -> None:
    with running_vendor() as api:
        api.answers(200, "")
        address = replace(RECEIPTS_TO, url=f"{api.url}/receipts/k/t0ken?id=shop:7&generation=2")
        kannel.provider().send(sms(recipient=f"+{to}"), deadline=30, receipts_to=address)
        (seen,) = eventually(lambda: api.seen, "the report")
    assert (api.url + seen.target).startswith(f"{address.url}&type=")
    spec, now = shipped("kannel").receipts, datetime.now(UTC)
    event = VendorRequest(url=seen.target, headers={}, body=b"", received_at=now).content("query")
    receipt = read_receipt(event, spec, ReceiptScope("sms", "k", "shop:7", "2"), now)
    assert (receipt.id, receipt.state, receipt.suppress) == ("shop:7", state, False)


def ucs2(*parts: str) -> tuple[int, list[bytes], str]:
    return 8, [each.encode("utf-16-be") for each in parts], "".join(parts)


REPLIES = [
    (0, [b"STOP"], "STOP", "stop"),
    (0, [b"Gr\x7c\x1ee  & 5 \x1b\x65\n+1 %d"], "Größe  & 5 €\n+1 %d", None),
    (0, [b"See you at the bus ", b"stop"], "See you at the bus stop", None),
    (0, [b""], "", None),
    (3, [b"Arr\xeat"], "Arrêt", "stop"),
    (4, [b"Start"], "Start", "start"),
    (*ucs2("STOP"), "stop"),
    (*ucs2("Arrêt 🛑"), "stop"),
    (*ucs2("不 上午 “Да” नहीं"), None),  # with bytes that are white space in ASCII
    (*ucs2("ж" * 67, " 🎉"), None),
]


def test_replies_arrive_whole_with_the_guides_configuration(kannel: Kannel, settings) -> None:
    identities = set()
    for coding, parts, text, keyword in REPLIES:
        kannel.smsc.reply("491700000200", coding, parts)
        seen = eventually(lambda: kannel.replies.seen, "the reply").pop()
        later = datetime.now(UTC) + timedelta(days=1)
        request = VendorRequest(url=seen.target, headers={}, body=b"", received_at=later)
        _, reply = read_replies(settings, "kannel", request)
        assert (reply.sender, reply.to) == ("+491700000200", "+4915112345678")
        assert (reply.text, reply.keyword, reply.partial) == (text, keyword, False)
        assert abs(reply.at - datetime.now(UTC)) < timedelta(minutes=20)
        identities.add(request.content("query")["id"])
    assert len(identities) == len(REPLIES)
    # Kannel has sent the person no response of its own.
    kannel.provider().send(sms(recipient="+491700000200", body="Hi"), deadline=30)
    assert [each.content for each in kannel.smsc.texts("491700000200")] == [b"Hi"]


def test_refusals(kannel: Kannel) -> None:
    denied = failure(kannel.provider(password="wrong"), sms(), deadline=30)
    assert (denied.kind, denied.reason) == ("temporary", "provider_denied")
    assert denied.detail == "the user name or password is wrong"
    unroutable = failure(kannel.provider(), sms(recipient="+13052345678"), deadline=30)
    assert unroutable.reason == "unsupported"
