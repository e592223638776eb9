"""Applies providers' delivery receipts to the record of a notification, which is called settling.

Receipts can be late, repeated, out of order or contradictory. An id can also be sent several times,
and each send, called a generation, has its own record. ``generation_of`` finds the generation that
a receipt is about, and ``settle`` computes that record's new state. The other functions say what
else follows from a receipt, such as suppressing (blocking) an address. Nothing here does I/O.

A second try is a generation that sends an undelivered message through another provider. A copy is a
cc or bcc address of an email.

The rules turn on these states of a record:

- ``WAITING``: an attempt has failed, and the notification will be tried again
- ``SENT``: a provider has accepted the notification, and no final receipt has arrived
- ``UNKNOWN``: an attempt got no response, so the notification may or may not have been sent
- ``DELIVERED`` and ``UNDELIVERED``: a final receipt has arrived
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from datetime import datetime

from notify.core.channels import delivery_prevails, has_phone_numbers
from notify.core.copies import CopyRecord
from notify.core.labels import InternalLabels
from notify.core.lifecycle.receipts import AppliedReceipt, DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.second_tries import awaits_second_try
from notify.core.outcomes import PARTLY_ACCEPTED, Reason

SharingProviders = Callable[[DeliveryReceipt], Collection[str]]
"""A function that returns the other providers that use the same vendor account as a receipt's
provider. The vendor may send their receipts to the same URL.
"""


def no_sharing(receipt: DeliveryReceipt) -> Collection[str]:
    return ()


def generation_of(
    receipt: DeliveryReceipt,
    generations: Collection[NotificationRecord],
    sharing: Collection[str] = (),
) -> NotificationRecord | None:
    """Returns the record of a receipt's generation, or None if that has no outcome yet.

    A receipt counts only for a notification that was offered to its provider, or to a provider
    ``sharing`` the same vendor account. A receipt from a tenant's account counts only for that
    tenant's messages.

    If the receipt names no generation, the one with the same provider's message id is chosen, and
    otherwise the latest one that had begun when the receipt arrived.
    """
    possible = [
        each
        for each in generations
        if each.channel == receipt.channel
        and receipt.generation in (None, each.generation)
        and (not receipt.tenant or receipt.tenant == InternalLabels(each.labels).tenant)
        and (each.state is State.WAITING or provider_meant(receipt, each, sharing))
    ]
    best = max(
        possible,
        key=lambda each: (
            bool(each.provider_id) and each.provider_id == receipt.provider_id,
            each.created_at <= receipt.received_at,
            each.generation,
        ),
        default=None,
    )
    # A waiting record is of a notification that will still be tried, so it has no outcome yet.
    if best is None or best.state is State.WAITING:
        return None
    # A second try gets its record only after it was sent, and its receipt may come first. Such a
    # receipt must wait for that record, and not be applied to the first try.
    is_early = len(generations) == 1 and _may_deny_second_try(receipt, best, sharing)
    return None if is_early else best


def _may_deny_second_try(
    receipt: DeliveryReceipt, first: NotificationRecord, sharing: Collection[str]
) -> bool:
    """Whether an "undelivered" receipt may be about a second try that has no record yet."""
    # There is no such doubt if the receipt names its generation. Nor is there if the receipt is
    # ``unwanted`` (the recipient has blocked the message or opted out), which rules out a second
    # try.
    if receipt.state is not ReceiptState.UNDELIVERED or receipt.unwanted or receipt.generation:
        return False
    names_first = bool(receipt.provider_id) and receipt.provider_id == first.provider_id
    is_from_first = receipt.provider == first.provider and not sharing
    return awaits_second_try(first) and not (names_first or is_from_first)


def provider_meant(
    receipt: DeliveryReceipt, record: NotificationRecord, sharing: Collection[str] = ()
) -> str | None:
    """Returns which of the receipt's provider and those ``sharing`` its account was tried last.

    Returns None if the notification was offered to none of them.
    """
    if record.state is State.UNKNOWN and not record.provider:
        return receipt.provider  # Redis has lost the record of which provider was tried.
    offered = record.provider, *(each.get("provider") for each in reversed(record.attempts))
    return next((each for each in offered if each == receipt.provider or each in sharing), None)


def settle(record: NotificationRecord, receipts: Iterable[DeliveryReceipt]) -> NotificationRecord:
    """Returns the record after these receipts of its generation, whatever their order and repeats.

    The first final state stays, with two exceptions: an email can bounce after it was delivered,
    and on some channels "delivered" overrides "undelivered". Any provider that was tried can report
    a delivery, even one that answered the request with an error. Only the provider that had the
    notification last can report a failure.

    A long SMS is delivered when all its parts are, so ``receipts`` must include the earlier
    receipts of its parts. If the number of parts is unknown, the SMS counts as delivered once one
    part is, until another part fails.
    """
    arrived: dict[str, set[str]] = defaultdict(set)  # the delivered parts, by provider
    own = (each for each in receipts if is_of_recipient(each, record))
    for receipt in sorted(own, key=lambda r: (r.received_at, r.at, r.state, r.code)):
        parts = receipt.parts or (record.parts if receipt.provider == record.provider else None)
        if receipt.is_click:
            record = record if record.clicked_at else replace(record, clicked_at=receipt.at)
            continue
        if receipt.state is ReceiptState.DELIVERED:
            # A delivery. ``counts`` says whether the receipt changes the state: the record must
            # have no final receipt yet, or a failure that a delivery overrides on this channel. For
            # a part of an SMS, all parts must also have been accepted and delivered.
            arrived[receipt.provider].add(receipt.part)
            counts = record.state not in (State.DELIVERED, State.UNDELIVERED)
            counts |= record.state is State.UNDELIVERED and delivery_prevails(record.channel)
            counts &= not receipt.part or len(arrived[receipt.provider]) >= (parts or 1)
            counts &= not (receipt.part and _was_partly_accepted(record, receipt.provider))
            reason, code = None, None
        elif receipt.denies_delivery:
            # A failure: the message was undelivered, or the provider withheld it because of an
            # earlier opt-out. It counts if the record has no final receipt yet, or if it overturns
            # a delivery: an email has bounced, or another part of an SMS with an unknown number of
            # parts has failed.
            others = arrived[receipt.provider]
            another_part = bool(receipt.part and others) and receipt.part not in others
            overturns = record.channel == "email" or (another_part and not parts)
            counts = record.state in (State.SENT, State.UNKNOWN)
            counts |= record.state is State.DELIVERED and overturns
            counts &= record.provider in (None, receipt.provider)
            reason, code = receipt.reason or Reason.REFUSED.value, receipt.code or None
        else:
            continue
        if counts:
            record = replace(
                record,
                state=State.UNDELIVERED if receipt.denies_delivery else State.DELIVERED,
                changed_at=max(record.changed_at, receipt.received_at),
                provider=record.provider or receipt.provider,
                provider_id=record.provider_id or receipt.provider_id,
                reason=reason,
                code=code,
                second_try_until=_second_try_until(record, receipt),
            )
    return record


def _second_try_until(record: NotificationRecord, receipt: DeliveryReceipt) -> datetime | None:
    """Returns the record's deadline for a second try; None if this failed receipt rules one out."""
    until = record.second_try_until
    if until and receipt.denies_delivery:
        return None if receipt.unwanted or receipt.received_at >= until else until
    return until


def _was_partly_accepted(record: NotificationRecord, provider: str) -> bool:
    """Whether the provider refused some parts of the SMS, so that delivered parts prove nothing."""
    attempts = ((each.get("provider"), each.get("code")) for each in record.attempts)
    return (provider, PARTLY_ACCEPTED) in attempts


def is_of_recipient(receipt: DeliveryReceipt, record: NotificationRecord) -> bool:
    """Whether a receipt can change the state of its record.

    If an email went to copies too, the receipt must name the recipient. Otherwise it may also name
    nobody, or an address to which the recipient forwards.
    """
    if not record.copies or receipt.recipient_key == record.recipient_key:
        return True
    # A copy ``is_left_out`` if the email was not sent to that address.
    return named_copy(receipt, record) is None and all(each.is_left_out for each in record.copies)


def named_copy(receipt: DeliveryReceipt, record: NotificationRecord) -> CopyRecord | None:
    key = receipt.recipient_key
    return next((each for each in record.copies if key and each.recipient_key == key), None)


def settle_copy(
    record: NotificationRecord, copy: CopyRecord, receipts: Iterable[DeliveryReceipt]
) -> NotificationRecord:
    """Returns the record as it would be if the email had gone only to this copy's address."""
    own = replace(record, recipient=copy.recipient, recipient_key=copy.recipient_key, copies=())
    if record.state in (State.DELIVERED, State.UNDELIVERED):  # the recipient's receipts said so
        own = replace(own, state=State.SENT, reason=None, code=None)
    return settle(own, [each for each in receipts if named_copy(each, record) == copy])


def apply_receipt(receipt: DeliveryReceipt, record: NotificationRecord) -> AppliedReceipt:
    """Describes how a receipt relates to the settled record of its generation."""
    of_recipient = is_of_recipient(receipt, record)
    return AppliedReceipt(
        receipt=receipt,
        generation=record.generation,
        conflict=of_recipient and contradicts(receipt, record.state),
        of_recipient=of_recipient,
        copy=named_copy(receipt, record),
    )


def awaiting_run(record: NotificationRecord) -> str | None:
    """Returns the id of the workflow's run that waits for this message's final receipt.

    Returns None if no run waits for the receipt, if the receipt has not arrived, or if a second try
    may still follow.
    """
    settled = record.state in (State.DELIVERED, State.UNDELIVERED) and not awaits_second_try(record)
    # A run is one workflow sent to one person. It puts its id into its messages' labels, and
    # ``until`` says what the workflow's step waits for.
    awaited = settled and InternalLabels(record.labels).until == "delivered"
    return InternalLabels(record.labels).run if awaited else None


def whom_to_suppress(
    receipt: DeliveryReceipt, record: NotificationRecord
) -> NotificationRecord | None:
    """Returns the settled record of the address that a receipt suppresses, or None.

    That is only ever the address that the receipt names or, if it names none, the only address to
    which the notification went. A complaint that names an unknown address counts as naming none,
    because mailbox providers redact the address, and a recipient may forward their email.
    """
    complaint = receipt.state is ReceiptState.OPTED_OUT
    if copy := named_copy(receipt, record):
        record = settle_copy(record, copy, [receipt])
    elif receipt.recipient_key not in ("", record.recipient_key) and not complaint:
        return None
    return (
        record if is_of_recipient(receipt, record) and suppresses(receipt, record.state) else None
    )


def is_complaint(receipt: DeliveryReceipt) -> bool:
    """Whether a receipt is a spam complaint about this message.

    An unsubscribe, a STOP from a phone, and a refusal because of an earlier opt-out are not.
    """
    # Complaints, unsubscribes, STOPs and refusals all have the state ``OPTED_OUT``. Only a refusal
    # also says that the message was not delivered (``denies_delivery``).
    opted_out = receipt.state is ReceiptState.OPTED_OUT and not receipt.denies_delivery
    return opted_out and not receipt.unsubscribe and not has_phone_numbers(receipt.channel)


def contradicts(receipt: DeliveryReceipt, state: State) -> bool:
    """Whether a receipt says the opposite of the state of its generation."""
    if receipt.state is ReceiptState.UNDELIVERED:
        return state in (State.SENT, State.DELIVERED)
    # One part of an undelivered SMS may well have arrived.
    whole = receipt.state is ReceiptState.DELIVERED and not receipt.part
    return whole and state is State.UNDELIVERED


def suppresses(receipt: DeliveryReceipt, state: State) -> bool:
    """Whether a receipt is a reason to suppress its address: an opt-out, or a dead address.

    A report of a dead address is ignored if it contradicts the notification's ``state``.
    """
    # ``suppress`` is set if the provider's error code means that sending to the address should
    # stop. ``refuses_marketing`` is a failure because of an opt-out of WhatsApp's marketing.
    dead_address = receipt.suppress and not contradicts(receipt, state)
    return dead_address or receipt.state is ReceiptState.OPTED_OUT or receipt.refuses_marketing
