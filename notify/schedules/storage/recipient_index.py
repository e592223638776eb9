"""The index from a recipient to the schedules that send to them, or send them a copy. It also lists
schedules by their template and their labels, for cancelling, and by the application that owns them.

``PREFIX:beat::recipients`` is a sorted set of "HASH:NAME", read by prefix. Its member "filled" says
that it has covered all schedules once. An entry's hash has two fields for it: ``recipients``, the
hashes under which it is listed, and ``indexed``, a hash of the definition that they came from. 0.3
and earlier stored neither, which is how the beat's sweep finds its work.

For lookups, it also lists schedules by their topics and by the addresses in their ``to``. Release
0.6 leaves those out. A "+" at the end of ``recipients`` says that an entry has them, and the member
"filled+" that a sweep has covered them. The sweep of 0.6 removes that member.

``PREFIX:beat::mirror`` repeats the sorted set of due entries without applications' recurring
schedules, so that a search for ``send_at``s need not pass a million of those.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final, Generic, Protocol, TypeVar

from notify.core.channels import ADDRESS_CHANNELS
from notify.core.directory.person import person_key
from notify.core.fields.email_fields import COPY_FIELDS, Mailbox
from notify.core.labels import InternalLabels
from notify.formats.recipients import hash_recipient
from notify.schedules.schedule import Schedule
from notify.stores.ledger.cancellations import APPLICATION, LABEL, TEMPLATE, selectors
from notify.stores.redis.connection import Script, SharedRedis, translated

_PAGE: Final = 200
_FILLED: Final = "filled"
_TOPICS_FILLED: Final = "filled+"
# Each ``application_key`` begins with these digits, so that one range counts all their members.
_OWNED: Final = "a991a991a991a991"

# For scripts whose KEYS[1] is the sorted set of due entries. An entry may have the wrong type.
INDEX_FUNCTIONS: Final = f"""
local FILLED, prefix = '{_FILLED}', string.sub(KEYS[1], 1, -#':schedule' - 1)
local TOPICS_FILLED = '{_TOPICS_FILLED}'
local index, mirror = prefix .. ':recipients', prefix .. ':mirror'
local function mirror_score(entry)
  if string.find(entry, '.', #prefix + 1, true) then return end
  local score = redis.call('ZSCORE', KEYS[1], entry)
  if score then redis.call('ZADD', mirror, score, entry) else redis.call('ZREM', mirror, entry) end
end
local function each_member(entry, action)
  local listed = redis.pcall('HGET', entry, 'recipients')
  for hash in string.gmatch(type(listed) == 'string' and listed or '', '%x+') do
    action(hash .. ':' .. string.sub(entry, #prefix + 1))
  end
end
local function unindex(entry)
  each_member(entry, function(member) redis.call('ZREM', index, member) end)
end
local function add_members(entry)
  each_member(entry, function(member) redis.call('ZADD', index, 0, member) end)
end
-- True for every definition with the field "to", "topic" or "topics", and for some others.
local function needs_mark(definition) return string.find(definition, '"to', 1, true) end
local function reindex(entry, definition, recipients)
  if needs_mark(definition) then recipients = recipients .. '+' end
  unindex(entry)
  redis.call('HSET', entry, 'recipients', recipients, 'indexed', redis.sha1hex(definition))
  add_members(entry)
end
"""

# Returns those of the entries in KEYS whose definition is not the indexed one, or lacks its mark.
_OUTDATED: Final = Script(
    INDEX_FUNCTIONS
    + """
local names = {}
for n = 2, #KEYS do
  local found = redis.pcall('HMGET', KEYS[n], 'definition', 'indexed', 'recipients')
  local unmarked = found[1] and needs_mark(found[1]) and string.sub(found[3] or '', -1) ~= '+'
  if unmarked or (found[1] and redis.sha1hex(found[1]) ~= found[2]) then
    names[#names + 1] = string.sub(KEYS[n], #prefix + 1)
  else
    add_members(KEYS[n])
  end
  mirror_score(KEYS[n])
end
return names
"""
)
# ARGV, two for each entry: the definition that was read, and its hashes.
_REPAIR: Final = Script(
    INDEX_FUNCTIONS
    + """
for n = 2, #KEYS do
  local definition, recipients = unpack(ARGV, 2 * n - 3, 2 * n - 2)
  if redis.pcall('HGET', KEYS[n], 'definition') == definition then
    reindex(KEYS[n], definition, recipients)
  end
end
"""
)
# Removes those of the members in ARGV that no entry lists, and returns the names in the others.
_PRUNE: Final = Script(
    INDEX_FUNCTIONS
    + """
local names = {}
for _, member in ipairs(ARGV) do
  local name, listed = string.match(member, ':(.*)'), member == FILLED or member == TOPICS_FILLED
  if name then each_member(prefix .. name, function(own) listed = listed or own == member end) end
  if listed then names[#names + 1] = name else redis.call('ZREM', index, member) end
end
return names
"""
)
# ARGV: a limit, and hashes. Returns that many of their members, in the order of the hashes.
_FIRST_MEMBERS: Final = Script(f"""{INDEX_FUNCTIONS}
local members = {{}}
for n = 2, #ARGV do
  local from, to, left = '(' .. ARGV[n] .. ':', '(' .. ARGV[n] .. ';', ARGV[1] - #members
  if left == 0 then break end
  for _, member in ipairs(redis.call('ZRANGEBYLEX', index, from, to, 'LIMIT', 0, left)) do
    members[#members + 1] = member
  end
end
return members
""")
_MIRROR: Final = Script(INDEX_FUNCTIONS + "for n = 2, #KEYS do mirror_score(KEYS[n]) end")
# Returns 1 if the mirror leaves out any entries, and exactly as many as applications own.
_IS_MIRRORED: Final = Script(f"""{INDEX_FUNCTIONS}
local owned = redis.call('ZLEXCOUNT', index, '({_OWNED}', '({_OWNED}g')
return owned > 0 and redis.call('ZCARD', KEYS[1]) == owned + redis.call('ZCARD', mirror) and 1 or 0
""")


class _Stored(Protocol):
    """What the index needs of the store's ``Entry``."""

    @property
    def name(self) -> str: ...
    @property
    def definition(self) -> str: ...
    @property
    def schedule(self) -> Schedule | None: ...


_Entry = TypeVar("_Entry", bound=_Stored)


def selector_key(selector: str) -> str:
    """The hash under which schedules are listed by a selector such as "label trial=42"."""
    return blake2b(selector.encode(errors="replace"), digest_size=8).hexdigest()


def recurring_key(selector: str) -> str:
    """Like ``selector_key``, for applications' recurring schedules. They are listed apart, because
    a cancellation does not end them, and must not have to read a million of them."""
    return selector_key(f"recurring {selector}")


def application_key(application: str) -> str:
    """The hash under which all recurring schedules of an application are listed."""
    return _OWNED + recurring_key(f"{APPLICATION} {application}")


def topic_key(topic: str) -> str:
    """The hash under which the schedules for a topic are listed."""
    return selector_key(f"topic {topic}")


def inline_key(address_key: str) -> str:
    """The hash under which runs are listed by an address in their ``to``. They are listed apart,
    because cancelling or erasing that address does not remove them."""
    return selector_key(f"to {address_key}")


def schedule_topics(schedule: Schedule) -> list[str]:
    return [schedule.topic] if schedule.topic else [*schedule.broadcast.get("topics", ())]


def inline_addresses(schedule: Schedule) -> list[str]:
    """The hashes of the addresses in a run's ``to``."""
    given = ((channel, schedule.to.get(channel)) for channel in ADDRESS_CHANNELS)
    return [hash_recipient(channel, each) for channel, each in given if isinstance(each, str)]


def index_keys(schedule: Schedule | None) -> list[str]:
    """The hashes of a schedule's recipient, copies, listed people, topics, inline addresses,
    template and labels. Rows of files are not among them."""
    if schedule is None:
        return []
    application = schedule.application
    own = selectors("" if application else schedule.name, schedule.template, schedule.labels)
    hashed = recurring_key if application else selector_key
    keys = [hashed(each) for each in own if each.startswith((LABEL, TEMPLATE))]
    keys += [application_key(application)] if application else []
    keys += map(topic_key, schedule_topics(schedule))
    keys += map(inline_key, inline_addresses(schedule))
    return keys + recipient_keys(schedule)


def recipient_keys(schedule: Schedule) -> list[str]:
    """The hashes of a schedule's recipient, copies and listed people, and of whom it is about."""
    keys = [about] if (about := InternalLabels(schedule.labels).about) and schedule.is_step else []
    for copy in (each for name in COPY_FIELDS for each in getattr(schedule, name)):
        with suppress(ValueError):  # A stored schedule's copies are checked only when it fires.
            keys.append(hash_recipient("email", Mailbox.parse(copy).address))
    keys += map(person_key, map(str, schedule.broadcast.get("people", ())))
    return [*keys, own] if (own := recipient_key(schedule)) else keys


def recipient_key(schedule: Schedule) -> str:
    """The hash of a schedule's single recipient, or "" if it has none."""
    if schedule.recipient is None or schedule.broadcast:
        return ""
    return hash_recipient(schedule.channel or "", schedule.recipient)


class RecipientIndex(Generic[_Entry]):
    """``read`` returns the entries with the given names, and ``on_missed`` gets those that a sweep
    has had to index. Methods raise ``LedgerUnavailable``."""

    def __init__(
        self,
        redis: SharedRedis,
        prefix: str,
        read: Callable[[Sequence[str]], list[_Entry]],
        on_missed: Callable[[Sequence[_Entry]], object],
    ) -> None:
        self._redis = redis
        self._client: Any = redis.client
        self._prefix = prefix
        self._read = read
        self._on_missed = on_missed
        self._due_key, self._key = f"{prefix}:schedule", f"{prefix}:recipients"
        self._mirror_key = f"{prefix}:mirror"

    def send_at_key(self) -> str:
        """The key of the smallest sorted set that has all ``send_at``s by their due times.

        0.5 and earlier did not write the mirror, which is then not used until a sweep.
        """
        is_mirrored = self._redis.run(_IS_MIRRORED, (self._due_key,), ())
        return self._mirror_key if is_mirrored else self._due_key

    def entries(self, key: str, limit: int | None = None) -> list[_Entry]:
        """Returns the entries, in any state, that are listed under this hash.

        If no beat has filled the index yet, the first call does.
        """
        found = self._entries_of(self._members(key, "", limit or -1))
        return [each for each in found if key in index_keys(each.schedule)]

    def first_entries(self, keys: Sequence[str], limit: int) -> tuple[list[_Entry], bool]:
        """Returns the first entries under these hashes, each once, and whether there are more."""
        self._fill()
        members = self._redis.run(_FIRST_MEMBERS, (self._due_key,), (limit + 1, *keys))
        found = {each.name: each for each in self._entries_of(members[:limit])}
        return [*found.values()], len(members) > limit

    def covers_topics(self) -> bool:
        """Whether what 0.6 and earlier stored is listed by topics and inline addresses."""
        with translated(self._client):
            return self._client.zscore(self._key, _TOPICS_FILLED) is not None

    def names(self, key: str, after: str, limit: int) -> list[str]:
        """Returns the names under this hash that sort ``after`` the given one."""
        return [each.partition(":")[2] for each in self._members(key, after, limit)]

    def count(self, key: str) -> int:
        with translated(self._client):
            return int(self._client.zlexcount(self._key, f"({key}:", f"({key};"))

    def sweep(self) -> Iterator[None]:
        """Repairs the whole index, and yields after each page."""
        for page in self._pages(self._due_key):
            self._repair(page)
            yield
        with translated(self._client):
            self._client.zadd(self._key, {_FILLED: 0, _TOPICS_FILLED: 0})
        for page in self._pages(self._key):
            self._prune(page)
            yield
        for page in self._pages(self._mirror_key):
            self._redis.run(_MIRROR, (self._due_key, *page), ())
            yield

    def repair_all(self) -> None:
        """Makes a whole ``sweep``."""
        for _ in self.sweep():
            pass

    def _fill(self) -> None:
        with translated(self._client):
            if self._client.zscore(self._key, _FILLED) is None:
                self.repair_all()

    def _entries_of(self, members: Sequence[str]) -> Iterator[_Entry]:
        for start in range(0, len(members), _PAGE):
            yield from self._read(self._prune(members[start : start + _PAGE]))

    def _members(self, key: str, after: str, limit: int) -> list[str]:
        self._fill()
        with translated(self._client):
            return [*self._client.zrangebylex(self._key, f"({key}:{after}", f"({key};", 0, limit)]

    def _repair(self, page: Sequence[str]) -> None:
        if entries := self._read(self._redis.run(_OUTDATED, (self._due_key, *page), ())):
            keys = self._due_key, *(self._prefix + each.name for each in entries)
            pairs = ((e.definition, " ".join(index_keys(e.schedule))) for e in entries)
            self._redis.run(_REPAIR, keys, [text for pair in pairs for text in pair])
            self._on_missed(entries)

    def _prune(self, members: Sequence[str]) -> list[str]:
        return [*self._redis.run(_PRUNE, (self._due_key,), members)]

    def _pages(self, key: str) -> Iterator[list[str]]:
        cursor = None
        while cursor != 0:
            with translated(self._client):
                cursor, page = self._client.zscan(key, cursor or 0, count=_PAGE)
            yield [member for member, _ in page]
