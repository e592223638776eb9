"""A SIGHUP that reaches a service during its start is applied afterwards."""

import signal
from urllib.parse import urlsplit

import pytest

pytestmark = pytest.mark.broker

HANG_UP = """
import os, signal, sys
def hang_up(event, arguments):
    if event == "import" and arguments[0] == "click":
        os.kill(os.getpid(), signal.SIGHUP)
sys.addaudithook(hang_up)
"""


def test_services_survive_it_and_commands_do_not(deployment, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(HANG_UP)
    deployment.fork = False
    deployment.environ["PYTHONPATH"] = str(tmp_path)
    deployment.environ["NOTIFY_API_LISTEN"] = urlsplit(deployment.api_url).netloc
    config = deployment.environ["NOTIFY_CONFIG"]
    commands = "worker sms normal", "archiver", "beat", "api", f"--config {config} exporter"

    for process in [deployment.start(*each.split()) for each in commands]:
        deployment.until_logged(process, "configuration read again", 90)
        assert process.popen.poll() is None

    assert deployment.start("status", "worker").popen.wait(60) == -signal.SIGHUP
