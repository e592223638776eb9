"""A private Postfix on a loopback port. Without ``SENDING``, it only queues what it accepts."""

import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from notify.local.servers import ports
from notify.local.servers.process import TetheredProcess
from tests.support.waiting import eventually

MAIN = """
compatibility_level = 3.6
queue_directory = {folder}/queue
data_directory = {folder}/data
maillog_file = /dev/stdout
myhostname = postfix.example
inet_protocols = ipv4
inet_interfaces = 127.0.0.1
mynetworks = 127.0.0.0/8
mydestination =
alias_maps =
in_flow_delay = 0
smtpd_peername_lookup = no
smtpd_error_sleep_time = 0
smtpd_hard_error_limit = 5
smtpd_delay_reject = no
smtpd_relay_restrictions = permit_mynetworks, reject
smtpd_sender_restrictions = check_sender_access inline:{{ {{banned@example.org = 554 5.7.1 no}} }}
smtpd_recipient_restrictions = check_recipient_access inline:{{
    {{gone@example.com = 550 5.1.1 User unknown}}, {{grey@example.com = 450 4.2.0 Greylisted}},
    {{busy@example.com = 421 4.3.2 Too busy}} }}
smtpd_data_restrictions = $data_rules
data_rules = check_recipient_access inline:{{ {{nodata@example.com = 554 5.7.1 no}} }}
smtpd_end_of_data_restrictions = check_recipient_access inline:{{
    {{spam@example.com = 550 5.7.1 Message content rejected}} }}
"""
MASTER = """
127.0.0.1:{pipelining} inet n - n - - smtpd
127.0.0.1:{lock_step} inet n - n - - smtpd -o smtpd_discard_ehlo_keywords=pipelining,silent-discard
  -o smtpd_data_restrictions=reject_unauth_pipelining,$data_rules
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
proxymap unix - - n - - proxymap
postlog unix-dgram n - n - 1 postlogd
"""
SENDING = """
qmgr unix n - n 1 1 qmgr
smtp unix - - n - - smtp
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
error unix - - n - - error
retry unix - - n - - error
scache unix - - n - 1 scache
tlsmgr unix - - n 1000? 1 tlsmgr
showq unix n - n - - showq
"""
"""The services with which it also delivers."""


@dataclass
class Postfix:
    """It offers PIPELINING on one port. On the other, it refuses clients that use it anyway."""

    folder: Path
    ports: dict[str, int]

    def run(self, program: str, *arguments: str) -> str:
        command = [f"/usr/sbin/{program}", "-c", self.folder, *arguments]
        return subprocess.check_output(command, text=True, timeout=60, umask=0o022)

    def queued(self) -> set[str]:
        """The ids of the complete messages, which Postfix marks as executable."""
        files = (self.folder / "queue/incoming").iterdir()
        return {each.name for each in files if os.access(each, os.X_OK)}


@contextmanager
def running(settings: str = "", services: str = "") -> Iterator[Postfix]:
    """Needs root. ``settings`` are further lines for main.cf, and ``services`` for master.cf."""
    with tempfile.TemporaryDirectory(prefix="notify-postfix-") as name:
        folder = Path(name)
        (folder / "queue").mkdir()
        # Its daemons are not root, and a command that ran in this process has narrowed the umask.
        for each in (folder, folder / "queue"):
            each.chmod(0o755)
        postfix = Postfix(folder, ports.choose(["pipelining", "lock_step"]))
        (folder / "main.cf").write_text(MAIN.format(folder=folder) + settings)
        (folder / "master.cf").write_text(MASTER.format(**postfix.ports) + services)
        for file in folder.glob("*.cf"):
            file.chmod(0o644)
            os.utime(file, (0, 0))  # Postfix waits for a file that is new, in case it is growing.
        postfix.run("postfix", "post-install", "create-missing")
        master = Path(postfix.run("postconf", "-h", "daemon_directory").strip(), "master")
        process = TetheredProcess(
            [str(master), "-c", name, "-d"], log=folder / "log", cwd=folder, env=dict(os.environ)
        )
        try:
            eventually(lambda: all(map(_greets, postfix.ports.values())), "Postfix answers")
            yield postfix
        finally:
            process.stop()


def _greets(port: int) -> bool:
    with suppress(OSError), socket.create_connection((ports.LOOPBACK, port), 5) as connection:
        return connection.recv(3) in (b"220", b"421")
    return False
