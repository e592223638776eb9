"""Notify runs with exactly the RabbitMQ users that the guide lists, and no administrator."""

import configparser
import json
import re
import subprocess
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

import pytest
import requests

from notify import Client, load_settings
from notify.config import BrokerSettings
from notify.errors import ManagementUnavailable
from notify.local.application import replies_urls
from notify.stores.broker.management import Management
from notify.stores.broker.topology import DEAD, Policy
from notify.testing.sandbox import Answer
from tests.support.deployment import ROOT, Deployment, sms
from tests.support.waiting import eventually

POLICY = Policy(name="any", pattern="^any$", definition={"max-length": 1})
RIGHTS = ("configure", "write", "read")


def documented() -> dict[str, dict[str, str]]:
    guide = (ROOT / "ops/guides/scaling.md").read_text()
    users = configparser.ConfigParser(interpolation=None)
    users.read_string(re.findall(r"^```ini\n(.*?)^```", guide, re.M | re.S)[0])
    return {name: dict(users[name]) for name in users.sections()}


def create_user(vhost, role: str, **changes: str) -> tuple[str, str]:
    """Returns its URLs for AMQP and for the management API."""
    name, values = f"{role}-{vhost.name}", documented()[role] | changes
    for path, body in (
        (f"users/{name}", {"password": name, "tags": values["tags"]}),
        (f"permissions/{vhost.name}/{name}", {each: values[each] for each in RIGHTS}),
    ):
        url = f"{vhost.servers.management_url}/api/{path}"
        requests.put(url, json=body, timeout=60).raise_for_status()
    parts = map(urlsplit, (vhost.url, vhost.servers.management_url))
    amqp, http = (x._replace(netloc=f"{name}:{name}@{x.hostname}:{x.port}").geturl() for x in parts)
    return amqp, http


@pytest.fixture
def site(tmp_path, sandbox, vhost):
    """``notify-setup`` has declared the queues in an empty virtual host."""
    amqp, http = create_user(vhost, "notify-setup")
    servers = replace(vhost.servers, management_url=http)
    options = {"providers": {"inbox": "\n"}}
    made = Deployment(tmp_path / "site", sandbox, servers, amqp, vhost.name, options)
    config, hook = made.directory / "config", f"{sandbox.http_url}/hook/desk"
    with (config / "channels/sms.toml").open("a") as file:
        file.write('replies_callback = "desk"\n')
    (config / "callbacks.toml").write_text(f'[desk]\nurl = "{hook}"\nsecret_file = "env:DESK"\n')
    made.environ["DESK"] = "k" * 44
    assert made.cli("queues", "declare").returncode == 0
    made.environ["NOTIFY_BROKER_URLS"] = create_user(vhost, "notify-worker")[0]
    yield made
    made.close()


def test_the_guide_lists_the_permissions_that_the_set_up_script_gives():
    script = (ROOT / "ops/rabbitmq/setup").read_text()
    variables = script.partition("main()")[0]
    calls = "\n".join(re.findall(r"^ +give notify-.*", script, re.M))
    shown = subprocess.check_output(
        ["bash", "-c", f'{variables}give() {{ echo "$1,$3,$4,$5,$6"; }}\n{calls}'], text=True
    )
    given = {name: values for name, *values in (line.split(",") for line in shown.splitlines())}
    assert len(given) == 3
    assert given == {name: [*documented()[name].values()] for name in given}


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.slow
def test_every_process_and_the_commands_work_with_them(site, vhost, sandbox):
    site.environ["NOTIFY_MANAGEMENT_URL"] = create_user(vhost, "notify-monitor")[1]
    site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
    (secret := site.directory / "secret").write_text("0123456789abcdef" * 4)
    site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = str(secret)
    key = site.api_key("shop")
    processes = [site.start(*each.split()) for each in ("worker normal", "beat", "exporter")]
    for process in processes:
        site.until_logged(process, '"event":"ready"')
    processes += [site.archiver(), site.api()]
    sandbox.post_replies_to(*replies_urls(load_settings(environ=site.environ)))
    sandbox.reply("+491701234599", "YES")
    sandbox.wait_for(1, 60, "/hook/desk")

    def until(id, state):
        def reached():
            return json.loads(site.cli("status", id, "--json").stdout or "{}").get("state") == state

        eventually(reached, f"{id} is {state}")

    sandbox.script("+491701230001", Answer(status=500))
    sandbox.script("+491701230002", Answer(status=400))
    publisher = {"NOTIFY_BROKER_URLS": create_user(vhost, "notify-publisher")[0]}
    with Client(load_settings(environ=site.environ | publisher)) as client:
        client.send(sms(id="retried", recipient="+491701230001"))
        client.send(sms(id="refused", recipient="+491701230002"))
    due = (datetime.now(UTC) + timedelta(seconds=2)).isoformat()
    for body in (
        {"id": "later", "channel": "sms", "recipient": "+491701230003", "send_at": due},
        {"id": "item", "channel": "inbox", "recipient": "ada"},
    ):
        requests.post(
            f"{site.api_url}/v1/notifications",
            json=body | {"body": "Hello"},
            headers={"Authorization": f"Bearer {key}"},
            timeout=60,
        ).raise_for_status()
    until("retried", "delivered")
    until("shop:later", "delivered")
    until("shop:item", "sent")
    eventually(lambda: site.cli("dead", "show", "refused").returncode == 0, f"{DEAD} is archived")
    for command in (
        "dead replay --id refused --yes",
        "queues",
        "queues diff",
        "retry --yes",
        "send sms +491701230004 --body Hello",
    ):
        ran = site.cli(*command.split())
        assert ran.returncode == 0, f"{command}: {ran.stdout}{ran.stderr}"
    until("refused", "delivered")
    found = json.loads(site.cli("doctor", "--json").stdout)["findings"]
    levels = {each["check"]: each["severity"] for each in found}
    assert levels["rabbitmq-version"] == levels["rabbitmq-topology"] == "fine"
    assert [process.stop() for process in processes] == [0] * 5
    for process in processes:
        assert not re.search("ACCESS_REFUSED|does not answer", process.text()), process.text()


@pytest.mark.broker
@pytest.mark.redis
def test_without_the_tag_monitoring_a_worker_sends_and_the_others_name_the_tag(site):
    site.worker()
    site.send(sms(id="sent"))
    site.until_sent("sent")
    exporter = site.start("exporter")
    site.until_logged(exporter, "needs the tag monitoring")
    assert "password" not in exporter.text()
    assert "needs the tag monitoring" in site.cli("doctor").stdout


@pytest.mark.broker
@pytest.mark.parametrize(
    ("tags", "request_", "said"),
    [
        ("", Management.version, "has no tag"),
        ("management", Management.alarms, "needs the tag monitoring"),
        ("monitoring", Management.create_virtual_host, "needs the tag administrator"),
        ("monitoring", lambda api: api.set_policy(POLICY), "needs the tag policymaker"),
    ],
)
def test_a_missing_tag_is_not_taken_for_a_wrong_password(vhost, tags, request_, said):
    amqp, http = create_user(vhost, "notify-monitor", tags=tags)
    api = Management(BrokerSettings(urls=(amqp,), management_url=http))
    with closing(api), pytest.raises(ManagementUnavailable, match=said):
        request_(api)
