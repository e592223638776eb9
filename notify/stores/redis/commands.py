"""Redis commands and Lua scripts as objects, and the merging of similar calls into one command.

The stores build a ``Command`` for each call. ``SharedRedis``, in the module ``connection``,
collects the commands of concurrent callers, and uses a ``Trip`` to send them in one round trip.

Redis spends most of a short script's time on starting it, and on work that every call repeats, such
as reading the clock. So calls that are in the same round trip and have an equal ``Group`` are
merged into one command. These calls are the group's *members*. A single call is a group with one
member, and runs the same code.
"""

import hashlib
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

import redis

_T = TypeVar("_T")

# The most calls that are merged into one command. A script blocks the server while it runs, and
# this many calls take a few milliseconds.
_MAX_MEMBERS: Final = 200

# The Lua code that precedes every ``GroupScript``. KEYS and ARGV each have the shared values first,
# and then the values of each member in turn. The last three arguments are the numbers of members,
# of shared keys and of shared arguments.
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
    """The shared part of several commands. Commands with equal groups are merged into one."""

    def join(self, members: "Sequence[Command[Any]]") -> Sequence[Any]:
        """Returns the arguments of the merged command."""

    def split(self, reply: Any, members: "Sequence[Command[Any]]") -> Sequence[Any]:
        """Divides the merged command's reply into one reply for each member."""


class Command(Generic[_T]):
    """A Redis command. After its execution, ``reply`` holds the reply as converted by ``parse``.

    If Redis refuses an ``optional`` command, no error is raised, and the command has no ``reply``.
    A ``read_only`` command is safe to execute twice. If the command has a ``group``, its ``args``
    are only those that the group does not supply. ``script`` is the Lua text of a script call.

    ``place`` routes a command to a shard of the cluster: it is a key in the same hash slot as the
    command's keys. A command with an empty ``place`` goes to the main Redis.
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
    """A Lua script that handles several calls, the group's members, in one execution.

    The script's text must return the result of ``for_each_member``, which has a reply for each
    call.
    """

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
        """Returns the command for one call, whose own values are ``keys`` and ``args``.

        It is merged with other calls that have the same ``shared_keys`` and ``shared_args``.
        """
        group = _ScriptCalls(self._sha, shared_keys, shared_args, len(keys))
        return Command(
            *keys, *args, parse=parse, read_only=read_only, script=self._text, group=group
        )


class _ScriptCalls(NamedTuple):
    """The group of a ``GroupScript``'s calls. ``own_keys`` is the number of keys of each call."""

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
    """The group for a command that takes any number of fields of one key, such as HMGET or ZREM.

    If the reply is a list, each caller gets the items for its own arguments. Any other reply
    concerns the whole group, and every caller gets it.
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
    """The group for identical commands: the command is sent once, and all callers get its reply.

    Each caller submits a list of commands, whose order must be kept. So, like all groups, this one
    merges only commands that have the same position in those lists.
    """

    args: tuple[Any, ...]

    def join(self, members: Sequence[Command[Any]]) -> Sequence[Any]:
        return self.args

    def split(self, reply: Any, members: Sequence[Command[Any]]) -> Sequence[Any]:
        return [reply] * len(members)


class Trip:
    """Arranges the commands of several callers as one round trip, and distributes the replies.

    The commands of each caller keep their order. With ``texts``, the first call of each script
    sends the script's text instead of its hash, which reloads a script that Redis has forgotten.
    """

    def __init__(self, callers: Sequence[Sequence[Command[Any]]], *, texts: bool = False) -> None:
        self._texts = texts
        self._count = len(callers)
        # For each command to send: the commands merged into it, and the indexes of their callers.
        self._parts: list[tuple[list[Command[Any]], list[int]]] = []
        # Take every caller's first command, then every caller's second, and so on. Within each
        # position, ``joining`` has the part that a group's next command can join.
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
        """Returns a list of replies for each caller. A refused command's reply is its error."""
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
