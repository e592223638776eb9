"""``notify schedule import``, ``restore``, and the old form of ``export``."""

import json
import os
import tomllib
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import click

from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    pass_context,
    show,
    yes_option,
)
from notify.compat.cli.forms import OldCommand, old_option
from notify.core.message import check_id
from notify.core.times import EPOCH
from notify.core.untrusted_json import read_json
from notify.errors import InvalidInput, NotifyError
from notify.schedules import files
from notify.schedules.schedule import Schedule, read_schedule
from notify.schedules.store import Schedules

EXPORT_OPTIONS: Final = (
    old_option("--format", "style", type=click.Choice(["toml", "jsonl"])),
    old_option("--output", type=NamedFile(write=True)),
    old_option("--once", is_flag=True),
)


@by_option
@pass_context
def export(
    context: Context, /, style: str | None, output: str | None, once: bool, **_: Any
) -> None:
    """Writes the definitions of the schedules, for ``schedule import``."""
    if output is not None and os.path.lexists(context.caller.absolute(Path(output))):
        raise InvalidInput(f"{output}: exists already")
    found = []
    with Schedules(context.settings) as schedules:
        for entry in sorted(schedules.entries(), key=lambda each: each.name):
            if entry.schedule is None:
                echo(f"{entry.name}: left out: it cannot be read", err=True)
            elif once or entry.schedule.origin != "once":
                found.append(entry.schedule)
    as_lines = (style or Path(output or "").suffix[1:]) == "jsonl"
    text = "".join(map(_json_line if as_lines else _toml_table, found))
    context.stores.dead_letters.note_reveal(context.by, "schedule export", len(found))
    if output is None:
        echo(text, nl=False)
        return
    with context.caller.create_text(Path(output)) as file:
        file.write(text)
    echo(f"{output}: {len(found)} schedules")


def _json_line(schedule: Schedule) -> str:
    return json.dumps({"v": 1} | schedule.to_dict()) + "\n"


def _toml_table(schedule: Schedule) -> str:
    values = schedule.to_dict()
    del values["name"]
    if schedule.origin not in ("once", "api"):
        values.pop("origin", None)
    lines = [f"{key} = {_toml(value, f'{schedule.name}.{key}')}\n" for key, value in values.items()]
    return f"[{_toml(schedule.name, 'name')}]\n{''.join(lines)}\n"


def _toml(value: Any, key: str) -> str:
    if value is None:
        raise InvalidInput(f"{key}: TOML has no null; use --format jsonl")
    if isinstance(value, dict):
        pairs = (f"{_toml(name, key)} = {_toml(each, key)}" for name, each in value.items())
        return f"{{{', '.join(pairs)}}}"
    if isinstance(value, list):
        return f"[{', '.join(_toml(each, key) for each in value)}]"
    if isinstance(value, str):
        plain = (c if c.isprintable() and c not in '"\\' else f"\\U{ord(c):08x}" for c in value)
        return f'"{"".join(plain)}"'
    return json.dumps(value)


@click.command("import", cls=OldCommand, use="notify schedule apply")
@click.argument("paths", nargs=-1, type=NamedFile(read=True), metavar="[FILE ...]")
@click.option("--reveal", "in_full", is_flag=True, help="Show recipients and content.")
@yes_option
@json_option
@by_option
@pass_context
def import_(
    context: Context, paths: tuple[str, ...], in_full: bool, yes: bool, as_json: bool
) -> None:
    """Store the configuration's schedules, or add and change those in TOML or JSON Lines files."""
    with Schedules(context.settings) as schedules:
        if paths:
            wanted = dict(_read_files(context, schedules, paths))
            differences = list(_compare(schedules, wanted))
        else:
            differences, others = files.compare(schedules)
            wanted, _ = files.read_folder(context.settings, schedules.templates)
            for name in others:
                del wanted[name]
                echo(f"{name}: is left alone: it was stored by a command or a program", err=True)
        if in_full:
            context.stores.dead_letters.note_reveal(context.by, "schedule import", len(wanted))
        skipped = files.apply(schedules, differences) if yes else []
    names = {
        action: [each.name for each in differences if each.action == action]
        for action in ("add", "change", "remove")
    }
    untouched = wanted.keys() - {each.name for each in differences}
    over = sorted(name for name in untouched if not wanted[name].next_after(datetime.now(UTC)))
    facts = {
        "added": names["add"],
        "changed": [
            {"name": each.name, "changes": _changes(each.old.schedule, each.new, in_full)}
            for each in differences
            if each.old and each.new
        ],
        "removed": names["remove"],
        "same": len(untouched) - len(over),
        "over": over,
        "done": yes,
    }
    lines = [f"{each.action} {each.name}" for each in differences]
    counts = f"{len(names['add'])} added, {len(names['change'])} changed"
    lines.append(f"{counts}, {len(names['remove'])} removed, {facts['same']} the same")
    lines += ["nothing was changed; repeat with --yes"] if differences and not yes else []
    show(facts, "\n".join(lines), as_json=as_json)
    for name in skipped:
        echo(f"{name}: was changed meanwhile; import again", err=True)
    click.get_current_context().exit(PARTLY if skipped else 0)


def _read_files(
    context: Context, schedules: Schedules, paths: tuple[str, ...]
) -> Iterator[tuple[str, Schedule]]:
    # A schedule can name a file for the beat to read, or a function for it to call.
    context.caller.refuse_if_restricted("schedule import FILE")
    for path in map(Path, paths):
        text = context.caller.read_text(path).removeprefix("\ufeff")
        try:
            if path.suffix in (".jsonl", ".ndjson"):
                lines = [read_json(line) for line in text.split("\n") if line.strip()]
                tables = {values["name"]: values for values in lines}
            else:
                tables = tomllib.loads(text)
        except (ValueError, KeyError, TypeError, RecursionError):
            raise InvalidInput(f"{path}: is neither TOML nor JSON Lines with schedules") from None
        for name, values in tables.items():
            try:
                schedule = read_schedule(
                    context.settings, schedules.templates, name, values, now=EPOCH
                )
                if schedule.origin == "once":
                    check_id(name)
            except NotifyError as error:
                raise InvalidInput(f"{path}: {name}: {error}") from None
            yield name, schedule


def _compare(schedules: Schedules, wanted: Mapping[str, Schedule]) -> Iterator[files.Difference]:
    """A stored schedule keeps its origin, and stays paused."""
    for entry in schedules.read(list(wanted)):
        new, old = wanted[entry.name], entry.schedule
        if old is not None:
            new = new.evolve(origin=old.origin, paused=old.paused or new.paused)
        if old != new and new.next_after(datetime.now(UTC)):
            stored = None if entry.score is None else entry
            yield files.Difference(name=entry.name, old=stored, new=new)


def _changes(old: Schedule | None, new: Schedule, reveal: bool) -> list[dict[str, Any]]:
    before, after = old.to_dict() if old else {}, new.to_dict()
    shown = old.to_dict(reveal=reveal) if old else {}, new.to_dict(reveal=reveal)
    keys = (key for key in before | after if before.get(key) != after.get(key))
    return [{"key": key, "old": shown[0].get(key), "new": shown[1].get(key)} for key in keys]


@click.command(cls=OldCommand, use="notify schedule apply --copy")
@click.option("--take-over", is_flag=True, help="This has no effect.")
@yes_option
@json_option
@by_option
@pass_context
def restore(context: Context, take_over: bool, yes: bool, as_json: bool) -> None:
    """Restore the schedules that Redis has lost, from this host's last export."""
    lost = []
    with Schedules(context.settings) as schedules:
        # Unless Redis has lost data, a schedule that only the export has was removed on purpose.
        if files.count_lost(schedules):
            path = files.copy_path(context.settings)
            with path.open("rb") as file:
                planned = files.plan_restoration(schedules, path, file)
            lost = [each for each in planned.entries if not each.meta]
        compared = schedules.counts()["stored"] + len(lost)
        if yes and lost:
            files.restore(schedules, planned)
    names = {"missing": [each.name for each in lost]} if lost else {}
    counts = {kind: len(found) for kind, found in names.items()}
    facts = {"done": yes, "compared": compared, "counts": counts, "names": names, "problems": {}}
    lines = [f"{each.name}: {'restored' if yes else 'is missing in Redis'}" for each in lost]
    lines += ["nothing was changed; repeat with --yes"] if lost and not yes else []
    show(
        facts, "\n".join(lines) or "Redis has lost no schedule of the last export", as_json=as_json
    )
