"""Commands and scripts for Redis, and how several calls of one kind travel as one command.

Redis spends most of a short script's time on starting it, and on what every call repeats, such as
reading the clock. So the calls that share a round trip and a ``Group`` are joined. A call that is
alone is a group of one, and runs the same code.
"""

import hashlib
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

import redis

_T = TypeVar("_T")

# A script blocks the server while it runs: a few milliseconds for so many calls.
_MAX_MEMBERS: Final = 200

# The last three arguments say how KEYS and ARGV divide: the shared ones, then those of each member.
_GROUP_FUNCTIONS: Final = """
local members, shared_keys, shared_args = unpack(ARGV, #ARGV - 2)
members, shared_keys, shared_args = tonumber(members), tonumber(shared_keys), tonumber(shared_args)
local own_keys, own_args = (#KEYS - shared_keys) / members, (#ARGV - 3 - shared_args) / members
-- Returns true if no member's key in these positions exists, which saves asking about each.
local function none_exists(first, last)
  local names = {}
  for k = shared_keys, #KEYS - 1, own_keys do
    for position = first, last or first do names[#names + 1] = KEYS[k + position] end
  end
  return redis.call('EXISTS', unpack(names)) == 0
end
-- Calls ``step`` for each member, with k and its arguments; its keys begin at KEYS[k + 1]. Returns
-- the replies, which must not be nil. An error is that member's reply, and spares the others.
local function for_each_member(step)
  local replies = {}
  for n = 1, members do
    local a = shared_args + (n - 1) * own_args
    local ok, reply = pcall(step, shared_keys + (n - 1) * own_keys,
      unpack(ARGV, a + 1, a + own_args))
    if not ok and type(reply) ~= 'table' then reply = {err = tostring(reply)} end
    replies[n] = reply
  end
  return replies
end
"""


def _unparsed(reply: Any) -> Any:
    return reply


class Group(Protocol):
    """What commands have in common that can be sent as one. Equal groups are joined."""

    def join(self, members: "Sequence[Command[Any]]") -> Sequence[Any]:
        """Returns the arguments of the one command."""

    def split(self, reply: Any, members: "Sequence[Command[Any]]") -> Sequence[Any]:
        """Returns each member's part of its reply."""


class Command(Generic[_T]):
    """A Redis command. After it was executed, ``reply`` holds what ``parse`` made of the reply.

    Redis may refuse an ``optional`` command without failing the others; it then has no ``reply``. A
    ``read_only`` command is safe to execute twice. In a ``group``, ``args`` are only those that the
    group does not have. For a cluster, ``place`` is a key in the slot of the command's keys.
    """

    __slots__ = ("args", "group", "optional", "parse", "place", "read_only", "reply", "script")

    reply: _T

    def __init__(
        self,
        *args: Any,
        parse: Callable[[Any], _T] = _unparsed,
        optional: bool = False,
        read_only: bool = False,
        script: str = "",
        group: Group | None = None,
    ) -> None:
        self.args = args
        self.parse = parse
        self.optional = optional
        self.read_only = read_only
        self.script = script
        self.group = group
        self.place = ""


class Script:
    """A Lua script, called by its hash.

    redis-py's own class asks in every pipeline whether the server knows the script, which costs a
    round trip. ``SharedRedis`` sends the text only after the server has answered NOSCRIPT.
    """

    def __init__(self, text: str) -> None:
        self._text = text
        self._sha = _sha(text)

    def command(
        self,
        keys: Sequence[str],
        args: Sequence[Any] = (),
        parse: Callable[[Any], _T] = _unparsed,
        *,
        optional: bool = False,
        read_only: bool = False,
    ) -> Command[_T]:
        """Returns the command that calls this script."""
        args = ("EVALSHA", self._sha, len(keys), *keys, *args)
        return Command(
            *args, parse=parse, optional=optional, read_only=read_only, script=self._text
        )


class GroupScript:
    """A Lua script that returns the result of ``for_each_member``."""

    def __init__(self, text: str) -> None:
        self._text = _GROUP_FUNCTIONS + text
        self._sha = _sha(self._text)

    def command(
        self,
        keys: Sequence[str],
        args: Sequence[Any] = (),
        parse: Callable[[Any], _T] = _unparsed,
        *,
        shared_keys: tuple[str, ...] = (),
        shared_args: tuple[Any, ...] = (),
        read_only: bool = False,
    ) -> Command[_T]:
        """Returns one member's call. It is joined with those that share the same."""
        group = _ScriptCalls(self._sha, shared_keys, shared_args, len(keys))
        return Command(
            *keys, *args, parse=parse, read_only=read_only, script=self._text, group=group
        )


class _ScriptCalls(NamedTuple):
    sha: str
    keys: tuple[str, ...]
    args: tuple[Any, ...]
    own_keys: int

    def join(self, members: Sequence[Command[Any]]) -> Sequence[Any]:
        keys, args = [*self.keys], [*self.args]
        for each in members:
            keys += each.args[: self.own_keys]
            args += each.args[self.own_keys :]
        sizes = len(members), len(self.keys), len(self.args)
        return "EVALSHA", self.sha, len(keys), *keys, *args, *sizes

    def split(self, reply: Sequence[Any], members: Sequence[Command[Any]]) -> Sequence[Any]:
        return reply


class OnKey(NamedTuple):
    """A command that takes any number of fields or members of one key, such as HMGET or ZREM.

    A reply that is a list is divided. Any other concerns the whole group, and all members get it.
    """

    name: str
    key: str

    def join(self, members: Sequence[Command[Any]]) -> Sequence[Any]:
        return self.name, self.key, *[arg for each in members for arg in each.args]

    def split(self, reply: Any, members: Sequence[Command[Any]]) -> Sequence[Any]:
        if not isinstance(reply, list):
            return [reply] * len(members)
        values = iter(reply)
        return [[*islice(values, len(each.args))] for each in members]


class Once(NamedTuple):
    """A command that is sent once for all who ask for it at the same point of a round trip."""

    args: tuple[Any, ...]

    def join(self, members: Sequence[Command[Any]]) -> Sequence[Any]:
        return self.args

    def split(self, reply: Any, members: Sequence[Command[Any]]) -> Sequence[Any]:
        return [reply] * len(members)


class Trip:
    """The commands of several callers as one round trip. Each caller's keep their order.

    With ``texts``, the first call of each script carries its text, which Redis then knows again.
    """

    def __init__(self, callers: Sequence[Sequence[Command[Any]]], *, texts: bool = False) -> None:
        self._texts = texts
        self._count = len(callers)
        # The members of each command that is sent, and the numbers of their callers.
        self._parts: list[tuple[list[Command[Any]], list[int]]] = []
        for position in range(max(map(len, callers), default=0)):
            joining: dict[Group | None, tuple[list[Command[Any]], list[int]]] = {}
            for number, commands in enumerate(callers):
                if position >= len(commands):
                    continue
                command = commands[position]
                part = joining.get(command.group) if command.group else None
                if part is None or len(part[0]) == _MAX_MEMBERS:
                    part = joining[command.group] = [], []
                    self._parts.append(part)
                part[0].append(command)
                part[1].append(number)

    def commands(self) -> list[Sequence[Any]]:
        """Returns the arguments of each command to send."""
        joined, known = [], {""}
        for members, _ in self._parts:
            first = members[0]
            args = first.group.join(members) if first.group else first.args
            if self._texts and first.script not in known:
                known.add(first.script)
                args = "EVAL", first.script, *args[2:]
            joined.append(args)
        return joined

    def distribute(self, replies: Sequence[Any]) -> list[list[Any]]:
        """Returns each caller's replies; for a refused command, that is the error."""
        results: list[list[Any]] = [[] for _ in range(self._count)]
        for (members, numbers), reply in zip(self._parts, replies, strict=True):
            group = members[0].group
            if group is None or isinstance(reply, redis.RedisError):
                own: Sequence[Any] = [reply] * len(members)
            else:
                own = group.split(reply, members)
            for number, each in zip(numbers, own, strict=True):
                results[number].append(each)
        return results


def _sha(text: str) -> str:
    return hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest()
