"""The receipts and the replies that providers post. The API would pass them on like this."""

from datetime import timedelta

from notify.core.directory.replies import Reply, encode_reply
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState, encode_receipt
from notify.core.outcomes import Reason
from notify.stores.broker.topology import RECEIPTS
from tests.simulation.observer import Receipt
from tests.simulation.routes import numbers_on

DELIVERED, UNDELIVERED = ReceiptState.DELIVERED, ReceiptState.UNDELIVERED
BLOCK = "a block"
FAILURES = {
    BLOCK: {"code": "blocked", "reason": Reason.RECIPIENT_REFUSED.value, "unwanted": True},
    "unlisted": {"code": "999"},
    "the handset": {"code": "unreachable", "reason": Reason.RECIPIENT_UNAVAILABLE.value},
    "the account": {"code": "account_refused", "reason": Reason.PROVIDER_DENIED.value},
}
"""What a failed receipt blames, with the fields that a profile gives it."""


class Carriers:
    def __init__(self, world, stores, dice):
        self._world, self._model, self._stores, self._dice = world, world.model, stores, dice

    def last_send(self, id):
        sent = [each for each in self._world.observer.deliveries[id] if each.status == 200]
        return max(sent, key=lambda each: each.requests[-1].at)

    def report(self, sent, state, blames="unlisted"):
        """Posts a final receipt. The first one decides, but on WhatsApp a delivery prevails."""
        world, model, key = self._world, self._model, (sent.id, sent.generation)
        reported = model.receipts.setdefault(sent.id, {})
        if sent.notification.channel == "whatsapp" and state is DELIVERED:
            reported[sent.generation] = state
        if reported.setdefault(sent.generation, state) is UNDELIVERED:
            model.denied.add(key)
        blames = blames if state is UNDELIVERED else None
        self._post(sent, sent.provider, state, **FAILURES.get(blames, {}))
        world.observer.receipts[key].append(Receipt(world.now, sent.provider, state, blames))

    def report_nothing_new(self, sent):
        """Posts a receipt that must change nothing.

        It is not final, or it comes from a provider that has not accepted the message.
        """
        numbers = numbers_on(sent.notification.channel, self._world.setup)
        deliveries = self._world.observer.deliveries[sent.id]
        others = {each.provider for each in numbers}
        others -= {each.provider for each in deliveries if each.status == 200}
        is_final = sent.settled_at <= self._world.now and not sent.is_unanswered
        if others and is_final and not sent.lacks_outcome and self._dice.random() < 0.6:
            self._post(sent, self._dice.choice(sorted(others)), UNDELIVERED, code="999")
        else:
            state = self._dice.choice([ReceiptState.PENDING, ReceiptState.UNLISTED])
            self._post(sent, sent.provider, state)

    def reply(self, channel, sender, to, *, is_stop, age=0):
        """The API applies a reply that was written ``age`` seconds ago, and publishes it."""
        world = self._world
        reply = Reply(
            channel=channel,
            provider=to.provider,
            sender=sender,
            keyword="STOP" if is_stop else "START",
            stop=is_stop,
            at=world.broker.now() - timedelta(seconds=age),
            identity=str(self._model.tick()),
        )
        self._model.consent.note_reply(channel, sender, to, is_stop=is_stop, at=reply.at)
        world.note(f"{sender} replies {reply.keyword} to {to.provider}, {age} s ago")
        self._stores.suppressions.apply_reply(reply)
        world.broker.publish(RECEIPTS, encode_reply(reply))

    def _post(self, sent, provider, state, **fields):
        world, now = self._world, self._world.broker.now()
        receipt = DeliveryReceipt(
            channel=sent.notification.channel,
            provider=provider,
            state=state,
            at=now,
            received_at=now,
            id=sent.id,
            generation=sent.generation,
            **fields,
        )
        world.note(f"{provider} reports {sent.id} ({sent.generation}) as {state} {receipt.code}")
        world.broker.publish(RECEIPTS, encode_receipt(receipt))
        world.wake_archiver(at_once=self._dice.random() < 0.7)
