"""Recognises the headings under which other products export consent and opt-outs."""

import re
import unicodedata
from functools import lru_cache
from typing import Final

_CAMEL_CASE: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_WORD: Final = re.compile(r"[a-z]+")
_MEDIUM: Final = r"(?:e ?mails?|sms|texts?|whats ?app|newsletters?|marketing|promotions)"
_OPT_OUT: Final = re.compile(
    r"\b(?:unsub(?:scribed?|scribes|scription)?|opt(?:ed)? ?outs?|dnc|suppressed|blacklisted"
    rf"|(?:do ?not|don ?t) ?(?:contact|call|mail|send|message|{_MEDIUM})|no (?:contact|{_MEDIUM})"
    r"|abgemeldet|abbestellt|werbesperre|desabonnee?s?|desinscrite?s?|afgemeld|uitgeschreven)\b"
)
_OPT_IN: Final = re.compile(
    r"\b(?:consent(?:s|ed)?|opt(?:ed)? ?in|subscribed?|marketable|contactable|e?mailable"
    rf"|(?:accepts?|allows?|wants|receives?|can|may|ok to) (?:contact|{_MEDIUM})"
    rf"|(?:contact|{_MEDIUM}) (?:permissions?|allowed|accepted|ok|subscriptions?|subscriber)"
    r"|(?:marketing|marketing contact|newsletter|subscriber|subscription) status"
    r"|\w*einwilligung|zustimmung|consentement|consentimi?ento|consenso|toestemming)\b"
    r"|^(?:(?:e ?mail|sms) )?(?:marketing|newsletter)$"
    r"|^(?:marketing|newsletter) (?:e ?mails|messages|enabled|abonniert)$|^(?:gdpr|dsgvo)$"
)
# Such a column has a link, or says when or how somebody agreed. The time of an opt-out is one.
_LINK: Final = re.compile(r"\b(?:url|link|token|page)$")
_DETAIL: Final = re.compile(
    r"\b(?:at|on|date|time|timestamp|since|ip|id|source|level|text|version)$"
)


@lru_cache(maxsize=1024)
def is_opt_out_heading(heading: str) -> bool:
    """Whether "yes" under this heading probably means that the person wants no messages."""
    words = _words(heading)
    found = _OPT_OUT.search(words)
    return found is not None and not _LINK.search(words, found.end())


@lru_cache(maxsize=1024)  # Every object of a JSON file repeats its keys.
def is_consent_heading(heading: str) -> bool:
    """Whether the column probably says who has agreed to messages, or who has opted out."""
    words = _words(heading)
    if found := _OPT_IN.search(words):
        rest = words[found.end() :]
        if not (_LINK.search(rest) or _DETAIL.search(rest)):
            return True
    return is_opt_out_heading(heading)


def _words(heading: str) -> str:
    plain = unicodedata.normalize("NFKD", heading[:200]).encode("ascii", "ignore").decode()
    return " ".join(_WORD.findall(_CAMEL_CASE.sub(" ", plain).lower()))
