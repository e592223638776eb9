"""A new channel needs a row in the table of channels, a provider and a configuration file.

The test adds those three to a copy of the package, and runs Notify's processes from that copy.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import requests

from notify.archive import RecordStore
from tests.deployment import ROOT, Deployment
from tests.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

TOKEN = "token-5f3a9c"
TABLE = "CHANNEL_SPECS: Final[Mapping[str, ChannelSpec]] = {\n"
ROW = """
    "pigeon": ChannelSpec(
        recipient=RecipientKind(
            problem=lambda text: None if text.startswith("token-") else "must be a token",
            example="token-1",
            nobody="token-0",
        ),
        content={"subject": "pigeon-title.txt", "body": "pigeon.txt"},
        required=(("body",),),
        metrics_port=18,
    ),
"""
PROVIDER = """
from notify.core.outcomes import Receipt

class Loft:
    def __init__(self, name, values, secrets):
        self.name, self.path = name, values["path"]

    def send(self, notification, *, deadline):
        with open(self.path, "a") as file:
            file.write(f"{notification.recipient} {notification.body}\\n")
        return Receipt(provider=self.name, provider_id="flight-1")
"""
CONFIGURATION = """
[[providers]]
name = "loft"
type = "python"
class = "loft:Loft"
values.path = "{path}"
"""
PORTS = """
from notify.config.settings import MetricsSettings
port = MetricsSettings().port
print(port("api"), port("sms", "urgent"), port("pigeon", "normal"))
"""


def add_channel(deployment: Deployment, code: Path, sent: Path) -> None:
    shutil.copytree(ROOT / "notify", code / "notify")
    table = code / "notify" / "core" / "channels.py"
    assert TABLE in table.read_text()
    table.write_text(table.read_text().replace(TABLE, TABLE + ROW))
    (code / "loft.py").write_text(PROVIDER)
    channels = deployment.directory / "config" / "channels"
    (channels / "pigeon.toml").write_text(CONFIGURATION.format(path=sent))

    # Without PYTHONSAFEPATH, Python would prefer the package in the working directory.
    deployment.environ |= {"PYTHONPATH": str(code), "PYTHONSAFEPATH": "1"}
    deployment.fork = False


def python(deployment: Deployment, *arguments: str) -> str:
    ran = subprocess.run(
        [sys.executable, *arguments],
        env=deployment.environ,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.strip()


def test_a_new_channel_works_from_the_api_to_the_archive(
    deployment: Deployment, tmp_path: Path
) -> None:
    def notify(*arguments: str) -> str:
        return python(deployment, "-m", "notify", *arguments)

    sent = tmp_path / "sent"
    add_channel(deployment, tmp_path / "code", sent)
    template = deployment.directory / "config" / "templates" / "greeting"
    template.mkdir(parents=True)
    (template / "template.toml").write_text('description = "A greeting."\n')
    (template / "pigeon.txt").write_text("Hello")

    notify("queues", "declare")
    key = notify("api-key", "create", "shop", "--scope", "send", "--channel", "pigeon")
    # The processes have only the permissions that ops/rabbitmq/setup grants.
    deployment.environ["NOTIFY_BROKER_URLS"] = deployment.worker_url()
    deployment.api()
    deployment.worker("pigeon")
    deployment.archiver()

    def post(**fields: str) -> requests.Response:
        return requests.post(
            f"{deployment.api_url}/v1/notifications",
            json={"id": "n-1", "channel": "pigeon", "recipient": TOKEN} | fields,
            headers={"Authorization": f"Bearer {key}"},
            timeout=30,
        )

    assert "must be a token" in post(recipient="+491701234567", body="Hello").text
    assert "is not used by channel pigeon" in post(body="Hello", html="<p>").text
    assert "is required for pigeon" in post(subject="Hello").text
    assert post(template="greeting").status_code == 202
    deployment.until_sent("shop:n-1")
    assert sent.read_text() == f"{TOKEN} Hello\n"

    eventually(lambda: RecordStore(deployment.store).get("shop:n-1"), "it is archived")
    found = notify("find", TOKEN, "--json")
    assert '"shop:n-1"' in found
    assert TOKEN not in found
    assert python(deployment, "-c", PORTS).split() == ["9475", "9469", "9483"]
