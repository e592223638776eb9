"""What a template's page offers for drafts: which files, and what can be done with a change."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from fastapi import Request

from notify.config import Settings
from notify.config.destinations import is_sandbox, listed_providers
from notify.core.channels import CHANNEL_SPECS, has_segments
from notify.core.fields.segments import character_name, prepare_text
from notify.errors import InvalidInput
from notify.templates import RenderedContent
from notify.web.console.drafts.files import is_shared, own_contents, shared_contents
from notify.web.console.drafts.processes import DraftProcesses

_PROCESSES: Final = 2
_NAMED_CHARACTERS: Final = 5
# The order of the previews.
_ORDER: Final = [name for spec in CHANNEL_SPECS.values() for name in spec.content.values()]


@dataclass(frozen=True, kw_only=True, slots=True)
class Drafting:
    """A console's means for drafts. No setting grants the two powers; only ``notify up`` does."""

    has_sandbox: bool = False
    may_save: bool = False
    processes: DraftProcesses = field(default_factory=DraftProcesses)
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(_PROCESSES))
    """A request holds one while it uses the ``processes``."""

    def test_channels(self, settings: Settings) -> list[str]:
        """The channels whose messages can go nowhere but to the sandbox."""
        return [
            name
            for name, channel in settings.channels.items()
            if self.has_sandbox
            and (providers := listed_providers(channel))
            and all(map(is_sandbox, providers))
        ]


def editor_of(request: Request, template: str) -> dict[str, Any] | None:
    """The values for ``draft_editor.html``, or None if this user gets no editor."""
    settings = request.app.state.services.settings
    if not (settings.console.drafts and request.state.user.may("operator")):
        return None
    try:
        contents = own_contents(settings.templates, template)
    except InvalidInput as error:
        return {"problem": str(error), "files": {}}
    contents |= shared_contents(settings.templates, contents)
    return {
        "problem": "",
        "files": {name: _channels_using(name) for name in sorted(contents, key=_position)},
        # As ASCII, because HTML would lose carriage returns, and pages escape invisible characters.
        "originals": json.dumps(contents),
        "drafting": request.app.state.drafting,
    }


def sms_sizes(contents: Mapping[str, RenderedContent], settings: Settings) -> dict[str, Any]:
    """The segments of each preview that has any, as they would be sent."""
    sizes = {}
    for channel, content in contents.items():
        if has_segments(channel) and content.body:
            size = prepare_text(content.body, transliterate=settings.texts.transliterate).segments
            named = size.forced_by[:_NAMED_CHARACTERS]
            sizes[channel] = size, [e if e.isalpha() else character_name(e) for e in named]
    return sizes


def _channels_using(name: str) -> list[str]:
    file = name.rpartition("/")[2]
    specs = CHANNEL_SPECS.items()
    return [key for key, spec in specs if file in (*spec.content.values(), spec.template_file)]


def _position(name: str) -> tuple[bool, bool, str, int]:
    folder, _, file = name.rpartition("/")
    order = _ORDER.index(file) if file in _ORDER else len(_ORDER)
    return is_shared(name), file.endswith(".toml"), folder, order
