"""Maps a mail server's replies to the outcome of the attempt. Pure.

``judge`` is the only place that decides what a reply means. ``refusal`` applies it to the SMTP
dialogue, and ``smtp_reports`` to the replies that bounces and providers' events quote.

The table ``RULES`` attributes a refusal to the recipient, this email, our account, or the server.
The last two count against the provider's circuit breaker and cause a failover, so no outsider must
be able to provoke them. We therefore ignore what a reply quotes, and attribute anything that
another server said to the recipient. A refusal of a From address that the request or its tenant
chose concerns only that email.

The server is usually a smart host or an account that we log in to, and sometimes the recipients'
own. Both refuse recipients at RCPT, so only the wording shows when a refusal there is about us.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass, replace
from email.errors import MessageError
from email.header import decode_header
from enum import StrEnum
from typing import Final

from notify.core.outcomes import (
    SERVER_ERRORS,
    DeliveryFailure,
    FaultScope,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers.failures import CHOSEN_SENDER, Denial

# Only this many characters of a reply are examined.
_MAX_EXAMINED: Final = 2000


class SmtpStage(StrEnum):
    """A step in the conversation with a mail server."""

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

    ``means`` explains it to people. ``about_sender`` means that another From address may be
    accepted. The other fields are those of ``DeliveryFailure``.
    """

    reason: Reason
    means: str
    permanent: bool = False
    slow_down: bool = False
    back_off: bool = False
    suppress: bool = False
    fault: FaultScope | None = None
    about_sender: bool = False


NO_MAILBOX: Final = RefusalKind(
    reason=Reason.RECIPIENT_REFUSED,
    means="the address does not exist",
    permanent=True,
    suppress=True,
)
RECIPIENT_REFUSES: Final = RefusalKind(
    reason=Reason.RECIPIENT_REFUSED, means="the recipient's server rejected it", permanent=True
)
MAILBOX_UNAVAILABLE: Final = RefusalKind(
    reason=Reason.RECIPIENT_UNAVAILABLE, means="the mailbox is full or temporarily unavailable"
)
BAD_MAIL: Final = RefusalKind(
    reason=Reason.REFUSED, means="the email was rejected for its content or size", permanent=True
)
LOOP: Final = RefusalKind(
    reason=Reason.REFUSED,
    means="the email is in a loop; check that the provider does not relay back to Notify",
    permanent=True,
)
GREYLISTED: Final = RefusalKind(
    reason=Reason.GREYLISTED, means="the server asked for a later retry"
)
DENIED: Final = RefusalKind(
    reason=Reason.PROVIDER_DENIED, means="our server, account or sender address was rejected"
)
LOCKED_OUT: Final = replace(DENIED, fault=FaultScope.OUTAGE)
BAD_SENDER: Final = replace(DENIED, about_sender=True)
NOT_THIS_MAIL: Final = RefusalKind(
    reason=Reason.PROVIDER_REFUSED, means="the server does not send from or to this address"
)
MAY_NEED_LOGIN: Final = replace(
    NOT_THIS_MAIL, means="the server blocks this recipient, or wants a login"
)
PAUSED: Final = RefusalKind(
    reason=Reason.PROVIDER_DENIED, means="our account is suspended", slow_down=True
)
RATE_LIMITED: Final = RefusalKind(
    reason=Reason.PROVIDER_BUSY, means="we exceeded the server's rate limit", slow_down=True
)
SENDER_LIMITED: Final = replace(RATE_LIMITED, about_sender=True, back_off=True)
RECIPIENT_LIMITED: Final = replace(MAILBOX_UNAVAILABLE, back_off=True)
BUSY: Final = RefusalKind(reason=Reason.PROVIDER_BUSY, means="the server is busy")
SERVER_ERROR: Final = RefusalKind(reason=Reason.PROVIDER_ERROR, means="the server had an error")
LOOKUP_FAILED: Final = replace(SERVER_ERROR, fault=FaultScope.ACCOUNT)
CLOSED: Final = RefusalKind(
    reason=Reason.CONNECTION_FAILED, means="the server refused the connection"
)
NO_TLS: Final = RefusalKind(reason=Reason.TLS_FAILED, means="the server refused TLS")

# RFC 5321, section 4.2.1: 4yz is never permanent, whatever else the reply says.
_AS_TEMPORARY: Final = {
    NO_MAILBOX: MAILBOX_UNAVAILABLE,
    RECIPIENT_REFUSES: MAILBOX_UNAVAILABLE,
    BAD_MAIL: GREYLISTED,
}

_ANY: Final = frozenset(SmtpStage)
_EARLY: Final = frozenset({SmtpStage.CONNECT, SmtpStage.HELLO})
_IN_MAIL: Final = frozenset({SmtpStage.MAIL, SmtpStage.RCPT, SmtpStage.DATA, SmtpStage.DOT})
# Each mail has one recipient, so a later reply about a mailbox is about that recipient too.
_FROM_RCPT: Final = frozenset({SmtpStage.RCPT, SmtpStage.DATA, SmtpStage.DOT})


def phrases(*each: str) -> re.Pattern[str]:
    """Compiles a pattern that finds any of these phrases in the words of a reply.

    A phrase is a regular expression in which " ... " stands for up to four words, and "*" after a
    letter for the rest of the word.
    """
    pattern = "|".join(each).replace(" ... ", r" (?:\w+ ){0,4}")
    pattern = re.sub(r"(?<=[a-z])(?<!\\w)\*", r"\\w*", pattern)
    return re.compile(rf"\b(?:{pattern})\b")


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplyRule:
    """One row of the table. A condition that is not set matches any reply.

    ``code`` is a regular expression for the start of the basic code, and ``status`` one for the
    enhanced code without its class (2.2 of 5.2.2, "-" for none). The result of ``own_words`` must
    contain ``words``, and must not contain ``unless``. A rule ``is_guess`` if it only takes what no
    other rule explains.
    """

    kind: RefusalKind
    at: Collection[SmtpStage] = _ANY
    code: str = ""
    status: str = ""
    words: re.Pattern[str] | None = None
    unless: re.Pattern[str] | None = None
    is_guess: bool = False

    def matches(self, stage: SmtpStage, code: int, status: str, words: str) -> bool:
        return (
            stage in self.at
            and (not self.code or re.match(self.code, str(code)) is not None)
            and (not self.status or re.fullmatch(self.status, status or "-") is not None)
            and (self.words is None or self.words.search(words) is not None)
            and (self.unless is None or self.unless.search(words) is None)
        )


# Phrases for rate limits. "Too many recipients" alone is about one mail, but Postfix says "too many
# recipients from" and "too much mail from" about a client.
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
    "(?<!size )(?<!score )(?<!line )limit (?:has been |was |is )?(?:exceeded|reached)",
    r"(?:recipient|message|request) limit \d+ (?:exceeded|reached)",
    "unusual (?:sending )?activity",
    "(?:exceeded|reached) (?:(?!spam|score|size|hop|header)[a-z]+ ){0,4}(?:limits?|quota)",
)

# Phrases for an address or a domain that does not exist. "Mailbox unavailable" is not one of them:
# it is the standard text of 550, which servers also use for blocks.
_ADDRESSEE: Final = "(?:user|recipient|mailbox|account|addressee|(?:e ?mail|recipient) address)"
_NO_SUCH_ADDRESS: Final = phrases(
    f"(?:no such|unknown|non ?existent|not a valid|no valid) (?:local |virtual )?{_ADDRESSEE}s?",
    "invalid (?:recipient|mailbox)",
    f"{_ADDRESSEE}(?: (?:name|recipient|is|was))*"
    " (?:unknown|not (?:found|known|exists?)|does(?: not|n t) exist|no longer exists)",
    "no mailbox (?:here|by that name|found)",
    f"{_ADDRESSEE} (?:does(?: not|n t) have|has no) ... account",
    "not (?:listed|found) in ... (?:directory|address book)",
    "resolver adr (?:ex)?recip(?:ient)?notfound",
    "(?:no such|unknown) (?:domain|host)",
    "(?:domain|host)(?: name)? (?:unknown|not found|does(?: not|n t) exist)",
    "nxdomain|null mx",
)
# With these words, what does not exist may be ours, or the server may be giving a pretext.
_ABOUT_US: Final = phrases(
    "sender*|(?<!answer )from|return path|helo|ehlo|client|your (?:domain|host|account|address)",
    "auth*|login|policy|policies|block*|banned",
)
# Phrases with which a server quotes another one.
_HEARSAY: Final = phrases(
    r"said \d{3}", "(?:undeliverable|unverified) address", "callout", "remote (?:mail )?server"
)
# Refusals to relay: Postfix, Exim, Sendmail, qmail, Exchange; 163 RP:FRL.
_NO_RELAY: Final = phrases(
    "relay(?:ing)?(?: (?:access|mail|email|is|to|for|has|been|recipient))*"
    " (?:denied|prohibited|disallowed|disabled|refused"
    "|not (?:permitted|allowed|authori[sz]ed))",
    "(?:unable|cannot|not (?:permitted|allowed|authori[sz]ed|configured)) (?:to )?relay",
    "(?:no|denies|not an open|do not) relay*",
    "allowed rcpthosts?",
    "credentials for relay",
    "local user only",
    "rp frl",
)
# Blocklists, and hosts without a proper name: Postfix, Spamhaus, Yahoo, Outlook.com, Orange,
# T-Online, GMX, AT&T, Comcast, Mimecast, Coremail ("black ip"); 163 HL:IPB.
_BLOCK: Final = phrases(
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
    "(?<!not )listed (?:at|by|in|on)",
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
)
_NAMES_SERVER: Final = phrases("ips?|client|host*|mta|server|network|helo|ptr|rdns|reverse")
# A refused sender: Postfix, Exim, Orange, Cox, QQ, Sohu, 163, SendGrid, SES; RFC 7208 (SPF).
_SENDER: Final = phrases(
    "(?:sender|mailfrom|originator|emetteur|from (?=address|domain))"
    "(?: ?(?:address|domain|email|verify|identity|has|been|is|was|a))*"
    " (?:reject*|refused|denied|blocked|black*|banned|invalide?|failed|unvalidated|spammer"
    "|not (?:allowed|permitted|accepted))",
    "(?:invalid|banned|denied|bad|spam|fake) (?:sender|originator)",
    "spf",
    "send ?as ?denied*",
    "not owned by",
    "not one of your addresses",
    "not local sender",
    "not verified",
    "verified sender",
    "(?:from|sender|domain) ... (?:must|needs to) be verified",
    "(?:unverified|unconfigured|unauthori[sz]ed) (?:sender|from|sending domain|domain)",
    "from ... (?:does(?: not|n t)|must) (?:match|conform|equal|be (?:the )?same)",
    "sender signatures?",
    "user in blacklist",
    "wm blu|mi spb",
)
_UNAUTHENTICATED: Final = phrases(
    "unauthenticated senders?",
    "authentication (?:is )?(?:required|failed)",
    "not authenticated",
    "smtp authentication",
    "fail authentication",
)

# The first matching rule wins.
RULES: Final = (
    # --- Before there is a mail.
    ReplyRule(at={SmtpStage.TLS}, code="(?!421)", kind=NO_TLS),
    # RFC 4954, sections 4 and 6: a login is wanted, too weak or wrong.
    ReplyRule(at={SmtpStage.LOGIN}, code="5", kind=LOCKED_OUT),
    ReplyRule(at={SmtpStage.DOT}, code="53[0458]", words=_SENDER, kind=BAD_SENDER),
    ReplyRule(code="53[0458]", kind=LOCKED_OUT),
    #
    # --- Our own mailbox at Microsoft is full of sent mail, or suspended. The codes are those for a
    # recipient's mailbox, whose exceptions come from STOREDRV.Deliver instead.
    ReplyRule(
        at=_IN_MAIL - {SmtpStage.RCPT},
        words=phrases(
            "storedrv submission exception"
            r" (?:quotaexceeded|outboundspam|(?:account|mailbox)(?:suspend|disabled))\w*"
        ),
        unless=_HEARSAY,
        kind=DENIED,
    ),
    # Microsoft also reports our account's sending quota with the code of a full mailbox.
    ReplyRule(
        status=r"2\.2",
        words=phrases("(?:submission|sending|outgoing) ?quota*"),
        unless=_HEARSAY,
        kind=RATE_LIMITED,
    ),
    #
    # --- This mail or its recipient, whatever else the reply sounds like.
    # RFC 3463, X.4.6. Notify's own listener says this about an email that Notify has sent.
    # Zoho uses the code for a rate limit.
    ReplyRule(at=_FROM_RCPT, code="5", status=r"4\.6", unless=_RATE, kind=LOOP),
    # RFC 6647. Some greylist with 5yz.
    ReplyRule(words=phrases("gr[ae]y ?list*"), kind=GREYLISTED),
    # RFC 1870; RFC 3463, X.2.3 and X.3.4: too large, for this mailbox or for the server.
    ReplyRule(at=_IN_MAIL, status=r"2\.3|3\.4", kind=BAD_MAIL),
    ReplyRule(
        at=_IN_MAIL,
        words=phrases(
            "(?:message|mail|header|content|attachment)s? ... too (?:large|big|long)",
            r"(?:message|mail|header|content|attachment)s? (?:size|length) ... (?:exceed|limit)\w*",
        ),
        kind=BAD_MAIL,
    ),
    # RFC 3463, X.2.2: a full mailbox is "a persistent transient failure", for it may be emptied.
    # Many say so with another code: Orange and Comcast with 552 5.1.1, Free and GMX with 550.
    ReplyRule(at=_FROM_RCPT, status=r"2\.2", kind=MAILBOX_UNAVAILABLE),
    ReplyRule(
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
        kind=MAILBOX_UNAVAILABLE,
    ),
    # The recipient, their organisation or the provider's list of former complaints wants no mail
    # from us: Exchange Online 5.7.12, 124, 133 to 136, 504 to 513; QQ, Facebook, SES.
    ReplyRule(at=_FROM_RCPT, status=r"7\.(12|124|13[3-6]|50[457]|510|513)", kind=RECIPIENT_REFUSES),
    # Exchange Online 5.7.703: our own organisation blocks email to this address or domain.
    ReplyRule(at=_FROM_RCPT, status=r"7\.703", kind=RECIPIENT_REFUSES),
    ReplyRule(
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
        kind=RECIPIENT_REFUSES,
    ),
    # A smart host that asks the recipient's server meanwhile quotes it (Postfix: address
    # verification; Exim: callout). That server is a stranger's, and may say what it likes about us.
    ReplyRule(
        at=_FROM_RCPT,
        words=_HEARSAY,
        kind=RECIPIENT_REFUSES,
    ),
    # A link in the text is on a blocklist, not our server: iCloud, SURBL, URIBL.
    ReplyRule(
        at=_FROM_RCPT,
        words=phrases(
            r"(?:url|uri|link|contain|contains|body) ... (?:list|block|reject)\w*",
            "black ?listed ur[il]",
            "dbl|uribl|surbl",
        ),
        kind=BAD_MAIL,
    ),
    # The sandboxes of SES and Mailgun reach only verified recipients. SES has one reply for an
    # unverified sender, recipient or copy.
    ReplyRule(
        at=_FROM_RCPT,
        words=phrases(
            "email address is not verified",
            "identities failed",
            "recipient(?: (?:address|is))* not verified",
            "test purposes only",
            "authori[sz]ed recipients",
            "only send testing emails",
        ),
        kind=NOT_THIS_MAIL,
    ),
    #
    # --- One destination or one sender has a limit, or is suspended.
    ReplyRule(
        at=_FROM_RCPT,
        words=phrases(
            "(?:too (?:many|much)|limit*|throttl*) ... "
            "(?:to (?:this|that|the) domain|destination|recipient (?:s )?domain)",
            "(?:destination|recipient (?:s )?domain) ... (?:limit*|throttl*)",
            "recipient thread limit",
        ),
        kind=RECIPIENT_LIMITED,
    ),
    ReplyRule(
        at={SmtpStage.DOT},
        words=phrases(
            "(?:sender|domain|from address) (?:frequency|rate) limit*",
            "(?:too (?:many|much)|limit*|quota|rate of) ... (?:for|from) (?:this |the |your )?"
            "(?:sender|from address|(?:sending|dkim|spf) domain)",
        ),
        unless=_NAMES_SERVER,
        kind=SENDER_LIMITED,
    ),
    ReplyRule(
        at={SmtpStage.DOT},
        words=phrases(
            "sending ... (?:paused|suspended|disabled) for ... (?:domain|sender|identity)"
        ),
        kind=BAD_SENDER,
    ),
    #
    # --- Our account sends too much.
    # SES: an operator must ask for sending to be resumed.
    ReplyRule(
        words=phrases(
            "sending (?:is |has been |was )?(?:paused|suspended|disabled)",
            "your (?:[a-z]+ )?account (?:is|has been|was) (?:[a-z]+ )?"
            "(?:paused|suspended|disabled|blocked|locked|restricted)",
        ),
        kind=PAUSED,
    ),
    # RFC 3463, X.4.5: congestion; Gmail: the quota of the day. Exchange Online 5.1.90 to 92: the
    # same; 5.7.508: too much from these addresses.
    ReplyRule(status=r"4\.5|1\.9[0-2]|7\.508", kind=RATE_LIMITED),
    # Exchange Online 5.2.121 and 122: this recipient had too much within the hour, nobody else.
    ReplyRule(at=_FROM_RCPT, status=r"2\.12[12]", kind=RECIPIENT_LIMITED),
    # Exchange Online 5.2.0, Google's relay 4.2.1, GoDaddy 5.1.1: not about the mailbox after all.
    ReplyRule(
        words=phrases("submission ?quota*", "relay limit", "has sent (?:to )?too many"),
        kind=RATE_LIMITED,
    ),
    # A recipient who gets too much slows nobody else down: Gmail 5.2.1, Yahoo, Yandex, iCloud.
    ReplyRule(at=_FROM_RCPT, status=r"[12]\.\d+", words=_RATE, kind=RECIPIENT_LIMITED),
    ReplyRule(
        at=_FROM_RCPT,
        words=phrases(
            "receiving (?:e ?mail |mail |messages )?(?:too|at a rate)",
            "(?:to|for|this|the) recipient ... (?:exceeded|too many|too much|deferred|limit*)",
        ),
        kind=RECIPIENT_LIMITED,
    ),
    ReplyRule(words=_RATE, kind=RATE_LIMITED),
    # Exchange Online throttles senders with 4.7.500 to 4.7.699, "Server busy". Greylisting servers
    # use the same words with 4.7.1, and a 421 counts as a rate limit anyway.
    ReplyRule(code="4", status=r"7\.[56]\d\d", kind=RATE_LIMITED),
    ReplyRule(
        code="4(?!21)",
        status=r"-|[034]\.\d+|7\.0",
        words=phrases("(?:server|system|service) (?:is )?(?:too )?busy"),
        kind=RATE_LIMITED,
    ),
    # 163 and 126: too many mails, recipients or connections.
    ReplyRule(
        words=phrases(
            "mi (?:sfq|stc|dmc|ccl|cel)",
            "rp (?:trc|qrc|drc|rcl|cel|ccl)",
            "hl (?:icc|ifc|ifq|itc|ihu)",
        ),
        kind=RATE_LIMITED,
    ),
    #
    # --- Our account is refused: its address, its host, what it may do.
    # RFC 3463, X.1.7 and X.1.8: the sender's address; RFC 4954, RFC 5248: login and encryption;
    # RFC 7372: SPF, reverse DNS; RFC 7505, 5.7.27.
    # Exchange Online 5.2.252, 5.7.57, 60 and 64, 501 to 511, 606 to 649, 700 to 750.
    ReplyRule(words=phrases("bad outbound sender"), kind=DENIED),
    ReplyRule(code="5", status=r"1\.[78]|7\.(2[347]|60|750)|2\.252", kind=BAD_SENDER),
    ReplyRule(code="5", status=r"7\.(8|1[014]|25|57|506|511|6[0-4]\d|708)", kind=LOCKED_OUT),
    ReplyRule(code="5", status=r"7\.(64|50[123]|7[0-4]\d)", kind=DENIED),
    # RFC 7489, RFC 7372: SPF or DKIM is not set up for sending through this provider, but may be
    # for the next one. Exchange Online 5.7.509 and 515, 163 MI:DMA.
    ReplyRule(status=r"7\.(2[0126]|509|515)", kind=BAD_SENDER),
    ReplyRule(words=phrases("dmarc|dkim|mi dma", "unauthenticated (?:e ?)?mail"), kind=BAD_SENDER),
    # A server that refuses to relay only after the dot has read the From address, as Zoho does.
    ReplyRule(at={SmtpStage.DOT}, words=_NO_RELAY, kind=BAD_SENDER),
    ReplyRule(words=_NO_RELAY, kind=DENIED),
    # A blocklist or a reputation may also be that of the sender's domain.
    ReplyRule(words=_SENDER, unless=_NAMES_SERVER, kind=BAD_SENDER),
    # Nothing is left of the IP address in Postfix's "Service unavailable; [192.0.2.1] blocked".
    ReplyRule(words=phrases("unavailable blocked using"), kind=LOCKED_OUT),
    ReplyRule(at={SmtpStage.DOT}, words=_BLOCK, unless=_NAMES_SERVER, kind=BAD_SENDER),
    ReplyRule(words=_BLOCK, kind=LOCKED_OUT),
    ReplyRule(words=_SENDER, kind=BAD_SENDER),
    # A server that has read the content has accepted the login, and means the sender's domain.
    ReplyRule(at={SmtpStage.DOT}, words=_UNAUTHENTICATED, kind=BAD_SENDER),
    ReplyRule(words=_UNAUTHENTICATED, kind=LOCKED_OUT),
    # SES, SendGrid, Mailgun, Exchange, qmail.
    ReplyRule(
        words=phrases(
            "not (?:[a-z]+ )?(?:allowed|authori[sz]ed|permitted) to (?:send|perform)",
            "permissions? to send",
            "unregistered domains?",
        ),
        kind=BAD_SENDER,
    ),
    ReplyRule(
        words=phrases(
            "account ... not ... activated",
            "credits? (?:[a-z]+ )?exceeded",
            "test purposes only",
            "tenant ... (?:threshold|blocked|banned)",
        ),
        kind=DENIED,
    ),
    #
    # --- The content.
    ReplyRule(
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
        kind=BAD_MAIL,
    ),
    #
    # --- The server.
    # RFC 5321, section 3.8: it is about to close the connection.
    ReplyRule(code="421", kind=BUSY),
    ReplyRule(at=_EARLY, code="5", kind=CLOSED),
    # RFC 3463, X.3.1 and X.3.2: no room for any mail, or no mail now.
    ReplyRule(code="5", status=r"3\.[12]", kind=SERVER_ERROR),
    ReplyRule(
        code="5",
        words=phrases(
            "service (?:is |currently |temporarily )*(?:unavailable|not available|refused?)",
            "esmtp not accepting",
            "internal (?:[a-z]+ )?error",
        ),
        kind=SERVER_ERROR,
    ),
    # Postfix, if a milter is down. Greylisting has the same codes.
    ReplyRule(
        code="45[01]", status=r"7\.1", words=phrases("service unavailable"), kind=SERVER_ERROR
    ),
    #
    # --- Other permanent refusals.
    # RFC 5321, section 4.5.3.1.10: 552 at RCPT is to be taken for 452.
    ReplyRule(at={SmtpStage.RCPT}, code="552", kind=MAILBOX_UNAVAILABLE),
    ReplyRule(
        at=_FROM_RCPT,
        code="5",
        words=phrases("try (?:it )?(?:again )?(?:[a-z]+ )?later", "temporar(?:y|ily)", "quota"),
        kind=MAILBOX_UNAVAILABLE,
    ),
    # RFC 3463: no such mailbox (X.1.1), domain (X.1.2) or address (X.1.3), moved without a trace
    # (X.1.6), disabled (X.2.1); RFC 7505: the domain takes no mail (X.1.10); RFC 7504: 556.
    ReplyRule(
        at=_FROM_RCPT,
        code="5(?!52)",
        status=r"1\.([1236]|10)|2\.1",
        unless=phrases("policy", "(?:message|mail|email|connection) ... blocked"),
        kind=NO_MAILBOX,
    ),
    ReplyRule(at=_FROM_RCPT, code="556", kind=NO_MAILBOX),
    # Exchange Online rejects addresses that are not in the tenant's directory like this.
    ReplyRule(
        at=_FROM_RCPT,
        code="5",
        status=r"4\.1",
        words=phrases("recipient address rejected"),
        kind=NO_MAILBOX,
    ),
    # Amazon SES.
    ReplyRule(
        at=_FROM_RCPT, code="5", status=r"4\.4", words=phrases("invalid domain"), kind=NO_MAILBOX
    ),
    # If the code is missing or vague, the words decide. X.7 is not vague: it names a policy. After
    # RCPT has succeeded, "user unknown" is a pretext of filters, notably at Japanese carriers.
    ReplyRule(
        at={SmtpStage.RCPT},
        code="5(?!52)",
        status=r"-|[01345]\.0|4\.4|5\.1",
        words=_NO_SUCH_ADDRESS,
        unless=_ABOUT_US,
        kind=NO_MAILBOX,
    ),
    # Postfix says this about a blocked recipient, and also to a submission client without a login.
    ReplyRule(
        at={SmtpStage.RCPT},
        code="554",
        status=r"7\.1",
        words=phrases("recipient address rejected access denied"),
        kind=MAY_NEED_LOGIN,
    ),
    ReplyRule(at={SmtpStage.RCPT}, code="5", kind=RECIPIENT_REFUSES, is_guess=True),
    # RFC 5321, section 3.3: at MAIL a server knows who we are, and of the mail only its size and
    # its characters: 552, 555, 50z, X.5 and X.6 are about those.
    ReplyRule(at={SmtpStage.MAIL}, code="552|555|50", kind=BAD_MAIL),
    ReplyRule(at={SmtpStage.MAIL}, code="5", status=r"[56]\.\d+", kind=BAD_MAIL),
    ReplyRule(at={SmtpStage.MAIL}, code="5", kind=DENIED),
    ReplyRule(code="5", kind=BAD_MAIL, is_guess=True),
    #
    # --- Other temporary refusals.
    # RFC 6647, section 2.7, asks for 451; 450 and 4.7.1 are as usual.
    ReplyRule(code="45[01]", status=r"7\.1", kind=GREYLISTED),
    ReplyRule(at=_FROM_RCPT, status=r"2\.\d+|1\.[12346]", kind=MAILBOX_UNAVAILABLE),
    ReplyRule(at={SmtpStage.RCPT}, code="45[02]", status="-", kind=MAILBOX_UNAVAILABLE),
    # RFC 3463, X.4.3 and X.4.4: the recipient's domain cannot be looked up or routed to.
    ReplyRule(at={SmtpStage.RCPT}, status=r"4\.[34]", kind=NOT_THIS_MAIL),
    # Postfix and Exim say this about their own tables, and also about one domain's broken DNS.
    ReplyRule(
        at={SmtpStage.RCPT},
        words=phrases("lookup|dns|resolve*", "temporary local problem"),
        kind=LOOKUP_FAILED,
    ),
    ReplyRule(kind=SERVER_ERROR),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class SmtpVerdict:
    """What a reply means. ``status`` is its enhanced code, if it has one.

    ``by_words`` says that the wording decided, so that the code alone may be misleading.
    """

    kind: RefusalKind
    status: str
    by_words: bool
    is_guess: bool = False


def judge(
    stage: SmtpStage, code: int, text: str, *, recipient: str = "", subject: str = ""
) -> SmtpVerdict:
    """Decides what a 4yz or 5yz reply means.

    ``recipient`` and ``subject`` are those of the email, and are ignored where the reply quotes
    them.
    """
    text = _unquoted(text, recipient, subject)
    status, words = enhanced_code(text), own_words(text)
    rule = next(each for each in RULES if each.matches(stage, code, status[2:], words))
    kind = rule.kind
    if code < 500 or (kind.suppress and status.startswith("4")):
        kind = _AS_TEMPORARY.get(kind, kind)
    return SmtpVerdict(
        kind=kind, status=status, by_words=rule.words is not None, is_guess=rule.is_guess
    )


def refusal(
    stage: SmtpStage,
    code: int,
    text: str,
    *,
    recipient: str = "",
    subject: str = "",
    own_sender: bool = False,
) -> DeliveryFailure:
    """Returns the failure that an unexpected reply means; its detail quotes only codes.

    ``own_sender`` says that the email's From address is not the provider's.
    """
    if not 400 <= code <= 599:
        if stage is SmtpStage.DOT:
            return UnknownOutcome(Reason.CONNECTION_LOST, "no usable reply to the final dot")
        reason = Reason.TLS_FAILED if stage is SmtpStage.TLS else Reason.PROVIDER_ERROR
        return TemporaryFailure(reason, f"no usable reply at {stage}")
    verdict = judge(stage, code, text, recipient=recipient, subject=subject)
    kind = verdict.kind
    detail = " ".join(filter(None, (str(code), verdict.status, "at", stage)))
    # Before the content, the server has seen only the provider's address, in MAIL FROM.
    if own_sender and stage is SmtpStage.DOT and (kind.about_sender or kind is NOT_THIS_MAIL):
        kind = NOT_THIS_MAIL
        detail += f"; {CHOSEN_SENDER}"
    if kind in (MAY_NEED_LOGIN, LOOP):
        detail += f"; {kind.means}"
    # Before MAIL, the server knows nothing about the email.
    is_locked_out = kind.reason is Reason.PROVIDER_DENIED and stage not in _IN_MAIL
    failure = (PermanentFailure if kind.permanent else TemporaryFailure)(
        kind.reason,
        detail,
        code=str(code),
        slow_down=kind.slow_down,
        suppress=kind.suppress,
        fault=FaultScope.OUTAGE if is_locked_out else kind.fault,
    )
    failure.back_off = verdict.kind.back_off
    failure.is_unlisted = verdict.is_guess
    is_error = kind.reason in SERVER_ERRORS and not kind.slow_down
    failure.may_be_provoked = is_error and code < 500 and stage in _FROM_RCPT
    failure.at_recipient = failure.may_be_provoked and stage is SmtpStage.RCPT
    return failure


_NEEDS_TLS: Final = phrases("starttls", "(?:encryption|tls|ssl) ... required", "must use tls")
_LOGIN_METHOD: Final = phrases(
    "(?:smtpclient|basic )authentication is disabled", "(?:application specific|app) password"
)
_DNS_RECORDS: Final = phrases("spf|dkim|dmarc")
_VENDOR_ACCOUNT: Final = phrases("credits?|paused|suspended|not ... activated|bad outbound sender")


def denial_of(code: int, text: str) -> Denial | None:
    """Finds the subject of a reply that ``judge`` has attributed to us. Only advice uses it."""
    status, words = enhanced_code(text)[2:], own_words(_unquoted(text, "", ""))
    signs = {
        Denial.NO_TLS: code == 538 or status in ("7.10", "7.11") or _NEEDS_TLS.search(words),
        Denial.LOGIN_METHOD: code == 534 or status == "7.30" or _LOGIN_METHOD.search(words),
        Denial.ACCOUNT: _VENDOR_ACCOUNT.search(words),
        Denial.WRONG_LOGIN: code == 535 or status == "7.8",
        Denial.DNS_RECORDS: _DNS_RECORDS.search(words),
        Denial.NO_LOGIN: "not logged in" in words or (code == 530 and not _SENDER.search(words)),
        Denial.SENDER: _SENDER.search(words) or judge(SmtpStage.MAIL, code, text).kind.about_sender,
        # Postfix's submission port says this to a client without a login.
        Denial.RELAY: _NO_RELAY.search(words) or "client host rejected access denied" in words,
        Denial.HOST: _BLOCK.search(words),
    }
    return next((denial for denial, applies in signs.items() if applies), None)


def connection_failure(
    stage: SmtpStage,
    *,
    timed_out: bool,
    error: str,
    tls: Reason = Reason.TLS_FAILED,
    hint: str = "",
) -> DeliveryFailure:
    """Returns the failure that a broken connection means.

    ``timed_out`` says that our deadline ended it. ``tls`` is the reason to use if it broke during
    the handshake. ``hint`` names a setting that may be wrong.
    """
    if stage is SmtpStage.DOT:
        reason = Reason.DEADLINE_PASSED if timed_out else Reason.CONNECTION_LOST
        return UnknownOutcome(reason, "no reply to the final dot")
    detail = f"{'deadline passed' if timed_out else error} at {stage}"
    if hint:
        detail += f"; {hint}"
    handshake = stage is SmtpStage.TLS and not timed_out
    return TemporaryFailure(tls if handshake else Reason.CONNECTION_FAILED, detail)


_ABOUT_CONNECTION: Final = phrases(
    "(?:connection|session)s?",
    "(?:re|dis)connect*",
    "too many (?:recipients|rcpts?|transactions|commands|errors)",
)
_NAMES_MAILBOX: Final = phrases("mailbox", "user", "recipient", "address", "domain")


def may_concern_connection(stage: SmtpStage, code: int, text: str) -> bool:
    """Whether a refusal may be due to what the connection has carried before.

    Servers limit the emails, recipients, bytes or errors of a connection, and report that with the
    same codes as a limit on the account. Only a new connection tells the two apart. The server has
    certainly not accepted an email for which this is true.
    """
    if stage not in _IN_MAIL or not 400 <= code <= 599:
        return False
    if code == 421 or stage in (SmtpStage.MAIL, SmtpStage.DATA):
        return True
    words = own_words(text[:_MAX_EXAMINED])
    verdict = judge(stage, code, text)
    # Otherwise each email of one refused sender would cost a connection and a login.
    about_us = verdict.kind is not BAD_SENDER and refusal(stage, code, text).at_provider
    if about_us or _ABOUT_CONNECTION.search(words):
        return True
    # A temporary refusal that gives no known cause may state such a limit in another language.
    return code < 500 and not (verdict.status or verdict.by_words or _NAMES_MAILBOX.search(words))


def is_reusable_after(stage: SmtpStage, code: int) -> bool:
    """Whether the server still expects commands after this refusal."""
    return stage in _IN_MAIL and 400 <= code <= 599 and code != 421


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
# An encoded word must stand alone, because the local part of an address may look like one.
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
    """Returns the server's own words, in lower case and separated by single spaces.

    Addresses, hosts, URLs and ids are dropped, because outsiders may have chosen them.
    """
    text = " ".join(each for each in text.split() if "@" not in each and "://" not in each)
    text = _DOTTED.sub(_without_hosts, text).replace(_RECIPIENT, " recipient ")
    return _NO_WORD.sub(" ", text).strip().lower()


def _unquoted(text: str, recipient: str, subject: str) -> str:
    """Drops the subject and anything in angle brackets, and replaces the recipient by a marker."""
    text = text[:_MAX_EXAMINED]
    if subject and subject in text:
        # A part of a word, a code or a dotted name is no quotation. Not all scripts use spaces.
        start, end = r"(?:(?<!\w)(?<!\w\.)|(?=\W))", r"(?:(?!\.?\w)|(?<=\W))"
        text = re.sub(start + re.escape(subject) + end, " ", text, flags=re.ASCII)
    if recipient:
        text = re.sub(re.escape(recipient), _RECIPIENT, text, flags=re.IGNORECASE)
    local = recipient.rpartition("@")[0]
    if len(local) > 2:
        # Case matters here: "Relay access denied" is not about relay@example.com.
        text = re.sub(rf"(?<!\w){re.escape(local)}(?!\w)", _RECIPIENT, text)
    return _QUOTED.sub(lambda found: _RECIPIENT if _RECIPIENT in found[0] else " ", text)


def _without_hosts(found: re.Match[str]) -> str:
    """Drops a dotted name, unless it is an exception of Exchange, which no host name resembles."""
    name = found[0]
    kept = name.startswith("RESOLVER.") or "Exception" in name.rpartition(".")[2]
    return name if kept else " "


def readable(text: str) -> str:
    """Decodes the encoded words (RFC 2047) in a reply, its only way to name a charset."""
    return _ENCODED.sub(_decoded, text)


def _decoded(found: re.Match[str]) -> str:
    try:
        ((word, charset),) = decode_header(found[0])
        return word.decode(charset or "ascii", "replace") if isinstance(word, bytes) else word
    except (LookupError, ValueError, MessageError):
        return found[0]


def queue_id(text: str) -> str:
    """Returns the server's id for the mail from its final reply, or "" if we recognise none."""
    for pattern in _QUEUE_IDS:
        found = pattern.search(text)
        if found:
            return found[1]
    return ""
