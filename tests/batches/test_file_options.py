"""The options for reading a file stay with its batch or schedule."""

import json
from datetime import UTC, datetime

import pytest

from notify.batches import Batch, open_batches
from notify.batches.recipient_file import FileFormat, RecipientFile
from notify.errors import InvalidInput
from notify.schedules.audience import Audience, run_audience
from notify.schedules.store import Schedules
from notify.templates import Templates
from tests.support.cli.running import shell_of
from tests.support.intake import folders
from tests.support.intake.bills import PHONE, TEMPLATE
from tests.support.intake.table_files import saved, workbook

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ROWS = [
    ["Name", "Cell Phone", "CC", "var.number", "var.date"],
    ["Ada", PHONE, "DE", "'2.500", "01.02.2027"],
]
OPTIONS = (
    *("--template", "bill", "--sheet", "March", "--ignore-extra-columns"),
    *("--decimal", "comma", "--date-order", "dmy"),
    *("--column", "Cell Phone", "--skip-column", "CC", "--apostrophes", "strip"),
)


@pytest.fixture
def path(deployment, tmp_path):
    folders.write(deployment.settings.templates, TEMPLATE, "bill")
    path = tmp_path / "people.xlsx"
    path.write_bytes(saved(workbook(February=[["recipient"]], March=ROWS)))
    return path


def test_a_workbook_is_delivered_once_and_can_be_read_again(deployment, path, monkeypatch, capsys):
    shell = shell_of(deployment, monkeypatch, capsys)
    command = ("send", "--file", str(path), "--channel", "sms", *OPTIONS, "--json")
    assert shell(*command, "--preview").code == 0
    assert deployment.ready(priority="bulk") == 0
    (name,) = {json.loads(shell(*command, "--language", tag).out)["batch"] for tag in ("de", "DE")}
    assert deployment.ready(priority="bulk") == 1
    assert f"2,{name}:2,not found" in shell("batch", "show", name, "--outcomes", "-").out
    deployment.worker()
    (received,) = deployment.sandbox.wait_for(1, timeout=30)
    assert (received.recipient, received.body) == (PHONE, "Got 2500 2027-02-01")


def test_a_schedule_reads_its_file_with_the_same_options(deployment, path, monkeypatch, capsys):
    shell = shell_of(deployment, monkeypatch, capsys)
    command = ("schedule", "add", "bills", "sms", "--cron", "0 9 * * *", "--zone", "UTC")
    added = shell(*command, "--file", str(path), *OPTIONS)
    assert added.code == 0, added.err
    with Schedules(deployment.settings) as schedules:
        (entry,) = schedules.entries()
    with path.open("rb") as file:
        (row,) = Audience(deployment.settings, entry.schedule, datetime.now(UTC), file).rows("b")
    assert row.notification.body == "Got 2500 2027-02-01"
    assert "is given twice" in shell(*command, "--file", str(path), *OPTIONS, "--column", "x").err
    assert "--sheet: applies only to --file" in shell(*command, PHONE, "--sheet", "March").err


def test_a_consent_column_stops_a_new_schedule_but_no_waiting_one(deployment, tmp_path, caplog):
    path = tmp_path / "list.csv"
    values = {"cron": "0 9 * * *", "zone": "UTC", "channel": "sms", "body": "Hi", "file": str(path)}
    values["ignore_extra_columns"] = True
    path.write_text(f"recipient,Name\n{PHONE},Ada\n")
    with Schedules(deployment.settings) as schedules:
        waiting = schedules.add("waiting", values)
        path.write_text(f"recipient,Opt-in\n{PHONE},yes\n")
        with pytest.raises(InvalidInput, match="'Opt-in' looks like consent"):
            schedules.add("new", values)
        schedules.add("new", values | {"skip_column": ["Opt-in"]})
    assert run_audience(deployment.settings, waiting, datetime.now(UTC)).sent == 1
    assert "schedule ignores a column that looks like consent" in caplog.text


def test_a_batch_that_began_with_a_consent_column_resumes(
    deployment, tmp_path, monkeypatch, capsys
):
    path, settings = tmp_path / "list.csv", deployment.settings
    path.write_text(f"recipient,body,Opt-in\n{PHONE},Hi,yes\n")
    source = FileFormat(path=str(path), defaults={"channel": "sms"}, ignore_extra_columns=True)
    with open_batches(settings) as batches, path.open("rb") as file:
        fingerprint = RecipientFile(
            source, file, settings, Templates(settings.templates)
        ).fingerprint
        batches.add(Batch(name="begun", source=source.to_dict(), fingerprint=fingerprint, total=1))
    resumed = shell_of(deployment, monkeypatch, capsys)("batch", "resume", "begun")
    assert (resumed.code, deployment.ready(priority="bulk")) == (0, 1), resumed.err
