"""A schedule's ``language``."""

import json

import pytest

from tests.schedules.commands import ok
from tests.support.intake.folders import declared, write

pytestmark = pytest.mark.redis

FILES = {
    "template.toml": declared(),
    "sms.txt": "Hello",
    "de/sms.txt": "Hallo",
    "fr/sms.txt": "Salut",
}


@pytest.fixture(autouse=True)
def translated(settings):
    write(settings.templates, FILES)


def test_a_one_off_is_rendered_again_when_its_language_changes(shell, schedules):
    ok(shell, "schedule add a sms +491701234567 --template one --language DE_at --every 1h")
    assert schedules.get("a").schedule.language == "de-AT"
    assert "language: must be a language tag" in shell("schedule edit a --language German").err

    at = f"{schedules.get('a').next_at.year + 2}-01-01T00:00Z"
    assert shell(f"send sms +491701234567 --id b --template one --language de --at {at}").code == 0
    entry = schedules.get("b")
    assert (entry.schedule.body, entry.schedule.language) == ("Hallo", "de")
    # Earlier beats refuse keys that they do not know.
    assert "language" not in json.loads(json.loads(entry.definition)["kwargs"]["schedule"])
    ok(shell, "schedule edit b --language fr")
    assert schedules.get("b").schedule.body == "Salut"
