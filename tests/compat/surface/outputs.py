"""The part of the surface that commands print: exit codes, JSON keys and state values.

A release's ``.commands`` file has one command line per line, and is run from top to bottom.

- ``[until TEXT] COMMAND`` repeats the command until two of its outputs have contained the text.
- ``[wait TEXT] COMMAND`` does the same and records nothing, for an output that is still changing.
- ``[archived] ID`` waits until the archive has a record of that id.
- ``[keys] COMMAND`` records no exit code and no types, which depend on the machine or on timing.
- ``NAME=VALUE COMMAND`` sets a variable for that command.
- ``{dir}`` is a directory with ``FILES``, ``{http}`` the sandbox's URL, ``{tomorrow}`` a time.
"""

import json
import re
import shlex
import shutil
from datetime import UTC, datetime, timedelta
from functools import partial
from unittest.mock import patch

from tests.compat.surface import FOLDER, collect
from tests.compat.surface.names import ROOT
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import KEY
from tests.support.workflows.people_site import PeopleSite, write_workflow

# The keys whose values programs branch on.
STATES = {"action", "outcome", "reason", "result", "state"}
TYPES = {
    bool: "boolean",
    int: "number",
    float: "number",
    str: "string",
    list: "list",
    dict: "object",
}
FILES = {
    "rows.csv": "channel,recipient,body\nsms,+491701230001,Hello\nsms,+491701230400,Hello\n",
    "people.csv": "id,email,preference.news\nu3,u3@example.com,off\n",
    "subscriptions.csv": "topic,id\nteam:1,u4\n",
    "suppressed.csv": "recipient,reason\ngone@example.com,bounced\n",
}
SCHEDULE = (
    '[from-file]\nchannel = "sms"\nrecipient = "+491701230001"\nbody = "Hi"\ncron = "0 9 1 1 *"\n'
)


def lines(release):
    text = (FOLDER / f"{release}.commands").read_text(encoding="utf-8")
    return [line for line in text.splitlines() if line and not line.startswith("#")]


def take(release, deployment, answer):
    """Runs a release's commands. The deployment must not retry anything within that time."""
    sandbox, directory = deployment.sandbox, deployment.directory
    shutil.copytree(ROOT / "config/templates", directory / "config/templates")
    (directory / "config/schedules").mkdir()
    (directory / "config/schedules/site.toml").write_text(SCHEDULE)
    for name, text in FILES.items():
        (directory / name).write_text(text)
    for recipient in ("+491701230400", "+491701230401"):
        sandbox.script(recipient, answer(status=400))
    sandbox.script("+491701230500", answer(status=500))
    sandbox.script("+491701230600", answer(reset="after"))
    sandbox.script("/hook/failing", answer(status=500))
    sandbox.script("/hook/gone", answer(status=410))
    if any(line.startswith("broadcast ") for line in lines(release)):
        # Unlike the example workflows with an SMS, it has no quiet hours and awaits no receipt.
        write_workflow(directory / "config", "notice", 'steps = [{ send = ["sms"] }]', "orders")
    if any(line.startswith("endpoints ") for line in lines(release)):
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
    if any(" resend sent-" in line for line in lines(release)):
        with (directory / "config/channels/sms.toml").open("a") as file:
            file.write('[content]\nkeep = "7d"\nuntemplated = true\n')
        assert deployment.cli("queues", "declare").returncode == 0
    if any(line.startswith("person ") for line in lines(release)):
        PeopleSite(deployment).close()
        shutil.copy(ROOT / "config/categories.toml", directory / "config")
        deployment.worker("person")
    deployment.worker("sms")
    deployment.worker("webhook")
    deployment.archiver()
    return collect(pair for line in lines(release) for pair in _run(line, deployment))


def _run(line, deployment):
    if line.startswith("[archived] "):
        status = partial(deployment.cli, "status", line.split()[1], "--json")
        eventually(lambda: json.loads(status().stdout or "{}").get("records"), line)
        return
    pattern = r"(?:\[(until|wait) (.+?)] |\[(keys)] )?(.*)"
    mode, until, keys_only, command = re.fullmatch(pattern, line).groups()
    command = command.replace("{dir}", str(deployment.directory))
    command = command.replace("{tomorrow}", (datetime.now(UTC) + timedelta(days=1)).isoformat())
    words = shlex.split(command.replace("{http}", deployment.sandbox.http_url))
    variables = dict([words.pop(0).split("=", 1)]) if "=" in words[0] else {}
    run = partial(deployment.cli, *words)
    with patch.dict(deployment.environ, variables):
        if until is not None:
            # The first output with the text may have read one store before a change, one after it.
            eventually(lambda: _having(until, run()), line)
        ran = run() if until is None else eventually(lambda: _having(until, run()), line)
    if mode == "wait":
        return
    thing = f"output of {line}"
    yield thing, None if keys_only else f"exit code {ran.returncode}"
    if "--json" in words and ran.stdout:
        for fact in _facts("$", json.loads(ran.stdout)):
            yield thing, None if keys_only and " is " in fact else fact


def _having(text, ran):
    return ran if text in ran.stdout else None


def _facts(path, value):
    yield path
    if value is not None:
        yield f"{path} is {TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _facts(f"{path}.{key}", inner)
            if key in STATES and isinstance(inner, str) and len(inner.split()) <= 2:
                yield f"{path}.{key} = {inner}"
    elif isinstance(value, list):
        for inner in value:
            yield from _facts(f"{path}[]", inner)
