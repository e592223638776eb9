"""``notify-command`` with real accounts: whose permissions open the files that it is given.

The accounts and the installation exist only in a mount namespace of each command.
"""

import json
import os
import shlex
import stat
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.cli import main
from notify.cli.caller import Caller, FileOpener
from tests.support.cli.running import NOWHERE, Ran
from tests.support.configs import EMAIL, write
from tests.support.deployment import ROOT

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
NOTIFY, ADA, SALES = 61001, 61002, 61003
SUDO = {"SUDO_UID": str(ADA), "SUDO_USER": "ada"}
MAIL = "send email ada@example.com --subject Hello --body Hello"
# A plugin that reports the ids of its process, and tries to get at root's files.
PLUGIN = """
import click, json, os, pathlib
opener = click.get_current_context().obj.caller._opener
def refused(function, *arguments):
    try:
        function(*arguments)
    except PermissionError:
        return True
tries = [refused(opener.request, a, pathlib.Path("new")) for a in ("read", "reserve", "create")]
print(json.dumps([os.getresuid(), os.getresgid(), os.getgroups(), refused(os.setuid, 0), tries]))
"""


def put(path: Path, text: str | None, owner: int, group: int, mode: int) -> None:
    """Makes a file or, without a text, a directory."""
    path.mkdir() if text is None else path.write_text(text)
    os.chown(path, owner, group)
    path.chmod(mode)


@pytest.fixture
def host() -> Iterator[Path]:
    """A directory with an installation, no servers, and the homes of root and ada."""
    with tempfile.TemporaryDirectory() as name:
        host = Path(name)
        host.chmod(0o755)
        accounts = {"root": 0, "notify": NOTIFY, "ada": ADA}
        for account, id in accounts.items():
            put(host / account, None, id, id, 0o700)
        passwd = "".join(f"{a}:x:{id}:{id}::{host / a}:/bin/sh\n" for a, id in accounts.items())
        (host / "passwd").write_text(passwd)
        (host / "group").write_text(f"sales:x:{SALES}:ada\n")
        put(host / "config", None, 0, NOTIFY, 0o750)
        email = f'{EMAIL}\n[attachments]\nfolders.invoices = "{host}/notify"'
        broker = '[broker]\nconfirm_timeout = "0.1s"'
        write(host / "config", {"notify.toml": broker, "channels/email.toml": email})
        put(host / "config/plugin.py", PLUGIN, 0, 0, 0o644)
        subprocess.run(["chmod", "-R", "o+rX", *(host / "config").iterdir()], check=True)
        defaults = NOWHERE | {
            "NOTIFY_CONFIG": f"{host}/config",
            "NOTIFY_ARCHIVE_URL": f"sqlite:///{host}/notify/archive.sqlite3",
            "PYTHONPATH": f"{host}/config",
        }
        (host / "default").write_text("".join(f"{k}={v}\n" for k, v in defaults.items()))
        command = (ROOT / "ops/installer/notify-command").read_text()
        command = command.replace("/opt/notify/current/bin", str(Path(sys.executable).parent))
        (host / "command").write_text(command.replace("/etc/default/notify", f"{host}/default"))
        yield host


def run(host: Path, line: str, **environ: str) -> Ran:
    """Runs a command as root, in the home of the person who typed it."""
    steps = [f"mount --bind {host}/{name} /etc/{name}" for name in ("passwd", "group")]
    # Python or this checkout may be in a private home: show the other accounts just these.
    needed = {Path(sys.base_prefix).resolve(), Path(sys.prefix), ROOT}
    closed = {up for each in needed for up in each.parents if not up.stat().st_mode & stat.S_IXOTH}
    hidden = list(enumerate(sorted(each for each in needed if closed & {*each.parents}), 3))
    steps += [f"exec {number}<{each}" for number, each in hidden]
    steps += [f"mount -m -t tmpfs -o mode=755 none {each}" for each in sorted(closed)]
    steps += [f"mount -m -c --bind /proc/self/fd/{number} {each}" for number, each in hidden]
    script = "; ".join(["umask 022", *steps, f"exec sh {host}/command {line}"])
    ran = subprocess.run(
        ["unshare", "--mount", "sh", "-ec", script],
        env={"PATH": os.environ["PATH"], **environ},
        cwd=host / environ.get("SUDO_USER", "root"),
        extra_groups=[0],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert "Traceback" not in ran.stderr
    return Ran(code=ran.returncode, out=ran.stdout, err=ran.stderr)


@as_root
@pytest.mark.needs_mounts
def test_only_a_root_login_makes_a_key_and_the_service_can_read_it(host: Path) -> None:
    os.chown(host / "config/notify.toml", 0, NOTIFY)
    (host / "config/notify.toml").chmod(0o640)
    assert "use a root login" in run(host, "api-key create shop --scope send", **SUDO).err
    assert run(host, "api-key create shop --scope send").out.startswith("notify_live_")
    file = (host / "config/api-keys.toml").stat()
    assert (file.st_uid, file.st_gid, stat.filemode(file.st_mode)) == (0, NOTIFY, "-rw-r-----")


@as_root
@pytest.mark.needs_mounts
def test_behind_sudo_a_file_is_read_and_written_as_the_person(host: Path) -> None:
    put(host / "ada/people.csv", "channel,recipient,body\nsms,nobody,Hello\n", 0, SALES, 0o640)
    put(host / "root/precious", "kept", 0, 0, 0o600)
    rejects = host / "ada/bad.csv"
    rejects.symlink_to(host / "root/precious")
    ran = run(host, "send --file people.csv --rejects bad.csv", **SUDO)
    assert "people.csv:2" in ran.err
    assert (rejects.lstat().st_uid, stat.filemode(rejects.lstat().st_mode)) == (ADA, "-rw-------")
    assert rejects.read_text().startswith("line,column,reason\n2,recipient")
    assert (host / "root/precious").read_text() == "kept"
    assert (host / "notify/archive.sqlite3").stat().st_uid == NOTIFY


@as_root
@pytest.mark.needs_mounts
def test_behind_sudo_the_files_of_root_and_notify_stay_closed(host: Path) -> None:
    put(host / "secret", "hunter2", NOTIFY, 0, 0o660)
    put(host / "notify/7.pdf", "hunter2", NOTIFY, 0, 0o660)
    (host / "ada/link").symlink_to(host / "secret")
    verify = "providers verify-webhook --id a --timestamp 1 --signature a --secret-file"
    for line in (
        f"{verify} link",
        f"{verify} /proc/self/environ",
        f"{MAIL} --preview ../notify/mail.eml",
        f"{MAIL} --attach invoices/7.pdf --preview",
    ):
        ran = run(host, line, **SUDO)
        assert (ran.code, ran.out) == (2, ""), line
        assert "Permission denied (behind sudo, files are opened as ada" in ran.err
    assert "NOTIFY_CONFIG: is not allowed" in run(host, "queues", **SUDO, NOTIFY_CONFIG=".").err


@as_root
@pytest.mark.needs_mounts
def test_root_sends_its_own_file_and_must_name_it_again_to_resume(host: Path) -> None:
    path = host / "root" / "a.csv"
    put(path, "channel,recipient,body\nsms,+491701234567,Hello\n", 0, 0, 0o600)
    assert "RabbitMQ" in str(run(host, "send --file a.csv --name spring"))
    assert f"repeat with --file {path}" in run(host, "batch resume spring").err


@as_root
@pytest.mark.needs_mounts
def test_a_plugin_has_no_way_back_to_root(host: Path) -> None:
    ran = run(host, "schedule add a sms --body Hello --every 1h --python plugin:people")
    assert json.loads(ran.out) == [[NOTIFY] * 3, [NOTIFY] * 3, [NOTIFY], True, [True] * 3]


@pytest.mark.usefixtures("offline")
@pytest.mark.parametrize(
    "line",
    [
        "--config . config check",
        "dead copy --to sqlite:///mine",
        "schedule add a sms --body Hello --every 1h --python code:interact",
        "schedule edit a --python code:interact",
        "up --data mine",
    ],
)
def test_behind_sudo_nothing_hands_over_the_account(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(shlex.split(line), Caller(FileOpener(), restricted=True))
    assert "is not allowed behind sudo" in capsys.readouterr().err


def test_an_interrupted_output_leaves_the_old_file_and_no_other(tmp_path: Path) -> None:
    path = tmp_path / "letters.csv"
    path.write_text("old")
    with closing(Caller(FileOpener())) as caller:
        caller.add_output(path)
        with pytest.raises(KeyboardInterrupt), caller.create(path) as file:
            file.write(b"half")
            raise KeyboardInterrupt
    assert [each.read_text() for each in tmp_path.iterdir()] == ["old"]


def test_a_device_is_written_and_not_replaced(offline: Callable[..., Ran]) -> None:
    reader, writer = os.pipe()
    with os.fdopen(reader, "rb", buffering=0) as pipe, os.fdopen(writer, "wb"):
        assert offline(*MAIL.split(), "--preview", f"/dev/fd/{writer}").code == 0
        assert b"Subject: Hello" in pipe.read(4096)


def test_a_bug_is_one_line_without_its_message(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("notify.config.load_settings", lambda _: int("hunter2"))
    ran = offline("dead", "list")
    assert (ran.code, ran.err.count("\n")) == (1, 1)
    assert "ValueError at test_privileges.py" in ran.err
    assert "hunter2" not in ran.err


def test_a_provider_that_root_adds_can_be_read_by_the_service(host):
    os.chown(host / "config/notify.toml", 0, NOTIFY)
    (host / "token").write_text("secret")
    add = f"providers add generic-http --set url=https://sms.test --secret token={host}/token"
    assert "use a root login" in run(host, add, **SUDO).err
    assert "Added generic-http" in run(host, add).out
    file = (host / "config/secrets/generic-http-token").stat()
    assert (file.st_uid, file.st_gid, stat.filemode(file.st_mode)) == (0, NOTIFY, "-rw-r-----")
    assert "dry run" in run(host, "providers test generic-http --to +491701234567").out
