"""Alertmanager pages through Notify, set up as its runbook says."""

import json
import re
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
import requests

from notify.config.channels import TextSettings
from notify.core.fields.segments import count
from notify.core.notification import Notification
from notify.errors import ConfigError
from notify.local.servers import Servers
from notify.testing.sandbox import Answer, Sandbox
from notify.web.api.alert_texts import AlertGroup, built_in_content
from tests.support.configs import load
from tests.support.deployment import ROOT, Deployment
from tests.support.monitoring.alertmanager import running_alertmanager
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

RUNBOOK = (ROOT / "ops/runbooks/set-up-alerts.md").read_text(encoding="utf-8")
FILES = dict(re.findall(r"(?ms)^```\w+ (\S+)\n(.*?)^```", RUNBOOK))
RECEIVERS = """
[alertmanager.brief]
to = [{ channel = "sms", recipient = "+491701234568" }]
duplicate_window = "1s"
[alertmanager.own]
to = [{ channel = "sms", recipient = "+491701234569" }]
template = "page"
[alertmanager.busy]
to = [
  { channel = "webhook", recipient_file = "busy-chat" },
  { channel = "email", recipient = "busy@example.com" },
]
duplicate_window = "1s"
[alertmanager.closed]
to = [{ channel = "sms", recipient = "+491701234560" }]
keys = ["all", "KEY_ID"]
"""
TEMPLATE = """
description = "A page."
[variables.alerts]
type = "list"
fields = { summary = "text" }
sample = [{ summary = "Disk full" }]
"""
KEYS = {
    "all": "--priority=urgent",
    "normal": "--priority=normal",
    "mail": "--channel=email",
    "rare": "--rate=1/m",
}


@pytest.fixture(scope="module")
def site(servers: Servers, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """Its directory has a file for each of ``KEYS``."""
    directory = tmp_path_factory.mktemp("paging")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        for name, text in {
            "notify.toml": FILES["notify.toml"] + RECEIVERS,
            "secrets/oncall-chat": f"{sandbox.http_url}/hook/chat",
            "secrets/busy-chat": f"{sandbox.http_url}/hook/busy",
            "templates/page/template.toml": TEMPLATE,
            "templates/page/sms.txt": "Wake up: {% for a in alerts %}{{ a.summary }}{% endfor %}",
        }.items():
            path = directory / "config" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("a") as file:
                file.write(text)
        for name, option in KEYS.items():
            made = site.cli("api-key", "create", name, "--scope=send", option)
            (directory / name).write_text(made.stdout)
        config = directory / "config/notify.toml"
        key_id = (directory / "normal").read_text().split("_")[2]
        config.write_text(config.read_text().replace("KEY_ID", key_id))
        site.start("worker", "urgent")
        site.api()
        yield site


def group(name: str, summary: str = "", size: int = 1, year: int = 2026) -> dict[str, Any]:
    alert = {
        "status": "firing",
        "annotations": {"summary": summary},
        "startsAt": f"{year}-01-01T00:00:00Z",
    }
    return {
        "version": "4",
        "groupKey": ascii(name),
        "status": "firing",
        "groupLabels": {"alertname": name},
        "commonLabels": {"alertname": name},
        "alerts": [
            alert | {"labels": {"alertname": name, "instance": f"db{n}"}} for n in range(size)
        ],
    }


def post(site: Deployment, name: str, body: Any, key: str = "all") -> requests.Response:
    headers = {"Authorization": f"Bearer {(site.directory / key).read_text().strip()}"}
    return requests.post(
        f"{site.api_url}/v1/alertmanager/{name}", json=body, headers=headers, timeout=30
    )


def ids(answer: requests.Response) -> list[str]:
    assert answer.status_code == 202, answer.text
    return [each["id"] for each in answer.json()["results"]]


def arrived(site: Deployment, word: str, number: int) -> list[tuple[str, str]]:
    """Waits for so many messages with that word, and returns their channels and bodies."""

    def found() -> list[tuple[str, str]]:
        return sorted(
            (x.channel, x.body) for x in site.sandbox.received() if word in x.subject + x.body
        )

    eventually(lambda: len(found()) >= number, f"{number} messages with {word}")
    return found()


def test_two_real_alertmanagers_page_everybody_once_and_say_when_it_is_over(
    site: Deployment, tmp_path: Path
) -> None:
    """They know nothing of each other, like the members of a cluster that is split."""
    receiver = FILES["alertmanager.yml"].replace("http://127.0.0.1:8460", site.api_url)
    receiver = receiver.replace("/etc/prometheus/notify-key", str(site.directory / "all"))
    route = "{receiver: oncall, group_by: [alertname], group_wait: 1s, group_interval: 1s}"
    config = f"route: {route}\nreceivers:\n{receiver}"
    with (
        running_alertmanager(tmp_path / "one", "", config) as one,
        running_alertmanager(tmp_path / "other", "", config) as other,
    ):
        # Alertmanager would not wait for the rest of a group that began a while ago.
        now = datetime.now(UTC).isoformat()
        alerts = [each | {"startsAt": now} for each in group("DiskFull", "No room", 2)["alerts"]]
        for number, change in enumerate([{}, {"endsAt": now}], start=1):
            for manager in (one, other):
                manager.add([each | change for each in alerts])
            for manager in (one, other):
                manager.until_posted(number)
            arrived(site, "DiskFull", 3 * number)
    mail, _, firing, all_clear, *chats = arrived(site, "DiskFull", 6)
    assert [firing, all_clear] == [
        ("sms", "[FIRING:2] DiskFull\nNo room (db0)\nNo room (db1)"),
        ("sms", "[RESOLVED] DiskFull\nNo room (db0)\nNo room (db1)"),
    ]
    assert "labels: alertname=DiskFull instance=db1" in mail[1]
    assert [json.loads(body)["body"].split()[0] for _, body in chats] == [
        "[FIRING:2]",
        "[RESOLVED]",
    ]


def test_a_retry_has_the_same_ids_and_news_and_reminders_have_others(site: Deployment) -> None:
    first = ids(post(site, "oncall", group("Load", "is 91")))
    assert ids(post(site, "oncall", group("Load", "is 92"))) == first
    grown = ids(post(site, "oncall", group("Load", "is 91", size=2)))
    anew = ids(post(site, "oncall", group("Load", "is 91", year=2027)))
    assert len({*first, *grown, *anew}) == 9

    first = ids(post(site, "brief", group("Still")))
    eventually(lambda: ids(post(site, "brief", group("Still"))) != first, "a reminder")
    assert arrived(site, "Still", 2) == [("sms", "[FIRING:1] Still\ndb0")] * 2


def resolved(body: dict[str, Any], ends: str = "2026-06-01T00:00:00Z") -> dict[str, Any]:
    alerts = [each | {"status": "resolved", "endsAt": ends} for each in body["alerts"]]
    return body | {"status": "resolved", "alerts": alerts}


def state(site: Deployment, id: str) -> str:
    return json.loads(site.cli("status", id, "--json").stdout)["state"]


def waiting_page(site: Deployment, body: dict[str, Any]) -> tuple[str, str]:
    """Returns the ids of a chat message that cannot be sent yet, and of an email that was sent."""
    site.sandbox.script("/hook/busy", then=Answer(status=503, headers={"Retry-After": "60"}))
    chat, mail = ids(post(site, "busy", body))
    eventually(lambda: state(site, mail) == "sent", "the email")
    return chat, mail


def test_an_all_clear_cancels_the_waiting_page_of_its_group_only(site: Deployment) -> None:
    chat, mail = waiting_page(site, group("Order"))
    other, _ = waiting_page(site, group("Other"))

    all_clear, _ = ids(post(site, "busy", resolved(group("Order"))))

    eventually(lambda: state(site, chat) == "cancelled", "the cancellation")
    assert state(site, mail) == "sent"
    assert "cancelled" not in {state(site, other), state(site, all_clear)}
    cancellations = site.cli("cancel", "--list", "--json").stdout
    assert [id in cancellations for id in (chat, mail, other)] == [True, False, False]


def test_a_late_or_repeated_all_clear_cancels_no_later_page(site: Deployment) -> None:
    first = ids(post(site, "busy", resolved(group("Flap"))))
    later, _ = waiting_page(site, group("Flap", year=2027))
    eventually(lambda: ids(post(site, "busy", resolved(group("Flap")))) != first, "a late copy")
    assert later not in site.cli("cancel", "--list", "--json").stdout


def test_a_truncated_group_is_not_called_resolved_and_cancels_nothing(site: Deployment) -> None:
    chat, _ = waiting_page(site, group("Cut", size=4))
    post(site, "busy", resolved(group("Cut")) | {"truncatedAlerts": 3})
    eventually(lambda: "email" in dict(arrived(site, "[UNKNOWN:3 RESOLVED:1] Cut", 1)), "the email")
    assert dict(arrived(site, "[UNKNOWN:3", 1))["email"].startswith("Resolved: db0")
    assert chat not in site.cli("cancel", "--list", "--json").stdout


def test_grafana_pages_with_its_own_fields(site: Deployment) -> None:
    body = group("Memory", "Heap is full") | {
        "version": "1",
        "receiver": "Notify",
        "orgId": 1,
        "state": "alerting",
        "title": "[FIRING:1] Memory",
        "message": "**Firing**",
        "truncatedAlerts": 0,
    }
    body["alerts"][0] |= {
        "endsAt": "0001-01-01T00:00:00Z",
        "values": {"B": 44.2},
        "valueString": "[ var='B' value=44.2 ]",
        "dashboardURL": "",
    }
    ids(post(site, "closed", body))
    assert arrived(site, "Heap", 1) == [("sms", "[FIRING:1] Memory\nHeap is full (db0)")]


@pytest.mark.parametrize(
    ("annotations", "line", "description"),
    [
        ({"summary": "Full", "description": "2% free", "message": "x"}, "Full (db0)", "2% free"),
        ({"summary": "Full", "message": "2% free"}, "Full (db0)", "2% free"),
        ({"summary": " ", "description": "2% free"}, "2% free (db0)", None),
        ({"message": "2% free"}, "2% free (db0)", None),
        ({}, "db0", None),
    ],
)
def test_a_page_uses_whichever_annotation_exists(annotations, line, description) -> None:
    body = group("Disk")
    body["alerts"][0] |= {"annotations": annotations, "endsAt": "unreadable"}
    variables = AlertGroup.model_validate(body).variables()
    sms, mail = (built_in_content(c, variables, TextSettings())["body"] for c in ("sms", "email"))
    assert sms == f"[FIRING:1] Disk\n{line}"
    details = f"\n  description: {description}" if description else ""
    assert mail.startswith(f"{line}{details}\n  labels: ")


def test_a_template_that_refuses_a_value_loses_no_page(site: Deployment) -> None:
    post(site, "own", group("Plain", "Smoke"))
    post(site, "own", group("Linked", "Smoke at www.example.com"))
    assert [body for _, body in arrived(site, "Smoke", 2)] == [
        "Wake up: Smoke (db0)",
        "[FIRING:1] Linked\nSmoke at www.example.com (db0)",
    ]


def test_a_receiver_accepts_only_the_keys_that_it_lists(site: Deployment) -> None:
    assert post(site, "closed", group("By name"), "all").status_code == 202
    assert post(site, "closed", group("By id"), "normal").status_code == 202
    for body in (group("Unlisted"), "not a group"):
        refused = post(site, "closed", body, "rare")
        assert refused.status_code == 403
        assert "alertmanager.closed.keys" in refused.json()["detail"]


@pytest.mark.parametrize("empty", [None, []])
def test_a_group_may_have_null_or_a_list_for_an_empty_map(site: Deployment, empty: Any) -> None:
    body = group("Empty") | {"groupLabels": empty, "commonLabels": empty}
    body["alerts"][0] |= {"annotations": empty, "labels": {"alertname": "Empty", "port": 5432}}
    assert post(site, "closed", body).status_code == 202


def test_alertmanager_is_told_to_retry_only_when_that_helps(site: Deployment) -> None:
    assert post(site, "nobody", group("A")).status_code == 404
    assert post(site, "oncall", group("A") | {"version": "5"}).status_code == 422
    assert post(site, "oncall", group("A"), "mail").status_code == 207
    assert post(site, "brief", group("A"), "mail").status_code == 422
    assert [post(site, "brief", group(name), "rare").status_code for name in "AB"] == [202, 202]

    queue = (
        f"{site.servers.management_url}/api/queues{urlsplit(site.vhost_url).path}/notify.sms.normal"
    )
    requests.delete(queue, timeout=30).raise_for_status()
    assert post(site, "oncall", group("C"), "normal").status_code == 503
    site.declare()
    again = post(site, "oncall", group("C"), "normal").json()["results"]
    assert [each["duplicate"] for each in again] == [False, True, True]


@pytest.mark.parametrize(
    "text",
    ["", "Disk", "x" * 5000, "磁盘🔥" * 500, "a\r\nBcc: b\0\u202e\ud800"],
    ids=lambda text: str(len(text)),
)
@pytest.mark.parametrize("segments", [1, 6])
def test_any_group_fits_each_channel_and_says_what_is_left_out(text: str, segments: int) -> None:
    variables = AlertGroup.model_validate(
        group(text, text, 60) | {"truncatedAlerts": 40}
    ).variables()
    texts = TextSettings(max_segments=segments)
    sms, chat, mail = (built_in_content(c, variables, texts) for c in ("sms", "webhook", "email"))
    assert count(sms["body"]).segments <= min(2, segments)
    assert len(chat["body"].encode()) < 2000
    assert sms["body"].startswith("[FIRING:60+]")
    assert re.search(r"\n\+\d\d more$", sms["body"])
    assert mail["body"].endswith("+50 more")
    Notification(
        channel="email", recipient="a@example.com", subject=mail["subject"], body=mail["body"]
    )


@pytest.mark.parametrize(
    "to",
    [
        'channel = "sms"',
        'channel = "sms", recipient = "0170 55"',
        'channel = "email", recipient = "0170"',
    ],
)
def test_a_wrong_recipient_is_named_by_its_key(tmp_path: Path, to: str) -> None:
    with pytest.raises(ConfigError, match=r"notify.toml: alertmanager.a.to.0: (needs|recipient: )"):
        load(tmp_path, {"notify.toml": f"[alertmanager.a]\nto = [{{ {to} }}]"})
