"""Schedules' files, exports and templates as they were written for release 0.1."""

import json
from datetime import UTC, datetime

import pytest

from notify import Schedules, Templates

TEMPLATE = """
description = "Says how late it is"
[variables.occurrence_actual]
type = "datetime"
sample = 2027-03-01T09:00:00Z
[variables.occurrence_lag]
type = "integer"
sample = 3
"""


def write_template(templates, text):
    (templates / "late").mkdir(parents=True)
    (templates / "late/template.toml").write_text(TEMPLATE)
    (templates / "late/sms.txt").write_text(text)


@pytest.mark.broker
@pytest.mark.redis
def test_a_schedule_may_name_its_file_with_a_table(deployment, tmp_path):
    people = tmp_path / "people.csv"
    people.write_bytes("recipient,body\n+491701234567,Grüße\n".encode("cp1252"))
    folder = deployment.directory / "config/schedules"
    folder.mkdir()
    file = f'{{ path = "{people}", encoding = "cp1252" }}'
    (folder / "a.toml").write_text(f'[bills]\nchannel = "sms"\ncron = "@daily"\nfile = {file}')
    applied = deployment.cli("schedule", "apply", "--yes")
    assert applied.returncode == 0, applied.stderr
    shown = json.loads(deployment.cli("schedule", "show", "bills", "--json").stdout)
    assert (shown["file"], shown["encoding"]) == (str(people), "cp1252")


@pytest.mark.broker
@pytest.mark.redis
def test_a_template_may_declare_the_actual_time_of_an_occurrence(deployment):
    text = '{{ occurrence_actual|date("%H:%M") }} +{{ occurrence_lag }}'
    write_template(deployment.directory / "config/templates", text)
    add = ("schedule", "add", "a", "sms", "+491701234567", "--template", "late")
    added = deployment.cli(*add, "--cron", "0 9 1 1 *")
    assert added.returncode == 0, added.stderr
    planned = f"{datetime.now(UTC).year + 1}-01-01T09:00:00+00:00"
    assert deployment.cli("schedule", "fire", "a", "--planned", planned, "--early").returncode == 0
    deployment.worker()
    assert deployment.sandbox.wait_for(1, 60)[0].body == "09:00 +0"


def test_the_date_filter_takes_a_zone(tmp_path):
    write_template(
        tmp_path, '{{ occurrence_actual|date("%H", zone="Asia/Tokyo") }}{{ occurrence_lag }}'
    )
    template = Templates(tmp_path).get("late")
    assert template.render("sms", template.samples).body == "183"


EXPORTS = {
    "all.toml": """
["daily"]
channel = "sms"
recipient = "+491701234567"
body = "Two \\U00000022lines\\U00000022\\U0000000aZoë"
cron = "0 9 * * *"
labels = {"a.b" = "c"}

["shop:1"]
origin = "once"
channel = "sms"
recipient = "+491701234567"
body = "Later"
at = "2099-01-01T09:00:00+00:00"
""",
    "all.jsonl": """
{"v": 1, "name": "daily", "channel": "sms", "recipient": "+491701234567", "body": "Two \\"lines\\"\\nZo\\u00eb", "cron": "0 9 * * *", "labels": {"a.b": "c"}}
{"v": 1, "name": "shop:1", "origin": "once", "channel": "sms", "recipient": "+491701234567", "body": "Later", "at": "2099-01-01T09:00:00+00:00"}
""",  # noqa: E501
}


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.parametrize("name", EXPORTS)
def test_an_export_adds_and_changes_schedules_and_removes_none(deployment, tmp_path, name):
    (tmp_path / name).write_text(EXPORTS[name], encoding="utf-8-sig")
    hourly = {"channel": "sms", "recipient": "+491701234567", "body": "Old", "every": "1h"}

    def apply(*options):
        done = deployment.cli("schedule", "apply", str(tmp_path / name), "--json", *options)
        assert done.returncode == 0, done.stderr
        return {(each["action"], each["name"]) for each in json.loads(done.stdout)}

    with Schedules(deployment.settings) as schedules:
        schedules.add("daily", hourly | {"paused": True})
        schedules.add("other", hourly)
        assert apply() == apply("--yes") == {("change", "daily"), ("add", "shop:1")}
        stored = {each.name: each.schedule for each in schedules.entries()}
    assert {name: (each.body, each.paused) for name, each in stored.items()} == {
        "daily": ('Two "lines"\nZoë', True),
        "shop:1": ("Later", False),
        "other": ("Old", False),
    }
    assert apply() == set()


@pytest.mark.broker
@pytest.mark.redis
def test_a_file_that_is_no_such_export_is_refused(deployment, tmp_path):
    copy, broken = tmp_path / "copy.jsonl", tmp_path / "broken.toml"
    assert deployment.cli("schedule", "export", str(copy)).returncode == 0
    broken.write_text("[daily")
    for path, problem in {copy: "give it to --copy", broken: "is neither TOML nor JSON"}.items():
        refused = deployment.cli("schedule", "apply", str(path), "--yes")
        assert (refused.returncode, problem in refused.stderr) == (2, True)
