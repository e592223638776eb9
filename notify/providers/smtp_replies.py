"""What a mail server's replies mean. Pure.

One table says whose fault a refusal is: the recipient's, this mail's, our account's at the
provider, or the server's. Only the last two are told to the provider's breaker, and give the mail
to the next provider at once; no stranger may bring them about. So what a reply quotes is no part of
its meaning, and what another server has said is about the recipient only.

We mostly speak to a smart host or an account that we log in to, now and then to the recipients' own
server. Both refuse a recipient at RCPT; what they say there about us is told apart by its words.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass
from email.errors import MessageError
from email.header import decode_header
from enum import StrEnum
from typing import Final

from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)

# Of a reply: who says more than this means nothing by the rest.
_READ: Final = 2000


class SmtpStage(StrEnum):
    """Where in a conversation with a mail server we are."""

    CONNECT = "connect"
    TLS = "TLS"
    HELLO = "EHLO"
    LOGIN = "AUTH"
    MAIL = "MAIL"
    RCPT = "RCPT"
    DATA = "DATA"
    CONTENT = "content"
    DOT = "final dot"


@dataclass(frozen=True, kw_only=True, slots=True)
class RefusalKind:
    """What a refusal means; temporary unless ``permanent``.

    ``slow_down`` and ``suppress`` are those of ``DeliveryFailure``.
    """

    reason: Reason
    permanent: bool = False
    slow_down: bool = False
    suppress: bool = False


# The recipient's: there is none, it does not take this, or not now.
NOBODY: Final = RefusalKind(reason=Reason.RECIPIENT_REFUSED, permanent=True, suppress=True)
NOT_TAKEN: Final = RefusalKind(reason=Reason.RECIPIENT_REFUSED, permanent=True)
NOT_NOW: Final = RefusalKind(reason=Reason.RECIPIENT_UNAVAILABLE)
# This mail's: refused, or to be offered again after some minutes.
BAD_MAIL: Final = RefusalKind(reason=Reason.REFUSED, permanent=True)
ASK_AGAIN: Final = RefusalKind(reason=Reason.GREYLISTED)
# Our account's: a person must mend it, or it sends more than it may.
DENIED: Final = RefusalKind(reason=Reason.PROVIDER_DENIED)
PAUSED: Final = RefusalKind(reason=Reason.PROVIDER_DENIED, slow_down=True)
TOO_MUCH: Final = RefusalKind(reason=Reason.PROVIDER_BUSY, slow_down=True)
# The server's.
BUSY: Final = RefusalKind(reason=Reason.PROVIDER_BUSY)
FAULT: Final = RefusalKind(reason=Reason.PROVIDER_ERROR)
CLOSED: Final = RefusalKind(reason=Reason.CONNECTION_FAILED)
NO_TLS: Final = RefusalKind(reason=Reason.TLS_FAILED)

# RFC 5321, section 4.2.1: 4yz is never for good, whatever else a reply says.
_FOR_NOW: Final = {NOBODY: NOT_NOW, NOT_TAKEN: NOT_NOW, BAD_MAIL: ASK_AGAIN}

_ANY: Final = frozenset(SmtpStage)
_EARLY: Final = frozenset({SmtpStage.CONNECT, SmtpStage.HELLO})
_IN_MAIL: Final = frozenset({SmtpStage.MAIL, SmtpStage.RCPT, SmtpStage.DATA, SmtpStage.DOT})
# One mail has one recipient: what is said of a mailbox later is said of that one too.
_FROM_RCPT: Final = frozenset({SmtpStage.RCPT, SmtpStage.DATA, SmtpStage.DOT})


def phrases(*each: str) -> re.Pattern[str]:
    """Finds any of these in the words of a reply.

    " ... " stands for up to four other words, and "*" after a letter for the rest of the word; else
    they are regular expressions.
    """
    either = "|".join(each).replace(" ... ", r" (?:\w+ ){0,4}")
    either = re.sub(r"(?<=[a-z])(?<!\\w)\*", r"\\w*", either)
    return re.compile(rf"\b(?:{either})\b")


@dataclass(frozen=True, kw_only=True, slots=True)
class Rule:
    """One row of the table. What it does not name may be anything.

    ``code`` is how the basic code begins, ``status`` the enhanced one without its class (2.2 of
    5.2.2, "-" for none): regular expressions both. ``words`` are those of ``own_words``.
    """

    verdict: RefusalKind
    at: Collection[SmtpStage] = _ANY
    code: str = ""
    status: str = ""
    words: re.Pattern[str] | None = None

    def fits(self, stage: SmtpStage, code: int, status: str, words: str) -> bool:
        return (
            stage in self.at
            and (not self.code or re.match(self.code, str(code)) is not None)
            and (not self.status or re.fullmatch(self.status, status or "-") is not None)
            and (self.words is None or self.words.search(words) is not None)
        )


# More than is taken in a time. Not "too many recipients", which is about one mail; Postfix says
# "too many recipients from" and "too much mail from" a client.
_RATE: Final = phrases(
    r"rate (?:limit|exceed)\w*",
    "(?:sending|submission|message|connection|unusual|maximum|high) rate",
    "throttl*",
    "frequency limit*",
    "too (?:fast|frequent*)",
    "(?:unexpected|excessive) volume",
    "too many (?:(?:concurrent|simultaneous|recent|open|smtp|outgoing|e) ){0,2}"
    r"(?:connect|session|message|mail|email|request|login)\w*",
    "too much (?:mail|e ?mail|recipient)",
    "too many recipients (?:from|received)",
    "maximum number of (?:concurrent|simultaneous|outgoing)",
    "messaging limits?",
    "connections? limit",
    "per (?:second|minute|hour|day)",
    "(?:hourly|daily|monthly|sending|submission|outgoing|relay|queue) ... (?:limits?|quota)",
    "limit on the number",
    r"limited to \d+",
    "(?<!size )(?<!score )limit (?:has been |was |is )?(?:exceeded|reached)",
    "unusual (?:sending )?activity",
    "(?:exceeded|reached) (?:(?!spam|score|size|hop|header)[a-z]+ ){0,4}(?:limits?|quota)",
)

# The first that fits counts.
RULES: Final = (
    # --- Before there is a mail.
    Rule(at={SmtpStage.TLS}, code="(?!421)", verdict=NO_TLS),
    # RFC 4954, sections 4 and 6: a login is wanted, too weak or wrong.
    Rule(at={SmtpStage.LOGIN}, code="5", verdict=DENIED),
    Rule(code="53[0458]", verdict=DENIED),
    #
    # --- This mail or its recipient, whatever else the reply sounds like.
    # RFC 6647. Some greylist with 5yz.
    Rule(words=phrases("gr[ae]y ?list*"), verdict=ASK_AGAIN),
    # RFC 1870; RFC 3463, X.2.3 and X.3.4: too large, for this mailbox or for the server.
    Rule(at=_IN_MAIL, status=r"2\.3|3\.4", verdict=BAD_MAIL),
    Rule(
        at=_IN_MAIL,
        words=phrases(
            "(?:message|mail|header|content|attachment)s? ... too (?:large|big|long)",
            r"(?:message|mail|header|content|attachment)s? (?:size|length) ... (?:exceed|limit)\w*",
        ),
        verdict=BAD_MAIL,
    ),
    # RFC 3463, X.2.2: a full mailbox is "a persistent transient failure", for it may be emptied.
    # Many say so with another code: Orange and Comcast with 552 5.1.1, Free and GMX with 550.
    Rule(at=_FROM_RCPT, status=r"2\.2", verdict=NOT_NOW),
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            "over ?quota",
            "over (?:disk|the allowed|the|its|their) quota",
            "(?:user|account|recipient|mailbox|inbox|disk|disc|storage)"
            "(?: (?!sending|submission|outgoing|relay|message|smtp)[a-z]+){0,3} quota",
            "quota violation",
            "rejected quota exceeded",
            "(?:mail ?box|boite|inbox|maildir|mail ?folder) ... (?:full|pleine|out of storage)",
            "full mail ?box",
            r"mail ?box (?:size )?(?:limit|exceed)\w*",
            "storage allocation",
            "enough storage",
        ),
        verdict=NOT_NOW,
    ),
    # The recipient, their organisation or the provider's list of former complaints wants no mail
    # from us: Exchange Online 5.7.12, 124, 133 to 136, 504 to 513; QQ, Facebook, SES.
    Rule(at=_FROM_RCPT, status=r"7\.(12|124|13[3-6]|50[457]|510|513)", verdict=NOT_TAKEN),
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            "(?<!owned )by (?:the |this |your )?(?:recipient|user|addressee)s?",
            "(?:user|recipient) (?:has|have) (?:blocked|refused|rejected)",
            "(?:user|recipient) (?:refuses|does not (?:accept|want)|doesn t (?:accept|want))",
            "due to (?:recipient preferences|user rules)",
            "recipient s? ?list of senders",
            "recipient(?: (?:address|domain|email|is|was|has|been|on|in|the|our|a))*"
            " (?:suppressed|suppression|blocked|banned|black ?list*|block ?list*)",
            "suppression list",
            "(?<!ip )(?<!sender )(?<!from )address (?:is )?black ?listed",
            "recipient address rejected authentication",
            "customer block ?list",
            "resolver rst",
            "mailing list",
        ),
        verdict=NOT_TAKEN,
    ),
    # A smart host that asks the recipient's server meanwhile quotes it (Postfix: address
    # verification; Exim: callout). That server is a stranger's, and may say what it likes about us.
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            r"said \d{3}",
            "(?:undeliverable|unverified) address",
            "callout",
            "remote (?:mail )?server",
        ),
        verdict=NOT_TAKEN,
    ),
    # RFC 7489, RFC 7372: by the policy of the domain that the mail says it is from. Exchange Online
    # 5.7.509 and 515, 163 MI:DMA.
    Rule(at=_FROM_RCPT, status=r"7\.(2[0126]|509|515)", verdict=BAD_MAIL),
    Rule(at=_FROM_RCPT, words=phrases("dmarc", "mi dma"), verdict=BAD_MAIL),
    # Something in the text is on a list, and not we: iCloud, SURBL, URIBL.
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            r"(?:url|uri|link|contain|contains|body) ... (?:list|block|reject)\w*",
            "black ?listed ur[il]",
            "dbl|uribl|surbl",
        ),
        verdict=BAD_MAIL,
    ),
    #
    # --- Our account sends too much.
    # SES: a person must ask for it to go on.
    Rule(
        words=phrases(
            "sending (?:is |has been |was )?(?:paused|suspended|disabled)",
            "your (?:[a-z]+ )?account (?:is|has been|was) (?:[a-z]+ )?"
            "(?:paused|suspended|disabled|blocked|locked|restricted)",
        ),
        verdict=PAUSED,
    ),
    # RFC 3463, X.4.5: congestion; Gmail: the quota of the day. Exchange Online 5.1.90 to 92: the
    # same; 5.7.508: too much from these addresses.
    Rule(status=r"4\.5|1\.9[0-2]|7\.508", verdict=TOO_MUCH),
    # Exchange Online 5.2.121 and 122: this recipient had too much within the hour, nobody else.
    Rule(at=_FROM_RCPT, status=r"2\.12[12]", verdict=NOT_NOW),
    # Exchange Online 5.2.0, Google's relay 4.2.1, GoDaddy 5.1.1: not about the mailbox after all.
    Rule(
        words=phrases("submission ?quota*", "relay limit", "has sent (?:to )?too many"),
        verdict=TOO_MUCH,
    ),
    # A recipient who gets too much slows nobody else down: Gmail 5.2.1, Yahoo, Yandex, iCloud.
    Rule(at=_FROM_RCPT, status=r"[12]\.\d+", words=_RATE, verdict=NOT_NOW),
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            "receiving (?:e ?mail |mail |messages )?(?:too|at a rate)",
            "(?:to|for|this|the) recipient ... (?:exceeded|too many|too much|deferred|limit*)",
        ),
        verdict=NOT_NOW,
    ),
    Rule(words=_RATE, verdict=TOO_MUCH),
    # 163 and 126: too many mails, recipients or connections.
    Rule(
        words=phrases(
            "mi (?:sfq|stc|dmc|ccl|cel)",
            "rp (?:trc|qrc|drc|rcl|cel|ccl)",
            "hl (?:icc|ifc|ifq|itc|ihu)",
        ),
        verdict=TOO_MUCH,
    ),
    #
    # --- Our account is refused: its address, its host, what it may do.
    # RFC 3463, X.1.7 and X.1.8: the sender's address; RFC 4954, RFC 5248: login and encryption;
    # RFC 7372: SPF, reverse DNS; RFC 7505, 5.7.27.
    # Exchange Online 5.2.252, 5.7.57, 60 and 64, 501 to 511, 606 to 649, 700 to 750.
    Rule(
        code="5",
        status=r"1\.[78]|7\.(8|1[014]|2[3457]|57|6[04]|50[1236]|511|6[0-4]\d|7[0-4]\d|750)|2\.252",
        verdict=DENIED,
    ),
    # Postfix, Exim, Sendmail, qmail, Exchange; 163 RP:FRL.
    Rule(
        words=phrases(
            "relay(?:ing)?(?: (?:access|mail|email|is|to|for|has|been|recipient))*"
            " (?:denied|prohibited|disallowed|disabled|refused"
            "|not (?:permitted|allowed|authori[sz]ed))",
            "(?:unable|cannot|not (?:permitted|allowed|authori[sz]ed|configured)) (?:to )?relay",
            "(?:no|denies|not an open|do not) relay*",
            "allowed rcpthosts?",
            "credentials for relay",
            "local user only",
            "rp frl",
        ),
        verdict=DENIED,
    ),
    # Blocklists, and hosts without a proper name: Postfix, Spamhaus, Yahoo, Outlook.com, Orange,
    # T-Online, GMX, AT&T, Comcast, Mimecast, Coremail ("black ip"); 163 HL:IPB.
    Rule(
        words=phrases(
            "(?:client|sending|sender|your|source|connecting) (?:mail )?"
            "(?:host|ips?|mta|server|network)"
            " ... (?:block*|black*|banned|listed|reject*|refused|not allowed)",
            "client ... (?:blocked|rejected)",
            "(?:mail|messages) from (?:refused|not accepted|weren t sent)",
            "your access to",
            "mail server ... (?:blocked|blacklisted)",
            "blocked (?:using|see)",
            "(?:in (?:a|the|our)|on our) (?:black|block) ?list",
            "black ?listed",
            "listed (?:at|by|in|on)",
            "(?:black|bad|banned|invalid|dynamic|unauthori[sz]ed) (?:sender |sending )?ips?",
            "ips? ... (?:block*|black*|banned|reject*|hangup|listed|spamhaus)",
            "ip based",
            "spamhaus|spamcop|dnsbl|rbl",
            "reputation",
            "host network not allowed",
            "ask your postmaster",
            "from (?:this|your) ip",
            "mismatches client ip",
            "ptr|rdns",
            "reverse (?:dns|hostname|lookup)",
            "find your (?:reverse )?hostname",
            "name lookup failed",
            "helo ... (?:reject*|invalid)",
            "(?:bad|invalid) helo",
            "without a valid sender domain",
            "hl (?:rep|mep|ipb)|dt rbl|wm bli",
        ),
        verdict=DENIED,
    ),
    # Our address: Postfix, Exim, Orange, Cox, QQ, Sohu, 163, SendGrid, SES; RFC 7208 (SPF).
    Rule(
        words=phrases(
            "(?:sender|mailfrom|originator|emetteur|from (?=address|domain))"
            "(?: ?(?:address|domain|email|verify|identity|has|been|is|was|a))*"
            " (?:reject*|refused|denied|blocked|black*|banned|invalide?|failed|unvalidated|spammer"
            "|not (?:allowed|permitted|accepted))",
            "(?:invalid|banned|denied|bad|bad outbound|spam|fake) (?:sender|originator)",
            "spf",
            "send ?as ?denied*",
            "not owned by",
            "not one of your addresses",
            "not local sender",
            "not verified",
            "verified sender",
            "user in blacklist",
            "wm blu|mi spb",
        ),
        verdict=DENIED,
    ),
    # SES, SendGrid, Mailgun, Exchange, qmail.
    Rule(
        words=phrases(
            "not (?:[a-z]+ )?(?:allowed|authori[sz]ed|permitted) to (?:send|perform)",
            "permissions? to send",
            "account ... not ... activated",
            "unauthenticated senders?",
            "authentication (?:is )?(?:required|failed)",
            "not authenticated",
            "smtp authentication",
            "fail authentication",
            "credits? (?:[a-z]+ )?exceeded",
            "test purposes only",
            "tenant ... (?:threshold|blocked|banned)",
            "unregistered domains?",
        ),
        verdict=DENIED,
    ),
    #
    # --- The content.
    Rule(
        at=_FROM_RCPT,
        words=phrases(
            "spam*",
            "unsolicited",
            "suspicious",
            "virus*|malware|phish*",
            "bulk mail",
            "(?:content|attachment) ... (?:reject*|denied|refused|presents|illegal)",
            "illegal attachment",
            r"rfc (?:\d+ )?compliant",
            "dt spm",
        ),
        verdict=BAD_MAIL,
    ),
    #
    # --- The server.
    # RFC 5321, section 3.8: it is about to close the connection.
    Rule(code="421", verdict=BUSY),
    Rule(at=_EARLY, code="5", verdict=CLOSED),
    # RFC 3463, X.3.1 and X.3.2: no room for any mail, or no mail now.
    Rule(code="5", status=r"3\.[12]", verdict=FAULT),
    Rule(
        code="5",
        words=phrases(
            "service (?:is |currently |temporarily )*(?:unavailable|not available|refused?)",
            "esmtp not accepting",
            "internal (?:[a-z]+ )?error",
        ),
        verdict=FAULT,
    ),
    #
    # --- By the code alone, for good.
    # RFC 5321, section 4.5.3.1.10: 552 at RCPT is to be taken for 452.
    Rule(at={SmtpStage.RCPT}, code="552", verdict=NOT_NOW),
    Rule(
        at=_FROM_RCPT,
        code="5",
        words=phrases("try (?:it )?(?:again )?(?:[a-z]+ )?later", "temporar(?:y|ily)", "quota"),
        verdict=NOT_NOW,
    ),
    # RFC 3463: no such mailbox (X.1.1), domain (X.1.2) or address (X.1.3), moved without a trace
    # (X.1.6), disabled (X.2.1); RFC 7505: the domain takes no mail (X.1.10); RFC 7504: 556.
    Rule(at=_FROM_RCPT, code="5", status=r"1\.([1236]|10)|2\.1", verdict=NOBODY),
    Rule(at=_FROM_RCPT, code="556", verdict=NOBODY),
    Rule(at={SmtpStage.RCPT}, code="5", verdict=NOT_TAKEN),
    # RFC 5321, section 3.3: at MAIL a server knows who we are, and of the mail only its size and
    # its characters: 552, 555, 50z, X.5 and X.6 are about those.
    Rule(at={SmtpStage.MAIL}, code="552|555|50", verdict=BAD_MAIL),
    Rule(at={SmtpStage.MAIL}, code="5", status=r"[56]\.\d+", verdict=BAD_MAIL),
    Rule(at={SmtpStage.MAIL}, code="5", verdict=DENIED),
    Rule(code="5", verdict=BAD_MAIL),
    #
    # --- By the code alone, for the moment.
    # RFC 6647, section 2.7, asks for 451; 450 and 4.7.1 are as usual.
    Rule(code="45[01]", status=r"7\.1", verdict=ASK_AGAIN),
    Rule(at=_FROM_RCPT, status=r"2\.\d+|1\.[12346]", verdict=NOT_NOW),
    Rule(at={SmtpStage.RCPT}, code="45[02]", status="-", verdict=NOT_NOW),
    Rule(verdict=FAULT),
)


def is_reusable_after(stage: SmtpStage, code: int) -> bool:
    """Whether the connection is good for another mail after this refusal."""
    return stage in _IN_MAIL and 400 <= code <= 599 and code != 421


def refusal(
    stage: SmtpStage, code: int, text: str, *, recipient: str = "", subject: str = ""
) -> DeliveryFailure:
    """The failure that a reply other than the hoped-for one means.

    ``recipient`` and ``subject`` are the mail's, which the reply may quote. The failure's detail
    has codes only.
    """
    if not 400 <= code <= 599:
        if stage is SmtpStage.DOT:
            return UnknownOutcome(Reason.CONNECTION_LOST, "no usable reply to the final dot")
        reason = Reason.TLS_FAILED if stage is SmtpStage.TLS else Reason.PROVIDER_ERROR
        return TemporaryFailure(reason, f"no usable reply at {stage}")
    text = _unquoted(text, recipient, subject)
    enhanced = enhanced_code(text)
    verdict = judge(stage, code, enhanced[2:], own_words(text))
    kind = PermanentFailure if verdict.permanent else TemporaryFailure
    return kind(
        verdict.reason,
        " ".join(filter(None, (str(code), enhanced, "at", stage))),
        code=str(code),
        slow_down=verdict.slow_down,
        suppress=verdict.suppress,
    )


def judge(stage: SmtpStage, code: int, status: str, words: str) -> RefusalKind:
    """The verdict of the first rule that fits."""
    verdict = next(rule.verdict for rule in RULES if rule.fits(stage, code, status, words))
    return _FOR_NOW.get(verdict, verdict) if code < 500 else verdict


_QUEUE_IDS: Final = (
    re.compile(r"\bqueued as ([A-Za-z0-9._-]{1,64})", re.IGNORECASE),
    re.compile(r"\bInternalId=([0-9]{1,64})"),
    re.compile(r"\bid=([A-Za-z0-9._-]{1,64})"),
    re.compile(r"\b[0-9]{10} ([A-Za-z0-9._-]{1,64}) - gsmtp"),
    re.compile(r"^(?:2\.[0-9.]+ )?ok:? +(?=[^ ]*[0-9])([A-Za-z0-9._-]{4,64})$", re.IGNORECASE),
    re.compile(r"2\.0\.0 ([A-Za-z0-9]{4,64}) Message accepted for delivery"),
)
_ENHANCED: Final = re.compile(
    r"^#?([245]\.[0-9]{1,3}\.[0-9]{1,3})(?:\s|$)|\(#([245]\.[0-9]{1,3}\.[0-9]{1,3})\)",
    re.MULTILINE,
)
# Not in an address, whose local part may look like one.
_ENCODED: Final = re.compile(r"(?<!\S)=\?[\w-]{1,40}\?[bBqQ]\?[!->@-~]{1,500}\?=(?!\S)")
_QUOTED: Final = re.compile(r"<[^<>]*>")
# Hosts, their addresses, versions, enhanced codes.
_DOTTED: Final = re.compile(r"(?<![\w-])[\w-]+(?:\.[\w-]+)+")
_NO_WORD: Final = re.compile(r"[\W_]+")
_RECIPIENT: Final = "\0"


def enhanced_code(text: str) -> str:
    """The enhanced status code that a line of the reply begins with, such as ``4.7.1``, or "".

    qmail writes it at the end: (#5.1.1).
    """
    found = _ENHANCED.search(text)
    return (found[1] or found[2]) if found else ""


def own_words(text: str) -> str:
    """What the server says itself: in small letters, with single spaces and no other signs.

    Without addresses, hosts, URLs and ids, which strangers may have chosen.
    """
    text = " ".join(each for each in text.split() if "@" not in each and "://" not in each)
    text = _DOTTED.sub(_without_hosts, text).replace(_RECIPIENT, " recipient ")
    return _NO_WORD.sub(" ", text).strip().lower()


def _unquoted(text: str, recipient: str, subject: str) -> str:
    """The reply without the subject and what stands in angle brackets, and with one sign in place
    of the recipient or the local part."""
    text = text[:_READ]
    if subject:
        text = text.replace(subject, " ")
    if recipient:
        text = re.sub(re.escape(recipient), _RECIPIENT, text, flags=re.IGNORECASE)
    local = recipient.rpartition("@")[0]
    if len(local) > 2:
        # As it is written: "Relay access denied" is no word about relay@example.com.
        text = re.sub(rf"(?<!\w){re.escape(local)}(?!\w)", _RECIPIENT, text)
    return _QUOTED.sub(lambda found: _RECIPIENT if _RECIPIENT in found[0] else " ", text)


def _without_hosts(found: re.Match[str]) -> str:
    """What Exchange calls its exceptions is dotted, too: no host has such a top-level domain."""
    name = found[0]
    kept = name.startswith("RESOLVER.") or "Exception" in name.rpartition(".")[2]
    return name if kept else " "


def readable(text: str) -> str:
    """For people: with encoded words (RFC 2047), the one way for a reply to name a charset."""
    return _ENCODED.sub(_decoded, text)


def _decoded(found: re.Match[str]) -> str:
    try:
        ((word, charset),) = decode_header(found[0])
        return word.decode(charset or "ascii", "replace") if isinstance(word, bytes) else word
    except (LookupError, ValueError, MessageError):
        return found[0]


def connection_failure(
    stage: SmtpStage, *, passed: bool, error: str, tls: Reason = Reason.TLS_FAILED
) -> DeliveryFailure:
    """The failure that a broken connection means; ``passed`` if we broke it ourselves.

    ``tls`` is the reason if it broke in the handshake.
    """
    if stage is SmtpStage.DOT:
        reason = Reason.DEADLINE_PASSED if passed else Reason.CONNECTION_LOST
        return UnknownOutcome(reason, "no reply to the final dot")
    detail = f"{'deadline passed' if passed else error} at {stage}"
    handshake = stage is SmtpStage.TLS and not passed
    return TemporaryFailure(tls if handshake else Reason.CONNECTION_FAILED, detail)


def queue_id(text: str) -> str:
    """The server's name for the mail, if its last reply has one that we recognise."""
    for pattern in _QUEUE_IDS:
        found = pattern.search(text)
        if found:
            return found[1]
    return ""
