"""The limits over a Redis connection."""

import hashlib
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Literal, get_args

from notify.config.limits import BreakerSettings, LimitSettings, ThrottleSettings
from notify.errors import InvalidInput
from notify.ledger.connection import Command, Script, SharedRedis
from notify.limits import breaking, pacing, receivers, throttling
from notify.limits.days import day_starts
from notify.limits.values import (
    Account,
    Denied,
    Granted,
    Mode,
    Permission,
    Sample,
    State,
    micros,
    read_state,
)

LONGEST_HOLD = 300.0
_SHORTEST_HOLD = 0.05
# Of a receiver that gives no answer; doubled after each trial that fails.
_FIRST_SILENCE = 5.0
_SILENT_URL = 3
_SILENT_SERVER = 10
# For the outcome of somebody else's trial.
_TRIAL_WAIT = 1.0
_NOTHING = Sample()


class Limits:
    """What may be sent now, and through whom, for all processes that share the Redis server.

    Thread-safe. Every method is one atomic step, by the Redis server's clock, and raises
    ``LedgerUnavailable``. Times are seconds.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str = "notify",
        clock: Callable[[], float] | None = None,
        chance: Callable[[], float] = random.random,
    ) -> None:
        """``clock`` (epoch seconds) takes the place of the Redis server's: for tests of midnights
        and of long times. ``chance`` is within 0 and 1."""
        self._prefix = prefix
        self._redis = redis
        self._clock = clock or time.time
        self._server_clock = clock
        self._chance = chance

    def reserve(
        self,
        account: Account,
        limits: LimitSettings,
        *,
        cost: float,
        priority: str,
        lease: float,
        unless: str | None = None,
    ) -> Granted | Denied:
        """Takes a turn to send, from all limits or from none.

        Slots are given out a little ahead, so that threads that wake up late do not lower
        the rate: 0.25 s for normal notifications and 5 s for urgent ones, which therefore
        wait for what normal ones took within that quarter second (and for the message that
        took the last of it, where one costs more). What is ``bulk`` gets nothing while another
        waits to ask again. ``cost`` is in units of the rate and of
        the daily cap. The token in flight ends by itself ``lease`` seconds after the slot.
        Where there is a key ``unless`` in Redis, nothing is given out.
        """
        token = f"{random.getrandbits(96):024x}"
        keys = self._keys(account, "pace", "normal", "urgent")
        if unless is not None:
            keys.append(unless)
        values = (token, priority, cost, micros(lease), *self._bounds(limits))
        answer = self._run(pacing.RESERVE, keys, *values)
        what, wait = answer[0], answer[1] / 1e6
        if what == "concurrency":
            return Denied(why=what, wait=0.05 + 0.2 * self._chance())
        if what != "granted":
            return Denied(why=what, wait=max(wait, 0.001))
        day, before, after = answer[2:]
        return Granted(
            wait=wait,
            token=token,
            urgent=priority == "urgent",
            cost=cost,
            day=day,
            before=before,
            after=after,
        )

    def release(
        self, account: Account, granted: Granted, limits: LimitSettings, *, unused: bool
    ) -> None:
        """The send is over, or (``unused``) was not needed; to be called once.

        What was not used is given back: the daily count, and the slot if it is still the
        last that was given out.
        """
        self._redis.execute(*self.release_commands(account, granted, limits, unused=unused))

    def release_commands(
        self,
        account: Account,
        granted: Granted,
        limits: LimitSettings,
        *,
        unused: bool,
        optional: bool = False,
    ) -> list[Command[Any]]:
        """What ``release`` does, if anything, for the pipeline of another step."""
        taken = granted.day or granted.after
        if limits.concurrency is None and not (unused and taken):
            return []
        priority = "urgent" if granted.urgent else "normal"
        count = "du" if granted.urgent else "dn"
        taken_then = granted.day, granted.before, granted.after
        values = (self._now(), granted.token, int(unused), granted.cost, count, *taken_then)
        keys = self._keys(account, "pace", priority)
        return [pacing.RELEASE.command(keys, values, optional=optional)]

    def slow_down(
        self, account: Account, limits: LimitSettings, *, retry_after: float | None
    ) -> None:
        """The provider said that it gets too much (HTTP 429, SMTP 421).

        Nothing is granted for ``retry_after`` seconds, 300 at most. Then the rate is half of what
        it was, is back after 2 s, and free of the slow-down after 8. Where it is refused on the
        way, it is halved again and comes back half as fast, down to a minute; so it stays near
        what the provider takes, with a refusal now and then (TCP does the same, RFC 9438).

        Without ``retry_after`` it is 1 s; twice as long, up to 10 s, each time that nothing has
        been taken since the last refusal. That alone does not lower the rate. Where none is
        configured, it is the measured one, at least 20/s, in sends.
        """
        hold: int | str = ""
        if retry_after and retry_after > 0:
            hold = micros(max(_SHORTEST_HOLD, min(retry_after, LONGEST_HOLD)))
        rate = "" if limits.rate is None else limits.rate
        keys = self._keys(account, "pace", "breaker")
        self._run(pacing.SLOW_DOWN, keys, hold, rate)

    def throttle(
        self,
        channel: str,
        recipient: str,
        digest: str,
        id: str,
        settings: ThrottleSettings,
        *,
        unless: str | None = None,
    ) -> float:
        """Counts a notification for its recipient: 0.0, or the seconds until there is room.

        Where any window is full nothing is counted, and what is counted is not counted
        again: a retry and a duplicate have the ``id`` of the first. Nor is it where there is
        a key ``unless`` in Redis.
        """
        keys: list[str] = []
        values: list[Any] = [id]
        windows = {(): settings.per_recipient, (digest,): settings.same_content}
        for content, wanted in windows.items():
            if wanted:
                keys.append(f"{self._prefix}:t:{_hash(channel, recipient, *content)}")
                values.append(len(wanted))
                values += [n for w in wanted for n in (w.messages, micros(w.per))]
        if not keys:
            return 0.0
        if unless is not None:
            keys.append(unless)
        return float(self._run(throttling.THROTTLE, keys, *values)) / 1e6

    def enter_receiver(self, url: str, *, lease: float, unless: str | None = None) -> Permission:
        """Whether a URL that is its recipient's own server may be sent to.

        After a hold one send at a time is let through on trial, for at most ``lease`` seconds,
        until ``report_receiver_command`` or ``leave_receiver`` says what came of it. Where there is
        a key ``unless`` in Redis, it is barred.
        """
        keys = self._receiver_keys(url) + ([] if unless is None else [unless])
        values = (micros(lease), micros(_TRIAL_WAIT), micros(LONGEST_HOLD))
        what, wait, *flags = self._run(receivers.ENTER, keys, *values)
        silent, known, trial = map(bool, flags)
        return Permission(
            barred=what == "barred", wait=wait / 1e6, silent=silent, known=known, trial=trial
        )

    def report_receiver_command(
        self,
        url: str,
        what: Literal["answered", "busy", "silent"],
        retry_after: float | None = None,
        on_hold: Callable[[float], object] = lambda seconds: None,
    ) -> Command[None]:
        """Tells what came of a send to such a URL, in the pipeline of another step.

        A URL that is ``busy`` (HTTP 429, or 503 with a time) is held for ``retry_after`` seconds,
        1 if not told, 300 at most. After 3 sends in a row without an answer it is held for 5 s, and
        after each trial that fails for twice as long, 300 s at most; so is its whole server when 10
        of its URLs were silent and none answered in between. ``on_hold`` is called with the seconds
        for which it is held from now on, if it is.
        """
        busy = min(retry_after, LONGEST_HOLD) if retry_after and retry_after > 0 else 1.0
        holds = micros(busy), micros(_FIRST_SILENCE), micros(LONGEST_HOLD)

        def parse(answer: Sequence[int]) -> None:
            if any(answer):
                on_hold(max(answer) / 1e6)

        arguments = (self._now(), what, *holds, _SILENT_URL, _SILENT_SERVER)
        return receivers.REPORT.command(self._receiver_keys(url), arguments, parse, optional=True)

    def leave_receiver(self, url: str) -> None:
        """Nothing was sent on trial: somebody else may."""
        self._run(receivers.LEAVE, self._receiver_keys(url))

    def held_receivers(self, urls: Sequence[str]) -> list[float]:
        """For each URL how many seconds nothing is sent to it; 0 where it is not held."""
        keys = [key for url in urls for key in self._receiver_keys(url)]
        waits = self._run(receivers.HELD, keys) if keys else []
        return [max(pair) / 1e6 for pair in zip(waits[::2], waits[1::2], strict=True)]

    def report(
        self,
        channel: str,
        samples: Mapping[str, Sample],
        settings: Mapping[str, BreakerSettings],
    ) -> dict[str, State]:
        """Adds what a process has seen; the states of all providers in ``settings``.

        A closed breaker opens by its settings. When its time is over it is half open, and
        only the outcome of a probe (``try_probe``) closes it, or opens it again for twice
        as long. Once it has been closed for a window, the next time is the first again.
        """
        values: list[Any] = []
        for name, breaker in settings.items():
            values += _sample(samples.get(name, _NOTHING)) + _rules(breaker)
        return self._states_of(breaking.REPORT, channel, settings, values)

    def states(self, channel: str, names: Iterable[str]) -> dict[str, State]:
        """The states of these providers, changing nothing."""
        return self._states_of(breaking.STATES, channel, list(names), [])

    def try_probe(self, account: Account, owner: str, seconds: float) -> bool:
        """Whether ``owner`` may send one notification through a half-open breaker.

        Nobody else may for so many seconds, or until the probe's outcome is reported.
        """
        keys = self._keys(account, "breaker")
        return bool(self._run(breaking.PROBE, keys, owner, micros(seconds)))

    def set_mode(
        self, account: Account, mode: Mode, *, by: str, until_seconds: float | None = None
    ) -> None:
        """Writes the operator's choice down: until it is changed, or for so many seconds.

        ``by`` is who and why, to be shown. Raises ``InvalidInput``.
        """
        if mode not in get_args(Mode):
            raise InvalidInput(f"mode: must be one of {', '.join(get_args(Mode))}")
        if not by.isprintable() or len(by) > 64:
            raise InvalidInput("by: must be printable, and at most 64 characters")
        if until_seconds is not None and until_seconds <= 0:
            raise InvalidInput("until: must be in the future")
        until = "" if until_seconds is None else micros(until_seconds)
        self._run(breaking.SET_MODE, self._keys(account, "mode"), mode, by, until)

    def close(self) -> None:
        self._redis.close()

    def _run(self, script: Script, keys: Sequence[str], *arguments: Any) -> Any:
        """What a script answers."""
        return self._redis.run(script, keys, (self._now(), *arguments))

    def _now(self) -> int | str:
        """The first argument of each script, in microseconds; empty for the server's clock."""
        return "" if self._server_clock is None else micros(self._server_clock())

    def _keys(self, account: Account, *names: str) -> list[str]:
        own = f"{self._prefix}:a:{account.channel}:{account.provider}"
        return [f"{own}:{name}" for name in names]

    def _receiver_keys(self, url: str) -> list[str]:
        """Of its server (scheme, host and port) and its own."""
        server = "/".join(url.split("/", 3)[:3])
        return [f"{self._prefix}:r:{_hash(name)}" for name in (server, url)]

    def _states_of(
        self, script: Script, channel: str, names: Iterable[str], values: Sequence[Any]
    ) -> dict[str, State]:
        keys = []
        for name in names:
            account = Account(channel=channel, provider=name)
            keys += self._keys(account, "breaker", "pace", "normal", "urgent", "mode")
        states = map(read_state, self._run(script, keys, *values))
        return dict(zip(names, states, strict=True))

    def _bounds(self, limits: LimitSettings) -> list[Any]:
        """The limits as the script wants them: empty where there is none."""
        bounds: list[Any] = ["" if limits.rate is None else limits.rate, limits.burst]
        for most in (limits.concurrency, limits.daily):
            bounds += ("", "") if most is None else (most, limits.for_normal(most))
        if limits.daily is not None:
            bounds += day_starts(limits.daily_zone, self._clock())
        return bounds


def _hash(*parts: str) -> str:
    """A recipient has no place in a key, which is shown, logged and dumped."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:32]


def _sample(sample: Sample) -> list[Any]:
    counts = [sample.ok, sample.failed, sample.late_ok, sample.late_failed]
    return [*counts, micros(sample.seconds), sample.probed or ""]


def _rules(breaker: BreakerSettings) -> list[Any]:
    times = [micros(breaker.open_for), micros(breaker.longest)]
    rules = [micros(breaker.window), breaker.minimum, breaker.error_rate]
    return [int(breaker.enabled), *rules, *times]
