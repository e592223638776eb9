"""Finds the SMTP reply that a bounce or a provider's event quotes, and has it judged. Pure."""

import re
from typing import Final

from notify.core.outcomes import DeliveryFailure, Reason
from notify.providers.email.smtp_replies import NO_MAILBOX, SmtpStage, judge
from notify.providers.explanations import enhanced_code, enhanced_meaning

_MAX_EXAMINED: Final = 4000
# A basic code stands alone, unlike the digits in a host name, a size or a time.
REPLY_CODE: Final = re.compile(
    r"""(?<![^\s;:'"(<\[])(?<![0-9]:)([45][0-7][0-9])"""
    r"(?:[\s:]+|-(?![0-9]+(?![0-9.]))|$)(?!bytes|[kKM]B|seconds|minutes|hours)"
)
# How Postfix, Exim, qmail, Sendmail and others say that the recipient had been accepted.
AFTER_RCPT: Final = re.compile(
    r"(?i:end of data|after i sent the message|after (?:sending|transmitting) the message)"
    r"|\bDATA command|command: DATA|(?m:^DATA$)|>>> DATA\s+<<< 5[^\n]*\n(?![^<]{0,200}<<< 5)"
)
# The exact replies of the spam filters of Docomo and au, which they give after DATA.
_FILTERED: Final = re.compile(r"550[-:' ]+Unknown user [^\s<@]+@|550:? : User unknown")
# Only a bounce's own words count. In an SMTP reply, the account may be the one we log in to.
_DISABLED: Final = re.compile(
    r"(?i)\b(?<!your )(?<!sender )(?:account|mailbox|user)(?:\s+(?:is|was|has|been|now)){0,3}"
    r"\s+(?:disabled|discontinued|deactivated)\b(?!\s+temporar)"
)
_ADDRESS: Final = re.compile(r"(?<![^\s<(])[^\s<(@]*@[^\s>)]*")


def judge_report(text: str, *, status: str = "", recipient: str = "") -> DeliveryFailure | None:
    """Returns what a quoted reply means, or None if neither its codes nor its words tell.

    ``status`` is the enhanced code that the report gives besides the reply. The failure's ``code``
    is the enhanced code, or else the basic one.
    """
    text = text[:_MAX_EXAMINED]
    basic = REPLY_CODE.search(text)
    reply = text[basic.end() :] if basic else text
    # The reply's own code is more exact than the reported one, which Exim always gives as 5.0.0.
    quoted, reported = _failure_status(_ADDRESS.sub(" ", reply)), _failure_status(status)
    if quoted and not basic and f"{quoted} " in reply:
        reply = reply.partition(quoted)[2]
    # Sendmail reports any 553 as 5.1.3, a bad address, even one that is about a blocklist.
    vague = bool(basic) and reported == "5.1.3"
    status = quoted or reported
    if not (basic or status) and _DISABLED.search(text):
        return DeliveryFailure(NO_MAILBOX.reason, "the mailbox is disabled", suppress=True)
    temporary = status.startswith("4") or bool(basic and basic[1].startswith("4"))
    code = 450 if temporary else int(basic[1]) if basic else 550
    # Content and policy are usually checked at the end.
    late = status[2:3] in ("6", "7") or AFTER_RCPT.search(text) or _FILTERED.search(text)
    stage = SmtpStage.DOT if late else SmtpStage.RCPT
    verdict = judge(stage, code, f"{quoted if vague else status} {reply}", recipient=recipient)
    if not (basic or status or verdict.by_words):
        return None
    by_code = "" if verdict.by_words else enhanced_meaning(status)
    return DeliveryFailure(
        Reason.RECIPIENT_UNAVAILABLE if temporary else verdict.kind.reason,
        by_code or verdict.kind.means,
        code=status or (basic[1] if basic else ""),
        suppress=verdict.kind.suppress,
    )


def _failure_status(text: str) -> str:
    status = enhanced_code(text)
    return "" if status.startswith("2") else status
