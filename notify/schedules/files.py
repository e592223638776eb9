"""Schedules in files: those of ``config/schedules/*.toml``, and the copy that outlives Redis.

The copy has a line of JSON for each schedule and its position, so that a restored schedule
continues where it was. Redis stores the stamp of the last copy for each host and path. If it does
not know a copy's stamp, it was emptied or restored from an older state, and schedules that only the
copy has count as lost, until the copy is applied.

A scheduled run is preceded by a line with the files of its workflow's version, once for each
version. That line has the key "copy", like the first.
"""

import json
import socket
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import chain, compress
from pathlib import Path
from typing import Any, BinaryIO, Final

from notify.config import Settings, state_directory
from notify.config.platform import in_container
from notify.config.toml_files import misnamed_files, read_toml
from notify.core.text.exact_json import readable_json
from notify.core.text.untrusted_json import read_json
from notify.core.time.times import EPOCH, micros, read_time
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidInput, NotifyError, UsageError
from notify.schedules.names import application_of
from notify.schedules.schedule import Schedule, read_schedule
from notify.schedules.storage.entry import Entry, PackedEntries, Position
from notify.schedules.storage.entry_store import chunks
from notify.schedules.store import Schedules
from notify.stores.redis.connection import translated
from notify.templates import Templates
from notify.templates.packing import unpack


@dataclass(frozen=True, kw_only=True, slots=True)
class Difference:
    """A stored schedule (``old``) that differs from the one in the files (``new``)."""

    name: str
    old: Entry | None = None
    new: Schedule | None = None

    @property
    def action(self) -> str:
        return "change" if self.old and self.new else "add" if self.new else "remove"


def folder(settings: Settings) -> Path:
    """Where the configuration has its schedules: beside the templates."""
    return settings.templates.with_name("schedules")


def read_folder(settings: Settings, templates: Templates) -> tuple[dict[str, Schedule], list[str]]:
    """Returns the configuration's schedules by name, and all problems in their files.

    ``paused`` is in a schedule's ``model_fields_set`` only if the file states it.
    """
    schedules: dict[str, Schedule] = {}
    defined_in: dict[str, Path] = {}
    # A file that is not read would look like the wish to remove its schedules.
    problems = [*misnamed_files(folder(settings))]
    for path in sorted(folder(settings).glob("*.toml")):
        try:
            tables = read_toml(path)
        except OSError as error:
            problems.append(f"{path}: cannot be read: {error.strerror}")
            continue
        except ValueError as error:
            problems.append(f"{path}: {error}")
            continue
        for name, values in tables.items():
            location = f"{path}: {name}"
            if name in defined_in:
                problems.append(f"{location}: is in {defined_in[name]} already")
                continue
            defined_in[name] = path
            try:
                schedule = read_schedule(
                    settings, templates, name, values, origin="file", now=EPOCH
                )
                explicit = {"paused": schedule.paused} if "paused" in values else {}
                schedules[name] = schedule.evolve(**explicit)
            except NotifyError as error:
                problems += [f"{location}: {line}" for line in str(error).split("\n")]
    return schedules, problems


def compare(schedules: Schedules) -> tuple[list[Difference], list[str]]:
    """Compares the stored schedules with the files. Returns the differences, and the names in the
    files that are left alone because a command or a program stored them.

    Raises ``ConfigError`` with all problems, and ``UsageError`` if the files have no schedules
    left.
    """
    settings, now = schedules.settings, datetime.now(UTC)
    wanted, problems = read_folder(settings, schedules.templates)
    if problems:
        raise ConfigError(problems)
    differences, others, known = [], [], set()
    for entry in chain.from_iterable(schedules.scan(lambda name: not application_of(name))):
        if entry.name in known:
            continue
        known.add(entry.name)
        new, old = wanted.get(entry.name), entry.schedule
        if old is not None and old.origin != "file":
            if new is not None:
                others.append(entry.name)
        elif new is not None:
            if old is not None and "paused" not in new.model_fields_set:
                new = new.evolve(paused=old.paused)
            if old is not None and new.follows_one_person:
                new = new.evolve(person_zone=old.person_zone)
            if old != new:
                differences.append(Difference(name=entry.name, old=entry, new=new))
        elif old is not None:
            differences.append(Difference(name=entry.name, old=entry))
    if differences and not wanted:
        # A wrong directory is more likely than the wish to remove them all.
        raise UsageError(
            f"{folder(settings)}: there are no schedules; would all {len(differences)} from there"
            " be removed? notify schedule remove does that"
        )
    for name, new in wanted.items():
        # A schedule with no future instant has been fired and removed: do not add it again.
        if name not in known and (new.paused or new.next_after(now)):
            differences.append(Difference(name=name, new=new))
    return sorted(differences, key=lambda each: each.name), others


def apply(schedules: Schedules, differences: Sequence[Difference]) -> list[str]:
    """Applies the differences; returns the names that were skipped because they changed
    meanwhile."""
    skipped = []
    for each in differences:
        if each.new is None:
            schedules.remove(each.name)
        elif not (
            schedules.replace(each.old, each.new) if each.old else schedules.put([each.new])[0]
        ):
            skipped.append(each.name)
    return skipped


# A stamp begins with this and its time, and so sorts after the hexadecimal ones that 0.4 and
# earlier stored.
_DATED: Final = "t"
# Redis keeps so many stamps of copies with the name of a host's own, and as many of the others.
_MOST_STAMPS: Final = 1000
_OWN_NAME: Final = "schedules.jsonl"
_Row = tuple[str, Mapping[str, Any], str]
OnDamage = Callable[[str], None]
"""Is told of each line of a copy that cannot be read, and is then skipped."""
OnVersion = Callable[[str, str], None]
"""Is given each template version in a copy, and its packed files."""


def copy_path(settings: Settings) -> Path:
    return state_directory(settings) / _OWN_NAME


def write_copy(
    schedules: Schedules, path: Path, output: AbstractContextManager[BinaryIO]
) -> tuple[int, list[str]]:
    """Exports all schedules to ``output``, which becomes the file ``path``. Returns their number,
    and the names of those that cannot be read."""
    stamp = f"{_DATED}{micros(schedules.ledger.now())}-{uuid.uuid4().hex}"
    count, unreadable, versions = 0, [], set[str]()
    try:
        with output as file:
            head = {"copy": stamp, "at": datetime.now(UTC).isoformat()}
            file.write(json.dumps(head).encode() + b"\n")
            for entry in chain.from_iterable(schedules.scan()):
                if entry.schedule is None:
                    unreadable.append(entry.name)
                    continue
                version = _workflow_version(entry.schedule)
                if version and version not in versions:
                    versions.add(version)
                    if packed := schedules.versions.get(version):
                        files = {"copy": stamp, "version": version, "files": packed}
                        file.write(json.dumps(files).encode() + b"\n")
                line = {"schedule": entry.schedule.to_dict(), "meta": entry.meta}
                file.write(readable_json(line).encode() + b"\n")
                count += 1
    except OSError as error:
        raise InvalidInput(f"{path}: cannot be written: {error.strerror}") from error
    record_copy(schedules, path, stamp)
    return count, unreadable


def _workflow_version(schedule: Schedule) -> str | None:
    """The version that a scheduled run or broadcast was checked against."""
    return schedule.rendered.version if schedule.rendered and schedule.channel == PERSON else None


@dataclass(slots=True)
class Restoration:
    """What a copy brings back: ``entries`` that are ready to be written."""

    path: Path
    stamp: str | None
    entries: PackedEntries = field(default_factory=PackedEntries)
    for_many: list[Schedule] = field(default_factory=list)
    """The schedules among them that read a file or call a function."""
    left_out: dict[str, str] = field(default_factory=dict)
    """The reason for each name."""
    with_removed: bool = False
    versions: dict[str, str] = field(default_factory=dict)
    """The packed files of each template version."""


def plan_restoration(
    schedules: Schedules, path: Path, file: BinaryIO, *, with_removed: bool = False
) -> Restoration:
    """Compares a copy with Redis. Raises ``InvalidInput``."""

    def refuse(problem: str) -> None:
        raise InvalidInput(f"{path}: {problem}") from None

    head = file.readline()
    found = Restoration(path, _stamp_in(head), with_removed=with_removed)
    lines, with_edits = chain([head] if head else (), file), _is_ahead(schedules, found.stamp or "")
    seen = set[str]()
    rows = _read_copy(lines, refuse, found.versions.__setitem__)
    for entries in _newer(schedules, rows, refuse, with_edits=with_edits):
        stops, kept = schedules.stops(entries), []
        if with_removed:
            stops.subjects.update({each.name: {} for each in entries})
        for entry, reason in (each.after(stops) for each in entries):
            if entry.score is None:
                found.left_out[entry.name] = reason
            elif entry.name not in seen:
                seen.add(entry.name)
                kept.append(entry)
        found.entries.extend(kept)
        found.for_many += (e.schedule for e in kept if e.schedule and e.schedule.for_many)
    return found


def restore(schedules: Schedules, planned: Restoration) -> list[str]:
    """Writes the entries, and returns the names of those that were changed meanwhile."""
    schedules.notice_loss()
    for version, packed in planned.versions.items():
        schedules.versions.keep(version, packed)
    written = schedules.write(planned.entries, event="started" if planned.with_removed else None)
    schedules.reopen_lost(compress(planned.entries, written))
    if planned.stamp is not None:
        # This host's own copy may be the same one, under another name.
        paths, own = [planned.path], copy_path(schedules.settings)
        with suppress(OSError), own.open("rb") as file:
            paths += [own] if _stamp_in(file.readline()) == planned.stamp else []
        for each in paths:
            record_copy(schedules, each, planned.stamp)
    return [name for name, done in zip(planned.entries.names, written, strict=True) if not done]


def read_head(file: BinaryIO) -> tuple[str, datetime] | None:
    """Returns a copy's stamp and time, unless its first line is missing or damaged."""
    if (stamp := _stamp_in(head := file.readline())) is None:
        return None
    return stamp, read_time(read_json(head).get("at")) or EPOCH


def knows_copy(schedules: Schedules, stamp: str) -> bool:
    """Whether Redis still has its note of a copy, and so everything that the copy has."""
    with translated(schedules.redis):
        return stamp in schedules.redis.hvals(_stamps_key(schedules))


def lacking(
    schedules: Schedules,
    file: BinaryIO,
    stamp: str,
    on_damage: OnDamage,
    on_version: OnVersion | None = None,
) -> Iterator[list[Entry]]:
    """Yields pages of a copy's entries that Redis lacks."""
    file.seek(0)
    rows = _read_copy(file, on_damage, on_version)
    return _newer(schedules, rows, on_damage, with_edits=_is_ahead(schedules, stamp))


def record_copy(schedules: Schedules, path: Path, stamp: str) -> None:
    """Notes that Redis has lost nothing of this copy."""
    key, own = _stamps_key(schedules), _stamp_field(path)
    with translated(schedules.redis):
        schedules.redis.hset(key, own, stamp)
        # Exports with a date in their paths would add stamps forever.
        stamps, ending = schedules.redis.hgetall(key), f"/{_OWN_NAME}"
        alike = [each for each in stamps if each.endswith(ending) == own.endswith(ending)]
        if oldest := {*sorted(alike, key=stamps.get)[:-_MOST_STAMPS]} - {own}:
            schedules.redis.hdel(key, *oldest)


def _is_ahead(schedules: Schedules, stamp: str) -> bool:
    """Whether a copy was made after all that Redis knows of, which has then gone back in time."""
    with translated(schedules.redis):
        known = schedules.redis.hvals(_stamps_key(schedules))
    return stamp.startswith(_DATED) and all(each < stamp for each in known)


def _newer(
    schedules: Schedules, rows: Iterable[_Row], on_damage: OnDamage, *, with_edits: bool = False
) -> Iterator[list[Entry]]:
    """Yields pages of the copy's entries that Redis lacks, or has with an earlier watermark.

    ``with_edits`` adds those that differ only in their content.
    """
    for chunk in chunks(rows):
        stored, page = schedules.read([name for name, _, _ in chunk]), []
        for entry, (name, values, meta) in zip(stored, chunk, strict=True):
            try:
                position = Position.decode(meta)
                is_older = entry.schedule and entry.position.watermark < position.watermark
                if with_edits and entry.schedule and entry.position.watermark == position.watermark:
                    is_older = entry.schedule != Schedule.model_validate(values)
                if entry.score is None or is_older:
                    schedule = Schedule.model_validate(values)
                    if schedule.for_many and "/" in schedule.name:
                        raise ValueError("the name would lead its snapshot out of the folder")
                    page.append(entry.evolve(schedule, position))
            except (ValueError, TypeError, KeyError, AttributeError):
                if entry.score is None:
                    on_damage(f"{name}: is not a readable schedule")
        yield page


def _stamp_in(head: bytes) -> str | None:
    try:
        return str(read_json(head)["copy"])
    except (ValueError, KeyError, TypeError):
        return None


def count_lost(schedules: Schedules, at_most: int | None = None) -> int:
    """Counts the schedules that Redis has lost since this host's last copy; 0 without a copy."""
    lost = 0
    for count in lost_by_page(schedules):
        lost += count
        if at_most is not None and lost >= at_most:
            return at_most
    return lost


def lost_by_page(schedules: Schedules) -> Iterator[int]:
    """Like ``count_lost``, with a count for each page of the copy."""
    path = copy_path(schedules.settings)
    with suppress(OSError), path.open("rb") as file:
        yield from _lost_since(schedules, path, file)


def count_lost_since(schedules: Schedules, path: Path, file: BinaryIO) -> int:
    """Counts the schedules that Redis has lost since this copy; 0 if the file is no copy."""
    if _stamp_in(file.readline()) is None:
        return 0
    file.seek(0)
    return sum(_lost_since(schedules, path, file))


def _lost_since(schedules: Schedules, path: Path, file: BinaryIO) -> Iterator[int]:
    """Counts by page. A damaged line counts too, so that no export replaces the copy unasked."""

    def known_stamp() -> object:
        with translated(schedules.redis):
            stamps = schedules.redis.hgetall(_stamps_key(schedules))
        # The host may have been renamed, or the copy moved.
        return stamp if stamp in stamps.values() else stamps.get(_stamp_field(path))

    stamp, damaged = _stamp_in(file.readline()), list[str]()
    # If the stamp itself is damaged, only an emptied Redis can be recognized.
    if (known := known_stamp()) and stamp in (known, None):
        return
    file.seek(0)
    for rows in chunks(_read_copy(file, damaged.append)):
        if known_stamp() != known:  # An export or a restore has just finished.
            return
        with translated(schedules.redis):
            keys = [schedules.prefix + name for name, _, _ in rows]
            scores = schedules.redis.zmscore(schedules.due_key, keys)
        missing = (row for row, score in zip(rows, scores, strict=True) if score is None)
        entries = [*chain.from_iterable(_newer(schedules, missing, damaged.append))]
        stops = schedules.stops(entries)
        yield sum(not each.meta and each.after(stops)[0].score is not None for each in entries)
    if damaged:
        yield len(damaged)


def _read_copy(
    lines: Iterable[bytes], on_damage: OnDamage, on_version: OnVersion | None = None
) -> Iterator[_Row]:
    """Yields the name, the values and the meta of each schedule in the copy."""
    for number, line in enumerate(lines, 1):
        try:
            values = read_json(line)
            if "copy" not in values:
                yield values["schedule"]["name"], values["schedule"], values["meta"]
            elif on_version and "files" in values and unpack(values["files"], values["version"]):
                on_version(values["version"], values["files"])
        except (ValueError, KeyError, TypeError):
            on_damage(f"line {number}: is not a line from notify schedule export")


def _stamps_key(schedules: Schedules) -> str:
    return f"{schedules.prefix}:copies"


def _stamp_field(path: Path) -> str:
    """Containers share the copy's volume, and each new one has another host name."""
    return f"{'container' if in_container() else socket.gethostname()}:{path.absolute()}"
