"""The suppression list in Redis: the recipients that must not be sent to through a channel.

A suppression has one or more *causes*, such as a bounce or a STOP reply, and lasts until all are
lifted. A worker checks the list before each send, and adds to it from the outcome. A recipient who
has opted out, an address that does not exist and a webhook endpoint that is gone are suppressed at
once. An endpoint that merely keeps failing is suppressed after some days; its consecutive failures
are called a *streak*. Notifications for a suppressed recipient are archived unsent.

A cause with the scope "optional" spares urgent notifications and those of required categories. A
tenant (a customer on whose behalf an application sends) may have its own account at a provider, and
an opt-out received through that account stops only that tenant's messages.

Every change is a ``SuppressionEdit``, and goes through the change log (the module ``changes``),
from which the list can be restored if Redis loses data. During such a restore no cause can be
lifted, because it may be among the lost data.

Other terms:

- A *receipt* is a provider's later report on a sent message, such as a bounce.
- An *erasure* deletes a recipient's personal data on request. Its time is kept in Redis as a
  *mark* (a small expiring key), which stops the notifications that were created before it.
- The *forms* of a phone number are the ways in which some countries write the same number.
- ``OPT_OUTS`` are the causes that the recipient has chosen: a STOP, a complaint, an unsubscribe,
  and ``CauseKind.MARKETING``, which refuses only WhatsApp's marketing.
- *Earlier STOPs* are those that release 0.7 or earlier has stored; see ``_EARLIER_STOPS``.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from itertools import islice, product
from typing import Any, Final, NamedTuple, TypeVar, cast

from notify.config import ChannelSettings, EndpointSettings
from notify.config.providers import AnyProvider
from notify.core.channels import RECIPIENT_CHECKS, has_phone_numbers
from notify.core.directory.endpoints import is_probe
from notify.core.directory.message_class import MessageClass, classify, is_stopped
from notify.core.directory.replies import Reply
from notify.core.directory.suppression_causes import (
    NO_MARKETING,
    OPT_OUTS,
    CauseKind,
    SuppressionCause,
    SuppressionScope,
    entry_of,
    has_scopes,
    new_cause,
    read_causes,
    with_causes,
)
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, DeliveryFailure, PermanentFailure, Reason
from notify.core.placeholders import read_address
from notify.core.time.times import instant
from notify.core.workflows.conditions import Conditions
from notify.errors import InvalidInput, InvalidNotification
from notify.formats.recipients import all_forms, hash_recipient, mask, other_forms
from notify.stores.directory import stop_replies
from notify.stores.directory import suppression_scripts as scripts
from notify.stores.directory.erasures import mark_key, read_mark
from notify.stores.directory.suppression_edits import (
    EditRequest,
    SuppressionEdit,
    SuppressionEditor,
)
from notify.stores.redis.connection import Command, Script, SharedRedis, translated

# The reason for an endpoint that was given up after nothing but failures.
ENDPOINT_FAILING: Final = "endpoint_failing"
_T = TypeVar("_T")
_PAGE: Final = 500
_WEBHOOK: Final = "webhook"
_EMAIL: Final = "email"
# These failures are not the endpoint's fault, and do not count against it.
_OUR_FAULTS: Final = frozenset(
    {
        Reason.INTERNAL_ERROR,
        Reason.INVALID,
        Reason.ADDRESS_FORBIDDEN,
        Reason.UNSUPPORTED,
        Reason.PROVIDER_REFUSED,
        Reason.WORKER_DIED,
        Reason.LEDGER_LOST,
    }
)


def stops_endpoints(reason: str) -> bool:
    """Whether a URL's suppression for this reason also stops tenants' endpoints with that URL.

    Tenants' endpoints count their own failures. So they are not stopped if the URL was suppressed
    only because other webhooks to it have failed.
    """
    return reason not in (Reason.ENDPOINT_GONE, ENDPOINT_FAILING)


def _is_exempt(notification: Notification) -> bool:
    """Whether suppressions do not apply: to a broadcast, or a test of a disabled endpoint.

    A broadcast's recipient is only a placeholder. If a suppressed person happens to have that text
    as their id, the broadcast must still go to everybody else.
    """
    return notification.kind is Kind.BROADCAST or is_probe(notification)


def _tenant_of(message: Notification | NotificationRecord) -> str:
    return InternalLabels(message.labels).tenant or ""


def _is_of_marketing(cause: SuppressionCause) -> bool:
    return cause.kind is CauseKind.MARKETING


@dataclass(frozen=True, kw_only=True, slots=True)
class Suppression:
    """A recipient's entry in the suppression list of one channel.

    ``reason``, ``source``, ``since`` and ``scope`` describe its widest cause, the one that stops
    the most messages.

    ``source`` is a provider's name, "operator" or "notify"; ``by`` is a comment for people.
    ``recipient_key`` stands for the recipient where that must not be shown. ``unreported`` is set
    on a disabled webhook endpoint until the notice about it has been published. ``opted_out_at`` is
    the time of the recipient's latest STOP or complaint, where that is known.
    """

    channel: str
    recipient: str
    recipient_key: str
    reason: str
    source: str
    by: str
    since: datetime
    unreported: bool = False
    scope: SuppressionScope = "all"
    opted_out_at: datetime | None = None
    causes: tuple[SuppressionCause, ...] = field(default=(), compare=False)
    """All causes, beginning with the widest."""
    has_scopes: bool = field(default=True, compare=False)
    """False if scopes are ignored on this channel, so that every cause stops all messages."""

    def for_tenant(self, tenant: str | None) -> "Suppression | None":
        """Returns the suppression without other tenants' causes, or None if no cause is left."""
        causes = tuple(each for each in self.causes if each.concerns(tenant))
        if len(causes) == len(self.causes):
            return self
        if not causes:
            return None
        widest = causes[0]
        return replace(
            self,
            reason=widest.reason,
            source=widest.source,
            by=self.by if widest == self.causes[0] else "",
            since=widest.since,
            scope=widest.scope if self.has_scopes else "all",
            opted_out_at=max(filter(None, (each.opted_out_at for each in causes)), default=None),
            causes=causes,
        )

    def stops(self, message: MessageClass) -> bool:
        """Whether the suppression stops messages of this class. Call ``for_tenant`` first."""
        return is_stopped(message, self.scope, [each.kind for each in self.causes])

    @property
    def refuses_marketing(self) -> bool:
        """Whether it has an opt-out of WhatsApp's marketing."""
        return any(map(_is_of_marketing, self.causes))

    @property
    def protected(self) -> bool:
        """Whether it has a STOP or a complaint, which only an operator or the recipient lifts."""
        return self.opted_out_at is not None or any(each.protected for each in self.causes)

    @property
    def failure(self) -> PermanentFailure:
        """The outcome of a notification for this recipient. It quotes no recipient or comment."""
        reason = Reason.ENDPOINT_DISABLED if self.channel == _WEBHOOK else Reason.SUPPRESSED
        return PermanentFailure(
            reason, f"since {self.since:%Y-%m-%d}: {self.reason} ({self.source})"
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class FailureStreak:
    """A recipient with nothing but failures since its last success."""

    channel: str
    recipient: str
    recipient_key: str
    failures: int
    since: datetime
    last: datetime


class RecipientStatus(NamedTuple):
    """What, if anything, keeps one notification from being sent to one address.

    ``erased`` says that the address was erased at a privacy request after the notification was
    created.
    """

    suppression: Suppression | None = None
    erased: bool = False


class _CauseDetails(NamedTuple):
    """The details that a caller supplies for a new cause."""

    reason: str
    source: str
    comment: str = ""
    scope: SuppressionScope = "all"
    tenant: str = ""


class _Inherited(NamedTuple):
    """Another channel whose causes also apply to a phone number, and the test for which ones do."""

    channel: str
    counts: Callable[[SuppressionCause], bool]


# Release 0.7 and earlier sent WhatsApp messages through the channel sms, and did not store on which
# of the two a STOP arrived. The SMS STOPs from those releases therefore also apply to WhatsApp.
_EARLIER_STOPS: Final = {
    channel: _Inherited(other, lambda cause: cause.is_earlier_stop)
    for channel, other in stop_replies.EARLIER_STOPS_OF.items()
}
_NO_MARKETING: Final = _Inherited("whatsapp", _is_of_marketing)
_Route = Callable[[Sequence[AnyProvider], Notification], Sequence[AnyProvider]]
_UNHINDERED: Final = RecipientStatus()


class SuppressionList:
    """Reads and changes the suppressions of all channels.

    Thread-safe. Methods raise ``LedgerUnavailable`` if Redis fails. Every change is one atomic
    step, and a recipient is found under any of its spellings.

    ``clock`` (epoch seconds) replaces the Redis server's clock, so that tests can let days pass.
    ``class_of`` says whether a message is required, urgent or marketing. If ``unsubscribe_scope``
    is "all", every suppression of an email address is read as stopping everything. ``channels``
    returns the channels' current settings, whose providers determine which messages a STOP applies
    to (see ``stop_replies``). ``route`` selects the providers that may send a notification.

    ``endpoints`` says when a failing webhook endpoint is disabled, and who is told. ``prefix``
    begins every Redis key, and ``replicas`` is the number of Redis replicas that must confirm a
    change. To make a change, a method gives ``editor`` a function ``decide``, which edits the
    current suppression, and is called again if that has changed before the write.
    """

    def __init__(
        self,
        redis: SharedRedis,
        endpoints: EndpointSettings | None = None,
        *,
        prefix: str = "notify",
        replicas: int | None = None,
        clock: Callable[[], float] | None = None,
        class_of: Callable[[Notification], MessageClass] = classify,
        unsubscribe_scope: SuppressionScope = "optional",
        channels: Callable[[], Mapping[str, ChannelSettings]] = dict,
        route: _Route = lambda providers, _: providers,
    ) -> None:
        self.editor = SuppressionEditor(redis, prefix=prefix, replicas=replicas, clock=clock)
        self._redis = redis
        self._class_of = class_of
        self._unsubscribe_scope = unsubscribe_scope
        self._channels = channels
        self._route = route
        self._adopted: dict[str, ChannelSettings] = {}
        self._prefix = prefix
        self._endpoints = endpoints or EndpointSettings()
        # These two begin the stored keys. KEY:CHANNEL is a sorted set of recipients' hashes, and
        # KEY:CHANNEL:HASH has one recipient's fields.
        self._suppressions = f"{prefix}:b"
        self._streaks = f"{prefix}:f"

    def adopt(self, channels: Mapping[str, ChannelSettings]) -> None:
        """Takes some channels' reloaded settings, which override those from the constructor."""
        self._adopted.update(channels)

    # Before a send.

    def get(self, channel: str, recipient: str) -> Suppression | None:
        return self.get_many([(channel, recipient)])[0]

    def get_many(self, recipients: Sequence[tuple[str, str]]) -> list[Suppression | None]:
        """Looks up pairs of channel and recipient, in one round trip."""
        commands = [self.get_command(*pair) for pair in recipients]
        self._redis.execute(*commands)
        return [command.reply for command in commands]

    def get_by_key(self, channel: str, key: str) -> Suppression | None:
        """Like ``get``, for a recipient of whom only the hash is known."""
        with translated(self._redis.client):
            values = self._redis.client.hgetall(f"{self._suppressions}:{channel}:{key}")
        return self._read(channel, key, cast("dict[str, str]", values))

    def get_command(self, channel: str, recipient: str) -> Command[Suppression | None]:
        """Like ``get``, as a command that can share a round trip."""
        name = hash_recipient(channel, recipient)
        parse = partial(self._read, channel, name)
        key = f"{self._suppressions}:{channel}:{name}"
        return Command("HGETALL", key, parse=parse, read_only=True)

    def in_force(self, recipients: Sequence[tuple[str, str]]) -> list[Suppression | None]:
        """Like ``get_many``, but adds the STOPs that a channel inherits (``EARLIER_STOPS_OF``)."""
        return self._in_force([(*each, _EARLIER_STOPS.get(each[0])) for each in recipients])

    def _in_force(
        self, recipients: Sequence[tuple[str, str, _Inherited | None]]
    ) -> list[Suppression | None]:
        commands = [
            self._with_inherited(channel, recipient, inherited, lambda found, _: found)
            if inherited
            else self.get_command(channel, recipient)
            for channel, recipient, inherited in recipients
        ]
        self._redis.execute(*commands)
        return [command.reply for command in commands]

    def _inherited_by(self, notification: Notification) -> _Inherited | None:
        """Returns which causes of another channel apply to this notification, if any.

        An SMS that is a fallback for WhatsApp, and may be marketing, obeys WhatsApp's opt-out of
        marketing.
        """
        is_fallback = (
            notification.channel == "sms" and Conditions.of(notification.labels).after_whatsapp
        )
        if is_fallback and self._class_of(notification).marketing is not False:
            return _NO_MARKETING
        return _EARLIER_STOPS.get(notification.channel)

    def _with_inherited(
        self,
        channel: str,
        recipient: str,
        inherited: _Inherited,
        result: Callable[[Suppression | None, str], _T],
    ) -> Command[_T]:
        """Reads a recipient's suppression, with the causes that it takes from another channel.

        ``result`` builds the reply from that suppression and the time of the address's erasure.
        """
        other, name = inherited.channel, hash_recipient(channel, recipient)

        def parse(reply: Sequence[Any]) -> _T:
            # The reply has the erasure's mark, this channel's entry, and the other channel's.
            fields, theirs = map(_as_fields, reply[1:])
            for cause in filter(inherited.counts, read_causes(other, theirs)):
                fields = with_causes(channel, fields, entry_of(channel, cause, recipient, ""))
            return result(self._read(channel, name, fields), reply[0])

        keys = (
            f"{self._suppressions}:{channel}:{name}",
            mark_key(self._prefix, name),
            f"{self._suppressions}:{other}:{hash_recipient(other, recipient)}",
        )
        return scripts.STANDING_ON_TWO.command(keys, (), parse, read_only=True)

    def status_command(
        self, recipient: str, notification: Notification
    ) -> Command[RecipientStatus]:
        """Returns a command that reads whether a suppression or an erasure stops a notification.

        ``recipient`` is the notification's own recipient, or an address in its ``cc`` or ``bcc``. A
        worker adds the command to the round trip in which it claims the notification for sending.
        """
        channel = notification.channel
        name = hash_recipient(channel, recipient)

        def parse(reply: Sequence[str]) -> RecipientStatus:
            # The reply has the erasure's mark and then the entry's fields, unless both are missing.
            if not reply:
                return _UNHINDERED
            found = self._read(channel, name, _as_fields(reply[1:]))
            return self._status(notification, found, reply[0])

        if inherited := self._inherited_by(notification):
            status = partial(self._status, notification)
            return self._with_inherited(channel, recipient, inherited, status)
        # A webhook may forward a recipient's SMS reply to an application. It has that person's
        # data, so read the erasure mark of the number that replied (``sender``), and not that of
        # the URL.
        sender = InternalLabels(notification.labels).reply_from if channel == _WEBHOOK else None
        keys = f"{self._suppressions}:{channel}:{name}", mark_key(self._prefix, sender or name)
        return scripts.STANDING.command(keys, (), parse, read_only=True)

    def _status(
        self, notification: Notification, found: Suppression | None, mark: str
    ) -> RecipientStatus:
        erased_at = read_mark(mark)
        return RecipientStatus(
            found and self._stopping_part(found, notification),
            erased_at is not None and notification.created_at <= erased_at,
        )

    def stopping(self, notification: Notification) -> Suppression | None:
        """Returns the suppression of the recipient, if it stops this notification."""
        return self.stopping_many([notification])[0]

    def stopping_many(self, notifications: Sequence[Notification]) -> list[Suppression | None]:
        """Like ``stopping``, in one round trip."""
        found = self._in_force(
            [(e.channel, e.recipient, self._inherited_by(e)) for e in notifications]
        )
        pairs = zip(found, notifications, strict=True)
        return [each and self._stopping_part(each, own) for each, own in pairs]

    def stops(self, suppression: Suppression, notification: Notification) -> bool:
        """Whether the notification is within the suppression's scope."""
        return self._stopping_part(suppression, notification) is not None

    def _stopping_part(self, found: Suppression, notification: Notification) -> Suppression | None:
        own = found.for_tenant(_tenant_of(notification))
        return own if own and self._is_in_scope(own, notification) else None

    def _is_in_scope(self, suppression: Suppression, notification: Notification) -> bool:
        if _is_exempt(notification):
            return False
        if suppression.stops(self._class_of(notification)):
            return True
        if not (stops := [each for each in suppression.causes if each.kind is CauseKind.STOP]):
            return False
        # A STOP also blocks the messages that its scope would spare, if they may be sent by the
        # provider that received it, or by one with the same purpose.
        senders = self._route(self._providers(notification.channel), notification)
        return stop_replies.covers_own_message(stops, senders)

    def key(self, notification: Notification) -> str:
        """Returns the Redis key whose existence tells the rate limiter that a send is suppressed.

        If the answer depends on the suppression's scope, it returns a key that never exists. The
        full check before the send (``status_command``) then decides.
        """
        channel = notification.channel
        # A message is essential if a cause with the scope "optional" may spare it: it is urgent, of
        # a required category, or goes to a phone and is known not to be marketing.
        essential = notification.is_urgent  # First, because ``_class_of`` may parse an email.
        if not essential:
            own = self._class_of(notification)
            essential = own.required or (own.marketing is False and has_phone_numbers(channel))
        may_be_spared = essential and self._honors_scope(channel)
        if may_be_spared or _is_exempt(notification):
            return f"{self._suppressions}:{channel}:"
        return f"{self._suppressions}:{channel}:{hash_recipient(channel, notification.recipient)}"

    # After a send.

    def success_commands(self, notification: Notification) -> Sequence[Command[Any]]:
        """Returns the commands that end an endpoint's streak of failures, if it can have one."""
        if notification.channel != _WEBHOOK:
            return ()
        return (self._command(scripts.END_STREAK, notification.channel, notification.recipient),)

    def record_copies(self, notification: Notification, accepted: Accepted) -> None:
        """Suppresses the ``cc`` and ``bcc`` addresses that the provider has refused as dead."""
        for each in (copy for copy in accepted.left_out if copy.suppress):
            notes = _CauseDetails(str(each.reason)[:32], accepted.provider[:32], each.code[:64])
            self._add(notification.channel, each.address, notes)

    def record_failure(
        self, notification: Notification, failure: DeliveryFailure, provider: str
    ) -> Suppression | None:
        """Records a failed send, and returns the new suppression if the failure has caused one.

        An endpoint is suppressed when it has failed ``minimum_failures`` times without a success,
        over at least ``give_up_after``. A streak is forgotten after twice that time without a
        failure.
        """
        channel, recipient, settings = notification.channel, notification.recipient, self._endpoints
        # A disabled endpoint is reported if operators have a channel for that, or if it is a
        # tenant's endpoint, whose notifications have the kind ``DELIVERY``.
        is_reported = settings.report_channel is not None or notification.kind is Kind.DELIVERY
        unreported = channel == _WEBHOOK and is_reported
        # ``suppress`` says that this one failure is enough, as for an address that does not exist.
        if failure.suppress:
            comment = "".join(filter(str.isprintable, failure.detail))[:64]
            tenant = self._account_owner(notification, provider)
            notes = _CauseDetails(str(failure.reason), provider[:32], comment, tenant=tenant)
            # A push provider may say since when a device's token is invalid. A device that was
            # registered again after that time is not suppressed.
            gone_since = None if failure.gone_since_ms is None else failure.gone_since_ms * 1000
            return self._add(channel, recipient, notes, unreported, gone_since)
        if channel != _WEBHOOK or failure.reason in _OUR_FAULTS:
            return None
        threshold = int(settings.give_up_after * 1e6), settings.minimum_failures
        if self._run(scripts.COUNT_FAILURE, channel, recipient, recipient, *threshold):
            return self._add(
                channel, recipient, _CauseDetails(ENDPOINT_FAILING, "notify"), unreported
            )
        return None

    def report(self, suppression: Suppression) -> Notification | None:
        """Returns the notification that tells operators of a disabled endpoint, if one is due.

        The caller publishes it and then calls ``mark_reported``. Its id has the suppression's day
        but not its time, so a second report for the same day and reason is a duplicate.
        """
        channel, recipient = self._endpoints.report_channel, self._endpoints.report_recipient
        if not suppression.unreported or channel is None or recipient is None:
            return None
        day = f"{suppression.since:%Y-%m-%d}"
        # A tenant's endpoint is addressed by the tenant's id and its own. Others are plain URLs.
        if ids := read_address(suppression.recipient):
            name = " ".join(ids)
            remedy = f"When it works again: notify endpoints set {name} --enable\n"
        else:
            name = mask(suppression.recipient)
            remedy = (
                f"Its URL: notify suppression list --reveal, key {suppression.recipient_key[:12]}\n"
                "When it works again: notify suppression remove webhook URL\n"
            )
        subject = f"Webhook endpoint disabled: {name}"
        explanation = (
            f"{subject}\n\nSince {day} nothing is sent to it ({suppression.reason}); what is meant"
            f" for it is archived as endpoint_disabled.\n\n{remedy}"
        )
        sms = channel == "sms"
        return Notification(
            channel=channel,
            recipient=recipient,
            id=f"endpoint-disabled:{suppression.recipient_key}:{day}:{suppression.reason}",
            subject=None if sms else subject,
            body=f"{subject} ({suppression.reason}, {day})" if sms else explanation,
        )

    def mark_reported(self, channel: str, recipient: str) -> None:
        """Records that the broker has confirmed the report about this recipient."""
        self._run(scripts.MARK_REPORTED, channel, recipient)

    def add_for(self, record: NotificationRecord, receipt: DeliveryReceipt) -> bool:
        """Suppresses a sent notification's recipient because of a provider's delivery receipt.

        Returns whether the recipient was not suppressed in that scope yet. ``record`` is the
        archived notification, which has only the masked address and its hash. Each kind of receipt
        takes effect once for each notification, so that a repeated receipt cannot bring back a
        suppression that somebody has lifted.
        """
        channel, name = record.channel, record.recipient_key
        opted_out = receipt.state is ReceiptState.OPTED_OUT
        reason = receipt.state.value if opted_out else receipt.reason or Reason.RECIPIENT_REFUSED
        comment = "".join(filter(str.isprintable, receipt.detail or receipt.code))[:64]
        tenant = self._account_owner(record, receipt.provider)
        notes = _CauseDetails(str(reason)[:32], receipt.provider[:32], comment, tenant=tenant)
        # Two expiring Redis keys (marks) are read with the suppression. ``done`` is set once this
        # kind of receipt has been applied. ``started`` has the time at which the recipient last
        # opted back in, which overrides an older opt-out.
        done = f"{self._prefix}:receipt:{name}:{record.created_at.timestamp()}:{receipt.state}"
        if receipt.unsubscribe and channel == _EMAIL:
            done, notes = f"{done}:unsubscribe", notes._replace(scope="optional")
        receiver = stop_replies.Receiver(receipt.provider, tenant or None)
        providers = self._providers(channel)
        # The last of these marks is the most specific one for the provider.
        started = stop_replies.start_marks(self._prefix, name, receiver, providers)[-1]
        if receipt.refuses_marketing:
            done, notes = f"{done}:marketing", notes._replace(reason=NO_MARKETING, scope="optional")
            started = stop_replies.resume_mark(self._prefix, name, receiver, providers)

        def decide(edit: SuppressionEdit) -> bool:
            cause = self._cause(edit, notes, receipt.at)
            if edit.marks[done] or stop_replies.is_outdated(cause, edit.marks[started]):
                return False
            edit.marks[done] = "1"
            return edit.add(cause, record.recipient, comment)

        return bool(self.editor.run(EditRequest(channel, name, decide, (done, started))))

    def apply_reply(self, reply: Reply) -> bool:
        """Applies a recipient's STOP or START reply, and returns whether anything has changed.

        Replies may be repeated and arrive out of order. Each takes effect once, and the latest one
        decides for the providers and the tenant that it applies to (see ``stop_replies``). A START
        raises ``LedgerUnavailable`` while Redis is being restored, because the STOP may exist only
        in the SQL archive.

        In some countries a number has several forms. Each form gets its own entry, so that a send
        needs only one lookup.
        """
        providers, requests = self._providers(reply.channel), []
        channels, forms = (reply.channel, *reply.also_for), all_forms(reply.channel, reply.sender)
        for channel, form in product(channels, forms):
            name = hash_recipient(channel, form)
            marks = stop_replies.reply_marks(self._prefix, name, reply, providers)
            decide = partial(stop_replies.carry_out, replace(reply, sender=form), providers)
            requests.append(EditRequest(channel, name, decide, marks))
        changed = True in self.editor.run_many(requests)
        # A START that is not limited to marketing or to one tenant also frees this channel from the
        # STOPs that it inherits.
        if not (reply.stop or reply.marketing) and reply.tenant is None:
            changed |= self.end_earlier_stops(reply.channel, forms, "recipient (START)", reply.at)
        return changed

    def end_earlier_stops(
        self, channel: str, forms: Sequence[str], by: str, before: datetime | None = None
    ) -> bool:
        """Stops applying another channel's STOPs to this channel, for these forms of a number.

        The STOPs stay in force for their own channel; see ``_EARLIER_STOPS``. ``by`` is the
        change's author. Returns whether there were any.
        """
        if (other := stop_replies.EARLIER_STOPS_OF.get(channel)) is None:
            return False
        decide = partial(stop_replies.confine_earlier_stops, by=by, before=before)
        requests = [EditRequest(other, hash_recipient(other, each), decide) for each in forms]
        return True in self.editor.run_many(requests)

    # What operators and applications do.

    def add(
        self,
        channel: str,
        recipient: str,
        *,
        reason: str,
        source: str,
        by: str = "",
        unreported: bool = False,
        scope: SuppressionScope = "all",
    ) -> Suppression | None:
        """Suppresses a recipient, or adds a cause to its suppression, and returns the suppression.

        Returns None if an earlier cause already stops at least as much. Raises ``InvalidInput`` for
        an invalid recipient, and for a ``reason``, ``source`` or ``by`` that is unprintable or too
        long.
        """
        if channel not in RECIPIENT_CHECKS:
            raise InvalidInput(f"must be one of {', '.join(RECIPIENT_CHECKS)}", field="channel")
        if problem := RECIPIENT_CHECKS[channel](recipient):
            raise InvalidInput(problem, field="recipient")
        for name, text, most in (("reason", reason, 32), ("source", source, 32), ("by", by, 64)):
            if not text.isprintable() or len(text) > most:
                raise InvalidInput(f"must be printable, and at most {most} characters", field=name)
        check_scope(channel, scope)
        return self._add(channel, recipient, _CauseDetails(reason, source, by, scope), unreported)

    def _add(
        self,
        channel: str,
        recipient: str,
        notes: _CauseDetails,
        unreported: bool = False,
        unless_renewed_after: int | None = None,
    ) -> Suppression | None:
        def decide(edit: SuppressionEdit) -> Suppression | None:
            edit.unless_renewed_after = unless_renewed_after
            if not edit.add(self._cause(edit, notes), recipient, notes.comment):
                return None
            edit.unreported = unreported
            found = self._read(channel, edit.key, edit.fields)
            return found and replace(found, unreported=unreported)

        return self.editor.run(EditRequest(channel, hash_recipient(channel, recipient), decide))

    def remove(self, channel: str, recipient: str, *, by: str = "") -> bool:
        """Lifts every cause from each form of a recipient's address, and forgets its failures.

        Returns False if there was no cause. Operators and applications use
        the module ``operations.suppressions`` instead, which spares opt-outs.
        """
        forms = all_forms(channel, recipient)
        keys = [hash_recipient(channel, each) for each in forms]
        clear = partial(SuppressionEdit.clear, by=by)
        removed = self.editor.run_many([EditRequest(channel, key, clear) for key in keys])
        return self.end_earlier_stops(channel, forms, by) or any(removed)

    def forget_failures(self, channel: str, recipient: str) -> None:
        """Ends a recipient's streak. Like a removal, it is refused during a restore."""
        lift_none = partial(SuppressionEdit.lift, causes=(), by="")
        self.editor.run(EditRequest(channel, hash_recipient(channel, recipient), lift_none))

    def erase(self, channel: str, recipient: str, *, by: str = "") -> bool:
        """Forgets the recipient's address and failures. Returns False if it is not suppressed.

        The suppression itself stays, under the hash: a person who opted out remains opted out.
        The archive deletes the recipient's history when it gets this change.
        """
        keys = (hash_recipient(channel, each) for each in all_forms(channel, recipient))
        suppressed = [self.erase_by_key(channel, key, by=by) for key in keys]
        return any(suppressed)

    def erase_by_key(self, channel: str, key: str, *, by: str = "") -> bool:
        """Like ``erase``, for one form of a recipient, of which only the hash is known."""
        erase = partial(SuppressionEdit.erase, by=by)
        return bool(self.editor.run(EditRequest(channel, key, erase)))

    def page(
        self, channel: str, *, limit: int = 100, before: int | None = None
    ) -> list[Suppression]:
        """Returns a channel's suppressions, newest first. ``before`` is in epoch microseconds."""
        newest = self._newest(f"{self._suppressions}:{channel}", limit, before)
        return [found for name, fields in newest if (found := self._read(channel, name, fields))]

    def scan(self, channel: str) -> Iterator[Suppression]:
        """Yields all suppressions of a channel, in no order.

        While the list changes, an entry may be yielded twice, but no entry that stays is missed.
        """
        index = f"{self._suppressions}:{channel}"
        with translated(self._redis.client):
            names = (name for name, _ in self._redis.client.zscan_iter(index, count=_PAGE))
            while page := [*islice(names, _PAGE)]:
                entries = (self._read(channel, *each) for each in self._hashes(index, page))
                yield from filter(None, entries)

    def count(self, channel: str) -> int:
        """Returns how many recipients of a channel are suppressed."""
        with translated(self._redis.client):
            return self._redis.client.zcard(f"{self._suppressions}:{channel}")

    def failing(self, channel: str, *, limit: int = 100) -> list[FailureStreak]:
        """Returns the streaks of recipients that are not suppressed yet, latest failure first."""
        return [
            FailureStreak(
                channel=channel,
                recipient=fields["recipient"],
                recipient_key=name,
                failures=int(fields["failures"]),
                since=instant(fields["first"]),
                last=instant(fields["last"]),
            )
            for name, fields in self._newest(f"{self._streaks}:{channel}", limit)
            if fields
        ]

    def close(self) -> None:
        self._redis.close()

    def _command(self, script: Script, channel: str, recipient: str, *args: Any) -> Command[Any]:
        name = hash_recipient(channel, recipient)
        return script.command(self.editor.keys(channel, name), (self.editor.now(), name, *args))

    def _run(self, script: Script, channel: str, recipient: str, *args: Any) -> Any:
        command = self._command(script, channel, recipient, *args)
        self._redis.execute(command)
        return command.reply

    def _newest(
        self, index: str, limit: int, before: int | None = None
    ) -> list[tuple[str, Mapping[str, str]]]:
        """Returns the newest members of an index with their fields, which are empty if gone."""
        with translated(self._redis.client):
            newest = "+inf" if before is None else f"({before}"
            found = self._redis.client.zrevrangebyscore(index, newest, "-inf", 0, limit)
            return self._hashes(index, cast("list[str]", found))

    def _hashes(self, index: str, names: Sequence[str]) -> list[tuple[str, Mapping[str, str]]]:
        pipeline = self._redis.client.pipeline(transaction=False)
        for name in names:
            pipeline.hgetall(f"{index}:{name}")
        return list(zip(names, pipeline.execute(), strict=True))

    def _honors_scope(self, channel: str) -> bool:
        """Whether a suppression of this channel can spare some notifications."""
        return self._unsubscribe_scope != "all" if channel == _EMAIL else has_scopes(channel)

    def _providers(self, channel: str) -> Sequence[AnyProvider]:
        settings = self._adopted.get(channel) or self._channels().get(channel)
        return settings.providers if settings else ()

    def _account_owner(self, message: Notification | NotificationRecord, provider: str) -> str:
        """Returns the message's tenant if the provider sends with tenants' accounts, or else ""."""
        providers = self._providers(message.channel)
        is_own = any(each.name == provider and each.has_accounts for each in providers)
        return _tenant_of(message) if is_own else ""

    def _cause(
        self, edit: SuppressionEdit, notes: _CauseDetails, at: datetime | None = None
    ) -> SuppressionCause:
        cause = new_cause(edit.channel, since=edit.now, opted_out_at=at, **notes._asdict())
        if cause.kind not in OPT_OUTS:  # Only an opt-out is limited to one tenant.
            cause = replace(cause, tenant="")
        # A STOP gets its purpose and scope from the settings of the provider that received it.
        return stop_replies.as_received(cause, self._providers(edit.channel))

    def _read(
        self, channel: str, recipient_key: str, values: Mapping[str, str]
    ) -> Suppression | None:
        """Reads the hash of a suppression, which is empty if there is none."""
        if not values:
            return None
        causes = read_causes(channel, values)
        return Suppression(
            channel=channel,
            recipient=values["recipient"],
            recipient_key=recipient_key,
            reason=values["reason"],
            source=values["source"],
            by=values["by"],
            since=instant(values["since"]),
            unreported="unreported" in values,
            scope=causes[0].scope if self._honors_scope(channel) else "all",
            # The stored field ``locked`` is the time of the latest STOP or complaint.
            opted_out_at=instant(values["locked"]) if "locked" in values else None,
            causes=tuple(causes),
            has_scopes=self._honors_scope(channel),
        )


def _as_fields(flat: Sequence[str]) -> dict[str, str]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def check_scope(channel: str, scope: str) -> None:
    """Raises ``InvalidNotification`` for a scope that the channel's suppressions cannot have."""
    if scope not in ("all", "optional"):
        raise InvalidNotification("scope", "must be all or optional")
    if scope == "optional" and not has_scopes(channel):
        raise InvalidNotification("scope", "optional is only for email addresses and phone numbers")


def other_keys(found: Suppression | None) -> list[str]:
    """Returns the hashes of the other forms in which a suppressed phone number can be written.

    The list is empty if the suppression does not have the number itself, as after an erasure.
    """
    if found is None:
        return []
    return [hash_recipient(found.channel, e) for e in other_forms(found.channel, found.recipient)]
