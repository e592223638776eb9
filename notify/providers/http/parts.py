"""Measures the parts of a chat's own JSON, such as Slack's blocks, against their limits. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from notify.config.profiles import PartLimit, Profile, shipped

CHATS_WITH_PARTS: Final = {
    **dict.fromkeys(("hooks.slack.com", "hooks.slack-gov.com"), "slack"),
    **dict.fromkeys(("discord.com", "discordapp.com"), "discord"),
    "qyapi.weixin.qq.com": "wecom",
}


def parts_problem(data: Any, profile: Profile) -> str | None:
    """Names the first part that is too long, with its limit. It never quotes the content."""
    for limit in profile.text.parts:
        found = (part for path in limit.at for part in _parts(data, path.split("."), ""))
        sizes = [(place, *_size(part, limit)) for place, part in found]
        if limit.together and sizes:
            place = f"the text of {limit.at[0].partition('.')[0]}"
            sizes = [(place, sum(size for _, size, _ in sizes), sizes[0][2])]
        for place, size, unit in sizes:
            if size > limit.max:
                return f"{place} has {size} {unit}; {profile.name} takes {limit.max}"
    return None


def known_chats_problem(url: str, data: Any) -> str | None:
    """Like ``parts_problem``, by the URL, because a general provider can post to a chat too."""
    name = CHATS_WITH_PARTS.get(urlsplit(url).hostname or "")
    if name and any(each.holds(url) for each in shipped(name).match):
        return parts_problem(data, shipped(name))
    return None


def _parts(value: Any, steps: Sequence[str], place: str) -> Iterator[tuple[str, str | list[Any]]]:
    """Yields each text or list that the steps lead to, with its place, as in ``blocks.2.text``."""
    if not steps:
        if isinstance(value, str | list):
            yield place[1:], value
    elif isinstance(value, Mapping):
        key, _, kind = steps[0].removesuffix("]").partition("[")
        inner = value.get(key)
        if not isinstance(inner, list) or len(steps) == 1:
            yield from _parts(inner, steps[1:], f"{place}.{key}")
            return
        for number, item in enumerate(inner):
            if not kind or (isinstance(item, Mapping) and item.get("type") == kind):
                yield from _parts(item, steps[1:], f"{place}.{key}.{number}")


def _size(part: str | list[Any], limit: PartLimit) -> tuple[int, str]:
    if isinstance(part, list):
        return len(part), "items"
    return (len(part.encode()), "bytes") if limit.in_bytes else (len(part), "characters")
