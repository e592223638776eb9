"""The index from a recipient to the schedules that send to them, or send them a copy. It also lists
schedules by their template and their labels, for cancelling, and by the application that owns them.

``PREFIX:beat::recipients`` is a sorted set of "HASH:NAME", read by prefix. Its member "filled" says
that it has covered all schedules once. An entry's hash has two fields for it: ``recipients``, the
hashes under which it is listed, and ``indexed``, a hash of the definition that they came from. An
earlier release writes neither, which is how the beat's sweep finds its work.

``PREFIX:beat::mirror`` repeats the sorted set of due entries without applications' recurring
schedules, so that a search for ``send_at``s need not pass a million of those.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final, Generic, Protocol, TypeVar

from notify.core.email_fields import COPY_FIELDS, Mailbox
from notify.core.person import person_key
from notify.ledger.cancellations import APPLICATION, LABEL, TEMPLATE, selectors
from notify.recipients import hash_recipient
from notify.redis_client.connection import Script, SharedRedis, translated
from notify.schedules.names import application_of
from notify.schedules.schedule import Schedule

_PAGE: Final = 200
_FILLED: Final = "filled"
# Each ``application_key`` begins with these digits, so that one range counts all their members.
_OWNED: Final = "a991a991a991a991"

# For scripts whose KEYS[1] is the sorted set of due entries. An entry may have the wrong type.
INDEX_FUNCTIONS: Final = f"""
local FILLED, prefix = '{_FILLED}', string.sub(KEYS[1], 1, -#':schedule' - 1)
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
local function reindex(entry, definition, recipients)
  unindex(entry)
  redis.call('HSET', entry, 'recipients', recipients, 'indexed', redis.sha1hex(definition))
  add_members(entry)
end
"""

# Returns those of the entries in KEYS whose definition is not the indexed one.
_OUTDATED: Final = Script(
    INDEX_FUNCTIONS
    + """
local names = {}
for n = 2, #KEYS do
  local found = redis.pcall('HMGET', KEYS[n], 'definition', 'indexed')
  if found[1] and redis.sha1hex(found[1]) ~= found[2] then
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
  local name, listed = string.match(member, ':(.*)'), member == FILLED
  if name then each_member(prefix .. name, function(own) listed = listed or own == member end) end
  if listed then names[#names + 1] = name else redis.call('ZREM', index, member) end
end
return names
"""
)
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


def index_keys(schedule: Schedule | None) -> list[str]:
    """The hashes of a schedule's recipient, copies, listed people, template and labels. Rows of
    files are not among them."""
    if schedule is None:
        return []
    application = schedule.application
    own = selectors("" if application else schedule.name, schedule.template, schedule.labels)
    hashed = recurring_key if application else selector_key
    keys = [hashed(each) for each in own if each.startswith((LABEL, TEMPLATE))]
    keys += [application_key(application)] if application else []
    return keys + recipient_keys(schedule)


def recipient_keys(schedule: Schedule) -> list[str]:
    """The hashes of a schedule's recipient, copies and listed people."""
    keys = []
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

        An earlier release does not write the mirror, which is then not used until a sweep.
        """
        is_mirrored = self._redis.run(_IS_MIRRORED, (self._due_key,), ())
        return self._mirror_key if is_mirrored else self._due_key

    def entries(self, key: str, limit: int | None = None) -> list[_Entry]:
        """Returns the entries, in any state, that are listed under this hash.

        If no beat has filled the index yet, the first call does.
        """
        members = self._members(key, "", limit or -1)
        pages = (members[start : start + _PAGE] for start in range(0, len(members), _PAGE))
        found = (each for page in pages for each in self._read(self._prune(page)))
        return [each for each in found if key in index_keys(each.schedule)]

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
            self._client.zadd(self._key, {_FILLED: 0})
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

    def add_missing(self) -> None:
        """Indexes the entries that an earlier release has written, without a whole ``sweep``."""
        for page in self._pages(self._due_key):
            if keys := [e for e in page if not application_of(e.removeprefix(self._prefix))]:
                self._repair(keys)

    def _members(self, key: str, after: str, limit: int) -> list[str]:
        with translated(self._client):
            if self._client.zscore(self._key, _FILLED) is None:
                self.repair_all()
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
