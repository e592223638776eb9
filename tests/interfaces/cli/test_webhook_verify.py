"""``notify providers verify-webhook``: what a receiver learns of the webhook it was sent."""

import subprocess
import time
from pathlib import Path

import pytest

from notify.providers.webhooks.standard_webhooks import headers
from tests.support.forking import run_python

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
BODY = '{"text":"您好"}'.encode()


def verify(
    tmp_path: Path,
    body: bytes,
    values: dict[str, str],
    *options: str,
    secret: str = SECRET,
) -> subprocess.CompletedProcess[str]:
    """Run where there is no configuration: receivers have none."""
    path = tmp_path / "secret"
    path.write_text(secret)
    given = [f"--{name.removeprefix('webhook-')}={value}" for name, value in values.items()]
    command = ["-m", "notify", "providers", "verify-webhook"]
    command += [f"--secret-file={path}"]
    return run_python(*command, *given, *options, input=body)


def signed(age: int = 0) -> dict[str, str]:
    return headers("order-7", int(time.time()) - age, BODY, [SECRET])


def test_a_webhook_as_it_came_is_valid(tmp_path: Path) -> None:
    ran = verify(tmp_path, BODY, signed())
    assert (ran.returncode, ran.stdout, ran.stderr) == (0, "valid\n", "")


@pytest.mark.parametrize(
    ("body", "age", "secret", "says"),
    [
        (BODY + b"\n", 0, SECRET, "changed body: it has got a line break"),
        (b'{"text": "\\u60a8\\u597d"}', 0, SECRET, "changed body: it was read as JSON"),
        (BODY, 0, SECRET.replace("Mf", "Nf"), "wrong secret, or another id, timestamp or body"),
        (b"\xff\x00", 0, SECRET, "wrong secret, or another id, timestamp or body"),
        (BODY, 400, SECRET, "too old: signed 4"),
        (BODY, -400, SECRET, "too new: signed "),
    ],
)
def test_one_that_is_not_says_why(
    tmp_path: Path, body: bytes, age: int, secret: str, says: str
) -> None:
    ran = verify(tmp_path, body, signed(age), secret=secret)
    assert ran.returncode == 1
    assert ran.stdout.startswith(says)
    assert ran.stderr == ""


def test_an_old_one_is_valid_with_more_tolerance(tmp_path: Path) -> None:
    assert verify(tmp_path, BODY, signed(400), "--tolerance=1000").returncode == 0


def test_headers_that_are_no_such_headers(tmp_path: Path) -> None:
    ran = verify(tmp_path, BODY, signed() | {"webhook-timestamp": "yesterday"})
    assert (ran.returncode, ran.stdout[:10]) == (1, "malformed:")


def test_a_secret_that_is_none_is_wrong_usage(tmp_path: Path) -> None:
    ran = verify(tmp_path, BODY, signed(), secret="hunter2-hunter2")
    assert ran.returncode == 2
    assert ran.stderr.startswith("notify: --secret-file: must be base64")
    assert "hunter2" not in ran.stderr
