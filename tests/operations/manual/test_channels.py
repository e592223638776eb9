"""Where the manual lists channels, it lists the same ones as the code."""

import re
from collections.abc import Iterable

import pytest

from notify.core.channels import (
    ADDRESS_CHANNELS,
    CHANNEL_SPECS,
    CHANNELS,
    PHONE_CHANNELS,
    PREFERENCE_CHANNELS,
)
from notify.core.suppression_causes import has_scopes
from tests.support.manual import ROOT

pytestmark = pytest.mark.unit

WITH_PROVIDERS = [
    name for name, spec in CHANNEL_SPECS.items() if spec.provider_types != ("built-in",)
]
WITH_SCOPES = [name for name in CHANNELS if has_scopes(name)]
OPTIONAL = [path.stem for path in ROOT.glob("config/channels/optional/*.toml")]
# A page, a pattern whose group is the list, and the channels that belong in it.
LISTS = [
    ("README.md", r"service that sends (.*?)\. ", PREFERENCE_CHANNELS),
    ("ops/guides/sending.md", r"The channels are (.*?)\. ", CHANNELS),
    ("ops/guides/workflows.md", r"The messages have the ids (.*?)\. ", PREFERENCE_CHANNELS),
    ("ops/guides/templates.md", r"\| Channel \| Files \|(.*?)\| A file ", PREFERENCE_CHANNELS),
    ("ops/guides/storing-people.md", r"\| (`email`, .*?) \| A number,", ADDRESS_CHANNELS),
    ("ops/guides/running-locally.md", r"\| Destination \|(.*?)\| Any other ", WITH_PROVIDERS),
    ("ops/guides/guarantees.md", r"what happens next: (.*?) ## ", WITH_PROVIDERS),
    ("ops/guides/opt-outs.md", r"The scope `optional` exists for (.*?)\. ", WITH_SCOPES),
    ("ops/guides/opt-outs.md", r"\| `scope` \| (.*?) \|", WITH_SCOPES),
    ("ops/guides/second-tries.md", r"Only (.*?) have second tries", PHONE_CHANNELS),
    ("ops/runbooks/add-a-channel.md", r"The channels are (.*?)\. ", CHANNELS),
    ("ops/runbooks/add-a-channel.md", r"The files of (.*?) are in `channels/optional/`", OPTIONAL),
]


@pytest.mark.parametrize(("page", "pattern", "channels"), LISTS)
def test_a_list_has_the_channels_of_the_code(
    page: str, pattern: str, channels: Iterable[str]
) -> None:
    text = " ".join((ROOT / page).read_text(encoding="utf-8").split())
    (listed,) = re.findall(pattern, re.sub(r"\]\([^)]*\)", "]", text))
    # "A person" in a sentence is not the channel, which the manual writes as code.
    names = {name: f"`{name}`" if name == "person" else rf"\b{name}s?\b" for name in CHANNELS}
    named = {name for name, word in names.items() if re.search(word, listed, re.IGNORECASE)}
    assert named == set(channels)
