"""Explains the reasons of failures and the codes of providers to people. Pure."""

import re
from http import HTTPStatus
from typing import Final, NamedTuple

from notify.config import Settings
from notify.config.profiles import ResponseSpec
from notify.config.providers import ProfileProvider
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause
from notify.core.workflows.runs import PERSON

_ENHANCED: Final = re.compile(r"(?<![0-9.])[245]\.[0-9]{1,3}\.[0-9]{1,3}(?![0-9.])")


class Explanation(NamedTuple):
    """What a reason means, what to do about it, and the name of the runbook that says more."""

    means: str
    todo: str
    runbook: str = "dead-letters"


def explain(reason: str, cause: str = "", channel: str | None = None) -> Explanation:
    """Explains a reason, which may have been archived by a later version of Notify.

    Some reasons have several causes, which ``history.failure_cause`` and ``channel`` tell apart.
    """
    if explanation := _CAUSES.get((reason, cause)):
        return explanation
    if channel == PERSON and reason == Reason.INVALID:
        return UNRENDERABLE
    if channel not in (None, PERSON) and reason == Reason.UNREACHABLE:
        return ADDRESS_LEFT
    if channel == "webhook" and reason == Reason.REFUSED:
        return _WEBHOOK_REFUSED
    try:
        return EXPLANATIONS[Reason(reason)]
    except ValueError:
        return _UNKNOWN


def meaning(
    settings: Settings, channel: str | None, provider: str, code: str, detail: str = ""
) -> str:
    """Explains a provider's code by its profile, or else by its protocol; "" if neither knows it.

    The provider may have been removed from the configuration since it answered.
    """
    if not code or channel not in settings.channels:
        return ""
    for configured in settings.channel(channel).providers:
        if configured.name == provider and isinstance(configured, ProfileProvider):
            return listed_meaning(configured.all_answers, code, detail) or http_meaning(code)
    return smtp_meaning(code) if channel == "email" else http_meaning(code)


def is_vendors_meaning(code: str, means: str) -> bool:
    """Whether a result of ``meaning`` comes from a profile, and not from HTTP or SMTP."""
    return means not in ("", http_meaning(code), smtp_meaning(code))


def listed_meaning(answers: ResponseSpec, code: str, detail: str = "") -> str:
    """Returns the meaning of the profile's entry for a code.

    If the code has several entries, the attempt's ``detail`` repeats the meaning of the one that
    applied. Without that, an entry with no condition on the response's text is preferred.
    """
    entries = [
        each
        for each in answers.codes
        if (
            code.startswith(each.prefix)
            if each.prefix is not None
            else str(each.status if each.code is None else each.code) == code
        )
    ]
    if any(each.means == detail for each in entries if detail):
        return detail
    # The status alone does not have the meaning of an entry that also needs a text.
    usual = (e for e in entries if not (e.contains and e.code is None and e.prefix is None))
    return next((each.means for each in sorted(usual, key=lambda e: bool(e.contains))), "")


def http_meaning(code: str) -> str:
    """Returns the phrase of an HTTP status, or "" for any other code."""
    if not (code.isascii() and code.isdecimal()) or not 100 <= int(code) <= 599:
        return ""
    try:
        return HTTPStatus(int(code)).phrase.lower()
    except ValueError:
        return ""


def smtp_meaning(code: str) -> str:
    """Explains a mail server's reply code; "" unless it is a refusal."""
    known = _SMTP.get(code)
    if known or len(code) != 3 or not (code.isascii() and code.isdecimal()):
        return known or ""
    return {"4": "the mail server refused temporarily", "5": "the mail server refused"}.get(
        code[0], ""
    )


def enhanced_code(text: str) -> str:
    """Finds an enhanced status code (RFC 3463) anywhere in an attempt's detail or answer."""
    found = _ENHANCED.search(text)
    return found[0] if found else ""


def enhanced_meaning(code: str) -> str:
    """Explains an enhanced status code such as 5.1.1; "" if it is unknown."""
    kind, _, rest = code.partition(".")
    subject = rest.partition(".")[0]
    means = _DETAILS.get(rest) or _SUBJECTS.get(subject, "")
    return f"{means}{_KINDS.get(kind, '')}" if means else ""


_UNKNOWN: Final = Explanation(
    "a reason that this version of Notify does not know", "update Notify, then look again"
)
_REPLAY_LATER: Final = "replay it when the provider works again"
_FIX_CERTIFICATE: Final = "have the server's certificate fixed, then replay it"
_ASK_FIRST: Final = (
    "it may have arrived: ask the provider or the recipient, and replay it only if it did not"
)
_PROVIDER_DOWN: Final = "provider-down"
_NOT_DELIVERED: Final = "not-delivered"
_DEAD_LETTERS: Final = "dead-letters"

EXPLANATIONS: Final[dict[Reason, Explanation]] = {
    Reason.CONNECTION_FAILED: Explanation(
        "the provider could not be reached", _REPLAY_LATER, _PROVIDER_DOWN
    ),
    Reason.PROVIDER_BUSY: Explanation(
        "the provider was overloaded, or we exceeded its rate limit",
        "replay it later; if this happens often, lower the provider's rate",
        _PROVIDER_DOWN,
    ),
    Reason.PROVIDER_ERROR: Explanation(
        "the provider had an internal error", _REPLAY_LATER, _PROVIDER_DOWN
    ),
    Reason.PROVIDER_DENIED: Explanation(
        "the provider rejected our account or server: login, token, credit, sender or blocklist",
        "fix the account, check it with notify providers test, then replay it",
        _PROVIDER_DOWN,
    ),
    Reason.PROVIDER_REFUSED: Explanation(
        "the provider refused it for its sender, destination or template, or an unlisted cause",
        "look up the code in the provider's documentation, fix the cause, then replay it",
        _PROVIDER_DOWN,
    ),
    Reason.GREYLISTED: Explanation(
        "the mail server asked us to try again later (greylisting)", "replay it", _NOT_DELIVERED
    ),
    Reason.TLS_FAILED: Explanation(
        "a TLS connection to the server could not be established", _FIX_CERTIFICATE, _NOT_DELIVERED
    ),
    Reason.TLS_EXPIRED: Explanation(
        "the server's certificate has expired", _FIX_CERTIFICATE, _NOT_DELIVERED
    ),
    Reason.TLS_WRONG_HOST: Explanation(
        "the server's certificate is for another host name", _FIX_CERTIFICATE, _NOT_DELIVERED
    ),
    Reason.TLS_UNTRUSTED: Explanation(
        "the server's certificate is not signed by a trusted authority",
        "have the certificate fixed or, if the authority is your own, set ca_file; then replay it",
        _NOT_DELIVERED,
    ),
    Reason.RECIPIENT_UNAVAILABLE: Explanation(
        "the recipient could not be reached: mailbox full, phone off or endpoint failing",
        "replay it when the recipient can be reached again",
        _NOT_DELIVERED,
    ),
    Reason.REFUSED: Explanation(
        "the provider refused the message because of its content, format or sender",
        "read the provider's response, fix the cause, and send it again",
        _NOT_DELIVERED,
    ),
    Reason.RECIPIENT_REFUSED: Explanation(
        "the provider says that this recipient does not exist or accepts no messages",
        "correct the recipient and send it again; have it corrected in the application too",
        _NOT_DELIVERED,
    ),
    Reason.ENDPOINT_GONE: Explanation(
        "the endpoint responded that it has been removed permanently",
        "ask its owner for the new URL; if the endpoint is back, remove its suppression",
        _NOT_DELIVERED,
    ),
    Reason.REDIRECTED: Explanation(
        "the endpoint responded with a redirect, which Notify does not follow",
        "register the new URL in the application, and send it again",
        _NOT_DELIVERED,
    ),
    Reason.ADDRESS_FORBIDDEN: Explanation(
        "the URL leads to an address, port or scheme that webhooks may not reach",
        "use a public https URL, or allow the network in channels/webhook.toml; then replay it",
        _NOT_DELIVERED,
    ),
    Reason.UNSUPPORTED: Explanation(
        "no provider can send it, for example for its country, its size or a template's value",
        "send it again with content that fits, or add a provider that takes it and replay it",
        _NOT_DELIVERED,
    ),
    Reason.CONNECTION_LOST: Explanation(
        "the connection broke after sending, or the response was unclear, so it may have arrived",
        _ASK_FIRST,
        _DEAD_LETTERS,
    ),
    Reason.DEADLINE_PASSED: Explanation(
        "the provider did not respond in time, so it may have arrived",
        _ASK_FIRST,
        _DEAD_LETTERS,
    ),
    Reason.WORKER_DIED: Explanation(
        "our worker stopped while it was sending, so it may have arrived",
        _ASK_FIRST,
        _DEAD_LETTERS,
    ),
    Reason.LEDGER_LOST: Explanation(
        "our record of it was lost, so it may have arrived", _ASK_FIRST, _DEAD_LETTERS
    ),
    Reason.RETRIES_EXHAUSTED: Explanation(
        "every attempt failed, and no retries were left",
        "fix the cause of the last attempt's failure, then replay it",
        _PROVIDER_DOWN,
    ),
    Reason.EXPIRED: Explanation(
        "it expired before it could be sent",
        "if it is still wanted, send it again with a later expiry",
        _NOT_DELIVERED,
    ),
    Reason.CANCELLED: Explanation(
        "somebody cancelled it while it was waiting",
        "nothing. If that was a mistake, replay it",
        _NOT_DELIVERED,
    ),
    Reason.CONFLICT: Explanation(
        "its id had been used before with other content, so it was not sent",
        "send it again with a new id; the application must use each id only once",
        _DEAD_LETTERS,
    ),
    Reason.UNKNOWN_OUTCOME: Explanation(
        "it may have arrived, and this channel does not risk a second copy",
        _ASK_FIRST,
        _DEAD_LETTERS,
    ),
    Reason.INTERNAL_ERROR: Explanation(
        "there was an error in Notify or in a provider's code",
        "report it with the worker's log of that time, and replay it once the error is fixed",
        _DEAD_LETTERS,
    ),
    Reason.SUPPRESSED: Explanation(
        "the recipient has opted out or does not exist, so nothing was sent",
        "if the suppression no longer applies, remove it and then replay it",
        _NOT_DELIVERED,
    ),
    Reason.ENDPOINT_DISABLED: Explanation(
        "the endpoint was disabled, on request or after failures, so nothing was sent",
        "when the endpoint works again, enable it or remove its suppression, and then replay it",
        _NOT_DELIVERED,
    ),
    Reason.INVALID: Explanation(
        "it is not a valid notification; the detail names the field",
        "fix the program that published it, and send it again from there",
        _DEAD_LETTERS,
    ),
    Reason.UNPARSEABLE: Explanation(
        "the message is not a notification; it is kept as it was received",
        "find out who publishes to these exchanges",
        _DEAD_LETTERS,
    ),
    Reason.UNROUTABLE: Explanation(
        "its queue no longer existed when it came back for a retry",
        "declare the queues that notify queues diff lists as missing, then replay it",
        _DEAD_LETTERS,
    ),
    Reason.DELIVERY_LIMIT: Explanation(
        "workers received and requeued it too many times",
        "look for crashed workers in the log, then replay it",
        _DEAD_LETTERS,
    ),
    Reason.POISON: Explanation(
        "workers crashed more than once while handling it",
        "report it with the worker's log, and do not replay it until the cause is fixed",
        _DEAD_LETTERS,
    ),
    Reason.UNREACHABLE: Explanation(
        "the person has no usable address for the remaining steps of the workflow",
        "store an address for the person with notify person set, then replay it",
        _NOT_DELIVERED,
    ),
    Reason.CAPPED: Explanation(
        "the cap on messages to its country or prefix was reached, or its recipient's throttle",
        "if it is not part of an attack, raise the cap or wait until it has room, then replay it",
        _PROVIDER_DOWN,
    ),
    Reason.LOST: Explanation(
        "it was lost with a server's data before it was sent",
        "have the application repeat its request, with the same id",
        "restore-from-backup",
    ),
    Reason.OPTED_OUT: Explanation(
        "the person has switched this category off, so nothing was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.ERASED: Explanation(
        "the person was erased, so nothing was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.TENANT_DELETED: Explanation(
        "its tenant was deleted, so nothing more was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.LEFT_TOPIC: Explanation(
        "the person has left the broadcast's topic, so nothing more was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.ALREADY_READ: Explanation(
        "the person had already read it in the inbox, or all of its digest's items",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.ALREADY_DELIVERED: Explanation(
        "a message of an earlier step was delivered while this fallback waited",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.EXCLUDED: Explanation(
        "the workflow's conditions, the run's channels or its schedule left nothing to send",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.TOO_FREQUENT: Explanation(
        "the person has already had as many runs of this workflow as its at_most allows",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.NO_ENDPOINT: Explanation(
        "none of its tenant's enabled endpoints wants the event's type",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.ENDPOINT_DELETED: Explanation(
        "its endpoint or its tenant was deleted, so nothing more was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
    Reason.NOT_ON_ALLOWLIST: Explanation(
        "its recipient is not on this site's allowlist, so nothing was sent",
        "nothing",
        _NOT_DELIVERED,
    ),
}
_WEBHOOK_REFUSED: Final = Explanation(
    "the endpoint refused the request because of its URL or its content",
    "read the endpoint's response. After a 404 or 405, check the URL, and replay it if the endpoint"
    " was only being deployed. Otherwise fix the cause, and send it again",
    _NOT_DELIVERED,
)
ADDRESS_LEFT: Final = Explanation(
    "the address or device no longer belongs to the person",
    "if it is still wanted, replay it with the person's current address as the new recipient."
    " An unchanged replay fails again",
    _NOT_DELIVERED,
)
UNRENDERABLE: Final = Explanation(
    "its workflow could not make a valid message from its variables and properties",
    "fix the template, check it with notify config check, then replay it. If a property of the"
    " person or the tenant is wrong, correct that instead. If the variables are wrong, the"
    " application must send it again",
    _DEAD_LETTERS,
)
UNKNOWN_CATEGORY: Final = Explanation(
    "its category is no longer configured",
    "if it is still wanted, add the category to categories.toml again, then replay it",
    _NOT_DELIVERED,
)
# By a reason and some words of the detail.
_CAUSES: Final[dict[tuple[str, str], Explanation]] = {
    (Reason.CAPPED, Cause.THROTTLE): Explanation(
        "its recipient had already had as many messages as the channel's throttle allows",
        "find out why there were so many. If this one is still wanted, replay it",
        _PROVIDER_DOWN,
    ),
    (Reason.INVALID, Cause.UNKNOWN_CATEGORY): UNKNOWN_CATEGORY,
    (Reason.INVALID, Cause.CONDITION_ERROR): Explanation(
        "a condition of its workflow could not be evaluated",
        "correct the condition, or the property of the person or the tenant, then replay it",
        _DEAD_LETTERS,
    ),
    (Reason.INVALID, Cause.ITEMS_LOST): Explanation(
        "Redis no longer has the items of this digest",
        "run notify recover, and have the application repeat the items with their ids. A replay"
        " cannot restore them",
        _DEAD_LETTERS,
    ),
    (Reason.UNREACHABLE, Cause.NO_STEP_LEFT): Explanation(
        "the workflow has no step left that the run has not tried",
        "add a step with another channel to the workflow, then replay it",
        _NOT_DELIVERED,
    ),
    (Reason.RETRIES_EXHAUSTED, Cause.WAITED_TOO_LONG): Explanation(
        "the run waited longer than its channel allows",
        "raise retry.give_up_after in channels/person.toml, then replay it",
        _NOT_DELIVERED,
    ),
}


_SMTP: Final = {
    "421": "the mail server is shutting down or too busy",
    "450": "the mailbox is temporarily unavailable",
    "451": "the mail server had an error, or uses greylisting",
    "452": "the mail server is out of storage, or there are too many recipients",
    "432": "the mail server requires a password change",
    "454": "the mail server cannot check the login now",
    "455": "the mail server cannot accept these parameters now",
    "500": "the mail server did not understand a command",
    "501": "the mail server did not understand an address",
    "502": "the mail server does not implement a command",
    "503": "the mail server expected the commands in another order",
    "504": "the mail server does not implement a parameter",
    "521": "the host does not accept email",
    "530": "the mail server requires STARTTLS or a login first",
    "534": "the authentication method is too weak",
    "535": "login refused",
    "550": "the mailbox does not exist, or a policy rejected the email",
    "551": "the recipient is not at this server",
    "552": "the mailbox is full, or the email is too large",
    "553": "the address is not allowed",
    "554": "the mail server rejected the email or our server",
    "555": "the mail server does not accept the address or its parameters",
    "556": "the domain does not accept email",
}

# Class 5 is not called permanent: a full mailbox may be emptied, and a host may leave a blocklist.
_KINDS: Final = {"4": " (temporary)"}
_SUBJECTS: Final = {
    "0": "the code gives no cause",
    "1": "there is a problem with an address",
    "2": "there is a problem with the mailbox",
    "3": "there is a problem with the receiving mail system",
    "4": "there is a network or routing problem",
    "5": "there was an SMTP protocol error",
    "6": "the email's content was rejected",
    "7": "rejected for policy or security reasons",
}
# By subject and detail, whatever the class (RFC 3463 and later registrations).
_DETAILS: Final = {
    "1.1": "there is no such mailbox",
    "1.2": "the domain does not exist or does not accept email",
    "1.3": "the address has invalid syntax",
    "1.4": "the address matches more than one mailbox",
    "1.6": "the mailbox has moved, with no forwarding address",
    "1.7": "the sender's address has invalid syntax",
    "1.8": "the sender's domain does not exist",
    "1.10": "the domain does not accept email (null MX)",
    "1.90": "our account has reached its daily limit",
    "2.1": "the mailbox is disabled",
    "2.2": "the mailbox is full",
    "2.3": "the email is too large for this mailbox",
    "2.4": "the mailing list cannot be expanded",
    "2.121": "we exceeded the hourly limit for this recipient",
    "2.122": "the recipient has reached their hourly limit",
    "3.1": "the mail system is out of storage",
    "3.2": "the mail system is not accepting email",
    "3.3": "the mail system lacks a required feature",
    "3.4": "the email is too large for the mail system",
    "3.5": "the mail system is misconfigured",
    "4.1": "the receiving server did not respond or, at Microsoft, does not know the address",
    "4.2": "the connection broke",
    "4.3": "a directory lookup, such as DNS, failed",
    "4.4": "there is no route to the domain",
    "4.5": "the mail system is congested, or our account has reached its daily limit",
    "4.6": "there is a routing loop",
    "4.7": "the email could not be delivered in time",
    "5.1": "the server does not know a command",
    "5.2": "a command has invalid syntax",
    "5.3": "there are too many recipients",
    "5.4": "a command has an invalid parameter",
    "6.1": "the content type is not supported",
    "6.7": "non-ASCII addresses are not allowed",
    "7.1": "a policy rejected our server, the sender, the recipient or the content",
    "7.2": "this sender may not write to the mailing list",
    "7.5": "a cryptographic check failed",
    "7.7": "the email was modified in transit",
    "7.8": "the username or password is wrong",
    "7.9": "the authentication method is too weak, or a policy rejected the email",
    "7.10": "the connection must be encrypted",
    "7.11": "the login must be encrypted",
    "7.13": "the account is disabled",
    "7.17": "the mailbox has a new owner",
    "7.18": "the domain has a new owner",
    "7.20": "no DKIM signature is valid",
    "7.21": "no DKIM signature is acceptable",
    "7.22": "no DKIM signature matches the sender's domain",
    "7.23": "SPF does not allow our server to send for the sender",
    "7.24": "the sender's SPF record is invalid",
    "7.25": "our server's IP address has no valid reverse DNS",
    "7.26": "the email failed both SPF and DKIM",
    "7.27": "the sender's domain does not accept email (null MX)",
    "7.28": "the server has received too much similar email",
    "7.708": "our server's IP address is not trusted yet",
    "7.30": "the route lacks the required TLS or, at Microsoft, passwords are switched off",
}
