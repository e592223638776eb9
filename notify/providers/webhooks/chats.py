"""Whether a webhook's content is shown to people, as in a chat, or read by a program."""

from contextlib import suppress
from functools import cache
from typing import Final

from notify.config import Settings
from notify.config.profiles import Match, shipped
from notify.config.providers import ProfileProvider

_FOR_PROGRAMS: Final = ("plain", "standard-webhooks")
# A general provider can post to these chats too, because their URLs contain the credentials.
OPEN_CHATS: Final = (
    *("dingtalk", "discord", "feishu", "google-chat", "ntfy"),
    *("slack", "teams", "telegram", "wecom"),
)


def is_for_program(channel: object, url: object, settings: Settings | None) -> bool:
    """True only if the settings show that the URL is no chat's. It need not be valid."""
    webhooks = settings.channels.get("webhook") if settings and channel == "webhook" else None
    if webhooks is None or not isinstance(url, str):
        return False
    with suppress(ValueError):
        matching = [each for each in webhooks.providers if any(m.holds(url) for m in each.matches)]
        takers = matching or [each for each in webhooks.providers if not each.matches]
        names = {each.profile.name if isinstance(each, ProfileProvider) else "" for each in takers}
        if names and names.issubset(_FOR_PROGRAMS):
            return not any(each.holds(url) for each in _chat_urls())
    return False


@cache
def _chat_urls() -> tuple[Match, ...]:
    return tuple(each for name in OPEN_CHATS for each in shipped(name).match)
