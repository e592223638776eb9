"""Decides what may be sent now, with limits that all workers share through Redis.

A worker consults ``Limits`` before a send, and reports the result afterwards. The class covers:

- each provider's rate, concurrency, daily cap and rolling quotas (``reserve``)
- the throttle, which limits the messages to one recipient (``throttle``)
- caps on the messages to a country or a prefix of phone numbers (``count_in``)
- pauses for *receivers*, which are recipients' own URLs, as for webhooks (``enter_receiver``)
- each provider's circuit breaker, and its *streaks* of failures without a success (``report``)
- the operator's mode for a provider: enabled, draining or disabled (``set_mode``)

Each decision is made by a Lua script from the module ``scripts``, whose arguments this module
prepares. A *trial* is a single send that tests whether a paused provider or receiver works again.

A send within a provider's limits looks like this:

    answer = limits.reserve(provider_ref, settings, cost=1, priority="normal", lease=60)
    time.sleep(answer.wait)  # until the slot begins, or until it makes sense to ask again
    if isinstance(answer, Granted):
        send()
        limits.release(provider_ref, answer, settings, unused=False)
"""

import hashlib
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import date, datetime, timedelta
from functools import lru_cache
from typing import Any, Literal, get_args
from zoneinfo import ZoneInfo

from notify.config.limits import BreakerSettings, LimitSettings, Quota, ThrottleSettings
from notify.config.zone_rules import load_zone
from notify.core.directory.changes import PROVIDER_MODES
from notify.core.time.clock import site_now
from notify.errors import InvalidInput
from notify.stores.directory.changes import log_key
from notify.stores.limits import scripts
from notify.stores.limits.streak_lines import Results, Success, read_successes
from notify.stores.limits.values import (
    CapWindow,
    Denied,
    Granted,
    Mode,
    ProviderRef,
    ProviderState,
    ReceiverPermit,
    Sample,
    read_state,
)
from notify.stores.redis.commands import OnKey
from notify.stores.redis.connection import Command, Script, SharedRedis

_LONGEST_PAUSE = 300.0
_SHORTEST_PAUSE = 0.05
# The first pause of a receiver that gives no response. It doubles after each trial that fails.
_FIRST_SILENCE = 5.0
# A URL is paused after this many unanswered sends in a row, and a whole server after this many URLs
# without an answer.
_SILENT_URL = 3
_SILENT_SERVER = 10
# How long a notification waits while another notification is being sent as a trial.
_TRIAL_WAIT = 1.0
# ``Limits.instant`` keeps its results increasing unless the clock is this many microseconds behind
# its last result, which means that the clock was set back.
_SAME_INSTANT = 100_000

Report = tuple[Mapping[str, Sample], Mapping[str, BreakerSettings]]
"""A channel's samples and the settings of its breakers, each by provider."""


class Limits:
    """The rate limits, throttles, pauses and breakers of all processes that share a Redis server.

    Thread-safe. A limit is checked and counted in one atomic step. Methods raise
    ``LedgerUnavailable``. Durations are seconds. Where a method takes ``unless``, that is the
    recipient's key in the suppression list: if the key exists, nothing is taken or counted.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str = "notify",
        clock: Callable[[], float] | None = None,
        chance: Callable[[], float] = random.random,
    ) -> None:
        """``clock`` (epoch seconds) replaces the Redis server's clock, so that tests can let days
        pass. ``chance`` is uniform in [0, 1).
        """
        self._prefix = prefix
        self._redis = redis
        self._clock = clock or time.time
        self._server_clock = clock
        self._chance = chance
        self._last_instant = 0

    def reserve(
        self,
        provider_ref: ProviderRef,
        limits: LimitSettings,
        *,
        cost: float,
        priority: str,
        lease: float,
        unless: str | None = None,
    ) -> Granted | Denied:
        """Reserves one send in all of the provider's limits, or in none.

        The rate is divided into *slots*, the times at which sends may start. Slots are given out a
        little ahead, so that threads that wake up late do not lower the rate: 0.25 s ahead for
        normal notifications and 5 s for urgent ones. An urgent notification therefore waits only
        for the slots that normal ones took within that quarter second. A slot's length grows with
        its send's cost, so the last of those slots may end later. Bulk notifications get no slot
        while a normal or urgent one has been denied and waits to ask again.

        ``cost`` is in the unit of the rate and the daily cap. The token that counts the send as in
        flight expires ``lease`` seconds after the slot.
        """
        token = f"{random.getrandbits(96):024x}"
        # The script takes an empty argument for a limit that is not set. Each cap is passed twice:
        # in full, and as the part that notifications other than urgent ones may use.
        rate = "" if limits.rate is None else limits.rate
        values: list[Any] = [self._now(), priority, _micros(lease), rate, limits.burst]
        for cap in (limits.concurrency, limits.daily):
            values += ("", "") if cap is None else (cap, limits.for_normal(cap))
        quota_keys, quotas = self._quotas(provider_ref, limits, urgent=priority == "urgent")
        values.append(quotas)
        if limits.daily is not None:
            zone = load_zone(limits.daily_zone)
            values += _day_starts(zone, datetime.fromtimestamp(self._clock(), zone).date())
        # The hash "pace" has the next slot and the daily counts. The sets "normal" and "urgent"
        # have a token for each send in flight.
        command: Command[list[Any]] = scripts.RESERVE.command(
            () if unless is None else (unless,),
            (token, cost),
            shared_keys=(*self._keys(provider_ref, "pace", "normal", "urgent"), *quota_keys),
            shared_args=tuple(values),
        )
        self._redis.execute(command)
        reply = command.reply
        result, wait = reply[0], reply[1] / 1e6
        if result == "concurrency":
            return Denied(reason=result, wait=0.05 + 0.2 * self._chance())
        if result != "granted":
            return Denied(reason=result, wait=max(wait, 0.001))
        # These let ``release`` undo the reservation: the day whose cap was charged, the time of the
        # next free slot before and after this reservation, and when the quotas count the send.
        day, before, after, lease_end = reply[2:]
        return Granted(
            wait=wait,
            token=token,
            urgent=priority == "urgent",
            cost=cost,
            day=day,
            before=before,
            after=after,
            lease_end=lease_end,
        )

    def release(
        self, provider_ref: ProviderRef, granted: Granted, limits: LimitSettings, *, unused: bool
    ) -> None:
        """Ends a reservation. Call it once.

        An ``unused`` reservation also gives back its part of the quotas and the daily cap, and its
        slot if no later one has been given out.
        """
        self._redis.execute(*self.release_commands(provider_ref, granted, limits, unused=unused))

    def refund(self, provider_ref: ProviderRef, granted: Granted, limits: LimitSettings) -> None:
        """Ends a reservation whose attempt the provider has not counted. Call it once.

        This gives back its part of the quotas and the daily cap, but not its slot of the rate.
        """
        # Without ``after``, the release leaves the rate's next free slot as it is.
        self.release(provider_ref, replace(granted, after=""), limits, unused=True)

    def release_commands(
        self,
        provider_ref: ProviderRef,
        granted: Granted,
        limits: LimitSettings,
        *,
        unused: bool,
        optional: bool = False,
    ) -> list[Command[Any]]:
        """Like ``release``, but returns the commands, so that they can share a round trip.

        With ``optional``, no error is raised if Redis refuses these commands.
        """
        commands = self._release_pace(provider_ref, granted, limits, unused, optional)
        if granted.lease_end and limits.quota:
            keys, quotas = self._quotas(provider_ref, limits)
            values = (self._now(), quotas, granted.lease_end, granted.cost, int(unused))
            commands.append(scripts.SETTLE_QUOTAS.command(keys, values, optional=optional))
        return commands

    def _release_pace(
        self,
        provider_ref: ProviderRef,
        granted: Granted,
        limits: LimitSettings,
        unused: bool,
        optional: bool,
    ) -> list[Command[Any]]:
        """Returns the commands that end a reservation in all limits except the quotas.

        A used reservation only frees its place among the sends in flight. An unused one also gives
        back its slot and its part of the daily cap.
        """
        # ``day`` is set if the reservation has charged the daily cap, and ``after`` if it has taken
        # a slot.
        taken = granted.day or granted.after
        if limits.concurrency is None and not (unused and taken):
            return []
        priority = "urgent" if granted.urgent else "normal"
        if not unused:
            tokens = OnKey("ZREM", *self._keys(provider_ref, priority))
            return [Command(granted.token, group=tokens, optional=optional)]
        count = "du" if granted.urgent else "dn"  # the field with the day's urgent or normal cost
        taken_then = granted.day, granted.before, granted.after
        values = (self._now(), granted.token, granted.cost, count, *taken_then)
        keys = self._keys(provider_ref, "pace", priority)
        return [scripts.RELEASE.command(keys, values, optional=optional)]

    def quotas_used(self, provider_ref: ProviderRef, limits: LimitSettings) -> dict[Quota, int]:
        """Returns how much of each quota is used, including the sends in flight."""
        if not limits.quota:
            return {}
        used = self._run(scripts.QUOTAS_USED, *self._quotas(provider_ref, limits))
        return dict(zip(limits.quota, used, strict=True))

    def quota_waits(
        self, provider_ref: ProviderRef, limits: LimitSettings, *, urgent: bool
    ) -> dict[Quota, float]:
        """Returns the quotas that have no room for this priority, each with the shortest wait."""
        reached = limits.reached_quotas(self.quotas_used(provider_ref, limits), urgent=urgent)
        if not reached:
            return {}
        waits = self._run(scripts.QUOTAS_FREED_IN, *self._quotas(provider_ref, limits))
        return {each: waits[limits.quota.index(each)] / 1e6 for each in reached}

    def slow_down(
        self, provider_ref: ProviderRef, limits: LimitSettings, *, retry_after: float | None
    ) -> None:
        """Lowers the rate, because the provider says that it gets too much (HTTP 429, SMTP 421).

        Nothing is granted for ``retry_after`` seconds, 300 at most. Then sending resumes at half of
        the former rate, and reaches that rate again after 2 s. After 8 s the slow-down is over.
        Another refusal in that time halves the rate again and doubles the time of recovery, up to a
        minute. So the rate stays near what the provider accepts, with an occasional refusal (as in
        TCP, RFC 9438).

        Without ``retry_after`` the pause is 1 s. It doubles, up to 10 s, whenever the provider
        has accepted nothing since its last refusal; such a refusal does not lower the rate. If no
        rate is configured, the measured one is used, at least 20 sends a second.
        """
        pause: int | str = ""
        if retry_after and retry_after > 0:
            pause = _micros(max(_SHORTEST_PAUSE, min(retry_after, _LONGEST_PAUSE)))
        rate = "" if limits.rate is None else limits.rate
        keys = self._keys(provider_ref, "pace", "breaker")
        self._run(scripts.SLOW_DOWN, keys, pause, rate)

    def throttle(
        self,
        channel: str,
        recipient: str,
        content_hash: str,
        id: str,
        settings: ThrottleSettings,
        *,
        urgent: bool = False,
        unless: str | None = None,
        provisional: bool = False,
    ) -> float | None:
        """Counts a notification in its recipient's throttle, and returns 0, or the seconds to wait.

        A throttle has *windows*, each of which allows a number of messages per period. If any
        window is full, nothing is counted. An ``id`` is counted only once, so retries and
        duplicates take no more room. ``urgent`` notifications are counted separately, so that they
        never wait behind the others.

        A ``provisional`` count is for a notification that may not be attempted after all, and is
        confirmed or undone by ``settle_throttle_command``. The result is None if a window is full
        only because of such counts.
        """
        if not (keys := self._throttle_keys(channel, recipient, content_hash, settings, urgent)):
            return 0.0
        # The script gets up to two lists of windows: one for all messages to the recipient, and one
        # for those with the same content.
        values: list[Any] = [id, int(provisional)]
        for windows in filter(None, (settings.per_recipient, settings.same_content)):
            values.append(len(windows))
            values += [n for w in windows for n in (w.messages, _micros(w.per))]
        if unless is not None:
            keys.append(unless)
        wait = float(self._run(scripts.THROTTLE, keys, *values))
        return None if wait < 0 else wait / 1e6

    def settle_throttle_command(
        self,
        channel: str,
        recipient: str,
        content_hash: str,
        id: str,
        settings: ThrottleSettings,
        *,
        urgent: bool,
        attempted: bool,
    ) -> Command[Any]:
        """Returns the command that makes a provisional count final, or takes the count back."""
        keys = self._throttle_keys(channel, recipient, content_hash, settings, urgent)
        return scripts.SETTLE_THROTTLE.command(keys, (id, int(attempted)), optional=True)

    def unthrottle(
        self,
        channel: str,
        recipient: str,
        content_hash: str,
        id: str,
        settings: ThrottleSettings,
        *,
        urgent: bool,
    ) -> None:
        """Takes a notification out of its recipient's count, even if that count is final."""
        keys = self._throttle_keys(channel, recipient, content_hash, settings, urgent)
        self._redis.execute(*(Command("ZREM", each, id) for each in keys))

    def _throttle_keys(
        self,
        channel: str,
        recipient: str,
        content_hash: str,
        settings: ThrottleSettings,
        urgent: bool,
    ) -> list[str]:
        keys, suffix = [], ":urgent" if urgent else ""
        windows = {(): settings.per_recipient, (content_hash,): settings.same_content}
        for content, wanted in windows.items():
            if wanted:
                key = f"{self._prefix}:t:{_hash(channel, recipient, *content)}{suffix}"
                keys += [key, f"{key}:provisional"]
        return keys

    def count_in(
        self, windows: Sequence[CapWindow], id: str, *, unless: str
    ) -> tuple[CapWindow | None, list[CapWindow]]:
        """Counts a notification in all of a destination's caps, unless one of them is full.

        Returns the first full window or None, and the windows in which this call has counted the
        notification. An ``id`` is counted only once in a window.
        """
        keys = [*map(self._window_key, windows), unless]
        values = [value for each in windows for value in (each.messages, _micros(each.per))]
        full, *counted = self._run(scripts.COUNT_IN_WINDOWS, keys, id, *values)
        return windows[full - 1] if full else None, [windows[number - 1] for number in counted]

    def uncount(self, windows: Sequence[CapWindow], id: str) -> None:
        """Takes a notification out of the windows in which ``count_in`` has counted it."""
        self._redis.execute(*(Command("ZREM", self._window_key(each), id) for each in windows))

    def enter_receiver(
        self, url: str, *, lease: float, unless: str | None = None, has_responded: bool = False
    ) -> ReceiverPermit:
        """Asks whether a notification may be sent to a recipient's own URL now.

        After a pause, one send at a time is let through as a trial. The trial ends with
        ``report_receiver_command`` or ``leave_receiver``, or after ``lease`` seconds.
        ``has_responded`` says that the URL answered its last send, in which case a pause of its
        whole server does not apply to it.

        In the result, ``wait`` is the rest of a pause, ``suppressed`` says that the key ``unless``
        exists, and ``silent`` that the URL's last send got no response. ``known`` says that Redis
        has an entry for the URL or its server, so that even a success must be reported.
        """
        keys = self._receiver_keys(url) + ([] if unless is None else [unless])
        values = (_micros(lease), _micros(_TRIAL_WAIT), _micros(_LONGEST_PAUSE), int(has_responded))
        result, wait, *flags = self._run(scripts.ENTER_RECEIVER, keys, *values)
        silent, known, trial = map(bool, flags)
        return ReceiverPermit(
            suppressed=result == "suppressed",
            wait=wait / 1e6,
            silent=silent,
            known=known,
            trial=trial,
        )

    def report_receiver_command(
        self,
        url: str,
        result: Literal["answered", "busy", "silent"],
        retry_after: float | None = None,
        on_pause: Callable[[float], object] = lambda seconds: None,
        *,
        server_responds: bool = False,
    ) -> Command[None]:
        """Returns the command that reports the result of a send to a recipient's own URL.

        A URL that is ``busy`` (HTTP 429, or 503 with a time) pauses for ``retry_after`` seconds: 1
        by default, 300 at most. A send is ``silent`` if it gets no response. After 3 silent sends
        in a row the URL is paused for 5 s, and after each failed trial for twice as long, 300 s at
        most.

        The URL's whole server is paused in the same way when 10 of its URLs were silent and none
        answered in between. Silence does not count against the server if ``server_responds`` says
        that it answers other sends. If a pause begins, ``on_pause`` is called with its length.
        """
        busy = min(retry_after, _LONGEST_PAUSE) if retry_after and retry_after > 0 else 1.0
        pauses = _micros(busy), _micros(_FIRST_SILENCE), _micros(_LONGEST_PAUSE)

        def parse(reply: Sequence[int]) -> None:
            if any(reply):
                on_pause(max(reply) / 1e6)

        arguments = (
            self._now(),
            result,
            *pauses,
            _SILENT_URL,
            _SILENT_SERVER,
            int(server_responds),
        )
        return scripts.REPORT_RECEIVER.command(
            self._receiver_keys(url), arguments, parse, optional=True
        )

    def leave_receiver(self, url: str) -> None:
        """Gives back a trial that was not used, so that another notification can have it."""
        self._run(scripts.LEAVE_RECEIVER, self._receiver_keys(url))

    def receiver_pauses(self, urls: Sequence[str]) -> list[float]:
        """Returns the seconds for which each URL is still paused; 0 if it is not paused."""
        keys = [key for url in urls for key in self._receiver_keys(url)]
        waits = self._run(scripts.RECEIVER_PAUSES, keys) if keys else []
        return [max(pair) / 1e6 for pair in zip(waits[::2], waits[1::2], strict=True)]

    def report(
        self,
        channel: str,
        samples: Mapping[str, Sample],
        settings: Mapping[str, BreakerSettings],
    ) -> dict[str, ProviderState]:
        """Adds a process's recent results, and returns the states of all providers in ``settings``.

        The results drive each provider's circuit breaker. A closed breaker opens when too many of
        the sends within its ``window`` have failed. After ``open_for`` seconds it is half open, and
        lets one send through as a trial. A successful trial closes the breaker, and a failed trial
        opens it again for twice as long. The doubling is forgotten once the breaker has been closed
        for a whole window.

        If the provider refuses the site's vendor account in the trial, the breaker opens again
        without doubling the time. If the breaker is open only for such refusals, or for errors that
        messages may have caused, the success of an urgent send closes it too.
        """
        return self.report_channels({channel: (samples, settings)})[channel]

    def report_channels(self, reports: Mapping[str, Report]) -> dict[str, dict[str, ProviderState]]:
        """Like ``report``, for several channels in one command."""
        values: list[Any] = []
        for sample, breaker in (
            (samples.get(name) or Sample(), breaker)
            for samples, settings in reports.values()
            for name, breaker in settings.items()
        ):
            # The script reads these by position: a provider's results (see ``Sample``), and the
            # settings of its breaker.
            values += [sample.ok, sample.failed, sample.late_ok, sample.late_failed]
            values += [_micros(sample.seconds), sample.trial or "", int(breaker.enabled)]
            values += [_micros(breaker.window), breaker.minimum, breaker.error_rate]
            values += [_micros(breaker.open_for), _micros(breaker.longest)]
            values += [sample.refused, sample.bypass or "", *sample.results.encode()]
        names = {channel: settings for channel, (_, settings) in reports.items()}
        return self._states_of(scripts.REPORT, names, values)

    def states(self, channel: str, names: Iterable[str]) -> dict[str, ProviderState]:
        """Returns the states of these providers by name, and changes nothing."""
        return self._states_of(scripts.STATES, {channel: list(names)}, [])[channel]

    def add_results(self, provider_ref: ProviderRef, results: Results) -> None:
        """Adds results to the provider's streaks, for a process that does not call ``report``."""
        self._run(scripts.ADD_RESULTS, self._keys(provider_ref, "streaks"), *results.encode())

    def successes(self, provider_ref: ProviderRef) -> dict[str, Success]:
        """Returns the provider's latest successes, by the keys from ``streak_lines.keys_of``."""
        command = Command[str | None](
            "HGET", *self._keys(provider_ref, "streaks"), "successes", read_only=True
        )
        self._redis.execute(command)
        return read_successes(command.reply or "")

    def forgive(self, provider_ref: ProviderRef, *, receipts: bool) -> None:
        """Closes the provider's breaker, and ends its streaks of failed attempts.

        With ``receipts``, its streaks of messages that were reported as undelivered end too.
        """
        self._run(scripts.FORGIVE, self._keys(provider_ref, "breaker", "streaks"), int(receipts))

    def take_probe(self, provider_ref: ProviderRef, scope: str, every: float) -> bool:
        """Returns whether the caller may test a failing provider with a real message.

        For each provider and ``scope``, only one caller in ``every`` seconds gets True.
        """
        keys = self._keys(provider_ref, f"probe:{_hash(scope)}")
        return bool(self._run(scripts.TAKE_PROBE, keys, _micros(every)))

    def instant(self) -> int:
        """Returns the current time in microseconds, to date results. Successive calls differ."""
        now = _micros(self._server_clock() if self._server_clock else site_now().timestamp())
        is_repeated = 0 <= self._last_instant - now < _SAME_INSTANT
        self._last_instant = self._last_instant + 1 if is_repeated else now
        return self._last_instant

    def take_trial_permit(self, provider_ref: ProviderRef, owner: str, seconds: float) -> bool:
        """Returns whether ``owner`` may send one notification through a half-open breaker.

        No other owner may until the outcome of the trial is reported, or ``seconds`` have passed.
        """
        keys = self._keys(provider_ref, "breaker")
        return bool(self._run(scripts.TAKE_TRIAL_PERMIT, keys, owner, _micros(seconds)))

    def return_trial_permit(self, provider_ref: ProviderRef, owner: str) -> None:
        """Gives back a permit that ``owner`` has not used, so that another worker can have it."""
        self._run(scripts.RETURN_TRIAL_PERMIT, self._keys(provider_ref, "breaker"), owner)

    def set_mode(
        self,
        provider_ref: ProviderRef,
        mode: Mode,
        *,
        by: str,
        until_seconds: float | None = None,
    ) -> None:
        """Enables, drains or disables a provider, for ``until_seconds`` or until the next change.

        ``by`` is a comment for people: who did it, and why. Enabling also closes the breaker and
        ends the streaks. Raises ``InvalidInput``.
        """
        if mode not in get_args(Mode):
            raise InvalidInput(f"mode: must be one of {', '.join(get_args(Mode))}")
        if not by.isprintable() or len(by) > 64:
            raise InvalidInput("by: must be printable, and at most 64 characters")
        if until_seconds is not None and until_seconds <= 0:
            raise InvalidInput("until: must be in the future")
        until = "" if until_seconds is None else _micros(until_seconds)
        # The script also adds the change to the change log, under the name ``subject``. That log is
        # copied to SQL, so that the mode can be restored if Redis loses it.
        subject = f"{self._prefix}:{PROVIDER_MODES}{provider_ref.channel}:{provider_ref.provider}"
        keys = *self._keys(provider_ref, "mode"), subject, log_key(self._prefix)
        self._run(scripts.SET_MODE, keys, mode, by, until)
        if mode == "enabled":
            self.forgive(provider_ref, receipts=True)

    def close(self) -> None:
        self._redis.close()

    def _run(self, script: Script, keys: Sequence[str], *arguments: Any) -> Any:
        """Runs a script and returns its reply."""
        return self._redis.run(script, keys, (self._now(), *arguments))

    def _now(self) -> int | str:
        """The first argument of each script, in microseconds; empty for the server's clock."""
        return "" if self._server_clock is None else _micros(self._server_clock())

    def _keys(self, provider_ref: ProviderRef, *names: str) -> tuple[str, ...]:
        return _provider_keys(self._prefix, provider_ref.channel, provider_ref.provider, names)

    def _quotas(
        self, provider_ref: ProviderRef, limits: LimitSettings, *, urgent: bool = True
    ) -> tuple[list[str], str]:
        """Returns the keys of the quotas, and the argument that describes them to a script.

        The keys leave out the amount, so that changing it keeps the count.
        """
        keys, described = list[str](), []
        for quota in limits.quota:
            name = f"quota:{limits.unit}:{quota.seconds}"
            keys += self._keys(provider_ref, name, f"{name}:buckets")
            described.append(f"{quota.seconds}:{limits.allowed_by(quota, urgent=urgent)}")
        return keys, " ".join(described)

    def _window_key(self, window: CapWindow) -> str:
        """Returns a cap's key. It leaves out the amount, so that changing that keeps the count."""
        # The key of an SMS cap has no channel, because releases up to 0.7 stored it that way.
        channel = {window.channel} - {"sms"}
        name = _hash(window.group, str(window.per), *sorted(window.priorities), *channel)
        return f"{self._prefix}:cap:{name}"

    def _receiver_keys(self, url: str) -> list[str]:
        """Returns the keys of the URL's server and of the URL itself."""
        return [f"{self._prefix}:r:{_hash(name)}" for name in (server_of(url), url)]

    def _states_of(
        self, script: Script, providers: Mapping[str, Iterable[str]], values: Sequence[Any]
    ) -> dict[str, dict[str, ProviderState]]:
        """Runs a script that returns a state for each provider. ``providers`` are by channel."""
        keys: list[str] = []
        for channel, names in providers.items():
            for name in names:
                provider_ref = ProviderRef(channel=channel, provider=name)
                keys += self._keys(
                    provider_ref, "breaker", "pace", "normal", "urgent", "mode", "streaks"
                )
        states = map(read_state, self._run(script, keys, *values))
        return {
            channel: {name: next(states) for name in names} for channel, names in providers.items()
        }


def server_of(url: str) -> str:
    """Returns the scheme, host and port of a URL in its canonical form, without any login."""
    scheme, _, rest = url.partition("://")
    return f"{scheme}://{rest.partition('/')[0].rpartition('@')[2]}"


def _hash(*parts: str) -> str:
    """Hashes parts of a key, so that no recipient appears where keys are shown or logged."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:32]


@lru_cache(maxsize=64)
def _day_starts(zone: ZoneInfo, today: date) -> tuple[int, ...]:
    """Returns when today and the next two days begin, in microseconds.

    ``today`` may be wrong by a day: the script picks the next start by the Redis server's clock.
    Where clocks skip midnight, the day begins at the change; where midnight comes twice, at the
    first (PEP 495, fold=0).
    """
    midnight = datetime(today.year, today.month, today.day, tzinfo=zone)
    return tuple(_micros((midnight + timedelta(days=n)).timestamp()) for n in range(3))


@lru_cache(maxsize=1024)
def _provider_keys(
    prefix: str, channel: str, provider: str, names: tuple[str, ...]
) -> tuple[str, ...]:
    return tuple(f"{prefix}:a:{channel}:{provider}:{name}" for name in names)


def _micros(seconds: float) -> int:
    """Converts to whole microseconds, rounding up."""
    return -int(-seconds * 1e6 // 1)
