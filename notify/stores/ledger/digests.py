"""Stores digests in Redis: notifications that are collected to be sent to a person as one message.

Each collected notification is a run (one workflow for one person), and is called an *item* of the
digest. The digest is sent by a run of its own, which waits until the digest is due and then closes
it. The module ``workflows.digests`` has that logic, and the module ``digest_scripts`` describes the
keys.

Joining and closing are one atomic script each, so an item either joins a digest before it closes,
or opens the next digest. Both return the time of their write together with Redis's current time. A
crash of Redis can lose a recent write, so the caller relies on a write only when it is old enough.

- A digest *shows* only its newest ``max_items`` items. It keeps the next older ones as *spares*.
- An item is *withdrawn* when it is taken out of its digest, as by a cancellation.
- A closed digest is *split* if no single version of the template fits all of its items.
- A *recovery* (``notify recover``) publishes a digest's run again if RabbitMQ has lost it.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any, Final, NamedTuple, Self

from notify.core.directory.person import person_key
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.storage.stored_values import from_known_fields
from notify.core.time.times import instant, micros
from notify.formats.recipients import mask
from notify.stores.directory.people import hash_key
from notify.stores.ledger import digest_scripts as scripts
from notify.stores.ledger.partitions import scan_names
from notify.stores.redis.connection import Command, Replication, SharedRedis

_PAGE: Final = 500


@dataclass(frozen=True, kw_only=True, slots=True)
class Digest:
    """A digest, as Redis had it at ``read_at``. All times but ``due`` are by Redis's clock."""

    id: str
    person: str
    """The hash of the person's id."""
    workflow: str
    priority: str
    """The priority of the item that opened the digest."""
    count: int
    """The number of items, including those that are not shown because of ``max_items``."""
    opened_at: datetime
    due: datetime
    closed_at: datetime | None
    published: bool
    """Whether RabbitMQ is known to have the digest's run."""
    published_at: datetime | None = None
    """When RabbitMQ confirmed the digest's run. Release 0.4 and earlier did not store it."""
    resumed_at: datetime | None = None
    """When a recovery last published the digest's run again."""
    read_at: datetime
    splits: int = 0
    """How many digests have been split off from this one."""
    route: Mapping[str, Any] | None = field(default=None, repr=False)
    """The fields from which a recovery rebuilds the digest's run. Kept until the digest closes."""

    @property
    def parts(self) -> list[str]:
        """The ids of the digests that have been split off from this one."""
        return [f"{self.id}-{number}" for number in range(1, self.splits + 1)]


class DigestItem(NamedTuple):
    """A digest item with the variables that are needed for rendering."""

    id: str
    variables: dict[str, Any]
    version: str | None
    """The version of the template against which the item was checked, if known."""
    is_secret: bool = False
    """Whether the item's content must not be archived: it is marked as secret, or it was urgent
    before it was sent again at a lower priority."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Member:
    """The metadata that a digest keeps of every item, so that the item can be cancelled.

    Times are epoch seconds. ``generation`` is 1 unless the item was sent again under its id.
    ``callback`` names the webhook that reports the item's outcome, and ``version`` is the version
    of its template. ``via`` describes the broadcast that has created the item, if any.
    """

    created_at: float
    first_queued: float
    generation: int = 1
    priority: str = "normal"
    recipient: str = ""
    """The masked recipient."""
    labels: Mapping[str, str] = field(default_factory=dict)
    callback: str | None = None
    version: str | None = None
    via: Mapping[str, Any] = field(default_factory=dict)
    only_unread: bool = False
    """Whether the digest omits the item once the person has read it in the inbox."""
    moved: bool = False
    """Whether the item was part of a burst, and was moved to the low-priority bulk queues so that
    it would not delay other senders."""

    @classmethod
    def of(cls, envelope: Envelope, *, only_unread: bool = False) -> Self:
        item = envelope.notification
        return cls(
            created_at=item.created_at.timestamp(),
            first_queued=envelope.first_queued.timestamp(),
            generation=envelope.generation,
            priority=item.priority,
            recipient=mask(item.recipient),
            labels=dict(item.labels),
            callback=item.callback,
            version=item.template_version,
            via=item.via,
            only_unread=only_unread,
            moved=envelope.moved,
        )

    @classmethod
    def from_json(cls, text: str) -> Self:
        values = json.loads(text)
        return from_known_fields(cls, values)


@dataclass(frozen=True, kw_only=True, slots=True)
class Membership:
    """The ``digest`` that an item has joined, and the time of joining by Redis's clock."""

    digest: Digest
    joined_at: datetime
    withdrawn: bool = False
    """Whether a cancellation has taken the item out of the digest."""


class DigestStore:
    """The digests of all people. Thread-safe. Methods raise ``LedgerUnavailable``.

    A ``group`` is a hash of whatever items must have in common to share a digest. A ``person`` is
    the hash of a person's id. ``retention`` is for how many seconds a digest is kept after it is
    due or closed.
    """

    def __init__(
        self, redis: SharedRedis, *, prefix: str = "notify", replicas: int | None = None
    ) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, id: str) -> Digest | None:
        (digest,) = self._get_all([id])
        return digest

    def collecting(self, id: str) -> Digest | None:
        """Returns the digest with this id if it is open and has items."""
        digest = self.get(id)
        return digest if digest and digest.count and not digest.closed_at else None

    def open_digest(self, group: str) -> Digest | None:
        """Returns the digest that the group's next item would join."""
        return _read_digest(self._redis.run(scripts.OPEN_DIGEST, (), (self._prefix, group)))

    def membership(self, item_id: str) -> Membership | None:
        """Returns an item's digest and time of joining.

        Returns None if the item has not joined a digest, or Redis has lost that.
        """
        return self.memberships([item_id]).get(item_id)

    def memberships(self, item_ids: Iterable[str]) -> dict[str, Membership]:
        """Returns the memberships of the items that have one, by item id, in one round trip."""
        reads = {
            id: scripts.MEMBERSHIP.command((), (self._prefix, id), _read_membership)
            for id in item_ids
        }
        if reads:
            self._redis.execute(*reads.values())
        return {id: each.reply for id, each in reads.items() if each.reply}

    def items(self, id: str) -> list[dict[str, Any]]:
        """Returns the variables of the items that a digest shows, oldest first."""
        return [each.variables for each in self.contents(id)]

    def spare_items(self, id: str) -> list[dict[str, Any]]:
        """Returns the variables of the older items that are kept to replace withdrawn items."""
        return [
            json.loads(each) for each in self._entries(f"{self._prefix}:digest-spare:{id}").values()
        ]

    def contents(self, id: str, without: Collection[str] = ()) -> list[DigestItem]:
        """Returns the items that a digest shows, with ids and template versions, oldest first.

        The items whose ids are in ``without`` are left out, and older spare items take their
        places.
        """
        items = self._entries(f"{self._prefix}:digest-items:{id}")
        if any(each in without for each in items):
            kept = self._entries(f"{self._prefix}:digest-spare:{id}") | items
            items = dict([each for each in kept.items() if each[0] not in without][-len(items) :])
        members = self._members(id, [*items])
        return [
            DigestItem(
                item,
                json.loads(variables),
                member.version if member else None,
                member is not None and InternalLabels(member.labels).is_never_kept,
            )
            for (item, variables), member in zip(items.items(), members, strict=True)
        ]

    def member(self, id: str, item_id: str) -> Member | None:
        """Returns an item's metadata, or None for an item that release 0.3 has stored."""
        return self._members(id, [item_id])[0]

    def members(self, id: str) -> Iterator[dict[str, Member]]:
        """Yields the metadata of a digest's items by their ids, in pages.

        An item may come twice.
        """
        cursor, key = None, f"{self._prefix}:digest-members:{id}"
        while cursor != 0:
            page: Command[Any] = Command("HSCAN", key, cursor or 0, "COUNT", _PAGE, read_only=True)
            self._redis.execute(page)
            cursor, found = page.reply
            yield {item: Member.from_json(text) for item, text in found.items()}

    def all_members(self, digest: Digest) -> Iterator[Mapping[str, Member]]:
        """Like ``members``, but also yields default metadata for the items that have none.

        Release 0.3 stored no metadata for its items.
        """
        known = set[str]()
        for page in self.members(digest.id):
            known.update(page)
            yield page
        shown, opened = (
            self._entries(f"{self._prefix}:digest-items:{digest.id}"),
            digest.opened_at.timestamp(),
        )
        yield dict.fromkeys(shown.keys() - known, Member(created_at=opened, first_queued=opened))

    def withdrawn(self, id: str) -> set[str]:
        """Returns the ids of a digest's withdrawn items. ``members`` still yields them too."""
        return self._ids(f"{self._prefix}:digest-withdrawn:{id}")

    def already_read(self, id: str) -> set[str]:
        """Returns the ids of the items that the person has read in the inbox."""
        return self._ids(f"{self._prefix}:digest-read:{id}")

    def _ids(self, key: str) -> set[str]:
        ids: Command[set[str]] = Command("SMEMBERS", key, parse=set, read_only=True)
        self._redis.execute(ids)
        return ids.reply

    def of_person(self, person: str) -> list[Digest]:
        """Returns a person's open and closed digests, oldest first."""
        ids: Command[list[str]] = Command("ZRANGE", f"{self._prefix}:digests-for:{person}", 0, -1)
        self._redis.execute(ids)
        return sorted(filter(None, self._get_all(ids.reply)), key=lambda each: each.opened_at)

    def scan(self) -> Iterator[list[Digest]]:
        """Yields pages of all digests. It scans the whole database."""
        for ids in scan_names(self._redis, f"{self._prefix}:digest:"):
            yield [*filter(None, self._get_all(ids))]

    def join(
        self,
        item: Notification,
        group: str,
        *,
        new_id: str,
        due: datetime,
        max_items: int,
        retention: float,
        avoid: str = "",
        member: Member | None = None,
        route: Mapping[str, Any] | None = None,
    ) -> Membership | None:
        """Adds an item to its group's open digest, unless the item is in a digest already.

        If no digest is open, or the open digest's id is ``avoid``, a new digest is opened with the
        id ``new_id``, the time ``due`` and the ``route`` (see ``Digest.route``). Returns None if
        the person was erased after the item was created.

        The caller passes as ``avoid`` an open digest that will not be sent, such as a cancelled
        one. ``member`` is the item's metadata, which by default is derived from ``item``.
        """
        person = person_key(item.recipient)
        arguments = (
            *(self._prefix, item.id, micros(item.created_at), json.dumps(item.data or {})),
            *(group, person, item.template, item.priority),
            *(new_id, micros(due), max_items, int(retention * 1000), avoid),
            json.dumps(asdict(member or Member.of(Envelope(notification=item)))),
            json.dumps(route, default=dict),
        )
        joined = scripts.JOIN.command([hash_key(self._prefix, person)], arguments, _read_membership)
        self._replication.confirm(self._prefix, joined)
        return joined.reply

    def mark_published(self, id: str, *, resumed_at: datetime | None = None) -> None:
        """Records that RabbitMQ has the digest's run, so that no item publishes it again."""
        self._redis.run(
            scripts.MARK_PUBLISHED, (), (self._prefix, id, micros(resumed_at) if resumed_at else "")
        )

    def mark_read(self, run_ids: Collection[str]) -> None:
        """Records that these runs' inbox items were read. A run that is in no digest is ignored."""
        marked: Command[None] = scripts.MARK_READ.command((), (self._prefix, *run_ids))
        self._replication.confirm(self._prefix, marked)

    def close(self, id: str, *, retention: float) -> Digest | None:
        """Closes a digest, so that no more items join it, and returns it. Safe to repeat."""
        closed = scripts.CLOSE.command((), (self._prefix, id, int(retention * 1000)), _read_digest)
        self._replication.confirm(self._prefix, closed)
        return closed.reply

    def withdraw(self, id: str, item_id: str, *, even_if_closed: bool = False) -> bool:
        """Takes an item out of its digest, and returns whether it is out. Safe to repeat."""
        arguments = self._prefix, id, item_id, int(even_if_closed)
        withdrawn = scripts.WITHDRAW.command((), arguments, bool)
        self._replication.confirm(self._prefix, withdrawn)
        return withdrawn.reply

    def release(self, id: str, item_id: str) -> None:
        """Lets an item that was withdrawn from this digest join another one."""
        released: Command[None] = scripts.RELEASE.command((), (self._prefix, id, item_id))
        self._replication.confirm(self._prefix, released)

    def split(self, digest: Digest, item_ids: Sequence[str]) -> Digest | None:
        """Moves items of a closed digest to a new digest, which becomes the last of its ``parts``.

        Returns the original digest. Both digests get the current time as their ``closed_at``.
        Nothing changes if the digest has been split since the caller read it.
        """
        arguments = self._prefix, digest.id, digest.splits + 1, *item_ids
        split = scripts.SPLIT.command((), arguments, _read_digest)
        self._replication.confirm(self._prefix, split)
        return split.reply

    def erase(self, person: str, *, only: str = "") -> int:
        """Deletes a person's digests with their items, and returns the number of digests.

        With ``only``, just the digest with that id is deleted.
        """
        erased = scripts.ERASE.command((), (self._prefix, person, only), int)
        self._replication.confirm(self._prefix, erased)
        return erased.reply

    def _entries(self, key: str) -> dict[str, str]:
        """Reads a sorted set of items, and returns each item's variables as JSON, by item id."""
        stored: Command[list[str]] = Command("ZRANGE", key, 0, -1)
        self._redis.execute(stored)
        return dict(each.split(" ", 1) for each in stored.reply)

    def _members(self, id: str, item_ids: Sequence[str]) -> list[Member | None]:
        if not item_ids:
            return []
        key = f"{self._prefix}:digest-members:{id}"
        stored: Command[list[str | None]] = Command("HMGET", key, *item_ids, read_only=True)
        self._redis.execute(stored)
        return [Member.from_json(each) if each else None for each in stored.reply]

    def _get_all(self, ids: Sequence[str]) -> list[Digest | None]:
        reads = [
            scripts.GET.command((), (self._prefix, id), _read_digest, read_only=True) for id in ids
        ]
        self._redis.execute(*reads)
        return [read.reply for read in reads]


def _read_digest(reply: Sequence[str] | None) -> Digest | None:
    if not reply:
        return None
    id, now, *flat = reply
    stored = dict(zip(flat[::2], flat[1::2], strict=True))
    return Digest(
        id=id,
        person=stored["person"],
        workflow=stored["workflow"],
        priority=stored["priority"],
        count=int(stored["count"]),
        opened_at=instant(stored["opened"]),
        due=instant(stored["due"]),
        closed_at=instant(stored["closed"]) if "closed" in stored else None,
        published="published" in stored,
        published_at=instant(stored["queued"]) if "queued" in stored else None,
        resumed_at=instant(stored["resumed"]) if "resumed" in stored else None,
        read_at=instant(now),
        splits=int(stored.get("splits", 0)),
        route=json.loads(stored.get("route", "null")),
    )


def _read_membership(reply: Sequence[Any] | None) -> Membership | None:
    digest = reply and _read_digest(reply[1])
    if not reply or not digest:
        return None
    return Membership(digest=digest, joined_at=instant(reply[0]), withdrawn=bool(reply[2]))
