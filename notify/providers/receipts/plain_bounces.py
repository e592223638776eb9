"""Reads a bounce that has only text, as Exim, qmail and many older servers send it. Pure.

An out-of-office reply or a person's reply can quote our headers too. So the email must come from a
mail system or have the subject of a bounce, and its text must report a failure or a delay.
"""

import re
from collections.abc import Collection
from typing import Final

from notify.providers.email.smtp_replies import phrases
from notify.providers.receipts.returned_mail import Fields, ReturnedMail, subject_of
from notify.providers.receipts.smtp_reports import REPLY_CODE

_MAX_EXAMINED: Final = 20_000
_MAIL_SYSTEM: Final = re.compile(r"mail(?:er)?[-_. ]?(?:daemon|delivery)|post_?master", re.I)
_REPLY_SUBJECT: Final = re.compile(
    r"\s*(?:re|aw|fwd?|wg|auto)\s*:|.*?(?:auto\w*[- ]?(?:reply|response)|out of (?:the )?office)",
    re.I,
)
_BOUNCE_SUBJECT: Final = phrases(
    "undeliver*",
    "(?:non ?|mail )?delivery (?:status|fail*|report|notification|problem*|error)",
    "returned mail",
    "failure (?:notice|delivery)",
    "mail (?:system error|failure)",
    "(?:not|t|unable to|failed to) (?:be |been )?deliver*",
    "(?:user|recipient|address|mailbox) (?:is )?(?:unknown|not found)",
    "(?:unknown|no such) (?:user|recipient|mailbox)",
)
_FAILED: Final = phrases(
    "undeliver*",
    "(?:not|t|unable to|failed to|never) (?:be |been |able to )*(?:deliver*|reach*|sen[dt]|found)",
    "(?:delivery|message|mail|recipients?|address(?:es)?) ... (?:fail*|reject*|blocked|abort*)",
    "(?:permanent|fatal|delivery) (?:fatal )?(?:errors?|failure|problems?)",
    "errors? ... deliver*",
    "giv(?:en|ing) up",
)
_GAVE_UP: Final = phrases("giv(?:en|ing) up", "permanent*", "not going to try again")
_DELAYED: Final = phrases(
    "(?:only a warning|warning (?:message )?only)",
    "(?:not|no) need to re ?send",
    "(?:has|have) not yet been delivered",
    "(?:is|has been|was) delayed",
    "will (?:be retried|retry|keep trying|continue)",
)
_ADDRESS: Final = re.compile(r"(?<![\w.+='-])\w[\w.+='-]{0,63}@[\w-]{1,63}(?:\.[\w-]{1,63}){1,8}")
# Exim and Postfix name the alias after the address that it forwards to.
_ALIAS: Final = re.compile(r"\((?:ultimately\s+)?(?:generated|expanded)\s+from\s+([^()]{1,300})\)")
_LINE_START: Final = re.compile(r"""(?:^|\n)[ \t<*"'-]*\Z""")


def read_plain_bounce(mail: ReturnedMail, senders: Collection[str]) -> list[Fields]:
    """Returns a report in the fields of RFC 3464 for each address that failed, or none.

    ``senders`` are our own addresses in lower case, which the text may mention too.
    """
    subject = subject_of(mail.headers)
    if ours := subject_of(mail.original):
        subject = re.sub(rf"(?<!\w){re.escape(ours)}(?!\w)", " ", subject)
    titled_as_bounce = _BOUNCE_SUBJECT.search(_words(subject))
    from_system = _MAIL_SYSTEM.search(mail.headers.get("from", "")[:500])
    if _REPLY_SUBJECT.match(subject) or not (from_system or titled_as_bounce):
        return []
    text = mail.without_subject(mail.text[:_MAX_EXAMINED])
    words = _words(text)
    if _DELAYED.search(words) and not _GAVE_UP.search(words):
        action = "delayed"
    elif titled_as_bounce or _FAILED.search(words) or REPLY_CODE.search(text):
        action = "failed"
    else:
        return []

    reports = []
    for address, passage in _passages(text, senders).items():
        alias = _ALIAS.search(passage)
        reports.append(
            {
                "action": action,
                "final-recipient": address,
                "original-recipient": alias[1] if alias else "",
                "diagnostic-code": _reply(passage),
            }
        )
    return reports


def _words(text: str) -> str:
    return re.sub(r"[\W_]+", " ", text).lower()


def _passages(text: str, senders: Collection[str]) -> dict[str, str]:
    """Returns the text about each address that failed; under "" if the bounce names none.

    Bounces list these addresses at the start of a line, or else name one within a sentence.
    """
    # Blanks keep the positions.
    searched = _ALIAS.sub(lambda found: " " * len(found[0]), text)
    named = [
        found
        for found in _ADDRESS.finditer(searched)
        if found[0].lower() not in senders and not _MAIL_SYSTEM.match(found[0])
    ]
    starts: dict[str, int] = {}
    for found in named:
        if _LINE_START.search(searched[max(0, found.start() - 40) : found.start()]):
            starts.setdefault(found[0].lower(), found.start())
    if len(starts) < 2:
        return {next(iter(starts), named[0][0] if named else ""): text}
    ends = [*starts.values(), len(text)][1:]
    return {each: text[starts[each] : end] for each, end in zip(starts, ends, strict=True)}


def _reply(passage: str) -> str:
    """Returns the server's reply without the advice that follows it, or else the whole text."""
    found = REPLY_CODE.search(passage)
    return re.split(r"\n\s*\n", passage[found.start() :], maxsplit=1)[0] if found else passage
