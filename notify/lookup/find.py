"""``notify find``: from whatever a person has typed to the records that it means."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from itertools import islice
from typing import Any, Final

from notify.config import Settings
from notify.core.channels import ADDRESS_CHANNELS, CHANNELS, has_phone_numbers, recipient_kind
from notify.core.directory.person import Person, person_key
from notify.core.fields.recipient_syntax import person_id_problem
from notify.core.kinds import Kind
from notify.core.labels import PERSON_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import ID_PATTERN
from notify.core.time.times import in_words
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import SequencePlan
from notify.errors import InvalidInput, InvalidNotification, LedgerUnavailable
from notify.formats.recipients import (
    channel_of,
    hash_recipient,
    in_e164,
    read_recipient,
)
from notify.formats.recipients.pasted import pasted_recipient
from notify.lookup.agenda import Agenda, AgendaItem, read_agenda
from notify.lookup.cancelled_rows import CurrentRecords
from notify.lookup.directory_matches import DirectoryMatches, match_directory
from notify.lookup.identities import Identities, identities_of
from notify.lookup.readings import LABEL, check_understood, may_be_national_number, readings
from notify.lookup.replies import ReplyList, replies_from
from notify.lookup.sequence_plans import plans_among, plans_named
from notify.lookup.sequence_timeline import SequenceTimeline, timeline_of
from notify.lookup.short_ids import archived_with_prefix, look_up_prefixed
from notify.lookup.status import look_up
from notify.lookup.story import Story
from notify.lookup.unclaimed import channels_of, has_unseen, held_for
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import RecordFilter, RecordPage, RecordStore
from notify.stores.directory.suppressions import Suppression

_MAX_PEOPLE: Final = 20
_MAX_PASSED_OVER: Final = 500
_MAX_MESSAGES: Final = 50_000
# A run has the time of its publisher, and a message that of the router.
_CLOCK_DIFFERENCE: Final = timedelta(minutes=5)
_Records = RecordStore | CurrentRecords


@dataclass(frozen=True, kw_only=True, slots=True)
class Found:
    """The result of ``search``."""

    page: RecordPage
    text: str = ""
    """The reading of the text that was searched for."""
    ids: Sequence[str] = ()
    """The notifications that have the text as their id, with or without an application's prefix."""
    unrecorded: Sequence[Story] = ()
    """Those of them that have no record yet, such as scheduled and queued ones, and those that
    wait or are scheduled for the recipient that the text means."""
    has_unseen: bool = False
    """Whether queues hold messages that the search cannot see, and that might match."""
    people: Sequence[Person] = ()
    """The stored people who have the text as an address or device; the first few, if many do."""
    more_people: bool = False
    others: RecordPage = field(default_factory=RecordPage)
    """The plain messages to the recipient's other addresses, unless ``page`` has them."""
    agenda: Agenda | None = None
    """What is scheduled for the recipient that the text means, if it means one."""
    replies: ReplyList | None = None
    suppressions: Sequence[Suppression] = ()
    """Those of the addresses that the text means, or that its person has."""
    directory: DirectoryMatches = field(default_factory=DirectoryMatches)
    named_sequences: Sequence[SequencePlan] = ()
    """The sequences that have the text as their id."""
    without_redis: bool = False
    """Whether Redis was down, so that only recorded notifications could be found."""
    lacks_country_code: bool = False
    """Whether nothing was found for what may be a national number, which was not searched for."""

    @property
    def is_empty(self) -> bool:
        listed = (each.items for each in (self.agenda, self.replies) if each)
        pages = (each.records or each.next for each in (self.page, self.others))
        found = self.ids, self.unrecorded, self.people, self.suppressions, self.directory
        return not any((*listed, *pages, *found, self.named_sequences))

    @property
    def scheduled(self) -> dict[str, AgendaItem]:
        """The items of the agenda, by name."""
        return {each.schedule.name: each for each in self.agenda.items} if self.agenda else {}


@dataclass(frozen=True, kw_only=True, slots=True)
class _Options:
    """The options of ``search``."""

    limit: int
    state: str | None
    result: str | None
    cursor: str | None
    merged: bool

    @property
    def is_first_page(self) -> bool:
        return self.cursor is None

    def selects(self, found: NotificationRecord | Story) -> bool:
        return self.state in (None, found.state) and self.result in (None, found.result)


@dataclass(kw_only=True, slots=True)
class _Meanings:
    """What a text stands for. If Redis fails, this keeps what was read until then."""

    text: str
    typed: list[tuple[str, str]]
    """The addresses that the text itself can stand for, with their channels."""
    who: Identities
    ids: list[str] = field(default_factory=list)
    stories: list[Story] = field(default_factory=list)
    plans: list[SequencePlan] = field(default_factory=list)
    people: list[Person] = field(default_factory=list)
    agenda: Agenda | None = None
    directory: DirectoryMatches = field(default_factory=DirectoryMatches)
    suppressions: list[Suppression | None] = field(default_factory=list)
    without_redis: bool = False

    @property
    def is_recipient(self) -> bool:
        # Many ids have the form of a device, and a URL may be a tenant's endpoint.
        is_personal = any(channel in ("sms", "email") for channel, _ in self.typed)
        return bool(is_personal or self.who.people or (self.agenda and self.agenda.items))


def search(
    text: str,
    stores: Stores,
    schedules: Schedules,
    *,
    limit: int,
    state: str | None = None,
    result: str | None = None,
    cursor: str | None = None,
    merged: bool = True,
) -> Found:
    """Like ``find``, but its first page also has the id under every application, in any state.

    An address also finds the stored people who have it, and their runs. The first page also has a
    recipient's schedules and replies, and the tenants and the topic that the text means. Unless
    ``merged``, the messages to addresses that were not typed are in its ``others``.

    The first of the text's ``readings`` that finds something counts. If none does, and the text
    cannot be understood, this raises ``InvalidInput`` for the field ``recipient``.
    """
    empty, settings = [], stores.settings
    options = _Options(limit=limit, state=state, result=result, cursor=cursor, merged=merged)
    for each in readings(text):
        found = _search(each, stores, schedules, options)
        if not found.is_empty:
            return found
        empty.append(found)
    # Without Redis, the text may be the name of a tenant.
    is_searched = cursor is None and not empty[0].without_redis
    if not _is_number(pasted_recipient(text), settings):
        check_understood(text, settings.texts.default_region, may_be_name=not is_searched)
    found = next((each for each in empty if each.text == pasted_recipient(text)), empty[0])
    is_national = may_be_national_number(pasted_recipient(text))
    return replace(found, lacks_country_code=is_national and not settings.texts.default_region)


def sequences_in(found: Found, stores: Stores, schedules: Schedules) -> list[SequenceTimeline]:
    """Returns the sequences that a search names, or else the first few whose steps it has found."""
    if found.without_redis:
        return []
    labels = [*(found.agenda.step_labels if found.agenda else ())]
    labels += [each.details.labels or {} for each in found.unrecorded]
    labels += [each.labels for each in found.page.records]
    plans = found.named_sequences or plans_among(labels, stores)
    return [timeline_of(each, stores, schedules) for each in plans]


def _is_number(text: str, settings: Settings) -> bool:
    is_phone = has_phone_numbers(channel_of(text))
    return is_phone and bool(recipients_meant(text, settings))


def _search(text: str, stores: Stores, schedules: Schedules, options: _Options) -> Found:
    """Searches for one reading of a text."""
    typed = _addresses_meant(text, stores.settings)
    meant = _Meanings(text=text, typed=typed, who=identities_of((), typed))
    if options.is_first_page and ID_PATTERN.fullmatch(text):
        _read_as_id(meant, stores, schedules)
    if text and not meant.without_redis:
        _read_as_recipient(meant, stores, schedules, options)

    latest = [record for id in meant.ids if id != text for record in stores.records.get(id)[-1:]]
    page, others = _pages(meant, latest, stores, schedules, options)
    listed = {record.id for record in (*latest, *page.records)}
    unrecorded = [e for e in meant.stories if e.state and options.selects(e) and e.id not in listed]
    shows_recipient = options.is_first_page and meant.is_recipient
    return Found(
        text=text,
        has_unseen=options.is_first_page and _may_be_queued(meant, stores),
        page=page,
        others=others,
        ids=meant.ids,
        people=meant.people[:_MAX_PEOPLE],
        more_people=len(meant.people) > _MAX_PEOPLE,
        agenda=meant.agenda if shows_recipient else None,
        replies=replies_from(meant.who, stores, options.limit) if shows_recipient else None,
        suppressions=[*filter(None, meant.suppressions)],
        directory=meant.directory,
        named_sequences=meant.plans,
        unrecorded=unrecorded,
        without_redis=meant.without_redis,
    )


def _read_as_id(meant: _Meanings, stores: Stores, schedules: Schedules) -> None:
    """Adds the notifications and sequences that have the text as their id."""
    id = meant.text
    try:
        meant.stories = [look_up(id, stores, schedules), *look_up_prefixed(id, stores, schedules)]
        meant.ids = [story.id for story in meant.stories if story.state]
        meant.plans = plans_named(id, stores)
    except LedgerUnavailable:
        meant.ids, meant.without_redis = archived_with_prefix(id, stores), True


def _read_as_recipient(
    meant: _Meanings, stores: Stores, schedules: Schedules, options: _Options
) -> None:
    """Adds the people that the text means.

    The first page also gets what waits for them, their suppressions, and the directory's matches.
    """
    named = person_meant(meant.text)
    try:
        meant.people = [*islice(_people_at(meant.who, stores), _MAX_PEOPLE + 1)]
        people = [stores.people.get_by_key(named)] if named else meant.people[:_MAX_PEOPLE]
        meant.who = who = identities_of(people, meant.typed)
        if not options.is_first_page:
            return
        meant.stories += held_for(who, stores, schedules, options.limit)
        meant.agenda = read_agenda(who, stores, schedules, options.limit) if who else None
        if meant.agenda:
            meant.stories += [each.story for each in meant.agenda.items if each.story]
        meant.directory = match_directory(meant.text, stores)
        meant.suppressions = stores.suppressions.get_many([*who.addresses.values()])
    except LedgerUnavailable:
        meant.without_redis = True


def _pages(
    meant: _Meanings,
    latest: list[NotificationRecord],
    stores: Stores,
    schedules: Schedules,
    options: _Options,
) -> tuple[RecordPage, RecordPage]:
    """Returns the ``page`` and the ``others`` of ``Found``.

    The page begins with the ``latest`` records of the ids that have an application's prefix.
    """
    source: _Records = stores.records
    if not meant.without_redis:
        source = CurrentRecords(stores.records, schedules)
        latest = source.select(latest, RecordFilter())
    prefixed = [*islice(filter(options.selects, latest), options.limit)]
    narrowed: dict[str, Any] = {
        "state": options.state,
        "result": options.result,
        "cursor": options.cursor,
        "limit": max(1, options.limit - len(prefixed)),
    }
    who, others = meant.who, RecordPage()
    if not options.merged and options.is_first_page:
        given = {hash_recipient(*each) for each in meant.typed}
        further = {key: each for key, each in who.addresses.items() if key not in given}
        others = plain_messages(replace(who, addresses=further), source, RecordFilter(**narrowed))
    paged = who if options.merged else replace(who, addresses={})
    page = find(meant.text, source, stores.settings, who=paged, **narrowed)
    records = [*(record for record in prefixed if record not in page.records), *page.records]
    return replace(page, records=records), others


def _may_be_queued(meant: _Meanings, stores: Stores) -> bool:
    """Whether queues hold messages that the search cannot see, and that might match."""
    if meant.ids or meant.plans or meant.without_redis:
        return False
    try:
        return has_unseen(channels_of(meant.who) if meant.is_recipient else CHANNELS, stores)
    except LedgerUnavailable:
        return False


def _addresses_meant(text: str, settings: Settings) -> list[tuple[str, str]]:
    """Returns each address that the text can stand for, with its channel."""
    return [
        (channel, each)
        for each in recipients_meant(text, settings)
        for channel in (*ADDRESS_CHANNELS, "push")
        if recipient_kind(channel) is recipient_kind(channel_of(each))
    ]


def _people_at(who: Identities, stores: Stores) -> Iterator[Person]:
    seen = set()
    for key, (channel, _) in who.addresses.items():
        for person in stores.people.having(channel, key):
            if person.key not in seen:
                seen.add(person.key)
                yield person


def find(
    text: str,
    records: _Records,
    settings: Settings,
    *,
    who: Identities | None = None,
    **narrowed: Any,
) -> RecordPage:
    """Returns a page of the notifications that the text means, newest first.

    The text is an id, a phone number in any spelling, an address, a URL, a label as NAME=VALUE, or
    a provider's id; if it can be several of these, the first that finds something counts.
    ``person:ID`` finds a page of that person's runs, each followed by its messages. An address
    also finds the runs of ``who``. Both also find the plain messages to the addresses of ``who``.
    ``narrowed`` are more fields of ``RecordFilter``, such as ``limit`` and ``cursor``. Raises
    ``StoreUnavailable``, and ``InvalidInput`` for an empty text.
    """
    text, base = text.strip(), RecordFilter(**narrowed)
    if not text:
        raise InvalidInput("give a recipient, an id, or a label as NAME=VALUE")

    who = who or Identities()
    if key := person_meant(text):
        page = _sent_to_person(key, records, replace(base, with_addresses=[*who.addresses]))
        if page.records or page.next:
            return page

    filters = [replace(base, id=text)] if ID_PATTERN.fullmatch(text) else []
    recipients = recipients_meant(text, settings)
    typed = {hash_recipient(*each) for each in _addresses_meant(text, settings)}
    others = [key for key in who.addresses if key not in typed]
    widened = replace(base, with_runs_of=who.person_keys, with_addresses=others)
    filters += [replace(widened, recipient=each) for each in recipients]
    if label := LABEL.fullmatch(text):
        filters.append(replace(base, labels={label[1]: label[2]}))
    # A dead letter may have a recipient that is not valid.
    filters += [replace(base, provider_id=text), replace(base, recipient=text)]

    for wanted in filters:
        if wanted.with_addresses:
            page = _without_run_messages(records, wanted, who.person_keys, others)
        else:
            page = addressed_records(records, wanted) if wanted.recipient else records.find(wanted)
        if page.records or page.next:
            return page
    return RecordPage()


def addressed_records(records: _Records, wanted: RecordFilter) -> RecordPage:
    """Finds a recipient's records, without broadcasts.

    A person may have a broadcast's placeholder as their id.
    """
    page = records.find(wanted)
    return replace(page, records=[each for each in page.records if each.kind is not Kind.BROADCAST])


def person_meant(text: str) -> str | None:
    """Returns the hash of the id in ``person:ID``, or None for any other text."""
    prefix, _, id = text.partition(":")
    id = id.strip()
    return person_key(id) if prefix.lower() == PERSON and not person_id_problem(id) else None


def plain_messages(who: Identities, records: _Records, base: RecordFilter) -> RecordPage:
    """Returns what was sent to these addresses, except by the runs of these people."""
    if not (keys := [*who.addresses]):
        return RecordPage()
    wanted = replace(base, recipient_key=keys[0], with_addresses=keys[1:])
    return _without_run_messages(records, wanted, who.person_keys, keys)


def _without_run_messages(
    records: _Records, wanted: RecordFilter, people: Sequence[str], addresses: Sequence[str]
) -> RecordPage:
    """Finds a page without the messages that these people's runs have sent to these addresses.

    No index tells them apart, so the page ends early after ``_MAX_PASSED_OVER`` of them.
    """

    def is_listed(record: NotificationRecord) -> bool:
        of_run = InternalLabels(record.labels).person in people
        return record.kind is not Kind.BROADCAST and not (
            of_run and record.recipient_key in addresses
        )

    page = records.find(replace(wanted, limit=wanted.limit + _MAX_PASSED_OVER))
    places = [place for place, each in enumerate(page.records) if is_listed(each)]
    if len(places) > wanted.limit:  # Only the archive can make the cursor of a shorter page.
        page = records.find(replace(wanted, limit=places[wanted.limit]))
    return replace(page, records=[*filter(is_listed, page.records)])


def _sent_to_person(key: str, records: _Records, base: RecordFilter) -> RecordPage:
    """Returns a person's plain messages and runs, with each run followed by its messages.

    Those include their resends. ``base`` selects and pages all but the runs' messages.
    """
    wanted = replace(base, recipient_key=key)
    page = _without_run_messages(records, wanted, [key], base.with_addresses)
    if not page.records:
        return page
    since = page.records[-1].created_at - _CLOCK_DIFFERENCE
    wanted = RecordFilter(labels={PERSON_LABEL: key}, since=since, limit=_MAX_MESSAGES)
    messages, found = defaultdict(list), records.find(wanted).records
    runs = {each.id: InternalLabels(each.labels).run for each in found}
    for each in reversed(found):
        messages[runs.get(InternalLabels(each.labels).resend_of or each.id)].append(each)
    return replace(page, records=[x for run in page.records for x in (run, *messages[run.id])])


def recipients_meant(text: str, settings: Settings) -> list[str]:
    """Returns the recipients that a text can stand for."""
    if (channel := channel_of(text)) != "sms":
        return [read_recipient(channel, text)]
    numbers = []
    # Gateways and spreadsheets leave out the plus, and many people write 00 for it.
    for spelling in (text, f"+{text.removeprefix('00')}"):
        with suppress(InvalidNotification):
            numbers.append(in_e164(spelling, settings.texts.default_region))
    return [*dict.fromkeys(numbers)]


def how_long_kept(settings: Settings) -> str:
    """Says in a sentence how far back a search reaches."""
    if not settings.archive.keep_sent:
        return "Sent notifications are not recorded here; only those that failed can be found."
    kept = in_words(settings.archive.keep_sent)
    return f"Sent notifications are kept for {kept}, failed ones as long as their dead letters."
