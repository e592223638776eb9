"""What the manual says becomes of each occurrence. It uses dateutil, and nothing of Notify.

An occurrence is a local time without a zone. The model is told when the beats could run.
"""

from copy import deepcopy
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta
from functools import cache, cached_property

from dateutil import rrule, tz

FIRST_ZONE, LAST_ZONE = "Etc/GMT-14", "Etc/GMT+12"
QUIET = "22:00-07:00"
SECOND = timedelta(seconds=1)


@cache
def instant(local, zone):
    """A skipped time comes right after the gap, and a repeated one counts the first time."""
    return tz.resolve_imaginary(local.replace(tzinfo=tz.gettz(zone))).astimezone(UTC)


def is_quiet(local):
    return not 7 <= local.hour < 22


@dataclass(frozen=True)
class Rules:
    hours: tuple[int, ...]
    start: date
    end: date
    exclude: tuple[date, ...]
    quiet: bool
    policy: str
    grace: timedelta

    @cached_property
    def occurrences(self):
        until = datetime.combine(self.end, time.max)
        daily = rrule.rrule(rrule.DAILY, self.start, until=until, byhour=self.hours)
        return [each for each in daily if each.date() not in self.exclude]


class ScheduleModel:
    """A schedule for one recipient.

    ``sent`` has the time of each expected arrival, by planned instant and recipient. ``failed`` has
    the instants that must be reported, and ``skipped`` the rule for each of the others.
    """

    def __init__(self, rules, zone, recipient, now):
        self.rules, self.zone, self.recipient, self.is_paused = rules, zone, recipient, False
        self.sent, self.failed, self.missed_people, self.skipped = {}, set(), set(), []
        self._since, self._ended, self._tried = now, set(), set()
        self.code, self.codes, self.replayed = "1", {}, set()
        """The schedule's variable, its value in each occurrence, and the replayed occurrences."""
        self.is_deleted = False
        self._kept = {}
        """The occurrences that were pending at an edit, and until when they had waited."""
        self._last, self._moved = None, {}
        """The latest occurrence if it was not sent, and what has taken the place of such ones."""

    def edit(self, now, zone=None, **changes):
        self._give_up(now)
        pending = {each: min(now, self._due(each)) for each in self._pending(now)}
        was_daily = len(self.rules.hours) == 1
        self.rules, self.zone = replace(self.rules, **changes), zone or self.zone
        planned = [each for each in self.rules.occurrences if self._instant(each) <= now]
        self._kept, self._since = {e: pending[e] for e in planned if e in pending}, now
        self._note_move(now, was_daily)

    def _note_move(self, now, was_daily=True):
        """A daily occurrence that has failed gives way to a later one on its date."""
        self._moved = {old: new for old, new in self._moved.items() if new in self._ended}
        if self._last and was_daily and len(self.rules.hours) == 1:
            local, planned = self._last
            following = min(self._pending(now + timedelta(days=2)), default=None)
            if following and following.date() == local.date() and planned not in self.replayed:
                self._moved[planned] = following

    def pause(self, now):
        self._give_up(now)
        self.skipped += ["paused"] * len(self._pending(now))
        self.is_paused, self._kept, self._tried = True, {}, set()
        self._note_move(now)

    def resume(self, now):
        self.is_paused, self._since = False, now
        self._note_move(now)

    def delete(self, now):
        self.pause(now)
        self.is_deleted = True

    def replay(self, now, reported, has_template):
        """Replays all dead letters, whose planned instants and recipients are ``reported``."""
        for planned, recipient in reported:
            day = planned.astimezone(tz.gettz(self.zone)).date()
            is_wanted = not self.is_paused and day not in self.rules.exclude
            is_wanted &= planned not in self._moved
            if is_wanted and has_template and recipient == self.recipient:
                if planned not in self.replayed:
                    self.sent[planned, recipient], self.codes[planned] = now, self.code
                self.replayed.add(planned)

    def readdress(self, now, recipient):
        self.pause(now)
        self._last = None
        self.resume(now)
        self.recipient = recipient

    def tick(self, now, has_template):
        """Decides the pending occurrences, from the newest to the oldest."""
        rules, due = self.rules, [each for each in self._pending(now) if self._due(each) <= now]
        must_wait = rules.quiet and is_quiet(now.astimezone(tz.gettz(self.zone)))
        newer, had_error = [], {*filter(self._had_error, due)}
        for local in reversed(due):
            is_replaced = rules.policy != "run-all" and bool(newer)
            is_late = now - self._due(local) > rules.grace
            if is_replaced and self._due(local) in newer and local not in had_error:
                self._skip(local, "same quiet hours")
            elif (is_late and rules.policy != "skip") or (
                (is_late or is_replaced) and local in had_error
            ):
                self.failed.add(self._end(local))
            elif is_late or is_replaced:
                self._skip(local, "misfire")
            elif not must_wait and has_template:
                planned = self._end(local)
                self.sent[planned, self.recipient], self.codes[planned] = now, self.code
            elif not must_wait:
                self._tried.add(self._instant(local))
            newer.append(self._due(local))
        if ended := [each for each in due if each in self._ended]:
            planned = self._instant(ended[-1])
            self._last = None if planned in self.codes else (ended[-1], planned)

    def has_unseen_failure(self, now):
        trial = deepcopy(self)
        trial.tick(now, has_template=False)
        return trial.failed != self.failed

    def _give_up(self, now):
        """What has failed before an edit or a pause is reported, even if no beat has seen that."""
        if self.has_unseen_failure(now):
            tried = {*self._tried}
            self.tick(now, has_template=False)
            self._tried = tried

    def _pending(self, now):
        """Planning goes on after the last edit, and after the last occurrence by either clock."""
        planned = [] if self.is_paused else self.rules.occurrences
        last = max((each for each in self._ended if each.hour in self.rules.hours), default=None)
        return [
            each
            for each in planned
            if each not in self._ended and self._instant(each) <= now
            if each in self._kept or (self._instant(each) > self._since and each >= (last or each))
        ]

    def _had_error(self, local):
        """An error covers what was due by then, also if only a later change of zone made it so."""
        return any(self._instant(local) <= each for each in self._tried)

    def _instant(self, local):
        return instant(local, self.zone)

    def _due(self, local):
        due = self._instant(local)
        if self.rules.quiet and is_quiet(local):
            due = self._instant((local + timedelta(hours=2)).replace(hour=7))
        return max(due, self._kept.get(local, due))

    def _end(self, local):
        self._ended.add(local)
        self._since = max(self._since, self._instant(local))
        return self._instant(local)

    def _skip(self, local, rule):
        self._end(local)
        self.skipped.append(rule)


def _rules_out(rules, local):
    return local.date() in rules.exclude or local.date() > rules.end


class TopicModel(ScheduleModel):
    """A schedule for subscribers in their own zones. Its grace is shorter than its intervals."""

    def __init__(self, rules, subscribers, now):
        super().__init__(rules, FIRST_ZONE, None, now)
        self._subscribers, self._begun = subscribers, {}
        """The occurrences that are published, and whether their rules had one a day."""
        self._stopped, self._replacements = {}, {}
        """When occurrences were cancelled, and when their pending replacements were planned."""

    def edit(self, now, zone=None, **changes):
        old = self.rules
        super().edit(now, zone, **changes)
        for local in self._begun:
            if _rules_out(self.rules, local) and not _rules_out(old, local):
                self._cancel(now, "ruled out", self._instant(local))
                self._stop(now, local)
        self._replace(now, old)

    def pause(self, now):
        super().pause(now)
        self._cancel(now, "paused")
        self._replacements = {}
        for local in self._begun:
            self._stop(now, local)

    def resume(self, now):
        super().resume(now)
        self._replace(now, self.rules)

    def _stop(self, now, local):
        if now < instant(local, LAST_ZONE):
            self._stopped.setdefault(local, now)

    def _replace(self, now, old):
        """A stopped occurrence returns at a daily schedule's new time, or if that is undone."""
        for local in () if self.is_paused else self._stopped:
            own = [each for each in self.rules.occurrences if each.date() == local.date()]
            is_daily = self._begun[local] and len(self.rules.hours) == 1
            if local + SECOND in self._begun or (is_daily and self._is_taken(local.date())):
                continue
            if is_daily and own and own[0] not in self._begun:
                if self._instant(own[0]) <= now < instant(own[0], LAST_ZONE):
                    self._replacements[own[0]] = now
            elif _rules_out(old, local) and now < instant(local + SECOND, LAST_ZONE):
                self._replacements[local + SECOND] = now
        self._replacements = {
            local: now
            for local in self._replacements
            if local.replace(second=0) in self.rules.occurrences
        }

    def _is_taken(self, day):
        return any(each.date() == day for each in self._begun.keys() - self._stopped.keys())

    def _is_excused(self, local, zone):
        """Whether somebody's time came before the edit, or they have had what this replaces."""
        is_daily = len(self.rules.hours) == 1
        limits = [
            (old, at)
            for old, at in self._stopped.items()
            if old + SECOND == local
            or (is_daily and self._begun[old] and old.date() == local.date())
        ]
        if limits and (local in self._replacements or local in self._kept):
            limits.append((local, self._replacements.get(local, self._since)))
        return any(instant(each, zone) < at for each, at in limits)

    def _cancel(self, now, rule, planned=None):
        for key in [key for key, at in self.sent.items() if at > now and planned in (None, key[0])]:
            del self.sent[key]
            self.skipped.append(rule)

    def _pending(self, now):
        """One occurrence a day stays one, although its time has changed."""
        pending = super()._pending(now)
        last = max(self._begun.keys() - self._stopped.keys(), default=None)
        if last and self._begun[last] and len(self.rules.hours) == 1:
            pending = [each for each in pending if each.date() > last.date()]
        return sorted({*pending, *(self._replacements.keys() - self._ended)})

    def tick(self, now, has_template):
        had_error = {*filter(self._had_error, self._pending(now))}
        for local in self._pending(now):
            if now - instant(local, LAST_ZONE) <= self.rules.grace:
                self._publish(local, now) if has_template else self._tried.add(self._instant(local))
            elif self.rules.policy == "skip" and local not in had_error:
                self._skip(local, "misfire")
            else:
                self.failed.add(self._end(local))

    def _publish(self, local, now):
        excused = {to for to, zone in self._subscribers.items() if self._is_excused(local, zone)}
        planned = self._end(local)
        self._begun[local], self.codes[planned] = len(self.rules.hours) == 1, self.code
        for recipient, zone in self._subscribers.items():
            if recipient in excused:
                self.skipped.append("replacement")
            elif now - (own := instant(local, zone)) > self.rules.grace:
                self.missed_people.add((planned, recipient))
            else:
                self.sent[planned, recipient] = max(now, own)
