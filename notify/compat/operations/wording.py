"""The sentences in the JSON keys ``means`` and ``todo`` of ``status`` and ``dead show``.

Programs may compare them, so they keep the wording that they were released with. People read the
current wording, which the JSON has in ``timeline`` and ``advice``.
"""

from collections.abc import Mapping
from typing import Any, Final

from notify.core.kinds import WORKFLOW_KINDS, Kind, kind_from_labels


def attempt_json(attempt: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a result of ``explain_attempt`` with the released wording."""
    means, _ = _SENTENCES.get(str(attempt["reason"]), (attempt["means"], ""))
    return {**attempt, "means": means}


def letter_json(letter: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a result of ``letter_history`` with the released wording, and with ``todo``."""
    id, state, advice = letter["id"], letter["state"], letter["advice"]["text"]
    means, todo = _SENTENCES.get(letter["reason"], (letter["means"], advice))
    kind = kind_from_labels(letter["id"] or "", letter["channel"], letter["labels"])
    of_a_run = kind in WORKFLOW_KINDS or kind is Kind.MESSAGE
    if of_a_run and letter["reason"] in (
        "invalid",
        "expired",
    ):  # The released advice is wrong here.
        means, todo = letter["means"], advice
    if state == "erased":
        todo = "nothing: whom it was for has been erased, and this is what stays for statistics"
    elif state == "replayed":
        todo = f"nothing: it was sent again; notify status {id} tells what became of it"
    elif state != "open":
        todo = advice
    elif letter["notification_state"] == "undelivered":
        todo = f"a receipt says that it did not arrive; notify dead replay {id} sends it again"
    attempts = [*map(attempt_json, letter["attempts"])]
    return {**letter, "means": means, "todo": todo, "attempts": attempts}


_SENTENCES: Final = {
    "connection_failed": (
        "the provider could not be reached",
        "replay it when the provider works again (notify providers)",
    ),
    "provider_busy": (
        "the provider had too much to do, or we sent too fast",
        "replay it later; if it happens often, lower the provider's rate",
    ),
    "provider_error": (
        "the provider had a fault of its own",
        "replay it when the provider works again (notify providers)",
    ),
    "provider_denied": (
        "the provider refused our account or server, not the recipient: login, token, credit,"
        " sender's address, blocklist",
        "mend the account, check it with notify providers test, then replay it",
    ),
    "greylisted": (
        "the mail server wanted to be asked again later, and went on wanting it",
        "replay it",
    ),
    "tls_failed": (
        "no secure connection to the other side was possible",
        "let the certificate of the other side be mended, then replay it",
    ),
    "tls_expired": (
        "the certificate of the other side has expired",
        "let the certificate of the other side be mended, then replay it",
    ),
    "tls_wrong_host": (
        "the certificate of the other side is for another name",
        "let the certificate of the other side be mended, then replay it",
    ),
    "tls_untrusted": (
        "nobody whom we trust has signed the certificate of the other side",
        "let it be mended or, if it is your own, set ca_file; then replay it",
    ),
    "recipient_unavailable": (
        "the recipient could not be reached: mailbox full, phone off, endpoint failing",
        "replay it when the recipient can be reached again",
    ),
    "refused": (
        "the provider refused the message itself: its content, its form or its sender",
        "read the provider's answer, correct the cause and send it anew",
    ),
    "recipient_refused": (
        "the provider says that this recipient does not exist or takes nothing",
        "correct the recipient where it is kept and send it anew",
    ),
    "endpoint_gone": (
        "the endpoint answered that it is gone for good",
        "ask its owner for the new URL; notify suppression remove webhook URL, if it is back",
    ),
    "redirected": (
        "the endpoint wanted to send us to another address, where we do not go",
        "register the new URL and send it anew",
    ),
    "address_forbidden": (
        "the URL leads to an address, port or scheme that webhooks may not reach",
        "use a public https URL, or allow the network in channels/webhook.toml; then replay it",
    ),
    "connection_lost": (
        "the connection broke after the message had left: it may have arrived",
        "ask the provider; replay it only if it did not arrive",
    ),
    "deadline_passed": (
        "the provider did not answer in time: it may have arrived",
        "ask the provider; replay it only if it did not arrive",
    ),
    "worker_died": (
        "our worker died while it was sending: it may have arrived",
        "ask the provider; replay it only if it did not arrive",
    ),
    "ledger_lost": (
        "our own record of it was lost: it may have arrived",
        "ask the provider; replay it only if it did not arrive",
    ),
    "retries_exhausted": (
        "it was tried until its time was up, and failed each time",
        "see the last attempt for the cause, mend that, then replay it",
    ),
    "expired": (
        "the time after which it must not be sent had passed",
        "nothing: it is too late. If it is still wanted, send it anew",
    ),
    "cancelled": (
        "somebody cancelled it while it waited, so nothing was sent",
        "nothing; if that was a mistake, notify dead replay ID sends it",
    ),
    "conflict": (
        "its id had been used before with other content, so it was not sent",
        "let the sender use one id for each message, and send it anew with a new id",
    ),
    "unknown_outcome": (
        "nobody knows whether it arrived, and this channel does not send twice",
        "ask the provider or the recipient; replay it only if it did not arrive",
    ),
    "internal_error": (
        "a fault in Notify or in a provider's code",
        "see the worker's log at that time and report it; replay it when it is mended",
    ),
    "suppressed": (
        "the recipient opted out, or was found not to exist, so nothing was sent",
        "nothing, or notify suppression remove if that was a mistake; then replay it",
    ),
    "endpoint_disabled": (
        "the endpoint has been given up because it only failed, so nothing was sent",
        "when it works again: notify suppression remove webhook URL, then replay it",
    ),
    "invalid": (
        "it is not a valid notification; the detail names the field",
        "correct the program that published it, and send it anew",
    ),
    "unparseable": (
        "somebody published what is no notification; it is kept as it came",
        "find out who publishes to these exchanges",
    ),
    "unroutable": (
        "its queue was not there any more when it came back for a retry",
        "notify queues diff, declare what is missing, then replay it",
    ),
    "delivery_limit": (
        "workers took it and handed it back too many times",
        "look for workers that die in the log; then replay it",
    ),
    "poison": (
        "its worker died of it more than once",
        "report it together with the worker's log; do not replay it before that is mended",
    ),
}
