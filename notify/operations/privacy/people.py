"""The part of a request that concerns people: who belongs to a request, and their data outside
the records and dead letters."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from notify.core.directory.changes import person_subject
from notify.core.directory.person import Person
from notify.core.labels import InternalLabels
from notify.core.workflows.inbox import InboxItem
from notify.core.workflows.runs import PERSON
from notify.formats.recipients import hash_recipient
from notify.lookup.person_report import person_report
from notify.operations.change_log import erase_history, history
from notify.operations.privacy.subject import DataSubject, subject_for
from notify.operations.restore import require_restored
from notify.stores import Stores
from notify.stores.directory.people import PersonUpdate
from notify.stores.directory.topics import Subscription
from notify.stores.ledger.digests import Digest
from notify.stores.ledger.runs import RunState

Labels = Mapping[str, str]
Recipient = tuple[str, str]
"""A channel, and the hash of an address on it."""
# A team's endpoint says nothing about who a person is.
_SHARED_CHANNEL: Final = "webhook"


@dataclass(frozen=True, kw_only=True, slots=True)
class PeopleReport:
    """What is stored under the ids of the people who are covered as a whole."""

    people: Sequence[Person]
    sharing: Sequence[Person]
    """Stored people who have the address, and lose only that."""
    steps: Mapping[str, RunState]
    """By the id of the run."""
    own_runs: Collection[str]
    """Other runs belong to somebody else, and only sent a message to the address."""
    digests: Sequence[Digest]
    inbox: Sequence[InboxItem]
    subscriptions: Sequence[Subscription]

    @property
    def json_report(self) -> dict[str, int]:
        return {
            "people": sum(each.exists for each in self.people),
            "addresses": sum(len(each.addresses) for each in self.people),
            "devices": sum(len(each.devices) for each in self.people),
            "preferences": sum(len(each.all_preferences) for each in self.people),
            "sharing": len(self.sharing),
            "steps": len(self.steps),
            "digests": len(self.digests),
            "inbox": len(self.inbox),
            "subscriptions": len(self.subscriptions),
        }


class PeopleData:
    """Finds, exports and erases what is stored under people's ids.

    Methods raise ``StoreUnavailable`` and ``LedgerUnavailable``.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores

    def widen(self, subject: DataSubject, labels: Iterable[Labels], *, search: bool) -> DataSubject:
        """Adds the people to an address, and their addresses to the people.

        ``labels`` are those of the notifications to the address. An address leads to the stored
        person who has it, unless several have it, and to the people who are not stored and got a
        message there. A webhook's URL, and an address that another person has too, are not added.
        With ``search``, all people are read to repair the index of addresses.
        """
        stores = self._stores
        if search:
            stores.people.index.repair_all()
        else:
            stores.change_sync.index(stores.changes)
        if subject.channel == PERSON:
            whole = [stores.people.get_whole(subject.key)]
        else:
            subject, whole = self._people_at(subject, labels)
        return self._with_people(subject, whole)

    def recipients(self, subject: DataSubject, used: Iterable[Recipient]) -> list[Recipient]:
        """Returns the subject's addresses, and those that their runs have ``used`` and that belong
        to nobody else."""
        own = {(each.channel, each.key) for each in subject.parts}
        return sorted(own | {e for e in {*used} - own if not self._is_shared(e, subject.people)})

    def _is_shared(self, recipient: Recipient, people: Collection[str]) -> bool:
        """Whether the address may belong to somebody besides the people with these hashes."""
        if recipient[0] == _SHARED_CHANNEL:
            return True
        return any(each.key not in people for each in self._stores.people.having(*recipient))

    def _with_people(self, subject: DataSubject, people: Sequence[Person]) -> DataSubject:
        keys = tuple(dict.fromkeys((*subject.people, *(each.key for each in people))))
        found = {each.key: each for each in subject.others}
        former = dict(subject.former)
        for person in people:
            id = subject.recipient if person.key == subject.key else person.id
            recipients = [*person.addresses.items(), *(("push", d.address) for d in person.devices)]
            recipients += [(PERSON, id), ("inbox", id)] if id else []
            found |= {hash_recipient(*each): subject_for(*each) for each in recipients}
            former |= self._stores.erasures.former(person.key)
        others = {each.key: each for each in subject.other_forms}
        for address in found.values():
            forms = {each.key: each for each in (address, *address.other_forms)}
            if not any(self._is_shared((each.channel, key), keys) for key, each in forms.items()):
                others |= forms
        others.pop(subject.key, None)
        return replace(subject, others=(*others.values(),), people=keys, former=former)

    def _people_at(
        self, address: DataSubject, labels: Iterable[Labels]
    ) -> tuple[DataSubject, list[Person]]:
        """Returns the address with those who share it, and the people whom it covers as a whole."""
        store, owners, named = self._stores.people, [], []
        for person in store.scan(whole=True):
            # Some applications use an email address as the id.
            if person.id and address.is_in(person.id):
                named.append(person)
            if _channels_with(person, address):
                owners.append(person)
        whole = owners.copy() if len(owners) == 1 else []
        keys = {key for each in labels if (key := InternalLabels(each).person)}
        whole += [each for each in map(store.get_by_key, sorted(keys)) if not each.stored]
        whole = [] if address.channel == _SHARED_CHANNEL else whole + named
        sharing = tuple(each.key for each in owners if each not in whole)
        return replace(address, sharing=sharing), whole

    def find(self, subject: DataSubject, labels: Sequence[Labels]) -> PeopleReport:
        """Reports what is stored under the ids of the subject's people.

        ``labels`` are those of all the subject's notifications.
        """
        stores, keys = self._stores, subject.people
        runs = {id: stores.runs.get(id) for id in _run_ids(labels)}
        return PeopleReport(
            people=[*map(stores.people.get_whole, keys)],
            sharing=[*map(stores.people.get_whole, subject.sharing)],
            steps={id: state for id, state in runs.items() if state.always or state.steps},
            own_runs=own_runs(subject, labels),
            digests=[each for key in keys for each in stores.digests.of_person(key)],
            inbox=[each for key in keys for each in stores.inbox.all_items(key)],
            subscriptions=[each for key in keys for each in stores.topics.topics_of(key)],
        )

    def export(self, subject: DataSubject, report: PeopleReport) -> dict[str, Any]:
        """Returns the report's data for an export.

        Of another person's run, this shows only the messages to the subject's addresses.
        """
        steps = [
            {"run": run, "id": id, "channel": channel, "recipient": recipient}
            for run, state in report.steps.items()
            for step in filter(None, (state.always, *state.steps))
            for id, (channel, recipient) in step.messages.items()
            if run in report.own_runs or hash_recipient(channel, recipient) in subject.keys
        ]
        return {
            "stored_people": [person_report(each, reveal=True) for each in report.people],
            "run_messages": steps,
            "digest_items": [
                {"workflow": each.workflow, "due": each.due, "variables": variables}
                for each in report.digests
                for read in (self._stores.digests.spare_items, self._stores.digests.items)
                for variables in read(each.id)
            ],
            "inbox_items": [each.to_json() for each in report.inbox],
            "subscriptions": [each._asdict() for each in report.subscriptions],
        }

    def begin_erasure(
        self, subject: DataSubject, report: PeopleReport, actor: str
    ) -> tuple[DataSubject, dict[str, int]]:
        """Marks the people and addresses as erased, so that workers send and add nothing, then
        erases what is kept under their ids. Returns the subject with the addresses that they have
        now, and the counts."""
        stores, keys = self._stores, subject.people
        # Until then, a person's addresses and opt-outs may be only in the archive.
        require_restored(stores)
        marked = [stores.people.mark_erased(key, by=actor) for key in keys]
        subject = self._with_people(subject, marked)
        addresses = [e.key for e in subject.parts if e.channel not in (PERSON, _SHARED_CHANNEL)]
        stores.erasures.mark(addresses, people=keys)
        for person in report.sharing:
            stores.people.update(_without_address(person, subject), by=actor)
        items = sum(map(stores.inbox.erase, keys))
        stores.inbox_changes.announce(keys if items else ())
        return subject, {
            "people": report.json_report["people"],
            "addresses of others": len(report.sharing),
            "steps": stores.runs.erase(report.steps),
            "digests": sum(map(self._erase_digests, keys)),
            "inbox": items,
            "subscriptions": sum(stores.topics.erase(key, by=actor) for key in keys),
        }

    def _erase_digests(self, key: str) -> int:
        for digest in self._stores.digests.of_person(key):
            if digest.closed_at is None:  # A closed one may have been sent.
                self._stores.ledger.cancel_erased_items(digest)
        return self._stores.digests.erase(key)

    def finish_erasure(self, subject: DataSubject, actor: str) -> None:
        """Deletes the stored people and their history. This comes last, so that an interrupted
        erasure still has the addresses by which it finds everything else."""
        for key in subject.people:
            changes = history(self._stores, person_subject(key))
            self._stores.people.erase_former_devices(key, changes, by=actor)
            self._stores.people.erase(key, by=actor)
        erase_history(self._stores)


def own_runs(subject: DataSubject, labels: Iterable[Labels]) -> list[str]:
    """The runs that the people's messages name. One that still waits has no record of its own."""
    return _run_ids(each for each in labels if InternalLabels(each).person in subject.people)


def _run_ids(labels: Iterable[Labels]) -> list[str]:
    return sorted({run for each in labels if (run := InternalLabels(each).run)})


def _without_address(person: Person, subject: DataSubject) -> PersonUpdate:
    update = PersonUpdate(key=person.key, action="address erased")
    if subject.channel == "push":
        return replace(update, unregister=[subject.recipient])
    return replace(update, fields=dict.fromkeys(_channels_with(person, subject)))


def _channels_with(person: Person, subject: DataSubject) -> list[str]:
    """Returns the channels on which the person has the subject's own address."""
    return [
        form.channel
        for form in (subject, *subject.other_forms)
        if form.key in (hash_recipient(form.channel, e) for e in person.recipients(form.channel))
    ]
