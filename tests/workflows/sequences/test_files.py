"""What ``notify config check`` says about the files of sequences."""

import shutil
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.workflows.sequences_site import write_sequence, write_sms_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis]

STEP = '[[steps]]\nname = "one"\nworkflow = "one"\n'


@pytest.fixture
def folder(site):
    (folder := site.config / "sequences").mkdir(exist_ok=True)
    yield folder
    shutil.rmtree(folder)


def problems(site):
    done = site.deployment.cli("config", "check")
    assert done.returncode == 3, done.stdout
    return done.stderr


@pytest.mark.parametrize(
    ("step", "problem"),
    [
        ('one after = "soon"', 'step one: after: must be a duration such as "10s"'),
        ("one after = -5", "step one: after: must be from 0 to 400 days"),
        ("one after = nan", "step one: after: must be from 0 to 400 days"),
        ('one after = "401d"', "step one: after: must be from 0 to 400 days"),
        ('one delay = "1h"', "step one: delay: unknown key"),
        ('one before = "1h"', "step one: before needs a variable to count from"),
        ('one before = "0s"; of = "v"', "step one: before must be longer than 0"),
        ('one before = "1h"; after = "1h"; of = "v"', "step one: may have only one of after and"),
        ('one time = "09:00"', "step one: time needs a day"),
        ('one after = "1d"; time = "9am"', "step one: time: must be a time of day"),
        ('one after = "1d"; time = "24:00"', "step one: time: must be a time of day"),
        (
            'one after = "36h"; time = "09:00"',
            "step one: with time, after and before must be whole",
        ),
        ('one role = "a"; topic = "b"', "step one: may have only one of role and topic"),
        ('one topic = "a b"', "step one: topic: must be 1 to 128"),
        ('one priority = "high"', "step one: priority: must be 'urgent'"),
        ('one even_if_acknowledged = "yes"', "step one: even_if_acknowledged: must be"),
        ('one reply = ["YES"]', "step one: reply: belongs above the first [[steps]]"),
        ('one of = "{{ v }}"', "step one: of: must be the name of a variable"),
        ('named after = "1d"; of = "name"', "step named: of: name is no date or datetime"),
        ('sms workflow = "one"', "step sms: name: must not be the name of a channel"),
        ('2 workflow = "one"', "step 1: name: must be 1 to 32 lower-case letters"),
        ('x workflow = "on"', "step x: workflow: "),
    ],
)
def test_a_bad_step_is_named_with_its_cause(site, folder, step, problem):
    name = write_sequence(site.config, step)
    assert f"sequences/{name}.toml: {problem}" in problems(site)


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("a.toml", "", "steps: needs a table [[steps]]"),
        ("a.toml", STEP.replace("[[steps]]", "[steps]"), "steps: needs a table [[steps]]"),
        ("a.toml", 'steps = ["one"]', "step 1: must be"),
        ("a.toml", STEP * 2, "step one: name: is used more than once"),
        ("a.toml", STEP * 21, "steps: must have at most 20"),
        ("a.toml", STEP.replace('"', "“"), "replace the typographic quotation mark"),
        ("a.toml", f'decline = ["Cancel"]\n{STEP}', "decline: CANCEL is a stop word"),
        ("a.toml", f'reply = ["Ok"]\ndecline = ["OK!"]\n{STEP}', "decline: OK is in reply too"),
        ("a.toml", f'{STEP}decline = ["NO"]', "decline: belongs above the first [[steps]]"),
        ("a.toml", f'reply = ["Stop please"]\n{STEP}', "reply: STOP PLEASE is a stop word"),
        ("a.toml", f"reply = [1]\n{STEP}", "reply: must be a list of words"),
        ("a.toml.txt", STEP, "rename it to a.toml"),
        ("My visit.toml", STEP, "its name must be lower-case"),
    ],
)
def test_a_bad_file_is_named_with_its_cause(site, folder, name, text, problem):
    (folder / name).write_text(text)
    assert problem in problems(site)


@pytest.mark.parametrize(
    ("variable", "table", "keys", "problem"),
    [
        ("v", 'type = "date"\nsample = 2027-01-01', 'before = "1d"; of = "v"', "time: is required"),
        ("acknowledge_code", 'type = "line"\nsample = "1"', "", "needs the words to reply with"),
        ("acknowledge_url", 'type = "line"\nsample = "1"', "", 'needs type = "url"'),
    ],
)
def test_a_step_must_fit_its_workflow(site, folder, id, variable, table, keys, problem):
    write_sms_workflow(site.config, id, {variable: table})
    write_sequence(site.config, f"{id} {keys}")
    assert problem in problems(site)


@pytest.mark.parametrize(
    "content", [STEP.encode(), STEP.replace("\n", "\r\n").encode("utf-8-sig"), STEP[:-1].encode()]
)
def test_a_file_is_read_as_editors_save_it(site, folder, content):
    (folder / "a.toml").write_bytes(content)
    (folder / ".#a.toml").write_text("an editor's lock")
    assert "sequences are valid: a\n" in site.deployment.cli("config", "check").stdout
    shown = site.deployment.cli("sequence", "start", "a", "ada", "--preview", "--id", "p")
    assert "Nothing was stored" in shown.stdout
    assert site.stores.sequences.get("p") is None


def test_the_preview_shows_a_step_and_its_expiry_with_the_same_offset(site, folder):
    name = write_sequence(site.config, 'one before = "2h"; of = "start"')
    day = datetime.now(UTC).date() + timedelta(days=9)
    start = "--var", f"start={day}T09:30+02:00"
    shown = site.deployment.cli("sequence", "start", name, "ada", *start, "--preview").stdout
    assert f"{day} 07:30:00+02:00  {day} 09:30:00+02:00" in shown
