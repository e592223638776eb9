"""What receipts mean for a notification: which generation they belong to, and its state. Pure."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

from notify.core.outcomes import Reason
from notify.core.receipts import DeliveryReceipt, ReceiptState
from notify.core.record import NotificationRecord, State


def generation_of(
    receipt: DeliveryReceipt, generations: Iterable[NotificationRecord]
) -> NotificationRecord | None:
    """Returns the generation that a receipt speaks of, or None if that has no result yet.

    A provider is believed only about what was offered to it. If the receipt does not name the
    generation, the provider's id decides, and then the latest that had begun when it came.
    """
    possible = [
        each
        for each in generations
        if each.channel == receipt.channel
        and receipt.generation in (None, each.generation)
        and (each.state is State.WAITING or _was_offered(each, receipt.provider))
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
    return None if best is None or best.state is State.WAITING else best


def _was_offered(record: NotificationRecord, provider: str) -> bool:
    if record.state is State.UNKNOWN and not record.provider:
        return True  # The ledger has lost who had it.
    return provider in (record.provider, *(each.get("provider") for each in record.attempts))


def settle(record: NotificationRecord, receipts: Iterable[DeliveryReceipt]) -> NotificationRecord:
    """Returns the record after these receipts of its generation, whatever their order and repeats.

    The final state that came first stays, except that an email can bounce after it was delivered.
    Every provider that was tried can prove a delivery, even one that answered with an error. Only
    the one that had the notification in the end can deny it.

    A long SMS is delivered when all its parts are, so ``receipts`` must include the earlier
    receipts of its parts. If their number is unknown, the first part counts until another fails.
    """
    arrived: dict[str, set[str]] = defaultdict(set)  # the delivered parts, by provider
    for receipt in sorted(receipts, key=lambda r: (r.received_at, r.at, r.state, r.code)):
        parts = receipt.parts or (record.parts if receipt.provider == record.provider else None)
        if receipt.state is ReceiptState.DELIVERED:
            arrived[receipt.provider].add(receipt.part)
            counts = record.state not in (State.DELIVERED, State.UNDELIVERED)
            counts &= not receipt.part or len(arrived[receipt.provider]) >= (parts or 1)
            reason, code = None, None
        elif receipt.state is ReceiptState.UNDELIVERED:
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
                state=State(receipt.state),
                changed_at=max(record.changed_at, receipt.received_at),
                provider=record.provider or receipt.provider,
                provider_id=record.provider_id or receipt.provider_id,
                reason=reason,
                code=code,
            )
    return record


def contradicts(receipt: DeliveryReceipt, state: State) -> bool:
    """Whether a receipt says the opposite of the state of its generation."""
    if receipt.state is ReceiptState.UNDELIVERED:
        return state in (State.SENT, State.DELIVERED)
    # One part of an undelivered SMS may well have arrived.
    whole = receipt.state is ReceiptState.DELIVERED and not receipt.part
    return whole and state is State.UNDELIVERED


def suppresses(receipt: DeliveryReceipt, state: State) -> bool:
    """Whether the recipient must get nothing more. An address that was reached is not dead."""
    dead_address = receipt.suppress and not contradicts(receipt, state)
    return dead_address or receipt.state is ReceiptState.OPTED_OUT
