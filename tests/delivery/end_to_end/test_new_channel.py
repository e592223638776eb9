"""A new channel needs a row in the table of channels, a provider and a configuration file.

The test adds those three to a copy of the package, and runs Notify's processes from that copy.
The channel then works for addresses and for people.
"""

import csv
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests
from notify_client import Client, InvalidRequest
from notify_client.testing import FakeClient

from notify.core.directory.person import person_key
from notify.stores import Stores
from notify.stores.archive import RecordStore
from notify.web.console.person_paths import person_path
from tests.support.deployment import ROOT, Deployment
from tests.support.waiting import eventually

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
from notify.core.outcomes import Accepted

class Loft:
    def __init__(self, name, values, secrets):
        self.name, self.path = name, values["path"]

    def send(self, notification, *, deadline):
        with open(self.path, "a") as file:
            file.write(f"{notification.recipient} {notification.body}\\n")
        return Accepted(provider=self.name, provider_id="flight-1")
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
PEOPLE_FILES = {
    "channels/person.toml": "",
    "categories.toml": '[news]\ntitle = "News"\n',
    "secrets/links": "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LXNlY3I=",
    "templates/news/template.toml": 'description = "News."\n',
    "templates/news/pigeon.txt": "{{ preferences_url }}",
    "templates/news/workflow.toml": 'category = "news"\nsteps = [{ send = ["pigeon"] }]\n',
}
PEOPLE_SETTINGS = """
[links]
url = "https://notify.example.com/p"
secret_file = "links"
[links.page.de]
pigeon = "Brieftaube"
[console]
login = "proxy"
trusted_proxies = ["127.0.0.1/32"]
groups = { support = "support" }
"""
PUT = """
from notify import People, load_settings
with People(load_settings()) as people:
    people.put("python", pigeon="token-python")
    people.put("replaced", pigeon="token-replaced")
    print(people.put("replaced", email="ada@example.com").addresses)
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


def test_a_new_channel_works_for_people(deployment: Deployment, tmp_path: Path) -> None:
    def notify(*arguments: str) -> str:
        return python(deployment, "-m", "notify", *arguments)

    sent, config = tmp_path / "sent", deployment.directory / "config"
    add_channel(deployment, tmp_path / "code", sent)
    for name, text in PEOPLE_FILES.items():
        (config / name).parent.mkdir(parents=True, exist_ok=True)
        (config / name).touch(0o600)
        (config / name).write_text(text)
    with (config / "notify.toml").open("a") as file:
        file.write(PEOPLE_SETTINGS)
    notify("queues", "declare")
    scopes = (f"--scope={each}" for each in ("send", "people", "reveal"))
    key = notify("api-key", "create", "shop", *scopes)
    deployment.start("worker", "normal")
    deployment.api(console=True)

    assert python(deployment, "-c", PUT) == "{'email': 'ada@example.com'}"
    shown = json.loads(notify("person", "set", "command", "--pigeon", "token-command", "--json"))
    assert shown["pigeon"] == "***"
    table = tmp_path / "people.csv"
    table.write_text("id,pigeon,preference.news.pigeon\nfile,token-file,\nunwilling,token-no,off\n")
    notify("person", "import", str(table), "--yes")

    with Client(deployment.api_url, key) as client:
        with pytest.raises(InvalidRequest, match="must be a token"):
            client.put_person("http", addresses={"pigeon": "+491701234567"})
        client.put_person("http", addresses={"pigeon": "token-http"})
        assert client.person("http", reveal=True).address("pigeon") == "token-http"

        def outcome(person: str, id: str, **fields) -> str | None:
            """What the provider got from a run, or None if the run was skipped."""
            client.send_to(person, "news", id=id, **fields)

            def ended() -> str | None:
                record = deployment.ledger.record(f"shop:{id}")
                return record.state if record and record.state in ("routed", "skipped") else None

            if eventually(ended, f"{id} has ended") == "skipped":
                return None
            deployment.until_sent(f"shop:{id}:pigeon")
            return sent.read_text().splitlines()[-1]

        links = {}
        for person in ("python", "command", "file", "http"):
            token, links[person] = outcome(person, person).split()
            assert token == f"token-{person}"
        assert outcome("guest", "guest", to={"pigeon": TOKEN}).startswith(TOKEN)

        page = deployment.api_url + urlsplit(links["python"]).path
        for language, label in (("fr", "Pigeon"), ("de", "Brieftaube")):
            html = requests.get(page, headers={"Accept-Language": language}, timeout=30).text
            assert re.findall(r'name="news\.(\w+)" checked>(\w+)', html) == [("pigeon", label)]
        # With another box still ticked, only this channel is switched off.
        form = {"action": "save", "news.pigeon.was": "on", "news.sms.was": "on", "news.sms": "on"}
        assert requests.post(page, form, timeout=30).status_code == 200
        notify("person", "preference", "command", "news", "off", "--channel", "pigeon")
        client.set_preferences("http", {"news": {"pigeon": False}})
        for person in ("python", "command", "http", "unwilling"):
            (choice,) = client.person(person).preferences
            assert (choice.channel, choice.enabled) == ("pigeon", False)
            assert outcome(person, f"{person}-again") is None

    support = {"X-Forwarded-User": "ann", "X-Forwarded-Groups": "support"}
    with Stores(deployment.settings) as stores:
        url = deployment.console_url + person_path(stores, person_key("file"))
    assert "<dt>Pigeon</dt><dd>***</dd>" in requests.get(url, headers=support, timeout=30).text
    notify("person", "export", str(tmp_path / "export.csv"))
    with (tmp_path / "export.csv").open(encoding="utf-8-sig") as file:
        assert {row["id"]: row["pigeon"] for row in csv.DictReader(file)}["file"] == "token-file"


def test_the_fake_light_client_stores_an_address_on_a_new_channel() -> None:
    person = FakeClient().put_person("u42", sms="+491701234567", addresses={"pigeon": TOKEN})
    addresses = [person.address(each) for each in ("pigeon", "sms", "email")]
    assert addresses == [TOKEN, "+491701234567", None]
