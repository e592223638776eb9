"""Sends dead letters again: each once, under a new generation of its id.

    with Stores(settings) as stores:
        replays = replays_on(stores)  # from schedules.failed.replaying
        request = ReplayRequest(wanted=Filter(reason="retries_exhausted"), actor="ann", rate=50)
        plan = replays.plan(request)  # counts; changes nothing
        progress = replays.run(request)  # begins a replay and runs it to its end

A replay is a batch whose rows are letters. Each letter goes through four steps, and a replay that
is killed between any two of them can resume:

1. The replay *takes* the letter in the archive, as a generation that nobody else can take.
2. The ledger opens that generation. Doing so twice changes nothing.
3. RabbitMQ confirms the message. Workers recognise a second one of the same generation.
4. The replay stores the result in the archive.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from itertools import islice
from secrets import token_hex
from typing import Any, Final, Self

from notify.batches.batch import PAUSED, Batch, Row, RowResult, check_name, labelled
from notify.batches.cancelled_letters import letter_cancellations
from notify.batches.engine import TEMPORARY, Options, run
from notify.batches.occurrences import OccurrenceSource
from notify.batches.preview import ChannelLoad, DuplicateDetector, estimate
from notify.batches.replay_pace import URGENT_WINDOW, UrgentPace
from notify.batches.replay_rules import (
    OWN,
    LeftOutReason,
    LetterFacts,
    LetterVerdict,
    ReplayRequest,
    decide_replay,
    decide_taken,
    ledger_would_remember,
    read_letter,
)
from notify.batches.replay_window import ReplayWindow
from notify.batches.store import FAILED, SENT, BatchStore, ReplayLetter, TakeResult
from notify.config import Settings
from notify.core.deadletter import DeadLetter
from notify.core.lifecycle.guard_retention import is_later_use
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.delivery.forecast import Forecast, forecasts
from notify.errors import UsageError
from notify.stores import Stores
from notify.stores.archive import ArchivedLetter, DeadLetterFilter, DeadLetterStore, RecordStore
from notify.stores.archive.ids import latest_states
from notify.stores.broker import Outgoing, Publisher
from notify.stores.broker.topology import encode_for_queue, work_queue
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.ledger import REPLAY, Cancellation, Ledger, NewGeneration
from notify.stores.limits import Limits

_PAGE: Final = 500
_NOTHING_TO_SAY: Final = Forecast()
# Why the ledger refused to open a generation, by the state that it found.
_REFUSALS: Final = {
    "sent": LeftOutReason.DELIVERED,
    "conflict": LeftOutReason.CONFLICT,
    "dead": LeftOutReason.SUPERSEDED,
    "unknown": LeftOutReason.SUPERSEDED,
}


@dataclass(kw_only=True, slots=True)
class ReplayPlan:
    """What a replay would do: ``ready`` of ``matching`` letters would be sent."""

    matching: int = 0
    ready: int = 0
    doubtful: int = 0
    """Ready letters that may have arrived already."""
    renewed: int = 0
    """Ready letters that get a new ``expires_at``."""
    rendered: int = 0
    """Ready letters that are rendered from their current schedules."""
    lowered: int = 0
    """Ready letters that were urgent, and would no longer be."""
    obstacles: Counter[str] = field(default_factory=Counter)
    """Ready letters that a worker would stop, by the reason."""
    warnings: Counter[str] = field(default_factory=Counter)
    forecasts: dict[int, Forecast] = field(default_factory=dict)
    """For the ready ones among ``verdicts``, unless there is nothing to say."""
    reasons: Counter[str] = field(default_factory=Counter)
    channels: Counter[str] = field(default_factory=Counter)
    left_out: Counter[LeftOutReason] = field(default_factory=Counter)
    others: Counter[str] = field(default_factory=Counter)
    """Letters that also wait in other replays, by replay."""
    loads: dict[str, ChannelLoad] = field(default_factory=dict)
    verdicts: dict[int, tuple[str, LeftOutReason | None, str]] = field(default_factory=dict)
    """For letters selected by number or listed: the id, why it is left out, and the explanation."""
    edits: Mapping[str, Any] = field(default_factory=dict)
    seconds: float | None = None
    """The estimated duration at the rate and the configured limits; None if there are none."""

    def add(
        self,
        verdict: LetterVerdict,
        seen: DuplicateDetector,
        settings: Settings,
        *,
        named: bool,
        forecast: Forecast = _NOTHING_TO_SAY,
    ) -> None:
        letter, left_out, note = verdict.facts.row.letter, verdict.left_out, verdict.note
        if left_out is None and seen.is_duplicate(f"id {letter.id}"):
            left_out, note = LeftOutReason.SAME_ID, LeftOutReason.SAME_ID.explanation
        self.matching += 1
        if named:
            self.verdicts[verdict.facts.row.seq] = (letter.id or "", left_out, note)
        if left_out is not None:
            self.left_out[left_out] += 1
            return
        self.ready += 1
        self.lowered += verdict.facts.is_lowered
        self.obstacles.update([forecast.reason] if forecast.reason else [])
        self.warnings.update(forecast.warnings)
        if named and forecast != _NOTHING_TO_SAY:
            self.forecasts[verdict.facts.row.seq] = forecast
        self.reasons[letter.reason] += 1
        self.channels[letter.channel or ""] += 1
        self.doubtful += verdict.facts.doubtful or verdict.facts.forgotten
        expires_at = verdict.notification.expires_at
        current = verdict.facts.occurrence and verdict.facts.occurrence.notification
        self.rendered += bool(current)
        before = (current.to_dict() if current else letter.notification or {}).get("expires_at")
        self.renewed += expires_at is not None and before != expires_at.isoformat()
        self.loads.setdefault(letter.channel or "", ChannelLoad()).add(
            verdict.notification, settings
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayProgress:
    """``results`` counts a replay's letters by result: ``sent``, ``failed``, a ``LeftOutReason``,
    or "" for those that wait. ``others`` counts those that another replay had taken, by its
    name."""

    batch: Batch
    results: Mapping[str, int]
    others: Mapping[str, int]

    @property
    def sent(self) -> int:
        return self.results.get(SENT, 0)

    @property
    def left_out(self) -> dict[str, int]:
        return {name: n for name, n in self.results.items() if name not in (SENT, FAILED, "")}


def new_replay_name() -> str:
    return f"replay-{site_now():%Y%m%d-%H%M%S}-{token_hex(2)}"


@dataclass(frozen=True, kw_only=True)
class Replays:
    """Plans, runs and resumes replays, on connections that it does not own. Thread-safe."""

    settings: Settings
    archive: DeadLetterStore
    records: RecordStore
    batches: BatchStore
    ledger: Ledger
    limits: Limits
    publisher: Publisher
    suppression_list: SuppressionList
    cancellations: Callable[[Sequence[DeadLetter]], list[Cancellation | None]]
    occurrences: OccurrenceSource
    forecasts: Callable[[Sequence[Notification]], list[Forecast]]
    depths: Callable[[Sequence[str]], list[int]]

    @classmethod
    def using(cls, stores: Stores, occurrences: OccurrenceSource) -> Self:
        """Keeps the current settings, so that a reload does not change a running replay."""
        return cls(
            settings=stores.settings,
            archive=stores.dead_letters,
            records=stores.records,
            batches=BatchStore(stores.database),
            ledger=stores.ledger,
            limits=stores.limits,
            publisher=stores.publisher,
            suppression_list=stores.suppressions,
            cancellations=partial(letter_cancellations, stores=stores),
            occurrences=occurrences,
            forecasts=partial(forecasts, stores=stores),
            depths=stores.queue_depths.ready,
        )

    def plan(self, request: ReplayRequest, *, listed: int = 0) -> ReplayPlan:
        """A dry run, in bounded memory, with verdicts for the first ``listed`` letters of a filter.

        Raises ``UsageError`` and ``Unavailable``.
        """
        request.check(self.settings)
        plan = ReplayPlan(edits=request.edits.describe())
        rows = self._selected_letters(request)
        with closing(DuplicateDetector()) as seen:
            while page := list(islice(rows, _PAGE)):
                request.check_count(plan.matching + len(page))
                waiting = self.batches.waiting_in([row.seq for row in page])
                plan.others.update(name for names in waiting.values() for name in names)
                verdicts = self._examine(page, request)
                ready = [each for each in verdicts if each.left_out is None]
                found = self.forecasts([each.notification for each in ready])
                ahead = {each.facts.row.seq: own for each, own in zip(ready, found, strict=True)}
                for verdict in verdicts:
                    named = plan.matching < listed or not isinstance(
                        request.wanted, DeadLetterFilter
                    )
                    forecast = ahead.get(verdict.facts.row.seq, _NOTHING_TO_SAY)
                    plan.add(verdict, seen, self.settings, named=named, forecast=forecast)
        if request.edits.corrections and plan.matching:
            plan.edits = self._describe_edits(request)
        times = [*estimate(plan.loads, self.settings).values()]
        times.append(plan.ready / request.rate if request.rate else None)
        plan.seconds = max((time for time in times if time is not None), default=None)
        return plan

    def run(self, request: ReplayRequest, options: Options | None = None) -> ReplayProgress:
        """Runs a new replay to its end, or resumes an interrupted one of the same request.

        Raises ``NotFound`` if no letter matches, and ``UsageError``. Raises ``Unavailable`` or
        ``PublishError`` after a long outage; ``resume`` then continues.
        """
        name = self.interrupted(request) or self.begin(request)
        return self.resume(name, options)

    def begin(self, request: ReplayRequest) -> str:
        """Stores a replay with its letters, and returns its name. Sends nothing yet."""
        request.check(self.settings)
        name = request.name or new_replay_name()
        check_name(name)
        existing = self.batches.find(name)
        if existing is not None:
            if not request.has_begun(existing):
                message = f"batch {name} exists with another request; use another name"
            elif existing.running:
                message = f"replay {name} is already running {existing.running}"
            elif existing.state == PAUSED:
                message = f"replay {name} is paused: notify batch resume {name}"
            else:
                message = f"replay {name} is {existing.state}; use another name"
            raise UsageError(message)
        shown = {"wanted": request.describe_selection(), "edits": self._describe_edits(request)}
        batch = Batch(
            name=name,
            source={"replay": shown | {"terms": request.terms}},
            corrections=request.edits.corrections or None,
            fingerprint=request.fingerprint,
            rate=request.rate,
            actor=request.actor,
        )
        # A correction is for one letter, even if a second match has arrived since the check.
        at_most = 1 if request.edits.corrections else request.at_most
        self.batches.begin(batch, request.selection, at_most)
        return name

    def resume(self, name: str, options: Options | None = None) -> ReplayProgress:
        """Continues a replay that was paused, stopped or killed. One that has ended is returned
        unchanged; ``end_cancelled`` cleans up after a cancelled one. Raises as ``run`` does."""
        batch = self.batches.get(name)

        def rows(after: int) -> Iterator[Row]:
            return (Row(number=number) for number in range(after + 1, (batch.total or 0) + 1))

        request, options = ReplayRequest.of(batch), options or Options()
        if (batch.total or 0) > URGENT_WINDOW and (queues := self._urgent_queues(name, request)):
            pace = UrgentPace(lambda: sum(self.depths(queues)), options.clock)
            options = replace(options, window=min(options.window, URGENT_WINDOW), hold=pace.hold)
        run(self.batches, name, rows, partial(self._send, name, request), options)
        if not self.batches.results(name).keys() & {"", FAILED}:
            self.batches.end_replay(name)
        return self.result(name)

    def end_cancelled(self, name: str) -> None:
        """Sends or releases the letters that a cancelled replay had taken when its process ended.

        Raises ``Unavailable``; the call must then be repeated.
        """
        request = ReplayRequest.of(self.batches.get(name))
        while held := self.batches.open_letters(name):
            rows = [Row(number=letter.number) for letter in held]
            for result in self._send(name, request, rows, ending=True):
                if isinstance(result.error, TEMPORARY):
                    raise result.error
        self.batches.end_replay(
            name, left_out=LeftOutReason.CANCELLED, note=LeftOutReason.CANCELLED.explanation
        )

    def result(self, name: str) -> ReplayProgress:
        """Reads a replay's progress."""
        batches = self.batches
        return ReplayProgress(
            batch=batches.get(name), results=batches.results(name), others=batches.others(name)
        )

    def interrupted(self, request: ReplayRequest) -> str:
        """The name of a killed or stopped replay of the same request; empty if there is none."""
        for batch in self.batches.unfinished():
            if request.has_begun(batch) and not batch.running:
                return batch.name
        return ""

    def _selected_letters(self, request: ReplayRequest) -> Iterator[ArchivedLetter]:
        """Streams the selected letters, oldest first."""
        wanted = request.selection
        if isinstance(wanted, DeadLetterFilter) and request.at_most and request.at_most <= _PAGE:
            found = iter(self.archive.find(replace(wanted, oldest=True, limit=request.at_most)))
        elif isinstance(wanted, DeadLetterFilter):
            found = self.archive.stream(replace(wanted, oldest=True))
        else:
            found = iter(self.batches.archived(wanted).values())
        return islice(found, request.at_most)

    def _describe_edits(self, request: ReplayRequest) -> dict[str, Any]:
        """Describes the edits for people. Raises ``UsageError`` if several letters would be
        corrected, and ``InvalidNotification``."""
        if request.edits.corrections:
            found = list(islice(self._selected_letters(request), 2))
            request.check_count(len(found))
            if found and found[0].letter.notification is not None:
                letter = found[0].letter
                (current,) = self.occurrences.current([letter], named=request.takes_cancelled)
                before = (
                    current.notification if current else Notification.from_dict(letter.notification)
                )
                if before is None:
                    return request.edits.describe()
                after = request.edits.apply(before, self.settings, site_now())
                return request.edits.describe(before, after)
        return request.edits.describe()

    def _examine(
        self,
        rows: Sequence[ArchivedLetter],
        request: ReplayRequest,
        taken: Sequence[ReplayLetter] = (),
    ) -> list[LetterVerdict]:
        """Decides about each letter of a page.

        ``taken`` has the replay's row for each letter, except in a dry run. Raises ``Unavailable``.
        """
        now = site_now()
        facts = self._gather_facts(rows, request, now)
        if not taken:
            return [decide_replay(each, request, now, "") for each in facts]
        intact_since, verdicts = self.ledger.health().intact_since, []
        for each, stored in zip(facts, taken, strict=True):
            if stored.generation is None or each.notification is None:
                verdicts.append(decide_replay(each, request, now, stored.batch))
                continue
            retention = self.settings.retention(each.row.letter.channel)
            is_remembered = ledger_would_remember(
                stored, intact_since=intact_since, retention=retention, now=now
            )
            verdicts.append(decide_taken(each, request, is_remembered=is_remembered))
        return verdicts

    def _gather_facts(
        self, rows: Sequence[ArchivedLetter], request: ReplayRequest, now: datetime
    ) -> list[LetterFacts]:
        """Reads the facts for a page of letters, in a few queries."""
        letters = [row.letter for row in rows]
        ids = sorted({letter.id for letter in letters if letter.id is not None})
        records, now_ms = self.ledger.summaries(ids)
        progress, states = self.ledger.progress_of(records), latest_states(self.records, ids)
        deaths, generations = self.batches.deaths(ids), self.batches.generations(ids)
        receipts = self.records.receipts(ids)
        current = self.occurrences.current(letters, named=request.takes_cancelled)
        parsed = [
            read_letter(row, request, self.settings, now, occurrence)
            for row, occurrence in zip(rows, current, strict=True)
        ]
        readable = [each.notification for each in parsed if each.notification is not None]
        suppressions = iter(self.suppression_list.stopping_many(readable))
        down = self._providers_down(readable) if request.breaker_closed else {}
        cancelled = [] if request.takes_cancelled else self.cancellations(letters)
        facts = []
        for number, each in enumerate(parsed):
            id = each.row.letter.id or ""
            each = replace(
                each,
                known=records.get(id),
                now_ms=now_ms,
                progress=progress.get(id),
                record=states.get(id),
                receipts=receipts.get(id, ()),
                suppression=None if each.notification is None else next(suppressions),
                cancellation=cancelled[number] if cancelled else None,
                provider_down=_is_provider_down(each, down),
            )
            facts.append(self._with_uses(each, deaths.get(id, ()), generations.get(id, ())))
        return facts

    def _with_uses(
        self,
        facts: LetterFacts,
        deaths: Sequence[tuple[int, datetime]],
        replayed: Sequence[ReplayLetter],
    ) -> LetterFacts:
        """Adds the id's dead and replayed generations, and tells those of its other uses apart."""
        letter = facts.row.letter
        is_own = partial(self._is_same_use, letter)
        retention = self.settings.retention(letter.channel)
        return replace(
            facts,
            latest=max((n for n, at in deaths if is_own(at)), default=0),
            generations=[each for each in replayed if is_own(each.at)],
            has_later_use=any(
                n == 1 and is_later_use(at, letter.dead_at, retention) for n, at in deaths
            ),
            is_reused=not all(is_own(each.at) for each in replayed),
        )

    def _is_same_use(self, letter: DeadLetter, at: datetime | None) -> bool:
        """False if what happened to the letter's id at that time concerned an earlier use of it."""
        accepted, retention = letter.first_queued, self.settings.retention(letter.channel)
        return not (accepted and at and is_later_use(accepted, at, retention))

    def _providers_down(self, letters: Sequence[Notification]) -> dict[str, dict[str, bool]]:
        """By channel, whether the breaker of each provider that is in use is open."""
        down = {}
        for name in {letter.channel for letter in letters}:
            providers = [each.name for each in self.settings.channel(name).providers]
            states = self.limits.states(name, providers)
            used = {n: state for n, state in states.items() if state.mode == "enabled"}
            down[name] = {n: state.breaker == "open" for n, state in used.items()}
        return down

    def _urgent_queues(self, name: str, request: ReplayRequest) -> list[str]:
        """The urgent queues that a replay fills. A run's messages may go to any channel."""
        if request.priority not in ("urgent", OWN):
            return []
        used = self.batches.letter_channels(name, only_urgent=request.priority == OWN)
        channels = (each for each in self.settings.channels if each in used or PERSON in used)
        return [work_queue(each, "urgent") for each in channels]

    def _send(
        self, name: str, request: ReplayRequest, rows: Sequence[Row], *, ending: bool = False
    ) -> Iterator[RowResult]:
        """Moves a window of letters through the four steps. With ``ending``, sends only those whose
        generation the ledger has already opened, and releases the others."""
        letters = self.batches.letters(name, [row.number for row in rows])
        archived = self.batches.archived([letter.dead_seq for letter in letters])
        window = ReplayWindow(name, letters, archived)
        examined_at = site_now()
        ready = self._choose(window, request, ending=ending)
        taken = self._take(window, ready)
        opening = {
            number: self._new_generation(name, request, ready[number], each.generation, examined_at)
            for number, each in taken.items()
        }
        self._publish(window, self._open(window, opening, taken))
        self.occurrences.mark_sent(window.sent_letters())
        self.batches.record_results([*window.results.values()])
        yield from window.row_results()

    def _choose(
        self, window: ReplayWindow, request: ReplayRequest, *, ending: bool
    ) -> dict[int, LetterVerdict]:
        """Returns the letters that may be sent, by number, and leaves out the others that wait."""
        waiting = []
        for letter in window.waiting():
            if letter.dead_seq in window.archived:
                waiting.append(letter)
            else:
                window.leave_out(letter.number, LeftOutReason.PURGED)
        dead = [window.archived[letter.dead_seq] for letter in waiting]
        ready = {}
        for letter, verdict in zip(waiting, self._examine(dead, request, waiting), strict=True):
            number, known = letter.number, verdict.facts.known
            opened = known is not None and known.generation >= (letter.generation or 0)
            if verdict.left_out is not None:
                kept = letter.generation if verdict.lost else None
                window.leave_out(
                    number, verdict.left_out, verdict.note, other=verdict.other, generation=kept
                )
            elif verdict.facts.cancellation and not opened:
                window.leave_out(number, LeftOutReason.UNWANTED)
            elif ending and not opened:
                window.leave_out(number, LeftOutReason.CANCELLED)
            else:
                ready[number] = verdict
        return ready

    def _take(
        self, window: ReplayWindow, ready: Mapping[int, LetterVerdict]
    ) -> dict[int, TakeResult]:
        """Takes the letters in the archive, and returns those that the replay has got."""
        wanted = [
            replace(window.letters[number], generation=verdict.facts.generation + 1)
            for number, verdict in ready.items()
        ]
        again = [
            number
            for number, verdict in ready.items()
            if verdict.facts.forgotten or verdict.facts.is_reused
        ]
        answers = self.batches.take_letters(wanted, again) if wanted else {}
        taken = {}
        for number, answer in answers.items():
            if answer.is_dismissed:
                window.leave_out(number, LeftOutReason.DISMISSED)
            elif not answer.other:
                taken[number] = answer
            elif answer.other == window.replay:
                window.leave_out(number, LeftOutReason.SAME_ID)
            else:
                note = f"{LeftOutReason.TAKEN.explanation}, {answer.other}"
                window.leave_out(number, LeftOutReason.TAKEN, note, other=answer.other)
        return taken

    def _new_generation(
        self,
        name: str,
        request: ReplayRequest,
        verdict: LetterVerdict,
        generation: int,
        examined_at: datetime,
    ) -> NewGeneration:
        return NewGeneration(
            envelope=Envelope(
                notification=labelled(verdict.notification, REPLAY, name),
                generation=generation,
                first_queued=_queued_at(verdict, examined_at),
                trace=verdict.facts.row.letter.trace,
                provider=request.edits.provider,
            ),
            retention=self.settings.channel(verdict.notification.channel).send.retention,
            archived=verdict.facts.row.letter.attempt,
            content_hash=verdict.facts.content_hash,
        )

    def _open(
        self,
        window: ReplayWindow,
        opening: Mapping[int, NewGeneration],
        taken: Mapping[int, TakeResult],
    ) -> dict[int, Envelope]:
        """Opens the generations in the ledger, and returns the envelopes to publish."""
        opened = {}
        records = self.ledger.replay([*opening.values()]) if opening else []
        for (number, replaying), record in zip(opening.items(), records, strict=True):
            generation = replaying.envelope.generation
            if record.ok:
                opened[number] = replaying.envelope
            elif taken[number].before and record.generation >= generation:
                # An earlier run published it, and a worker has received it.
                window.mark_sent(number, generation)
            else:
                window.leave_out(number, _REFUSALS.get(record.state, LeftOutReason.ON_ITS_WAY))
        return opened

    def _publish(self, window: ReplayWindow, envelopes: Mapping[int, Envelope]) -> None:
        """Publishes the envelopes, and waits for the confirms."""
        outgoing = []
        for number, envelope in envelopes.items():
            exchange, message = encode_for_queue(envelope, now=site_now())
            outgoing.append(Outgoing(key=number, exchange=exchange, message=message))
        for published in self.publisher.publish_many(outgoing, window=len(outgoing) + 1):
            number = published.key
            if published.error is None:
                window.mark_sent(number, envelopes[number].generation)
            else:
                window.record_error(number, published.error)


def _is_provider_down(facts: LetterFacts, down: Mapping[str, Mapping[str, bool]]) -> bool:
    """If the letter's provider is no longer in use, all others of its channel count."""
    if facts.notification is None or not down:
        return False
    breakers = down[facts.notification.channel]
    return breakers.get(facts.row.letter.provider or "", all(breakers.values()))


def _queued_at(verdict: LetterVerdict, examined_at: datetime) -> datetime:
    """A replay overrules the cancellations before this time, and must not do so by accident.

    If an interrupted replay has opened a generation that was cancelled since, a worker ends it.
    """
    if cancellation := verdict.facts.cancellation:
        return min(examined_at, cancellation.before - timedelta(milliseconds=1))
    return examined_at
