"""Existing templates keep their version and their output.

``earlier_output.json`` has what the code before translations and link breaking made of these
templates and values. Never regenerate it.
"""

import json
from dataclasses import asdict
from pathlib import Path

import pytest

from notify.intake import SendRequest
from notify.templates import Templates
from tests.support.intake.folders import write

SAMPLES = json.loads(Path(__file__).with_name("earlier_output.json").read_text(encoding="utf-8"))
RELEASED = Path(__file__).parents[1] / "compat/releases/fb34684/config/templates"


def rendered(template, values):
    output = {channel: asdict(template.render(channel, values)) for channel in template.channels}
    for fields in output.values():
        for name in ("link", "provider_template", "provider_variables", "provider_language"):
            assert fields.pop(name) is None  # That release had no such field.
        assert fields.pop("unfit_texts") == ()
    return output


@pytest.mark.parametrize("name", SAMPLES["released"])
def test_a_released_template_is_unchanged(name):
    template = Templates(RELEASED).get(name)
    assert rendered(template, template.samples) == SAMPLES["released"][name]


@pytest.mark.parametrize("case", SAMPLES["cases"], ids=lambda case: case["values"]["a"])
def test_every_earlier_filter_and_position_gives_the_same_output(tmp_path, case):
    template = Templates(write(tmp_path, SAMPLES["files"])).get("one")
    assert rendered(template, case["values"]) == case["output"]


def test_a_request_without_a_language_keeps_its_hash():
    request = SendRequest(
        channel="sms", recipient="+491701234567", template="code", variables={"code": "1"}
    )
    assert request.hash(request.recipient) == SAMPLES["request_hash"]
