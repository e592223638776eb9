"""A batch resumes with the template that it began with, whatever has become of that template."""

import json
import shutil
import signal

import pytest

from notify.batches.engine import Options
from notify.batches.store import BatchStore
from notify.operations.batches import resume_batch
from notify.stores import Stores
from tests.batches.sending import BULK, started, until_sent
from tests.support.rabbitmq.topology import Rabbit
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ROWS = 80
DECLARATION = 'description = "Hi"\nvariables.name = { type = "line", sample = "Bo" }\n'
CHANGES = {
    "wording": lambda folder: (folder / "sms.txt").write_text("New {{ name }}"),
    "variables": lambda folder: (
        (folder / "template.toml").write_text(DECLARATION.replace("name", "who")),
        (folder / "sms.txt").write_text("New {{ who }}"),
    ),
    "broken": lambda folder: (folder / "sms.txt").write_text("{{"),
    "removed": shutil.rmtree,
}


@pytest.fixture
def folder(deployment):
    folder = deployment.settings.templates / "hello"
    folder.mkdir(parents=True)
    (folder / "template.toml").write_text(DECLARATION)
    (folder / "sms.txt").write_text("Old {{ name }}")
    return folder


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "people.csv"
    rows = (f"sms,+491701{n:06},Ada\n" for n in range(ROWS))
    path.write_text("channel,recipient,var.name\n" + "".join(rows))
    return path


def interrupt(deployment, *command):
    """Returns the name of the batch, which has published a part of its rows."""
    process = started(deployment, *command)
    with Stores(deployment.settings) as stores:
        batches = BatchStore(stores.database)
        (batch,) = eventually(lambda: batches.latest(1), "the batch")
        until_sent(deployment, process, batch.name, 1)
        process.popen.send_signal(signal.SIGTERM)
        process.popen.wait(30)
        assert batches.get(batch.name).sent < ROWS
        with stores.database.writing() as connection:
            connection.exec_driver_sql("UPDATE batches SET rate = 0")
    return batch.name


def sending(path):
    return "send", "--file", str(path), "--template", "hello", "--rate", "2/s"


def assert_all_rows_have_the_old_text(deployment):
    messages = Rabbit(deployment.vhost_url).take_all(BULK)
    assert len({each.properties["message_id"] for each in messages}) == ROWS
    assert all("Old Ada" in str(each.body) for each in messages)


@pytest.mark.parametrize(
    ("change", "way"),
    [
        *((change, "resume") for change in CHANGES),
        ("wording", "again"),
        ("removed", "again"),
        ("wording", "named"),
        ("variables", "console"),
    ],
)
def test_a_batch_resumes_with_its_first_version(deployment, folder, path, change, way):
    command = (*sending(path), *(("--name", "spring") if way == "named" else ()))
    name = interrupt(deployment, *command)
    CHANGES[change](folder)
    if way == "console":
        with Stores(deployment.settings) as stores:
            resume_batch(stores, BatchStore(stores.database).get(name), Options())
    else:
        resumed = deployment.cli(*(("batch", "resume", name) if way == "resume" else command))
        assert resumed.stdout == f"{ROWS} of {ROWS} published\n", resumed.stderr
        assert "hello has changed" in resumed.stderr
    assert_all_rows_have_the_old_text(deployment)
    shown = deployment.cli("batch", "show", name, "--outcomes", "--json")
    assert sum(json.loads(shown.stdout)["outcomes"].values()) == ROWS


def test_it_is_refused_if_the_file_has_changed_or_the_version_is_gone(deployment, folder, path):
    name, rows = interrupt(deployment, *sending(path)), path.read_text()
    CHANGES["wording"](folder)
    assert deployment.cli("batch", "pause", name).returncode == 0
    assert f"batch {name} is paused" in deployment.cli(*sending(path)).stderr
    path.write_text(rows.replace("Ada", "Bo"))
    assert "has changed since" in deployment.cli("batch", "resume", name).stderr
    path.write_text(rows)
    with Stores(deployment.settings) as stores:
        redis = stores.redis.client
        redis.delete(*redis.scan_iter(f"{deployment.prefix}:template:*", count=10_000))
    assert "has changed since" in deployment.cli("batch", "resume", name).stderr
    (folder / "sms.txt").write_text("Old {{ name }}")
    assert deployment.cli("batch", "resume", name).returncode == 0
    assert_all_rows_have_the_old_text(deployment)


def test_after_a_complete_batch_an_edited_template_makes_a_new_one(deployment, folder, path):
    first = json.loads(deployment.cli(*sending(path)[:-2], "--json").stdout)
    CHANGES["wording"](folder)
    second = json.loads(deployment.cli(*sending(path)[:-2], "--json").stdout)
    assert first["batch"] != second["batch"]
    assert deployment.ready(priority="bulk") == 2 * ROWS


def test_the_batch_of_a_schedule_resumes_with_its_first_version(deployment, folder, path):
    rows = ("--file", str(path), "--template", "hello", "--spread", "40s")
    added = deployment.cli("schedule", "add", "hello", *rows, "--every", "1d")
    assert added.returncode == 0, added.stderr
    name = interrupt(deployment, "schedule", "fire", "hello", "--yes")
    CHANGES["variables"](folder)
    resumed = deployment.cli("batch", "resume", name)
    assert resumed.returncode == 0, resumed.stderr
    assert_all_rows_have_the_old_text(deployment)
