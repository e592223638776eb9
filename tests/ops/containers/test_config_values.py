"""``ops/helm/config-values`` keeps passwords out of the chart's ConfigMap."""

import json
import subprocess
import sys

import pytest

from tests.support.deployment import ROOT


def config_values(directory):
    command = [sys.executable, ROOT / "ops/helm/config-values", directory]
    return subprocess.run(command, capture_output=True, text=True)


def test_the_shipped_configuration_is_taken():
    assert "channels/sms.toml" in json.loads(config_values(ROOT / "config").stdout)["config"]


@pytest.mark.parametrize(
    ("line", "refused"),
    [
        ('url = "redis://:hunter2@redis.internal/0"', True),
        ('url = "${URL:-redis://default:hunter2@redis.internal/0}"', True),
        ('url = "redis://default:${PASSWORD}@redis.internal/0"', False),
        ('# url = "redis://default:PASSWORD@redis.internal/0"', False),
        ('url = "redis://default@redis.internal:6379/0"', False),
    ],
)
def test_a_password_in_a_url_is_refused(tmp_path, line, refused):
    (tmp_path / "notify.toml").write_text(f"[redis]\n{line}\n")
    done = config_values(tmp_path)
    assert (done.returncode, "notify.toml: has a password" in done.stderr) == (refused, refused)
    assert "hunter2" not in done.stdout + done.stderr
