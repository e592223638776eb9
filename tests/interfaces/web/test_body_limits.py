"""A large body is refused without hurting other callers, and a valid one is accepted."""

import json
import os
import re
import resource
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit
from uuid import uuid4

import pytest

from notify.core.notification import Notification
from notify.testing.sandbox import Sandbox
from notify.web.api.body_limits import limits_for
from notify.web.api.models import NewNotification
from tests.support.configs import WEBHOOK, load
from tests.support.deployment import ROOT, Deployment
from tests.support.plugins.budgets import check_budget
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.api_client import TEXT, Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

MB = 1_000_000
JSON = {"Content-Type": "application/json"}
HOOK = {"channel": "webhook", "recipient": "https://example.com/hook"}
MAIL = {"channel": "email", "recipient": "ada@example.com", "subject": "Hi"}
EXPIRED = {"expires_at": "2020-01-01T00:00:00Z"}
# 200 KB as JSON, and 5.6 MB as objects.
BULKY = {"data": [{"a": {"a": {"a": 0}}}] * 10_000}
ALERT = {"status": "firing", "labels": {"a": "b"}, "startsAt": "2026-01-01T00:00:00Z"}
GROUP = {"version": "4", "groupKey": "g", "status": "firing"}
ONE, BATCH, ALERTS = "notifications", "notifications/batch", "alertmanager/oncall"
CONFIGURATION = {
    "notify.toml": '[alertmanager.oncall]\nto = [{ channel = "sms", recipient = "+491701234568" }]',
    "templates/list/template.toml": (
        'description = "A list."\n[variables.rows]\ntype = "list"\n'
        'fields = { name = "line" }\nsample = [{ name = "Tea" }]'
    ),
    "templates/list/sms.txt": "{% for row in rows %}{{ row.name }}{% endfor %}",
}


class Api:
    """An API process whose memory is capped, and keys for it."""

    def __init__(self, site):
        self.sender = Application(site.api_url, site.api_key("shop"))
        self.reader = Application(site.api_url, site.api_key("reader", "--scope", "read"))
        self.slow = Application(site.api_url, site.api_key("slow", "--rate", "6/h"))
        self.pid = site.api().popen.pid
        assert self.sender.send().status_code == 202
        # The cap counts reserved memory too, such as the stacks of new threads.
        cap = self.memory("VmData") + 300 * MB
        resource.prlimit(self.pid, resource.RLIMIT_DATA, (cap, cap))

    def memory(self, name):
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.search(rf"{name}:\s*(\d+) kB", status)[1]) * 1024

    def reset_peak_memory(self):
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")
        return self.memory("VmRSS")

    def cpu_seconds(self):
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def post(self, path, body):
        return self.sender.call("POST", path, data=body, headers=JSON)


@pytest.fixture(scope="module")
def api(servers, tmp_path_factory):
    directory = tmp_path_factory.mktemp("limits")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        shutil.copytree(ROOT / "config/templates", directory / "config/templates")
        for name, text in CONFIGURATION.items():
            path = directory / "config" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("a") as file:
                file.write(f"\n{text}\n")
        site.fork = False
        yield Api(site)


def encode(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def keys(count):
    return {f"k{number}": 1 for number in range(count)}


def listing(rows):
    return TEXT | {"body": None, "template": "list", "variables": {"rows": rows}}


REFUSED = {
    "700,000 keys": (ONE, 413, lambda: keys(700_000)),
    "400,000 labels": (ONE, 413, lambda: TEXT | {"labels": keys(400_000)}),
    "a million objects": (ONE, 413, lambda: HOOK | {"data": [{}] * 1_000_000}),
    "unknown fields": (ONE, 422, lambda: keys(130_000)),
    "labels": (ONE, 422, lambda: TEXT | {"labels": dict.fromkeys(keys(130_000))}),
    "variables": (ONE, 422, lambda: listing([]) | {"variables": keys(130_000)}),
    "fields of a list": (ONE, 422, lambda: listing([keys(1300)] * 100)),
    "items of a list": (ONE, 422, lambda: listing([{}] * 130_000)),
    "data": (ONE, 413, lambda: HOOK | {"data": [{"a": {"b": {}}}] * 43_000}),
    "wide characters": (ONE, 413, lambda: MAIL | {"body": "😀\n" + "x" * 6 * MB}),
    "a long SMS": (ONE, 413, lambda: TEXT | {"body": "😀\n" + "x" * 6 * MB}),
    "a long recipient": (ONE, 422, lambda: MAIL | {"recipient": "😀\n" + "x" * 6 * MB}),
    "a batch of keys": (BATCH, 413, lambda: keys(700_000)),
    "a batch of numbers": (BATCH, 413, lambda: {"notifications": [0] * 4 * MB}),
    "too many rows": (BATCH, 422, lambda: {"notifications": [{}] * 3 * MB}),
    "one huge row": (BATCH, 422, lambda: {"notifications": [HOOK | {"data": [{}] * 3 * MB}]}),
    "many large rows": (BATCH, 422, lambda: {"notifications": [BULKY] * 22}),
    "many expired rows": (
        BATCH,
        422,
        lambda: {"notifications": [HOOK | EXPIRED | BULKY] * 22},
    ),
    "a wide row": (BATCH, 422, lambda: {"notifications": [MAIL | {"body": "😀\n" + "x" * 6 * MB}]}),
    "empty alerts": (ALERTS, 422, lambda: GROUP | {"alerts": [{}] * 300_000}),
    "a bad last alert": (ALERTS, 422, lambda: GROUP | {"alerts": [ALERT] * 49_999 + [{}]}),
    "alert labels": (ALERTS, 413, lambda: GROUP | {"alerts": [{"labels": keys(10_000)}] * 90}),
    "a search": ("notifications/search", 413, lambda: keys(700_000)),
    "a preview": ("templates/code/preview", 413, lambda: {"variables": keys(400_000)}),
}


@pytest.mark.budgeted
@pytest.mark.parametrize("case", REFUSED)
def test_refusing_a_body_takes_little_memory_and_delays_nobody(api, case):
    """A delay is measured in the API's CPU time, so a busy machine does not add to it."""
    path, status, make = REFUSED[case]
    body, delays = encode(make()), [0.0]
    before = api.reset_peak_memory()
    with ThreadPoolExecutor(1) as pool:
        refusal = pool.submit(api.post, path, body)
        while not wait([refusal], timeout=0.03).done:
            start = api.cpu_seconds()
            assert api.reader.call("GET", "templates").status_code == 200
            delays.append(api.cpu_seconds() - start)
    assert refusal.result().status_code == status, refusal.result().text[:500]
    check_budget(max(delays), 0.5)
    check_budget(api.memory("VmHWM") - before, 100 * MB)


def first_response(application, path, length):
    """Announces a body with ``Expect: 100-continue``, never sends it, and returns the status."""
    address = urlsplit(application.url)
    with socket.create_connection((address.hostname, address.port), timeout=60) as connection:
        connection.sendall(
            f"POST /v1/{path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {application.key}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {length}\r\n"
            "Expect: 100-continue\r\n\r\n".encode()
        )
        return int(connection.makefile("rb").readline().split()[1])


@pytest.mark.parametrize("path", [ONE, BATCH, ALERTS, "suppressions"])
def test_key_and_scope_are_checked_before_the_body_is_read(api, path):
    assert first_response(Application(api.sender.url, "wrong"), path, 100) == 401
    assert first_response(api.reader, path, 100) == 403


@pytest.mark.parametrize(
    ("path", "limit"),
    [
        (ONE, 6_291_456),
        ("templates/code/preview", 6_291_456),
        (BATCH, 10_000_000),
        (ALERTS, 10_000_000),
        ("notifications/search", 65_536),
    ],
)
def test_an_announced_oversized_body_is_not_requested(api, path, limit):
    assert first_response(api.sender, path, limit) == 100
    assert first_response(api.sender, path, limit + 1) == 413


def largest(fields, limit, content):
    """Returns the request with the most content whose notification is within ``limit`` bytes."""
    fields = fields | {"id": f"shop:{uuid4().hex}"}
    one, two = (Notification(**fields, **content(count)).size for count in (1, 2))
    return fields | content(1 + (limit - one) // (two - one))


def nested(depth):
    return json.loads("[" * depth + "]" * depth)


def test_the_largest_valid_notifications_are_accepted(api):
    escaped = largest(MAIL, 1_048_576, lambda count: {"html": "<" * count})
    dense = largest(HOOK, 262_144, lambda count: {"data": [nested(100)] * count})
    wide = largest(HOOK, 262_144, lambda count: {"data": [0] * count})
    bodies = [
        encode(escaped).replace(b"<", rb"\u003c"),
        encode(dense),
        json.dumps(wide, indent=8).encode(),
        encode(HOOK | {"data": nested(300)}),
    ]
    assert [api.post(ONE, body).status_code for body in bodies] == [202] * 4


def test_a_batch_of_10_mb_is_accepted_except_for_an_oversized_row(api):
    rows = [HOOK | {"data": ["x" * 90] * 205}] * 499
    rows[0] = rows[-1] = rows[0] | {"id": "first-and-last"}
    rows.insert(7, HOOK | {"data": [0] * 140_000})
    answer = api.post(BATCH, encode({"notifications": rows}).ljust(10 * MB))
    assert (answer.status_code, answer.json()["accepted"]) == (207, 499)
    assert answer.json()["results"][-1]["duplicate"]
    assert "131072 keys and array items" in answer.json()["results"][7]["problem"]["detail"]


def test_a_large_batch_stays_within_the_rate(api):
    body = encode({"notifications": [HOOK | BULKY] * 8})
    answer = api.slow.call("POST", BATCH, data=body, headers=JSON)
    assert (answer.status_code, answer.json()["accepted"]) == (207, 6)
    assert answer.headers["RateLimit-Remaining"] == "0"
    assert problem(api.slow.call("POST", BATCH, data=body, headers=JSON)) == (429, "too-fast")


def test_a_large_batch_with_a_syntax_error_sends_nothing(api):
    rows = [TEXT | {"id": "before-the-error"}, MAIL | {"body": "x" * MB}, {"broken": 0}]
    body = encode({"notifications": rows}).replace(b'"broken":0', b'"broken"')
    assert problem(api.post(BATCH, body)) == (400, "malformed")
    assert api.sender.get("before-the-error").status_code == 404


def test_a_group_of_10000_alerts_is_accepted(api):
    labels = {f"label{number}": "some value" for number in range(25)}
    alerts = [ALERT | {"labels": labels | {"instance": f"db{n}"}} for n in range(10_000)]
    assert api.post(ALERTS, encode(GROUP | {"alerts": alerts})).status_code == 202


def test_the_limits_grow_with_max_bytes(tmp_path):
    settings = load(tmp_path, {"channels/webhook.toml": f"{WEBHOOK}[send]\nmax_bytes = 1_500_000"})
    limits = limits_for(NewNotification, settings)
    assert (limits.size, limits.values) == (9_000_000, 750_000)
