"""STOP and START by the purpose and tenant that got them, and opt-outs of marketing. No I/O.

``providers`` are those of the channel on which the reply came.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

from notify.config.providers import AnyProvider
from notify.config.purposes import purpose_name
from notify.config.vendor_accounts import account_of
from notify.core.directory.replies import Reply
from notify.core.directory.suppression_causes import (
    NO_MARKETING,
    OPTED_OUT,
    CauseKind,
    SuppressionCause,
    new_cause,
)
from notify.core.time.times import micros
from notify.stores.directory.suppression_edits import SuppressionEdit

EARLIER_STOPS_OF: Final = {"whatsapp": "sms"}
"""The channels that obey the STOPs which 0.7 or earlier has stored for another channel.

Those releases sent WhatsApp through the channel sms, and did not store where a STOP arrived.
"""


class Receiver(NamedTuple):
    """Who has got a reply. ``tenant`` is as in ``Reply``."""

    provider: str
    tenant: str | None

    def marks(self, prefix: str, key: str) -> str:
        """The beginning of the keys with its latest START and resume from a number."""
        return f"{prefix}:reply:{key}" + ("" if self.tenant is None else f":@{self.tenant}")


def as_received(cause: SuppressionCause, providers: Sequence[AnyProvider]) -> SuppressionCause:
    """Gives a STOP the purpose and the scope of the provider that is its source."""
    provider = _named(cause.source, providers) if cause.kind is CauseKind.STOP else None
    if provider is None:
        return cause
    return replace(cause, purpose=purpose_name(provider), scope=provider.stop_scope)


def start_marks(
    prefix: str, key: str, receiver: Receiver, providers: Sequence[AnyProvider]
) -> list[str]:
    """Returns the keys with the time of the latest START: of any, and then for this provider's
    purpose, if that is known. The last key decides whether a STOP to the provider is outdated."""
    latest, found = f"{receiver.marks(prefix, key)}:start", _named(receiver.provider, providers)
    return [latest, f"{latest}:{purpose_name(found)}"] if found else [latest]


def resume_mark(prefix: str, key: str, receiver: Receiver, providers: Sequence[AnyProvider]) -> str:
    """Returns the key with the time at which marketing from this provider was last resumed."""
    return f"{receiver.marks(prefix, key)}:resume:{_vendor_account(receiver.provider, providers)}"


def reply_marks(prefix: str, key: str, reply: Reply, providers: Sequence[AnyProvider]) -> list[str]:
    """Returns the marks for ``carry_out``: that of the reply, and then those of its opposite."""
    done = f"{prefix}:reply:{key}:{reply.identity}"
    receiver = Receiver(reply.provider, reply.tenant)
    if reply.marketing:
        return [done, resume_mark(prefix, key, receiver, providers)]
    return [done, *start_marks(prefix, key, receiver, providers)]


def is_outdated(cause: SuppressionCause, started: str | None) -> bool:
    """Whether a cause is an opt-out that was sent before the START or resume with this mark."""
    is_reply = cause.kind in (CauseKind.STOP, CauseKind.MARKETING)
    return is_reply and int(started or 0) > (micros(cause.opted_out_at) or 0)


def carry_out(reply: Reply, providers: Sequence[AnyProvider], edit: SuppressionEdit) -> bool:
    """Applies a reply to an edit with its ``reply_marks``; returns whether anything changes."""
    done, *starts = edit.marks
    if edit.marks[done]:
        return False
    edit.marks[done] = "1"
    if reply.stop:
        comment = f"replied {reply.keyword}"[:64]
        stop = new_cause(
            edit.channel,
            reason=NO_MARKETING if reply.marketing else OPTED_OUT,
            source=reply.provider[:32],
            comment=comment,
            scope="optional" if reply.marketing else "all",
            since=edit.now,
            opted_out_at=reply.at,
            tenant=reply.tenant or "",
        )
        if not is_outdated(stop, edit.marks[starts[-1]]):
            edit.add(as_received(stop, providers), reply.sender, comment)
        return bool(edit.changes)
    for each in starts:
        edit.marks[each] = str(max(micros(reply.at), int(edit.marks[each] or 0)))
    lifted = (each for each in edit.causes if _is_lifted_by(reply, each, providers))
    return edit.lift(lifted, f"recipient ({'resume' if reply.marketing else 'START'})")


def confine_earlier_stops(edit: SuppressionEdit, by: str, before: datetime | None) -> bool:
    """Confines the STOPs of 0.7 and earlier to their own channel; returns whether there were any.

    A STOP that was not sent ``before`` that time stays as it is.
    """
    earlier = [
        each
        for each in edit.causes
        if each.is_earlier_stop and not (before and (each.opted_out_at or each.since) >= before)
    ]
    for each in earlier:
        edit.add(replace(each, origin=""), edit.fields["recipient"], edit.fields["by"])
    return edit.lift(earlier, by)


def covers_own_message(stops: Sequence[SuppressionCause], senders: Sequence[AnyProvider]) -> bool:
    """Whether a STOP was sent to a provider that may send a notification, or to its like."""
    return any(
        provider.name == stop.source or purpose_name(provider) == stop.purpose
        for provider in senders
        for stop in stops
        if provider.has_accounts or not stop.tenant
    )


def _is_lifted_by(start: Reply, cause: SuppressionCause, providers: Sequence[AnyProvider]) -> bool:
    kind = CauseKind.MARKETING if start.marketing else CauseKind.STOP
    if cause.kind is not kind or not cause.opted_out_at or cause.opted_out_at >= start.at:
        return False
    if cause.tenant != (start.tenant or ""):
        return False
    if start.tenant == "":  # A number that no tenant has is not a shared one.
        return cause.source == start.provider
    if start.marketing:  # The person may have resumed only the messages of another business.
        is_same = _vendor_account(cause.source, providers) == _vendor_account(
            start.provider, providers
        )
        return is_same or (bool(providers) and _named(cause.source, providers) is None)
    if not cause.purpose or cause.source == start.provider:
        return True
    purpose, purposes = cause.purpose, {each.name: purpose_name(each) for each in providers}
    if purpose not in purposes.values():  # Its provider's lists may have been edited.
        purpose = purposes.get(cause.source, "")
    # Without any provider, the channel's file is invalid, which says nothing about its purposes.
    return purposes.get(start.provider) == purpose if purpose else bool(providers)


def _vendor_account(name: str, providers: Sequence[AnyProvider]) -> str:
    found = _named(name, providers)
    return (found and account_of(found)) or name


def _named(name: str, providers: Sequence[AnyProvider]) -> AnyProvider | None:
    return next((each for each in providers if each.name == name), None)
