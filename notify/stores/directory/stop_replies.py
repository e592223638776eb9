"""Decides what a recipient's STOP or START reply does to the suppression of their number. No I/O.

A suppression blocks sends to a number, and has one or more *causes*. A STOP adds a cause, and a
later START lifts it. WhatsApp's opt-out of marketing and its opposite, a *resume*, work alike. As a
rule, a START lifts only the STOPs that were sent to the same tenant (a customer with its own
provider account) and to a provider with the same *purpose*, which is the categories and
applications that the provider serves.

Replies may arrive twice or out of order. So expiring Redis keys, called *marks*, remember each
handled reply and the time of the latest START or resume.

In all functions, ``key`` is the hash of the recipient's number, and ``providers`` are the settings
of the providers of the channel on which the reply came.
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
"""For a channel, the other channel whose STOPs it obeys if release 0.7 or earlier stored them.

Those releases sent WhatsApp through the channel sms, and did not store where a STOP arrived.
"""


class Receiver(NamedTuple):
    """The provider, and the tenant if any, to which a recipient has sent a reply.

    ``tenant`` is None at a provider that all tenants share. It is "" at a provider with tenants'
    accounts if no tenant is known to have the number that was replied to.
    """

    provider: str
    tenant: str | None

    def marks(self, prefix: str, key: str) -> str:
        """Returns the common prefix of the marks of a number's latest START and resume."""
        return f"{prefix}:reply:{key}" + ("" if self.tenant is None else f":@{self.tenant}")


def as_received(cause: SuppressionCause, providers: Sequence[AnyProvider]) -> SuppressionCause:
    """Returns a STOP cause with the purpose and ``stop_scope`` of the provider that received it.

    Any other cause, or one from an unknown provider, is returned unchanged.

    ``stop_scope`` is the setting that says whether a STOP blocks "all" messages. With "optional",
    providers of other purposes still send urgent messages, and those that a person cannot opt out
    of.
    """
    provider = _named(cause.source, providers) if cause.kind is CauseKind.STOP else None
    if provider is None:
        return cause
    return replace(cause, purpose=purpose_name(provider), scope=provider.stop_scope)


def start_marks(
    prefix: str, key: str, receiver: Receiver, providers: Sequence[AnyProvider]
) -> list[str]:
    """Returns the keys of the marks that have the time of a number's latest START.

    The first is for a START to any provider. If the receiving provider is known, a second is for
    its purpose. The last key in the list decides whether a STOP to that provider is outdated.
    """
    latest, found = f"{receiver.marks(prefix, key)}:start", _named(receiver.provider, providers)
    return [latest, f"{latest}:{purpose_name(found)}"] if found else [latest]


def resume_mark(prefix: str, key: str, receiver: Receiver, providers: Sequence[AnyProvider]) -> str:
    """Returns the key with the time at which marketing from this provider was last resumed."""
    return f"{receiver.marks(prefix, key)}:resume:{_vendor_account(receiver.provider, providers)}"


def reply_marks(prefix: str, key: str, reply: Reply, providers: Sequence[AnyProvider]) -> list[str]:
    """Returns the keys of the marks that ``carry_out`` needs for a reply.

    The first says whether this reply was handled already; the provider's repeats of a reply have
    the same ``reply.identity``. The others have the time of the latest START, or of the latest
    resume if the reply is about marketing.
    """
    done = f"{prefix}:reply:{key}:{reply.identity}"
    receiver = Receiver(reply.provider, reply.tenant)
    if reply.marketing:
        return [done, resume_mark(prefix, key, receiver, providers)]
    return [done, *start_marks(prefix, key, receiver, providers)]


def is_outdated(cause: SuppressionCause, started: str | None) -> bool:
    """Whether a cause is an opt-out that the recipient has undone by a later START or resume.

    ``started`` is the value of the mark of that START or resume: its time in microseconds.
    """
    is_reply = cause.kind in (CauseKind.STOP, CauseKind.MARKETING)
    return is_reply and int(started or 0) > (micros(cause.opted_out_at) or 0)


def carry_out(reply: Reply, providers: Sequence[AnyProvider], edit: SuppressionEdit) -> bool:
    """Applies a reply to a suppression, and returns whether the suppression changes.

    ``edit`` is the suppression as it was read, together with the reply's ``reply_marks``. It
    collects the changes for the caller to store. A repeated reply does nothing.
    """
    done, *starts = edit.marks
    if edit.marks[done]:
        return False
    edit.marks[done] = "1"
    # A STOP, or with ``reply.marketing`` an opt-out of marketing, adds a cause unless a later START
    # or resume has already arrived.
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
            # ``reply.sender`` is the number that replied, which the suppression stores as its
            # address.
            edit.add(as_received(stop, providers), reply.sender, comment)
        return bool(edit.changes)
    # A START or a resume records its time in the marks, and lifts the causes that it undoes.
    for each in starts:
        edit.marks[each] = str(max(micros(reply.at), int(edit.marks[each] or 0)))
    lifted = (each for each in edit.causes if _is_lifted_by(reply, each, providers))
    # The second argument is the author that the history of the suppression shows for the change.
    return edit.lift(lifted, f"recipient ({'resume' if reply.marketing else 'START'})")


def confine_earlier_stops(edit: SuppressionEdit, by: str, before: datetime | None) -> bool:
    """Makes the STOPs that release 0.7 or earlier stored apply only to their own channel.

    See ``EARLIER_STOPS_OF``. If ``before`` is given, only STOPs sent before that time are changed.
    Returns whether any STOP was changed. ``by`` is the author that the history shows.
    """
    earlier = [
        each
        for each in edit.causes
        if each.is_earlier_stop and not (before and (each.opted_out_at or each.since) >= before)
    ]
    # Only a cause's ``origin`` shows that such a release has stored it. Replace each with a copy
    # that has no origin, and keep the suppression's address and comment. The comment's stored field
    # is named "by", and is unrelated to the argument ``by``.
    for each in earlier:
        edit.add(replace(each, origin=""), edit.fields["recipient"], edit.fields["by"])
    return edit.lift(earlier, by)


def covers_own_message(stops: Sequence[SuppressionCause], senders: Sequence[AnyProvider]) -> bool:
    """Whether one of the STOPs was sent to one of ``senders``, or to a provider of equal purpose.

    ``senders`` are the providers that may send a notification. If the result is true, the
    notification is blocked even if the STOP's scope would spare it. A STOP that was sent to a
    tenant counts only for the providers at which tenants have accounts.
    """
    return any(
        provider.name == stop.source or purpose_name(provider) == stop.purpose
        for provider in senders
        for stop in stops
        if provider.has_accounts or not stop.tenant
    )


def _is_lifted_by(start: Reply, cause: SuppressionCause, providers: Sequence[AnyProvider]) -> bool:
    """Whether a START or resume lifts this cause."""
    kind = CauseKind.MARKETING if start.marketing else CauseKind.STOP
    # Only an earlier opt-out of the matching kind, sent to the same tenant, can be lifted.
    if cause.kind is not kind or not cause.opted_out_at or cause.opted_out_at >= start.at:
        return False
    if cause.tenant != (start.tenant or ""):
        return False
    if start.tenant == "":  # No tenant has the number, so only the same provider's STOP counts.
        return cause.source == start.provider
    # A resume lifts only an opt-out at the same vendor account, because the person may have resumed
    # another business's messages. It also lifts one whose provider is no longer configured.
    if start.marketing:
        is_same = _vendor_account(cause.source, providers) == _vendor_account(
            start.provider, providers
        )
        return is_same or (bool(providers) and _named(cause.source, providers) is None)
    # What remains is a START and a STOP for the same tenant. Compare their providers' purposes.
    if not cause.purpose or cause.source == start.provider:
        return True
    purpose, purposes = cause.purpose, {each.name: purpose_name(each) for each in providers}
    if purpose not in purposes.values():  # Its provider's purpose may have been changed.
        purpose = purposes.get(cause.source, "")
    # A STOP whose purpose no longer exists is lifted by any START. But if there are no providers at
    # all, the channel's configuration is invalid, and nothing is known about its purposes.
    return purposes.get(start.provider) == purpose if purpose else bool(providers)


def _vendor_account(name: str, providers: Sequence[AnyProvider]) -> str:
    found = _named(name, providers)
    return (found and account_of(found)) or name


def _named(name: str, providers: Sequence[AnyProvider]) -> AnyProvider | None:
    return next((each for each in providers if each.name == name), None)
