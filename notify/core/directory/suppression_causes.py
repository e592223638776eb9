"""The causes of a suppression, and how they are stored in its Redis hash.

A suppression blocks messages to one address. It can have several causes at once, such as a bounce
and an unsubscribe, and each cause is lifted separately. A STOP is an opt-out by a reply to a text
message, and START undoes it. The widest cause is the one that blocks the most messages. The
functions here convert between causes and the hash's fields, without I/O.

Each cause is one field. Its name, ``cause:KIND|SCOPE|ORIGIN|PURPOSE|SOURCE|REASON``, has the
attributes of the ``SuppressionCause``, and its value has the times. If the cause applies to one
tenant (a customer organization), "@" and that tenant are appended to the purpose. A cause has no
comment of its own, so erasing personal data only has to remove the hash's one comment, which is in
the field ``by``.

The summary fields ``reason``, ``source``, ``by``, ``since`` and ``scope`` describe the widest
cause, and ``locked`` is the time of the latest STOP or complaint. Releases up to 0.7 stored only
the summary. To keep their data, a summary that matches no cause's field is read as a further cause.
"""

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum
from typing import Final, Literal, cast
from urllib.parse import quote, unquote

from notify.core.channels import has_phone_numbers
from notify.core.time.times import instant, micros

CAUSE_PREFIX: Final = "cause:"
OPTED_OUT: Final = "opted_out"
"""The reason of a suppression after a STOP, a complaint or an unsubscribe event."""
NO_MARKETING: Final = "no_marketing"
"""The reason of a suppression after an opt-out of WhatsApp's marketing messages."""
IMPORT: Final = "import"
"""The source of an imported row that names none, and the origin of every imported cause."""
EARLIER: Final = "earlier"
"""The origin of a cause that 0.7 or an earlier release has stored."""

SuppressionScope = Literal["all", "optional"]
"""Which notifications a suppression stops. "optional" lets urgent ones through, and those of
required categories, which a person cannot opt out of.
"""

_COMPLAINT: Final = re.compile("complain|spam|abuse", re.IGNORECASE)
_STOP_OR_COMPLAINT: Final = re.compile(rf"(?<![a-z])stop|{_COMPLAINT.pattern}", re.IGNORECASE)
# Finds an opt-out in a comment. After a provider's refusal, the reason is only recipient_refused,
# and the comment describes the provider's error.
_REFUSED_BY_RECIPIENT: Final = re.compile(
    r"opted.out|complain|unsubscrib|recipient has barred|\bSTOP\b", re.IGNORECASE
)
_UNSUBSCRIBE: Final = re.compile("unsub|opt(ed)?.?out", re.IGNORECASE)
# Finds a bounce in a reason: one of our own, a word from another service's export, or an SMTP code.
_BOUNCE: Final = re.compile(
    r"^(recipient_)?refused$|^endpoint_(gone|failing)$|^recipient_unavailable$|bounc|cleaned"
    r"|invalid|undeliver|no such|not exist|unknown user|user unknown|\b55\d\b|\b5\.\d\.\d",
    re.IGNORECASE,
)
# An address or a number, or what is left of one in a reason that was cut.
_RECIPIENT: Final = re.compile(r"\S*[@<]\S*|\+?\d[\d ()-]{6,}")
# The sources that stand for an application, an operator or a file, and not for a provider.
_NO_PROVIDERS: Final = ("api", "operator", IMPORT)


class CauseKind(StrEnum):
    """What a cause stands for. The values are stored."""

    STOP = "stop"
    """Any opt-out of a phone number that START can lift."""
    MARKETING = "marketing"
    """An opt-out of WhatsApp's marketing messages, which START does not lift."""
    COMPLAINT = "complaint"
    UNSUBSCRIBE = "unsubscribe"
    BOUNCE = "bounce"
    """The address, device or endpoint does not work."""
    REQUEST = "request"
    """An operator, an application or a file has given another reason."""


_PROTECTED: Final = (CauseKind.STOP, CauseKind.MARKETING, CauseKind.COMPLAINT)
OPT_OUTS: Final = (*_PROTECTED, CauseKind.UNSUBSCRIBE)
"""The kinds that stand for the recipient's own choice."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SuppressionCause:
    """One reason why a recipient is suppressed. It is lifted on its own."""

    kind: CauseKind
    scope: SuppressionScope
    reason: str
    source: str
    since: datetime
    """When it was stored."""
    opted_out_at: datetime | None = None
    """For a STOP or a complaint, when the recipient last sent it."""
    purpose: str = ""
    """For a STOP, the categories and applications whose messages the provider that received it is
    configured to carry, if that is known. The module ``config.purposes`` builds this text.
    """
    origin: str = ""
    """``IMPORT``, ``EARLIER`` or empty."""
    tenant: str = ""
    """The tenant whose own provider account received this opt-out, and whose messages it stops.
    Empty if the cause applies to all messages.
    """

    def concerns(self, tenant: str | None) -> bool:
        """Whether the cause applies to a message of this tenant, or with None, of no tenant.

        The Lua function ``is_suppressed`` in ``stores.limits`` repeats this rule for messages
        without a tenant.
        """
        return self.tenant in ("", tenant)

    def covers(self, other: "SuppressionCause") -> bool:
        """Whether this cause stops every message that the other cause stops."""
        return self.concerns(other.tenant) and self.scope in ("all", other.scope)

    @property
    def name(self) -> str:
        """The name of the cause's field in the hash. Two causes with the same name are the same."""
        purpose = f"{self.purpose}@{self.tenant}" if self.tenant else self.purpose
        texts = (quote(each, safe=" ,/*") for each in (purpose, self.source))
        return CAUSE_PREFIX + "|".join((self.kind, self.scope, self.origin, *texts, self.reason))

    @property
    def protected(self) -> bool:
        """Whether only an operator or the recipient can lift the cause.

        That is so for a STOP, an opt-out of marketing, and a complaint.
        """
        return self.kind in _PROTECTED

    @property
    def is_earlier_stop(self) -> bool:
        """Whether it is a STOP that 0.7 or an earlier release has stored."""
        return self.kind is CauseKind.STOP and self.origin == EARLIER

    @property
    def got_by(self) -> str:
        """The cause's source and tenant, as text for display."""
        return f"{self.source}, tenant {self.tenant}" if self.tenant else self.source

    def __str__(self) -> str:
        return f"{self.reason} ({self.got_by}, {self.scope})"


def lifted_by_default(causes: Sequence[SuppressionCause]) -> list[SuppressionCause]:
    """Returns the causes that a request to remove a suppression lifts, if it names none.

    Those are all causes except the recipient's own opt-outs. An opt-out is lifted only if it is the
    sole cause. Opt-outs of one kind and tenant count as one, such as a STOP and the vendor's report
    of that STOP.
    """
    if len({(each.kind, each.tenant) for each in causes}) == 1:
        return [*causes]
    return [each for each in causes if each.kind not in OPT_OUTS]


def has_scopes(channel: str) -> bool:
    """Whether a suppression of this channel can have the scope "optional"."""
    return channel == "email" or has_phone_numbers(channel)


def is_opt_out(reason: str, source: str, comment: str) -> bool:
    """Whether a suppression that stops everything stands for a recipient's STOP or complaint."""
    if reason == OPTED_OUT or _STOP_OR_COMPLAINT.search(reason):
        return True
    # Ignore the comment for these two sources, because there it is the name of an API key or of a
    # user.
    return source not in ("api", "operator") and bool(_REFUSED_BY_RECIPIENT.search(comment))


def says_unsubscribe(reason: str) -> bool:
    """Whether a reason clearly names an unsubscribe. ``OPTED_OUT`` may also be a complaint."""
    return "unsub" in reason.lower()


def says_complaint_or_bounce(reason: str) -> bool:
    return bool(_COMPLAINT.search(reason) or _BOUNCE.search(reason))


def impersonal(reason: str) -> str:
    """Removes addresses and numbers from a reason, which may be a mail server's whole reply."""
    return _RECIPIENT.sub("…", reason)


def shortened_reason(reason: str, length: int) -> str:
    """Cuts a reason to a length, and keeps the word that makes it a STOP or a complaint."""
    found = _STOP_OR_COMPLAINT.search(reason)
    if found is None or found.end() <= length:
        return reason[:length]
    start = min(found.start(), len(reason) - length + 1)
    return f"…{reason[start : start + length - 1]}"


def new_cause(
    channel: str,
    *,
    reason: str,
    source: str,
    comment: str,
    scope: SuppressionScope,
    since: datetime,
    opted_out_at: datetime | None = None,
    origin: str = "",
    tenant: str = "",
) -> SuppressionCause:
    """Builds a cause, and infers its kind from the reason, source, comment and scope.

    For a STOP or a complaint, ``opted_out_at`` defaults to ``since``, and other causes have no such
    time. A complaint or a dead address applies to all messages, so its ``tenant`` is dropped.
    """
    opted_out = is_opt_out(reason, source, comment)
    # An opt-out of a phone number is a STOP, unless it only concerns marketing. On other channels,
    # an opt-out that blocks everything is a complaint, and a narrower one is an unsubscribe.
    if reason == NO_MARKETING and has_phone_numbers(channel):
        kind = CauseKind.MARKETING
    elif opted_out and has_phone_numbers(channel):
        kind = CauseKind.STOP
    elif opted_out and scope == "all":
        kind = CauseKind.COMPLAINT
    elif scope == "optional" or _UNSUBSCRIBE.search(reason):
        kind = CauseKind.UNSUBSCRIBE
    else:
        kind = CauseKind.BOUNCE if _BOUNCE.search(reason) else CauseKind.REQUEST
    return SuppressionCause(
        kind=kind,
        scope=scope,
        reason=reason,
        source=source,
        since=since,
        opted_out_at=(opted_out_at or since) if kind in _PROTECTED else None,
        origin=origin,
        tenant="" if kind in (CauseKind.COMPLAINT, CauseKind.BOUNCE) else tenant,
    )


def read_causes(channel: str, fields: Mapping[str, str]) -> list[SuppressionCause]:
    """Returns the causes in a hash: the widest first, and among those the oldest."""
    if "reason" not in fields:
        return []
    causes = [
        cause_named(name, *map(instant, times.split()))
        for name, times in fields.items()
        if name.startswith(CAUSE_PREFIX)
    ]
    locked = instant(fields["locked"]) if "locked" in fields else None
    # Releases up to 0.7 handled START by deleting "locked", and left the causes' fields alone. So
    # without "locked", the protected causes (such as a STOP) count as lifted.
    if locked is None:
        causes = [each for each in causes if not each.protected]
    # A summary that matches none of the causes is a cause of its own.
    if not any(_describes(fields, each) for each in causes):
        causes.append(_described_cause(channel, fields, locked))
    if locked and not any(each.opted_out_at and each.opted_out_at >= locked for each in causes):
        # "locked" shows an opt-out that no cause accounts for, so add one. The new cause's
        # ``since`` must be unique, because that time identifies the suppression. But "locked" may
        # be a vendor's time in whole seconds, so the microseconds are taken from the summary's
        # "since".
        since = locked.replace(microsecond=instant(fields["since"]).microsecond)
        notes = {"reason": OPTED_OUT, "source": "notify", "comment": "", "origin": EARLIER}
        causes.append(new_cause(channel, scope="all", since=since, opted_out_at=locked, **notes))
    return _in_order(channel, causes, fields)


def cause_named(
    name: str, since: datetime, opted_out_at: datetime | None = None
) -> SuppressionCause:
    """Builds a cause from the name of its field in the hash, and from its times."""
    kind, scope, origin, purpose, source, reason = name.removeprefix(CAUSE_PREFIX).split("|", 5)
    purpose, _, tenant = unquote(purpose).partition("@")
    return SuppressionCause(
        kind=CauseKind(kind),
        scope=cast("SuppressionScope", scope),
        reason=reason,
        source=unquote(source),
        since=since,
        opted_out_at=opted_out_at,
        purpose=purpose,
        origin=origin,
        tenant=tenant,
    )


def entry_of(channel: str, cause: SuppressionCause, recipient: str, comment: str) -> dict[str, str]:
    """Returns the hash of a suppression that has only this cause."""
    return _fields(channel, [cause], recipient, comment)


def with_causes(
    channel: str, fields: Mapping[str, str], added: Mapping[str, str]
) -> dict[str, str]:
    """Returns the hash ``fields`` with the causes of the hash ``added`` merged in.

    If a cause is in both, only the time of its opt-out can change.
    """
    if not fields:
        return dict(added)
    causes = _in_order(channel, read_causes(channel, fields) + read_causes(channel, added), fields)
    # The comment belongs to the widest cause. Take the comment and the address from ``added`` only
    # if it has brought a new widest cause.
    if _describes(fields, causes[0]) or not _describes(added, causes[0]):
        return _rewritten(channel, fields, causes)
    # A cause from a delivery receipt has only the masked address, so keep the stored address then.
    recipient = (fields if "***" in added["recipient"] else added)["recipient"]
    return _fields(channel, causes, recipient, added["by"])


def without_causes(
    channel: str, fields: Mapping[str, str], names: Container[str]
) -> dict[str, str]:
    """Returns a hash without the named causes. It is empty if no other remains."""
    causes = [each for each in read_causes(channel, fields) if each.name not in names]
    return _rewritten(channel, fields, causes) if causes else {}


def with_impersonal_reasons(channel: str, fields: dict[str, str]) -> dict[str, str]:
    """Returns the hash without the addresses and numbers that imported reasons may quote."""
    causes = read_causes(channel, fields)
    cleaned = [replace(each, reason=impersonal(each.reason)) for each in causes]
    if cleaned == causes:
        return fields
    return _rewritten(channel, fields, _in_order(channel, cleaned, fields))


def _rewritten(
    channel: str, fields: Mapping[str, str], causes: list[SuppressionCause]
) -> dict[str, str]:
    """Rebuilds a hash with these causes. Its comment stays only if the widest cause is the same."""
    comment = fields["by"] if _describes(fields, causes[0]) else ""
    return _fields(channel, causes, fields["recipient"], comment)


def _fields(
    channel: str, causes: list[SuppressionCause], recipient: str, comment: str
) -> dict[str, str]:
    """Builds a hash from sorted causes: the summary of the first, and a field for each."""
    widest = causes[0]
    fields = {"recipient": recipient, "reason": widest.reason, "source": widest.source}
    fields |= {"by": comment, "since": str(micros(widest.since))}
    # The summary of a phone number's suppression never has a scope. There, only the name of each
    # cause's field has one.
    if widest.scope == "optional" and not has_phone_numbers(channel):
        fields["scope"] = widest.scope
    if opt_outs := [each.opted_out_at for each in causes if each.opted_out_at]:
        fields["locked"] = str(micros(max(opt_outs)))
    for each in causes:
        times = filter(None, (each.since, each.opted_out_at))
        fields[each.name] = " ".join(str(micros(time)) for time in times)
    return fields


def _in_order(
    channel: str, causes: Iterable[SuppressionCause], fields: Mapping[str, str]
) -> list[SuppressionCause]:
    """Merges duplicate causes, and sorts the result: the widest first, and then the oldest.

    In a tie, the cause that the summary in ``fields`` describes comes first.
    """
    merged: dict[str, SuppressionCause] = {}
    for each in causes:
        first = merged.setdefault(each.name, each)
        if each.opted_out_at and first.opted_out_at and each.opted_out_at > first.opted_out_at:
            merged[each.name] = replace(first, opted_out_at=each.opted_out_at)

    def rank(cause: SuppressionCause) -> tuple[bool, bool, bool, datetime, bool, str]:
        # If a URL is suppressed only because sends to it have failed, tenants' endpoints with that
        # URL are still tried. So that cause is narrower than a block by an operator or an
        # application.
        has_failed = channel == "webhook" and cause.source not in _NO_PROVIDERS
        is_other = not _describes(fields, cause)
        is_narrow = cause.scope != "all", bool(cause.tenant)
        return *is_narrow, has_failed, cause.since, is_other, cause.name

    return sorted(merged.values(), key=rank)


def _describes(fields: Mapping[str, str], cause: SuppressionCause) -> bool:
    """Whether the hash's summary fields describe this cause."""
    notes = fields.get("since"), fields.get("source"), fields.get("reason")
    return notes == (str(micros(cause.since)), cause.source, cause.reason)


def _described_cause(
    channel: str, fields: Mapping[str, str], locked: datetime | None
) -> SuppressionCause:
    """Builds a cause from the hash's summary fields alone."""
    # Only a provider reports when a recipient has opted out. With any other source, the time in
    # "locked" belongs to another cause.
    is_reported = fields["source"] not in _NO_PROVIDERS
    return new_cause(
        channel,
        reason=fields["reason"],
        source=fields["source"],
        comment=fields["by"],
        scope="optional" if "scope" in fields else "all",
        since=instant(fields["since"]),
        opted_out_at=locked if is_reported else None,
        origin=IMPORT if fields["source"] == IMPORT else EARLIER,
    )
