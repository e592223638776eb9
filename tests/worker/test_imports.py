"""A process loads what it works with: a library that it does not need is memory in each copy."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from notify.core.notification import Notification
from notify.stores import Stores
from notify.stores.losses.sharing import archive_location
from notify.stores.redis.process_notes import ProcessNotes
from tests.support.deployment import Deployment, Process, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# The archive, publishing, the schedules, the command line's tables, the programs beside it.
UNNEEDED = {
    *("alembic", "sqlalchemy"),
    *("jinja2", "phonenumbers"),
    *("redbeat", "cronsim"),
    *("celery.beat", "celery.bin", "flower"),
    *("rich", "aiosmtpd", "opentelemetry.sdk", "chardet", "tornado"),
    *("dkim", "dns", "nacl"),
    *(
        f"notify.{room}"
        for room in ("stores.archive", "archiver", "batches", "client", "operations")
    ),
    *(f"notify.{room}" for room in ("schedules", "templates", "testing", "local")),
    *("notify.lookup", "notify.maintenance", "notify_drills"),
}
HTTP = {"notify.providers.http_provider", "notify.providers.http.client", "pycurl"}
MAIL = {"notify.providers.email.message", "notify.providers.email.smtp"}
MAIL |= {"smtplib"}
CASES = {
    "sms": (sms(), HTTP, MAIL | {"standardwebhooks"}),
    "email": (
        Notification(channel="email", recipient="a@example.com", subject="Hi", body="Hello"),
        MAIL,
        HTTP | {"standardwebhooks"},
    ),
    "webhook": (
        Notification(channel="webhook", recipient="http://127.0.0.1:1/hook", data={}),
        HTTP,
        MAIL | {"standardwebhooks"},
    ),
}


# Python runs it before anything else.
TELL = """
import atexit, sys
atexit.register(lambda: print(*(f"loaded {name}" for name in sys.modules), sep="\\n", flush=True))
"""


def loaded(process: Process) -> set[str]:
    """The modules that it had when it ended."""
    return set(re.findall(r"^loaded (\S+)$", process.text(), re.MULTILINE))


@pytest.fixture
def telling(deployment: Deployment, tmp_path: Path) -> Deployment:
    """Its processes say at the end what they have loaded."""
    (tmp_path / "sitecustomize.py").write_text(TELL)
    deployment.environ["PYTHONPATH"] = str(tmp_path)
    deployment.fork = False
    return deployment


@pytest.mark.parametrize("channel", sorted(CASES))
def test_a_worker_loads_what_its_channel_needs(telling: Deployment, channel: str) -> None:
    """Also when it has delivered, or tried to."""
    notification, needed, other = CASES[channel]
    telling.send(notification)
    worker = telling.worker(channel)
    telling.until_logged(worker, f'"id":"{notification.id}"')
    assert worker.stop() == 0
    found = loaded(worker)
    assert {"celery", "notify.delivery.pipeline"} | needed <= found
    assert found & (UNNEEDED | other) == set()


def test_an_exporter_loads_no_archive(telling: Deployment) -> None:
    exporter = telling.start("exporter")
    telling.until_logged(exporter, '"event":"ready"')
    assert exporter.stop() == 0
    found = loaded(exporter)
    assert {"prometheus_client", "notify.maintenance.exporter.heartbeat"} <= found
    assert found & {"alembic", "celery", "jinja2", "phonenumbers", "rich", "sqlalchemy"} == set()


def test_beat_loads_no_http_client_and_no_archive(telling: Deployment, empty_url: str) -> None:
    """Also when it has compared Redis with the archive, and noted which one it uses."""
    telling.environ["NOTIFY_ARCHIVE_URL"] = empty_url
    beat = telling.start("beat")
    telling.until_logged(beat, "no archive has been created yet")
    with Stores(telling.settings) as stores:
        uses = eventually(ProcessNotes(stores.redis, prefix=telling.prefix).read, "its note")
    assert [*uses.values()] == [archive_location(empty_url)]
    assert beat.stop() == 0
    found = loaded(beat)
    assert "redbeat" in found
    assert found & {"psycopg", "pycurl", "requests", "sqlalchemy"} == set()


def test_the_api_loads_no_markdown_or_http_client_before_a_page_needs_it(
    telling: Deployment,
) -> None:
    api = telling.api(console=True)
    assert api.stop() == 0
    found = loaded(api)
    assert "notify.web.console.runbooks" in found
    assert found.isdisjoint({"markdown_it", "requests"})


def test_an_archiver_starts_without_the_templates() -> None:
    code = "import sys, notify.archiver.process; print(*sys.modules)"
    found = set(subprocess.check_output([sys.executable, "-c", code], text=True).split())
    assert "notify.archiver.sequence_replies" in found
    assert found.isdisjoint({"jinja2", "notify.templates.template"})
