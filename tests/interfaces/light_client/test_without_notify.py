"""The light client against a faulty server, another library's signatures, and as a wheel."""

import json
import subprocess
import sys
import threading
import zipfile
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from hatchling.builders.wheel import WheelBuilder
from notify_client import (
    Accepted,
    Client,
    InvalidCallback,
    Notification,
    NotifyError,
    Unavailable,
    verify_callback,
)
from notify_client.testing import FakeClient
from standardwebhooks import Webhook

from notify.web.api.models import NewNotification
from tests.support.deployment import ROOT

SECRET, OLD_SECRET = (b64encode(word * 8).decode() for word in (b"new!", b"old!"))
EVENT = {"id": "shop:7", "state": "sent", "sequence": 3, "at": "2027-03-01T09:00:00Z", "new": 1}
TEXT = {"channel": "sms", "recipient": "+491701234567", "body": "Hello"}


class Faulty(BaseHTTPRequestHandler):
    """Reads each request, and responds with the next fault; after the last, as the API would."""

    def do_POST(self):
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append(sent)
        status = self.server.faults.pop(0) if self.server.faults else 202
        if status == "cut":
            return
        results = [{"id": e["id"], "state": "queued"} for e in sent.get("notifications", [sent])]
        reply = {"results": results} if "notifications" in sent else results[0]
        body = json.dumps(reply).encode() if status == 202 else b"<h1>A proxy's page</h1>"
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), Faulty) as made:
        made.requests, made.faults, made.url = [], [], f"http://127.0.0.1:{made.server_port}"
        threading.Thread(target=made.serve_forever, args=(0.01,)).start()
        yield made
        made.shutdown()


def test_every_retry_has_the_id_that_the_client_created(server):
    server.faults += ["cut", 502]
    with Client(server.url, "key") as client:
        accepted = client.send(**TEXT)
    assert server.requests == [TEXT | {"id": accepted.id}] * 3


def test_an_error_has_the_id_with_which_to_send_again(server):
    server.faults += ["cut"]
    with Client(server.url, "key", retry_for=0) as client, pytest.raises(Unavailable) as raised:
        client.send(**TEXT)
    assert [each["id"] for each in server.requests] == [raised.value.id]


@pytest.mark.parametrize("status", [200, 301, 404])
def test_another_servers_page_is_not_taken_for_a_result(server, status):
    server.faults += [status]
    with Client(server.url, "key") as client, pytest.raises(NotifyError, match="not from Notify"):
        client.send(**TEXT)
    assert len(server.requests) == 1


def test_many_are_split_by_count_and_by_size(server):
    with Client(server.url, "key") as client:
        results = client.send_many([TEXT] * 501 + [TEXT | {"body": "x" * 4_000_000}] * 3)
    assert [len(each["notifications"]) for each in server.requests] == [500, 3, 1]
    assert [type(each) for each in results] == [Accepted] * 504


def test_after_an_outage_each_remaining_notification_has_an_error_with_its_id(server):
    server.faults += [202, 503]
    with Client(server.url, "key", retry_for=0) as client:
        results = client.send_many(TEXT | {"id": f"{n}"} for n in range(1200))
    assert [type(each) for each in results] == [Accepted] * 500 + [Unavailable] * 700
    assert [each.id for each in results] == [f"{n}" for n in range(1200)]
    assert len(server.requests) == 2


def test_a_malformed_key_is_refused_without_quoting_it():
    with pytest.raises(ValueError, match="NOTIFY_API_KEY") as raised:
        Client("http://127.0.0.1:8460", "top\nsecret")
    assert "secret" not in str(raised.value)


def signed(body, secrets=(OLD_SECRET, SECRET), age=timedelta()):
    at = datetime.now(UTC) - age
    return {
        "Webhook-Id": "event-1",
        "Webhook-Timestamp": str(int(at.timestamp())),
        "Webhook-Signature": " ".join(Webhook(s).sign("event-1", at, body) for s in secrets),
    }


@pytest.mark.parametrize("secret", [SECRET, f"whsec_{SECRET}", f"{OLD_SECRET}\n"])
def test_the_reference_librarys_signature_is_accepted(secret):
    body = json.dumps({"data": EVENT})
    assert verify_callback(body.encode(), signed(body), secret).sequence == 3


@pytest.mark.essential
def test_a_forged_old_or_malformed_callback_is_refused():
    body = json.dumps({"data": EVENT})
    for content, headers in [
        (body.replace("sent", "failed"), signed(body)),
        (body, signed(body, [OLD_SECRET])),
        (body, signed(body, age=timedelta(minutes=6))),
        (body, signed(body) | {"Webhook-Timestamp": "now"}),
        (body, signed(body) | {"Webhook-Signature": "v1,ü"}),
        (body, signed(body) | {"Webhook-Signature": "v1,"}),
        (body, signed(body) | {"Webhook-Signature": ""}),
        (body, {}),
        ("[]", signed("[]")),
    ]:
        with pytest.raises(InvalidCallback):
            verify_callback(content.encode(), headers, SECRET)
    with pytest.raises(ValueError, match="not empty"):
        verify_callback(body.encode(), signed(body), "")


def test_the_fake_fails_on_request_and_records_the_rest():
    client = FakeClient()
    client.fail_next(Unavailable("down"))
    with pytest.raises(Unavailable):
        client.send(**TEXT, id="7")
    client.send(**TEXT, id="7")
    client.suppress("sms", "+491701234567")
    assert (client.sent, client.suppressed) == ([TEXT | {"id": "7"}], [("sms", "+491701234567")])


@pytest.mark.unit
def test_the_client_has_a_type_for_every_field_of_the_api():
    assert Notification.__annotations__.keys() == NewNotification.model_fields.keys()


def test_the_wheel_is_typed_and_needs_only_requests_and_tenacity(tmp_path):
    [wheel] = WheelBuilder(str(ROOT / "ops/client")).build(
        directory=str(tmp_path), versions=["standard"]
    )
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
        metadata = archive.read(next(n for n in names if n.endswith("METADATA"))).decode()
    assert "notify_client/py.typed" in names
    for name in ("migrations/0001_initial", "management/commands/notify_relay"):
        assert f"notify_client/outbox/django/{name}.py" in names
    assert all(name.startswith("notify_client") for name in names)
    required = [line.split()[1] for line in metadata.splitlines() if "Requires-Dist" in line]
    assert [each.partition(">")[0] for each in required] == ["requests", "tenacity"]

    script = (
        # zoneinfo loads a module of the standard library that stdlib_module_names lacks.
        "import sys, zoneinfo, requests, tenacity; before = set(sys.modules)\n"
        "sys.path.insert(0, sys.argv[1])\n"
        "import notify_client, notify_client.outbox, notify_client.testing\n"
        "print(*{m.partition('.')[0] for m in set(sys.modules) - before} - sys.stdlib_module_names)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", script, wheel], text=True, cwd=tmp_path)
    assert loaded.split() == ["notify_client"]
