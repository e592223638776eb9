"""A corrected file sends only the rows that its earlier batch has not sent."""

import json
import shutil
from collections import Counter
from contextlib import closing
from datetime import timedelta

import pytest
from sqlalchemy import update

from notify.batches.store import BatchStore
from notify.config import load_settings
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.stores import Stores
from notify.stores.archive.schema import BATCHES
from notify.stores.redis.connection import Command
from tests.support.cli.running import shell_of
from tests.support.deployment import ROOT
from tests.support.intake import folders
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ADA, BO, CY, DI = (f"+49170123456{digit},Hello" for digit in range(4))
BAD = "12,Hello"


@pytest.fixture
def shell(deployment, monkeypatch, capsys):
    return shell_of(deployment, monkeypatch, capsys)


@pytest.fixture
def send(shell, tmp_path):
    def send(*rows, file="list.csv", options=(), header="recipient,body"):
        path = tmp_path / file
        path.write_text("\n".join((header, *rows)))
        command = ("send", "--file", str(path), "--channel", "sms", "--on-error", "skip")
        return shell(*command, "--json", *options)

    return send


def counts(ran):
    assert ran.code in (0, 5), ran.err
    facts = json.loads(ran.out)
    return facts["published"], facts.get("left_out", 0), facts["rejected"]


def name_of(ran):
    return json.loads(ran.out)["batch"]


def change(deployment, name, **values):
    with closing(BatchStore(deployment.settings.archive.url)) as store, store.writing() as sql:
        sql.execute(update(BATCHES).where(BATCHES.c.name == name).values(**values))


def test_each_row_arrives_once_over_two_corrections(deployment, shell, send):
    """The rows move, and the earlier ones are still in the queue."""
    assert counts(send(ADA, BAD, BO, BAD)) == (2, 0, 2)
    assert counts(send(BO, BAD, ADA, CY)) == (1, 2, 1)
    last = send(CY, DI, BO, ADA)
    assert (counts(last), last.code) == ((1, 3, 0), 0)
    assert counts(send(CY, DI, BO, ADA)) == (1, 3, 0)
    assert deployment.ready(priority="bulk") == 4
    deployment.worker()
    received = deployment.sandbox.wait_for(4, timeout=30)
    assert Counter(f"{each.recipient},{each.body}" for each in received) == Counter(
        [ADA, BO, CY, DI]
    )
    show = ("batch", "show", name_of(last), "--outcomes", "--json")
    eventually(lambda: json.loads(shell(*show).out)["outcomes"] == {"sent": 1}, "it is reconciled")
    resumed = shell("batch", "resume", name_of(last), "--from-start")
    assert "1 of 1 published\n  3 left out, which file-" in resumed.out, resumed.err


def test_what_is_no_repeat_of_a_corrected_file_is_sent(deployment, send):
    first = send(ADA, BO, BAD)
    assert counts(send(ADA, CY, file="other.csv")) == (2, 0, 0)
    assert counts(send(ADA, BO, CY, options=("--name", "again"))) == (3, 0, 0)
    assert counts(send(f"{ADA} again", BO)) == (1, 1, 0)
    assert counts(send(CY, ADA, DI, file="other.csv")) == (3, 0, 0)
    change(deployment, name_of(first), created_at=micros(site_now() - timedelta(hours=25)))
    assert counts(send(BO, ADA, DI)) == (3, 0, 0)


def test_rows_that_a_cancellation_has_stopped_are_sent(deployment, shell, send):
    first = name_of(send(ADA, BO, BAD))
    change(deployment, first, state="paused", cursor=2, rejected=0)
    refused = send(ADA, BO, CY)
    assert refused.code == 2 and f"notify cancel --batch {first}" in refused.err
    assert shell("cancel", "--batch", first, "--yes").code == 0
    assert counts(send(ADA, BO, CY)) == (3, 0, 0)


@pytest.mark.parametrize("own_ids", [False, True])
def test_rows_that_were_sent_before_a_cancellation_are_left_out(deployment, shell, send, own_ids):
    header, ada, bad, bo = "recipient,body,id", f"{ADA},{'a' * own_ids}", f"{BAD},", f"{BO},"
    deployment.worker()
    first = name_of(send(ada, bad, header=header))
    deployment.sandbox.wait_for(1, timeout=30)
    change(deployment, first, state="cancelled")
    assert counts(send(bo, ada, header=header)) == (1, 1, 0)


def test_a_correction_is_refused_if_redis_has_lost_the_rows(deployment, send):
    first = name_of(send(ADA, BAD))
    with Stores(deployment.settings) as stores:
        stores.redis.execute(
            Command("DEL", f"{deployment.settings.redis.prefix}:batch-rows:{first}")
        )
    refused = send(ADA, BO)
    assert refused.code == 2 and "Redis does not know which rows" in refused.err
    assert deployment.ready(priority="bulk") == 1


def test_a_run_is_a_repeat_only_with_the_same_variables(deployment, send):
    shutil.copy(
        ROOT / "config/channels/optional/person.toml", deployment.directory / "config/channels"
    )
    deployment.settings = load_settings(environ=deployment.environ)
    deployment.declare()
    files = {"template.toml": folders.declared(who="name"), "sms.txt": "Hi {{ who }}"}
    files["workflow.toml"] = 'category = "account"\nsteps = [{ send = ["sms"] }]'
    folders.write(deployment.settings.templates, files, "hi")
    runs = {"header": "recipient,var.who,channel", "options": ("--template", "hi")}
    assert counts(send("u1,Ada,person", "u2,Bo,person", "u3,,person", **runs)) == (2, 0, 1)
    assert counts(send("u3,Cy,person", "u2,Bob,person", "u1,Ada,person", **runs)) == (2, 1, 0)
