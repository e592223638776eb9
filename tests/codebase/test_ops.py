"""What is shipped beside the code agrees with it: policies and units."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from notify.cli.main import cli
from notify.stores.broker.topology import Policy, build

ROOT = Path(__file__).parents[2]
TOPOLOGY = build([("sms", "normal"), ("inbox", "normal")], [1], 10, replies=True)
UNITS = sorted((ROOT / "systemd").glob("notify-*.service"))


def as_shipped(policy: Policy) -> dict[str, object]:
    return {
        "name": policy.name,
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "priority": 10,
        "definition": policy.definition,
    }


@pytest.mark.parametrize(
    ("versions", "version"), [("4.0 and later", (4, 0, 5)), ("3.10 to 3.13", (3, 10, 8))]
)
def test_the_shipped_policies_are_those_that_are_set(
    versions: str, version: tuple[int, ...]
) -> None:
    shipped = json.loads((ROOT / "ops/rabbitmq/policies.json").read_text())
    assert shipped[versions] == [as_shipped(policy) for policy in TOPOLOGY.policies(version)]


@pytest.mark.parametrize("unit", UNITS, ids=lambda path: path.name)
def test_every_unit_starts_a_command_that_exists(unit: Path) -> None:
    if script := re.search(r"^ExecStart=\S+/share/ops/(\S+)", unit.read_text(), re.MULTILINE):
        (source,) = (*ROOT.glob(f"ops/{script[1]}"), *ROOT.glob(f"ops/installer/{script[1]}"))
        assert source.stat().st_mode & 0o111
        return
    (command,) = re.findall(r"^ExecStart=\S+/notify (\S+)", unit.read_text(), re.MULTILINE)
    assert command in cli.commands


def test_there_is_a_unit_for_each_process() -> None:
    names = {unit.stem.removeprefix("notify-").rstrip("@") for unit in UNITS}
    assert names == {
        "worker",
        "archiver",
        "beat",
        "exporter",
        "api",
        "replay",
        "schedules",
        "backup",
    }


@pytest.mark.needs_program
def test_a_checkout_on_windows_has_the_same_bytes(tmp_path: Path) -> None:
    names = [".gitattributes", "ops/installer/installing", "ops/container/generate-secrets"]
    names.append("tests/compat/releases/f73721ff/files/late-bounce.eml")
    subprocess.run(["cp", "--parents", *names, tmp_path], cwd=ROOT, check=True)
    for line in ("init", "add .", "checkout-index --all --prefix=windows/"):
        subprocess.run(["git", "-c", "core.autocrlf=true", *line.split()], cwd=tmp_path, check=True)
    for name in names:
        assert (tmp_path / "windows" / name).read_bytes() == (ROOT / name).read_bytes()
