"""The suppression list: recipients that get nothing through a channel until they are removed.

A worker checks the list before each send, and adds to it from the outcome. A recipient who opted
out, an address that does not exist and an endpoint that is gone are suppressed at once; an endpoint
that only fails, after some days. Notifications for them are archived.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import Any, Final, cast

from notify.config import EndpointSettings
from notify.core.channels import RECIPIENT_CHECKS
from notify.core.copies import LeftOut
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, PermanentFailure, Reason
from notify.core.receipts import DeliveryReceipt, ReceiptState
from notify.core.record import NotificationRecord
from notify.errors import InvalidInput
from notify.ledger.connection import Command, Replication, Script, SharedRedis, translated
from notify.recipients import digest, mask

# The reason for an endpoint that was given up after nothing but failures.
ENDPOINT_FAILING: Final = "endpoint_failing"
ERASED: Final = "erased"
"""Stands for the recipient of an entry that has only its digest."""
_PAGE: Final = 500
# Longer than providers repeat their receipts.
_ONCE_SECONDS: Final = 7 * 86400
_WEBHOOK: Final = "webhook"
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


@dataclass(frozen=True, kw_only=True, slots=True)
class Suppression:
    """A recipient that gets nothing through a channel.

    ``source`` is a provider's name, "operator" or "notify"; ``by`` is a comment for people.
    ``digest`` stands for the recipient where that must not be shown. ``unreported`` is set until
    the report about it has been published.
    """

    channel: str
    recipient: str
    digest: str
    reason: str
    source: str
    by: str
    since: datetime
    unreported: bool = False

    @property
    def failure(self) -> PermanentFailure:
        """The outcome of a notification for this recipient. It quotes no recipient or comment."""
        reason = Reason.ENDPOINT_DISABLED if self.channel == _WEBHOOK else Reason.SUPPRESSED
        return PermanentFailure(
            reason, f"since {self.since:%Y-%m-%d}: {self.reason} ({self.source})"
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class ImportedSuppression:
    """An entry for ``add_many``, which the caller has checked. The fields are those of
    ``Suppression``."""

    channel: str
    recipient: str
    digest: str
    reason: str
    source: str
    by: str


@dataclass(frozen=True, kw_only=True, slots=True)
class FailureStreak:
    """A recipient with nothing but failures since its last success."""

    channel: str
    recipient: str
    digest: str
    failures: int
    since: datetime
    last: datetime


class SuppressionList:
    """The suppressions of all channels. Thread-safe. Methods raise ``LedgerUnavailable``.

    Every change is one atomic step. A recipient is found under any of its spellings. ``clock``
    (epoch seconds) replaces the Redis server's clock, so that tests can let days pass.
    """

    def __init__(
        self,
        redis: SharedRedis,
        endpoints: EndpointSettings | None = None,
        *,
        prefix: str = "notify",
        replicas: int | None = None,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._endpoints = endpoints or EndpointSettings()
        self._suppressions = f"{prefix}:b"
        self._streaks = f"{prefix}:f"
        self._clock = clock

    # Before a send.

    def get(self, channel: str, recipient: str) -> Suppression | None:
        return self.get_many([(channel, recipient)])[0]

    def get_many(self, recipients: Sequence[tuple[str, str]]) -> list[Suppression | None]:
        """Looks up pairs of channel and recipient, in one round trip."""
        commands = [self.get_command(*pair) for pair in recipients]
        self._redis.execute(*commands)
        return [command.reply for command in commands]

    def get_by_key(self, channel: str, key: str) -> Suppression | None:
        """Like ``get``, for a recipient of whom only the digest is known."""
        with translated(self._redis.client):
            values = self._redis.client.hgetall(self._keys(channel, key)[0])
        return _read(channel, key, cast("dict[str, str]", values))

    def get_command(self, channel: str, recipient: str) -> Command[Suppression | None]:
        """Like ``get``, as a command that shares the round trip of a claim."""
        name = digest(channel, recipient)
        key, parse = f"{self._suppressions}:{channel}:{name}", partial(_read, channel, name)
        return Command("HGETALL", key, parse=parse, read_only=True)

    def key(self, notification: Notification) -> str:
        """Returns the Redis key that exists exactly while the recipient is suppressed."""
        channel = notification.channel
        return f"{self._suppressions}:{channel}:{digest(channel, notification.recipient)}"

    # After a send.

    def success_commands(self, notification: Notification) -> Sequence[Command[Any]]:
        """Returns the commands that end an endpoint's streak of failures, if it can have one."""
        if notification.channel != _WEBHOOK:
            return ()
        return (self._command(_END_STREAK, notification.channel, notification.recipient),)

    def left_out_command(self, channel: str, copy: LeftOut, provider: str) -> Command[Any]:
        """Returns the command that suppresses a copy's address, which a provider has refused."""
        entry = str(copy.reason)[:32], provider[:32], copy.code[:64]
        return self._command(_ADD, channel, copy.address, copy.address, *entry, 0)

    def record_failure(
        self, notification: Notification, failure: DeliveryFailure, provider: str
    ) -> Suppression | None:
        """Returns the new suppression if this failure has caused one.

        An endpoint is suppressed when it has failed ``minimum_failures`` times without a success,
        over at least ``give_up_after``. A streak is forgotten after twice that time without a
        failure.
        """
        channel, recipient, settings = notification.channel, notification.recipient, self._endpoints
        unreported = channel == _WEBHOOK and settings.report_channel is not None
        if failure.suppress:
            return self.add(
                channel,
                recipient,
                reason=str(failure.reason),
                source=provider[:32],
                by="".join(filter(str.isprintable, failure.detail))[:64],
                unreported=unreported,
            )
        if channel != _WEBHOOK or failure.reason in _OUR_FAULTS:
            return None
        threshold = int(settings.give_up_after * 1e6), settings.minimum_failures
        entry = ENDPOINT_FAILING, "notify", int(unreported)
        reply = self._run(_COUNT_FAILURE, channel, recipient, recipient, *threshold, *entry)
        return _read_added(channel, recipient, reply)

    def report(self, suppression: Suppression) -> Notification | None:
        """Returns the notification that reports a disabled endpoint, or None if none is due.

        The caller publishes it and then calls ``mark_reported``. It depends on the suppression's
        day and not its time, so a second report for the same day and reason is a duplicate.
        """
        channel, recipient = self._endpoints.report_channel, self._endpoints.report_recipient
        if not suppression.unreported or channel is None or recipient is None:
            return None
        day = f"{suppression.since:%Y-%m-%d}"
        subject = f"Webhook endpoint disabled: {mask(suppression.recipient)}"
        explanation = (
            f"{subject}\n\nSince {day} nothing is sent to it ({suppression.reason}); what is meant"
            " for it is archived as endpoint_disabled.\n\n"
            f"Its URL: notify suppression list --reveal, key {suppression.digest[:12]}\n"
            "When it works again: notify suppression remove webhook URL\n"
        )
        sms = channel == "sms"
        return Notification(
            channel=channel,
            recipient=recipient,
            id=f"endpoint-disabled:{suppression.digest}:{day}:{suppression.reason}",
            subject=None if sms else subject,
            body=f"{subject} ({suppression.reason}, {day})" if sms else explanation,
        )

    def mark_reported(self, channel: str, recipient: str) -> None:
        """Records that the broker has confirmed the report about this recipient."""
        self._run(_MARK_REPORTED, channel, recipient)

    def add_for(self, record: NotificationRecord, receipt: DeliveryReceipt) -> bool:
        """Suppresses a record's recipient, who is known only masked; returns whether that is new.

        It works once for each notification and kind of receipt, so that a repeat cannot bring back
        a suppression that a person has lifted.
        """
        name, opted_out = record.recipient_key, receipt.state is ReceiptState.OPTED_OUT
        reason = receipt.state.value if opted_out else receipt.reason or Reason.RECIPIENT_REFUSED
        comment = "".join(filter(str.isprintable, receipt.detail or receipt.code))[:64]
        done = f"{self._prefix}:receipt:{name}:{record.created_at.timestamp()}:{receipt.state}"
        entry = record.recipient, reason[:32], receipt.provider[:32], comment
        keys = (*self._keys(record.channel, name), done)
        added: Command[list[str]] = _ADD_ONCE.command(keys, ("", name, _ONCE_SECONDS, *entry))
        self._replication.confirm(self._prefix, added)
        return bool(added.reply)

    # What operators do.

    def add(
        self,
        channel: str,
        recipient: str,
        *,
        reason: str,
        source: str,
        by: str = "",
        unreported: bool = False,
    ) -> Suppression | None:
        """Suppresses a recipient. Returns None, and changes nothing, if it is suppressed already.

        Raises ``InvalidInput`` for an invalid recipient, and for a ``reason``, ``source`` or ``by``
        that cannot be shown.
        """
        if channel not in RECIPIENT_CHECKS:
            raise InvalidInput(f"channel: must be one of {', '.join(RECIPIENT_CHECKS)}")
        if problem := RECIPIENT_CHECKS[channel](recipient):
            raise InvalidInput(f"recipient: {problem}")
        for name, text, most in (("reason", reason, 32), ("source", source, 32), ("by", by, 64)):
            if not text.isprintable() or len(text) > most:
                raise InvalidInput(f"{name}: must be printable, and at most {most} characters")
        added = self._command(
            _ADD, channel, recipient, recipient, reason, source, by, int(unreported)
        )
        self._replication.confirm(self._prefix, added)
        return _read_added(channel, recipient, added.reply)

    def add_many(self, entries: Iterable[ImportedSuppression]) -> int:
        """Adds the entries, hundreds in each round trip, and returns how many were new."""
        rest, added = iter(entries), 0
        while page := [*islice(rest, _PAGE)]:
            commands: list[Command[list[str]]] = [
                _ADD.command(
                    self._keys(each.channel, each.digest),
                    ("", each.digest, each.recipient, each.reason, each.source, each.by),
                )
                for each in page
            ]
            self._replication.confirm(self._prefix, *commands)
            added += sum(bool(command.reply) for command in commands)
        return added

    def remove(self, channel: str, recipient: str) -> bool:
        """Ends a suppression and forgets the failures. Returns False if there was none."""
        return self.remove_by_key(channel, digest(channel, recipient))

    def remove_by_key(self, channel: str, key: str) -> bool:
        """Like ``remove``, for a recipient of whom only the digest is known."""
        removed: Command[int] = _REMOVE.command(self._keys(channel, key), ("", key))
        self._replication.confirm(self._prefix, removed)
        return bool(removed.reply)

    def erase(self, channel: str, recipient: str) -> bool:
        """Forgets the recipient's address and failures. Returns False if it is not suppressed.

        The suppression itself stays, under the digest: a person who opted out remains opted out.
        """
        erased = self._command(_ERASE, channel, recipient, ERASED)
        self._replication.confirm(self._prefix, erased)
        return bool(erased.reply)

    def page(
        self, channel: str, *, limit: int = 100, before: int | None = None
    ) -> list[Suppression]:
        """Returns a channel's suppressions, newest first. ``before`` is in epoch microseconds."""
        newest = self._newest(f"{self._suppressions}:{channel}", limit, before)
        return [found for name, fields in newest if (found := _read(channel, name, fields))]

    def scan(self, channel: str) -> Iterator[Suppression]:
        """Yields all suppressions of a channel, in no order. While the list changes, an entry may
        come twice, but none that stays is missed."""
        index = f"{self._suppressions}:{channel}"
        with translated(self._redis.client):
            names = (name for name, _ in self._redis.client.zscan_iter(index, count=_PAGE))
            while page := [*islice(names, _PAGE)]:
                entries = (_read(channel, *each) for each in self._hashes(index, page))
                yield from filter(None, entries)

    def count(self, channel: str) -> int:
        """Returns how many recipients of a channel are suppressed."""
        with translated(self._redis.client):
            return self._redis.client.zcard(f"{self._suppressions}:{channel}")

    def failing(self, channel: str, *, limit: int = 100) -> list[FailureStreak]:
        """Returns recipients that only fail and are not suppressed yet, latest failure first."""
        return [
            FailureStreak(
                channel=channel,
                recipient=fields["recipient"],
                digest=name,
                failures=int(fields["failures"]),
                since=_instant(fields["first"]),
                last=_instant(fields["last"]),
            )
            for name, fields in self._newest(f"{self._streaks}:{channel}", limit)
            if fields
        ]

    def close(self) -> None:
        self._redis.close()

    def _command(self, script: Script, channel: str, recipient: str, *args: Any) -> Command[Any]:
        name = digest(channel, recipient)
        keys = self._keys(channel, name)
        now = "" if self._clock is None else int(self._clock() * 1e6)
        return script.command(keys, (now, name, *args))

    def _keys(self, channel: str, name: str) -> tuple[str, ...]:
        entries, streaks = f"{self._suppressions}:{channel}", f"{self._streaks}:{channel}"
        return f"{entries}:{name}", entries, f"{streaks}:{name}", streaks

    def _run(self, script: Script, channel: str, recipient: str, *args: Any) -> Any:
        command = self._command(script, channel, recipient, *args)
        self._redis.execute(command)
        return command.reply

    def _newest(
        self, index: str, limit: int, before: int | None = None
    ) -> list[tuple[str, Mapping[str, str]]]:
        """Returns the newest digests of an index with their hashes, which are empty if gone."""
        with translated(self._redis.client):
            newest = "+inf" if before is None else f"({before}"
            found = self._redis.client.zrevrangebyscore(index, newest, "-inf", 0, limit)
            return self._hashes(index, cast("list[str]", found))

    def _hashes(self, index: str, names: Sequence[str]) -> list[tuple[str, Mapping[str, str]]]:
        pipeline = self._redis.client.pipeline(transaction=False)
        for name in names:
            pipeline.hgetall(f"{index}:{name}")
        return list(zip(names, pipeline.execute(), strict=True))


def _read_added(channel: str, recipient: str, reply: Sequence[str]) -> Suppression | None:
    """Reads the reply of a script that may suppress the recipient; None if it did not."""
    fields = dict(zip(reply[::2], reply[1::2], strict=True))
    return _read(channel, digest(channel, recipient), fields)


def _read(channel: str, digest: str, values: Mapping[str, str]) -> Suppression | None:
    """Reads the hash of a suppression, which is empty if there is none."""
    if not values:
        return None
    return Suppression(
        channel=channel,
        recipient=values["recipient"],
        digest=digest,
        reason=values["reason"],
        source=values["source"],
        by=values["by"],
        since=_instant(values["since"]),
        unreported="unreported" in values,
    )


def _instant(micros: str) -> datetime:
    return datetime.fromtimestamp(int(micros) / 1e6, UTC)


# The scripts. Times are microseconds. ARGV begins with the time (empty for the server's clock) and
# the recipient's digest. KEYS are:
#
#   entry    the suppression, a hash: recipient, reason, source, by, since, unreported
#   entries  the digests of all suppressions of the channel, by the time they were added
#   streak   the failures since the last success, a hash: recipient, first, last, failures
#   streaks  the digests of all streaks of the channel, by the time of their last failure
_PRELUDE: Final = """
local entry, entries, streak, streaks = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local function clock()
  if ARGV[1] ~= '' then return tonumber(ARGV[1]) end
  local t = redis.call('TIME')
  return t[1] * 1000000 + t[2]
end
local now, digest = clock(), ARGV[2]
local function exact(number) return string.format('%.0f', number) end
local function end_streak()
  redis.call('DEL', streak)
  redis.call('ZREM', streaks, digest)
end
local function suppress(recipient, reason, source, by, unreported)
  redis.call('HSET', entry, 'recipient', recipient, 'reason', reason, 'source', source,
    'by', by, 'since', exact(now))
  if unreported == '1' then redis.call('HSET', entry, 'unreported', '1') end
  redis.call('ZADD', entries, exact(now), digest)
  end_streak()
  return redis.call('HGETALL', entry)
end
"""

_ADD: Final = Script(
    _PRELUDE
    + """
if redis.call('EXISTS', entry) == 1 then return {} end
return suppress(unpack(ARGV, 3))
"""
)

# A fifth key remembers that it has run.
_ADD_ONCE: Final = Script(
    _PRELUDE
    + """
local first = redis.call('SET', KEYS[5], 1, 'NX', 'EX', ARGV[3])
if not first or redis.call('EXISTS', entry) == 1 then return {} end
return suppress(unpack(ARGV, 4))
"""
)

_REMOVE: Final = Script(
    _PRELUDE
    + """
end_streak()
redis.call('ZREM', entries, digest)
return redis.call('DEL', entry)
"""
)

_END_STREAK: Final = Script(
    """
local streak, streaks, digest = KEYS[3], KEYS[4], ARGV[2]
redis.call('DEL', streak)
redis.call('ZREM', streaks, digest)
"""
)

_COUNT_FAILURE: Final = Script(
    _PRELUDE
    + """
if redis.call('EXISTS', entry) == 1 then return {} end
local recipient, give_up_after, minimum, reason, source, unreported = unpack(ARGV, 3)
give_up_after, minimum = tonumber(give_up_after), tonumber(minimum)
local first, failures = unpack(redis.call('HMGET', streak, 'first', 'failures'))
first, failures = tonumber(first), tonumber(failures) or 0
-- A first failure in the future means that the server's clock has been put back.
if not first or first > now + 5e6 then first, failures = now, 0 end
failures = failures + 1
if failures >= minimum and now - first >= give_up_after then
  return suppress(recipient, reason, source, '', unreported)
end
-- A streak without a failure for so long is forgotten.
local kept = 2 * give_up_after
redis.call('HSET', streak, 'recipient', recipient, 'first', exact(first), 'last', exact(now),
  'failures', exact(failures))
redis.call('PEXPIRE', streak, exact(math.ceil(kept / 1000)))
redis.call('ZREMRANGEBYSCORE', streaks, '-inf', exact(now - kept))
redis.call('ZADD', streaks, exact(now), digest)
redis.call('PEXPIRE', streaks, exact(math.ceil(kept / 1000)))
return {}
"""
)

_MARK_REPORTED: Final = Script(_PRELUDE + "return redis.call('HDEL', entry, 'unreported')")

_ERASE: Final = Script(
    _PRELUDE
    + """
end_streak()
if redis.call('EXISTS', entry) == 0 then return 0 end
redis.call('HSET', entry, 'recipient', ARGV[3], 'by', '')
return 1
"""
)
