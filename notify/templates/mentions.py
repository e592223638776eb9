"""Keeps untrusted values in a webhook's JSON from notifying a whole chat.

A chat's profile protects texts, but posts JSON as it is, so that authors can mention people on
purpose. Here, a mention counts as the author's only if it is written out in the template's file or
comes from a trusted value. In any other, a zero-width space follows the first character. That
would break a URL, so in its path or query an @ is written as %40 instead.
"""

import re
from bisect import bisect
from collections.abc import Collection
from typing import Final

from notify.templates.links import AUTHORS_MARK, unmark

_MENTION: Final = re.compile(
    r"""(?ix)
      @(?P<anywhere>everyone|here)                                  # Discord needs no word break
    | (?<![a-z0-9])@(?:\*\*)?(?P<word>all|channel|room|stream)(?![a-z0-9])
    | <!(?P<slack>channel|here|everyone|group|subteam)
    | <@&                                                           # a role in Discord
    | <users/(?P<google>all)
    | <(?=\s{0,9}at\s[^<>]{0,80}\ball\b)                            # Feishu
    | &(?=\#x?0{0,7}(?:64|40);|commat;)                             # Mattermost decodes these
    | @(?=[a-z]{0,7}&\#)
    """
)
_URL: Final = re.compile(rf"(?i)https?://[a-z0-9.:-]++([/?#][!#-;=?-\[\]_a-z~{AUTHORS_MARK}]*+)")


def mark_mentions(source: str) -> str:
    """Marks the mentions in the text of a JSON file as its author's."""
    return _MENTION.sub(lambda found: f"{AUTHORS_MARK}{found[0]}", source)


def break_mentions(marked: str, trusted: Collection[str]) -> str:
    """Breaks the mentions in a rendered string that are neither marked nor in a trusted value."""
    # The search needs the values' punctuation, at the same positions.
    text = AUTHORS_MARK.join(map(unmark, marked.split(AUTHORS_MARK)))
    paths = [edge for url in _URL.finditer(text) for edge in url.span(1)]
    parts, end = [], 0
    for found in _MENTION.finditer(text):
        start = found.start()
        if not text.endswith(AUTHORS_MARK, 0, start) and not _is_trusted(found, trusted):
            in_url = text[start] == "@" and bisect(paths, start) % 2
            parts += [marked[end:start], "%40" if in_url else f"{marked[start]}\u200b"]
            end = start + 1
    return "".join([*parts, marked[end:]])


def _is_trusted(mention: re.Match[str], trusted: Collection[str]) -> bool:
    """Whether a trusted value has the mention, or is its word, as for ``<!{{ who }}>``."""
    word = mention[mention.lastgroup] if mention.lastgroup else None
    return word in trusted or mention[0] in trusted


def trusted_mentions(values: Collection[str]) -> frozenset[str]:
    """What ``break_mentions`` needs of the trusted values: their mentions, and each as a word."""
    return frozenset(values).union(found[0] for each in values for found in _MENTION.finditer(each))
