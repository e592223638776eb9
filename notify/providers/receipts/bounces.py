"""Reads a bounce or a complaint that arrived by email as delivery receipts. Pure.

The formats are delivery status notifications (RFC 3464, and RFC 6533 for UTF-8), plain-text bounces
and feedback reports (RFC 5965).

Anyone can send such an email, and ids such as ``order-7`` are easy to guess. So it counts only if
the headers that it returns have that notification's token, which only its recipients and the
servers on the way have seen.
"""

import re
from dataclasses import replace
from datetime import datetime
from typing import Final

from notify.config import Settings
from notify.config.profiles import ReceiptSpec
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.errors import ForgedReceipt, InvalidInput
from notify.formats.recipients import canonical, hash_recipient
from notify.providers.receipts.plain_bounces import read_plain_bounce
from notify.providers.receipts.reading import bare_address, read_receipt
from notify.providers.receipts.returned_mail import Fields, ReturnedMail, read_returned_mail
from notify.providers.receipts.smtp_reports import AFTER_RCPT

_MAX_REPORTS: Final = 100
_KEYWORD: Final = re.compile(r"[a-z-]*")


def read_bounces(mail: bytes, settings: Settings, now: datetime) -> list[DeliveryReceipt]:
    """Returns a receipt for each address that a bounce or a complaint reports on.

    Raises ``InvalidInput`` for any other email, ``ForgedReceipt``, or ``ConfigError`` if the
    channel's file is invalid.
    """
    returned = read_returned_mail(mail)
    reports = _reports(returned)
    if not reports:
        raise InvalidInput("it is neither a bounce nor a complaint")
    scope, spec = _authorize(returned.original, settings)

    addressed = _addresses(returned.original, "to", "cc")
    # Only the text for people says which command the server refused.
    stage = "after end of DATA: " if AFTER_RCPT.search(returned.text) else ""
    receipts = []
    for report in reports[:_MAX_REPORTS]:
        reply = stage + returned.without_subject(report.get("diagnostic-code", ""))
        receipt = read_receipt(report | {"diagnostic-code": reply}, spec, scope, now)
        if not isinstance(receipt, DeliveryReceipt):
            continue
        if receipt.state is not ReceiptState.OPTED_OUT:
            receipt = _attributed(receipt, report, addressed)
        receipts.append(receipt)
    if not receipts:
        raise InvalidInput("its type of feedback is not a complaint")
    return receipts


def _reports(mail: ReturnedMail) -> list[Fields]:
    """Returns the fields about each recipient, with the keyword that says what happened."""
    reports = []
    for fields in mail.reports:
        if "feedback-type" in fields:
            address = fields.get("original-rcpt-to") or fields.get("removal-recipient", "")
            kind = _keyword(fields["feedback-type"])
            reports.append({"feedback-type": kind, "final-recipient": address})
        elif "action" in fields:
            address = fields.get("final-recipient") or fields.get("original-recipient", "")
            action = _keyword(fields["action"])
            reports.append(fields | {"action": action, "final-recipient": address})
    senders = _addresses(mail.original, "from", "sender", "reply-to", "return-path")
    return reports or read_plain_bounce(mail, senders | _addresses(mail.headers, "to"))


def _authorize(original: Fields, settings: Settings) -> tuple[ReceiptScope, ReceiptSpec]:
    """Returns what the token in the returned headers was made for."""
    id, generation, token = (
        original.get(f"x-notification-{name}", "").partition(" ")[0]
        for name in ("id", "generation", "token")
    )
    if not (id and token):
        raise InvalidInput('it returns no headers of an email that was sent with receipts = "dsn"')
    settings.raise_if_invalid("email")
    channel = settings.channels.get("email")
    for provider in channel.providers if channel else ():
        spec, scope = provider.receipt_spec, ReceiptScope("email", provider.name, id, generation)
        if spec and spec.format == "dsn" and settings.receipts.allows(scope, token):
            return scope, spec
    raise ForgedReceipt("token")


def _keyword(value: str) -> str:
    """RFC 3464, 2.1.1 and 2.3.3: a keyword may be in any case, and a comment may follow it."""
    found = _KEYWORD.match(value.lower())
    return found[0] if found else ""


def _addresses(headers: Fields, *names: str) -> set[str]:
    """Returns the canonical addresses in these headers."""
    entries = ",".join(headers.get(name, "")[:20_000] for name in names).split(",")
    return {canonical("email", each) for each in map(bare_address, entries) if each}


def _attributed(receipt: DeliveryReceipt, report: Fields, addressed: set[str]) -> DeliveryReceipt:
    """Returns the receipt for the address to which the original was sent, if the report names it.

    An address that is not ``addressed`` may be a hidden copy, which only the record knows. The
    archiver suppresses it only if it is one.
    """
    final, original = (_addresses(report, f"{each}-recipient") for each in ("final", "original"))
    if not final:
        return receipt if len(addressed) == 1 else replace(receipt, suppress=False)
    if final & addressed or original <= final:
        return receipt
    # An alias is not dead just because it forwards to an address that is.
    alias = hash_recipient("email", bare_address(report["original-recipient"]))
    return replace(receipt, recipient_key=alias, suppress=False)
