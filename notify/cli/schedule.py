"""``notify schedule``: notifications that are sent at certain times."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final

import click
from pydantic import ValidationError

from notify.cli.caller import Caller
from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    PipedText,
    by_option,
    echo,
    json_option,
    options,
    pairs,
    pass_context,
    print_json,
    read_data,
    yes_option,
)
from notify.cli.email_options import email_options, read_email_options
from notify.cli.provider_template_options import (
    provider_template_options,
    read_provider_template_options,
)
from notify.cli.send_options import (
    channels_option,
    label_option,
    language_option,
    read_to_option,
    tenant_option,
    to_option,
)
from notify.cli.table_options import notation_options, table_options
from notify.cli.tables import show_fields, show_rows
from notify.config.folders import private_file
from notify.core.channels import CHANNELS
from notify.core.notification import PRIORITIES
from notify.core.time.times import utc
from notify.errors import ConfigError, InvalidInput, InvalidSchedule, NotFound, UsageError
from notify.schedules import files
from notify.schedules.beat.rewinding import rewind_all
from notify.schedules.definitions import additions_and_changes, read_definitions
from notify.schedules.notices import BegunNotice, begun_notices, with_suppressions
from notify.schedules.planning import PreviewLine, preview_from
from notify.schedules.planning import preview as planned_next
from notify.schedules.recurrence import TICK
from notify.schedules.schedule import FILE_OPTIONS, Schedule, validation_problems
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.upcoming import entries_in_order
from notify.schedules.store import Schedules
from notify.stores.directory.loss_watch import HOLD_REMEDY

# Laying out a table of a million restored schedules would take longer than restoring them.
_MOST_LISTED: Final = 500

when_options = options(
    click.option(
        "--cron", help='Fire on a cron expression: five fields, or an alias such as "@daily".'
    ),
    click.option("--every", help='Fire at this interval from --start, such as "30s" or "1h".'),
    click.option(
        "--every-days",
        type=int,
        metavar="N",
        help="Fire every N days from --start, at --time in --zone.",
    ),
    click.option("--time", metavar="HH:MM", help="Set the local time for --every-days."),
    click.option("--at", help="Fire once, such as at 2027-03-01T09:00:00+01:00."),
    click.option(
        "--zone", help="Use this time zone, such as Europe/Berlin or person (default: UTC)."
    ),
    click.option("--start", help="Fire nothing before this time or day."),
    click.option("--end", help="Fire nothing after this time or day."),
    click.option("--exclude", multiple=True, metavar="DATE", help="Skip this day."),
    click.option(
        "--quiet",
        multiple=True,
        metavar="SPAN",
        help='Set quiet hours, such as "SAT,SUN 00:00-24:00".',
    ),
    click.option(
        "--quiet-policy",
        type=click.Choice(["defer", "skip"]),
        help="Defer or skip a firing in quiet hours.",
    ),
    click.option("--jitter", help="Delay each firing by a repeatable amount, up to this long."),
)
content_options = options(
    click.argument("channel", required=False, type=click.Choice(CHANNELS)),
    click.argument("recipient", required=False),
    click.option("--topic", help="Broadcast to this topic's subscribers, on the channel person."),
    click.option("--file", help="Read the recipients from this file at each firing."),
    table_options,
    notation_options,
    click.option("--python", help="Get the recipients from package.module:function."),
    click.option("--spread", help="Spread the recipients over this long."),
    click.option(
        "--priority", type=click.Choice(PRIORITIES), help="Use the queue of this priority."
    ),
    click.option("--subject", help="Set the subject, or the title of a push notification."),
    click.option("--body", type=PipedText(), help="Send this text."),
    click.option("--html", type=PipedText(), help="Send this HTML in an email."),
    click.option("--link", help="Open this URL or path from a push notification or inbox item."),
    click.option(
        "--data", type=PipedText(), help="Post this JSON to a webhook, or give it to an app."
    ),
    click.option("--collapse-key", help="Replace an earlier push notification with this key."),
    click.option("--template", help="Render this template at each firing."),
    click.option(
        "--var",
        "variables",
        multiple=True,
        metavar="NAME=VALUE",
        help="Set a variable of the template.",
    ),
    language_option,
    to_option,
    tenant_option,
    channels_option,
    label_option,
    click.option("--callback", metavar="NAME", help="Report the result to this callback."),
    click.option("--unsubscribe", help="Add this https unsubscribe link to an email."),
    email_options,
    provider_template_options,
    click.option("--expires-after", help="Never send later than this after the planned time."),
    click.option(
        "--misfire",
        type=click.Choice(["skip", "run-latest", "run-all"]),
        help="Choose what happens to missed firings.",
    ),
    click.option("--grace", help="Accept a firing that is up to this late."),
    click.option("--cap", type=int, help="Limit run-all to this many of the latest firings."),
    click.option("--note", help="Describe the schedule in one line."),
)
reveal_option = click.option(
    "--reveal", is_flag=True, help="Show recipients and content, and record who did so."
)


def _schedule_values(caller: Caller, given: Mapping[str, Any]) -> dict[str, Any]:
    """Converts the options that were given to the keys and values of a schedule."""
    values: dict[str, Any] = {
        key: list(value) if isinstance(value, tuple) else value
        for key, value in given.items()
        if value is not False and value not in (None, (), "")
    }
    values = read_provider_template_options(read_email_options(values))
    for key, option in (("variables", "--var"), ("labels", "--label")):
        if key in values:
            values[key] = dict(pairs(values[key], option))
    if "to" in values:
        values["to"] = read_to_option(values["to"])
    if "data" in values:
        values["data"] = read_data(values["data"])
    for key in FILE_OPTIONS:
        if key in values and "file" not in values:
            raise InvalidInput(f"--{key.replace('_', '-')}: applies only to --file")
    if "file" in values:
        # The path is relative to this shell's directory; the beat runs in another.
        values["file"] = str(caller.absolute(Path(values["file"])))
    _check_audience(caller, values.get("file"), values.get("python"))
    misfire = {"policy": values.pop("misfire", None)}
    misfire |= {key: values.pop(key, None) for key in ("grace", "cap")}
    misfire = {key: value for key, value in misfire.items() if value is not None}
    return values | ({"misfire": misfire} if misfire else {})


def _check_audience(caller: Caller, file: str | None, function: str | None) -> None:
    """The beat reads the file and calls the function: neither may lend the caller its rights."""
    if file is not None:
        caller.check_readable(Path(file))
    if function is not None:
        caller.refuse_if_restricted("a schedule with --python")


@click.group()
def schedule() -> None:
    """Manage notifications that are sent at set times."""


@schedule.command("list")
@click.option("--prefix", default="", help="Select names that start with this.")
@click.option(
    "--state",
    type=click.Choice(["active", "paused", "ended", "quarantined", "cancelled"]),
    help="Select by state.",
)
@click.option(
    "--origin",
    type=click.Choice(["command", "file", "once", "api"]),
    help="Select by how the schedule was created.",
)
@click.option(
    "--limit", type=click.IntRange(1), default=50, show_default=True, help="Show at most this many."
)
@json_option
@pass_context
def list_(
    context: Context, prefix: str, state: str | None, origin: str | None, limit: int, as_json: bool
) -> None:
    """List schedules, the next to fire first."""
    with Schedules(context.settings) as schedules:
        wanted = entries_in_order(schedules, prefix=prefix, state=state, origin=origin)
        shown = with_suppressions(schedules, context.stores.suppressions, [*islice(wanted, limit)])
        found, counts = [*map(_json_report, shown)], schedules.counts()
    show_rows(found, ["name", "state", "when", "next", "channel", "to", "error"], as_json=as_json)
    if not as_json:
        summary = ", ".join(f"{count} {kind}" for kind, count in counts.items() if count)
        echo(f"{len(found)} of {summary or 'none'}")


def _json_report(entry: Entry) -> dict[str, Any]:
    """A summary of an entry; ``next`` is in the schedule's time zone."""
    schedule, following = entry.schedule, entry.next_at
    return {
        "name": entry.name,
        "state": entry.state,
        "when": schedule and schedule.describe(),
        "next": following and schedule and _local(following, schedule),
        "channel": schedule and schedule.channel,
        "to": schedule and schedule.audience,
        "origin": schedule and schedule.origin,
        "error": entry.error,
    }


def _local(instant: datetime, schedule: Schedule) -> str:
    return schedule.local(instant).isoformat(sep=" ", timespec="seconds")


@schedule.command()
@click.argument("name")
@reveal_option
@json_option
@by_option
@pass_context
def show(context: Context, name: str, reveal: bool, as_json: bool) -> None:
    """Show a schedule with its next and its last firings."""
    with Schedules(context.settings) as schedules:
        (entry,) = with_suppressions(schedules, context.stores.suppressions, [schedules.get(name)])
        begun = _begun(schedules, name)
    if reveal:
        context.stores.dead_letters.store_reveal(context.by, f"schedule show {name}", 1)
    report, schedule = _json_report(entry), entry.schedule
    following = (
        []
        if schedule is None
        else _preview_rows(schedule, preview_from(schedule, entry.position, 3))
    )
    history = [
        {
            "planned": firing.planned,
            "at": firing.at,
            "late_s": firing.at and round((firing.at - firing.planned).total_seconds(), 1),
            "id": firing.id,
            "error": firing.error,
        }
        for firing in entry.position.history
    ]
    if schedule is not None:
        del report["next"], report["to"]
        report |= {"remarks": "; ".join(schedule.remarks()), "fired": entry.position.runs}
        report |= schedule.to_dict(reveal=reveal)
    if as_json:
        early = [
            {"id": e.id, "local_time": e.local_time.isoformat(), "cancelled": e.is_cancelled}
            for e in begun
        ]
        print_json({**report, "next": following, "begun": early, "history": history})
        return
    show_fields(report, as_json=False)
    if begun:
        echo("\n".join(["", *(each.for_operators for each in begun)]))
    if entry.state == "active":
        echo("")
        show_rows(following, ["next", "note"], as_json=False)
    if history:
        echo("")
        show_rows(history, ["planned", "late_s", "id", "error"], as_json=False)


def _begun(schedules: Schedules, name: str) -> list[BegunNotice]:
    return begun_notices(schedules, schedules.read([name]))[name]


def _report_begun(name: str, begun: Iterable[BegunNotice]) -> None:
    for each in begun:
        echo(f"{name}: {each.for_operators}", err=True)


def _preview_rows(schedule: Schedule, lines: Iterable[PreviewLine]) -> list[dict[str, Any]]:
    return [
        {
            "next": _local(each.planned, schedule),
            "utc": utc(each.planned),
            "due": each.due,
            "note": each.note,
        }
        for each in lines
    ]


@schedule.command()
@click.argument("name", required=False)
@when_options
@click.option(
    "-n",
    "--number",
    type=click.IntRange(1, 1000),
    default=10,
    show_default=True,
    help="Show this many firings.",
)
@click.option("--from", "since", help="Start at this time (default: now).")
@json_option
@pass_context
def preview(
    context: Context,
    /,
    name: str | None,
    number: int,
    since: str | None,
    as_json: bool,
    **when: Any,
) -> None:
    """Show when a schedule would fire, in its time zone.

    Give NAME, or try out options. Clock changes, quiet hours, exclusions and jitter are marked. If
    --cron has a day of the month and a weekday, either one matches: "0 9 13 * FRI" fires on each
    13th and on each Friday.
    """
    after = _instant("--from", since) if since else datetime.now(UTC)
    values = _schedule_values(context.caller, when)
    if (name is None) == (not values):
        raise UsageError("give NAME, or --cron, --every, --every-days or --at")
    if name is None:
        if "jitter" in values:
            raise UsageError("--jitter: depends on the name; see it with NAME")
        try:
            schedule = Schedule.model_validate({"name": "preview", "recipient": "-", **values})
        except ValidationError as error:
            raise InvalidSchedule(*validation_problems(error)) from None
    else:
        with Schedules(context.settings) as schedules:
            schedule = _readable(schedules.get(name))
    if not as_json:
        echo(schedule.describe())
        for remark in schedule.remarks():
            echo(f"  {remark}")
    rows = _preview_rows(schedule, planned_next(schedule, after, number))
    show_rows(rows, ["next", "utc", "note"], as_json=as_json)


def _readable(entry: Entry) -> Schedule:
    if entry.schedule is None:
        raise InvalidInput(f"{entry.name}: cannot be read: {entry.problem}")
    return entry.schedule


def _instant(option: str, text: str) -> datetime:
    try:
        instant = datetime.fromisoformat(text)
        if instant.utcoffset() is not None:
            return instant.astimezone(UTC)
    except (ValueError, OverflowError):
        pass
    raise UsageError(f"{option}: must be like 2027-03-01T09:00:00+01:00")


@schedule.command()
@click.argument("name")
@content_options
@when_options
@click.option("--paused", is_flag=True, help="Add it as paused.")
@json_option
@by_option
@pass_context
def add(context: Context, /, name: str, as_json: bool, **given: Any) -> None:
    """Add a schedule.

    Give CHANNEL and one of RECIPIENT, --topic, --file and --python; and one of --cron, --every,
    --every-days and --at.

    \b
    notify schedule add standup email team@example.com --subject Stand-up --body "In 15 minutes" \\
        --cron "0 9 * * 1-5" --zone Europe/Berlin
    notify schedule add bills sms --file customers.csv --template bill --cron "0 10 L * *" \\
        --zone Europe/Berlin --spread 30m --misfire run-latest --grace 6h
    notify schedule add bins sms +491701234567 --body "Put the bins out" \\
        --every-days 14 --time 09:00 --start 2027-03-01 --zone Europe/Berlin
    notify schedule add alive webhook https://example.com/hook --data '{"ok": true}' --every 5m
    """
    with Schedules(context.settings) as schedules:
        schedule = schedules.add(name, _schedule_values(context.caller, given))
        report = _json_report(schedules.read([name])[0])
    show_fields(report | {"remarks": "; ".join(schedule.remarks())}, as_json=as_json)


@schedule.command()
@click.argument("name")
@content_options
@when_options
@click.option("--clear", multiple=True, metavar="KEY", help="Remove a setting, such as quiet.")
@json_option
@by_option
@pass_context
def edit(
    context: Context, /, name: str, clear: tuple[str, ...], as_json: bool, **given: Any
) -> None:
    """Change the given options of a schedule.

    A firing that is already due is sent with the new content. If you change the times, nothing is
    fired for the past.
    """
    changes = _schedule_values(context.caller, given)
    if not changes and not clear:
        raise UsageError("give at least one option to change")
    with Schedules(context.settings) as schedules:
        old, new = schedules.edit(name, changes, [key.replace("-", "_") for key in clear])
        _report_begun(name, _begun(schedules, name))
    show_rows(_changes(name, old, new), ["name", "key", "old", "new"], as_json=as_json)
    if old.origin == "file":
        echo("it is defined in a file, so the next apply will undo this change", err=True)


def _changes(name: str, old: Schedule | None, new: Schedule | None) -> list[dict[str, Any]]:
    """A row for each key that differs, without recipients and content."""
    before, after = (each.to_dict() if each else {} for each in (old, new))
    shown = [each.to_dict(reveal=False) if each else {} for each in (old, new)]
    return [
        {"name": name, "key": key, "old": shown[0].get(key), "new": shown[1].get(key)}
        for key in sorted({*before, *after} - {"name", "origin"})
        if before.get(key) != after.get(key)
    ]


@schedule.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME ...")
@by_option
@pass_context
def pause(context: Context, names: tuple[str, ...]) -> None:
    """Pause schedules, and cancel their occurrences that still wait.

    Firings missed during the pause are not caught up.
    """
    with Schedules(context.settings) as schedules:
        for name in names:
            schedules.pause(name)
            echo(f"{name}: paused")
            _report_begun(name, _begun(schedules, name))


@schedule.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME ...")
@by_option
@pass_context
def resume(context: Context, names: tuple[str, ...]) -> None:
    """Resume paused or quarantined schedules."""
    with Schedules(context.settings) as schedules:
        for name in names:
            schedules.resume(name)
            echo(f"{name}: resumed")


@schedule.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME ...")
@yes_option
@by_option
@pass_context
def remove(context: Context, names: tuple[str, ...], yes: bool) -> None:
    """Remove schedules. Notifications that they have already published are still sent.

    The exception is a topic's runs that wait for their people's zones, which are cancelled.
    """
    with Schedules(context.settings) as schedules:
        for name in names:
            entry = schedules.get(name)
            if yes:
                schedules.remove(name)
            when = entry.schedule.describe() if entry.schedule else "it cannot be read"
            echo(f"{name}: {'removed' if yes else f'would be removed: {when}'}")
    if not yes:
        echo("nothing was removed; repeat with --yes")


@schedule.command()
@yes_option
@by_option
@pass_context
@click.pass_context
def rewind(command: click.Context, context: Context, yes: bool) -> None:
    """Repair schedules after the clock was ahead.

    This scans all schedules, and moves positions that are in the future back to now. Occurrences
    that have fired are not sent again. Correct the clock of Redis's host first.
    """
    count = left = 0
    with Schedules(context.settings) as schedules:
        for name, obstacle in rewind_all(schedules, dry_run=not yes):
            if obstacle:
                left += 1
                echo(f"{name}: is left alone: {obstacle}", err=True)
            elif (count := count + 1) <= _MOST_LISTED:
                echo(name)
    echo(f"schedules {'rewound' if yes else 'to rewind'}: {count}")
    if count and yes:
        echo("the last copy has the wrong positions; renew it with notify schedule export")
    elif count:
        echo("nothing was changed; repeat with --yes")
    command.exit(PARTLY if left else 0)


@schedule.command("apply")
@click.argument("paths", nargs=-1, type=NamedFile(read=True), metavar="[FILE ...]")
@click.option(
    "--copy",
    type=NamedFile(read=True),
    is_flag=False,
    flag_value="",
    metavar="[FILE]",
    help="Restore lost schedules from FILE (default: this host's last export).",
)
@click.option(
    "--with-removed", is_flag=True, help="With --copy, also bring back removed schedules."
)
@yes_option
@json_option
@by_option
@pass_context
@click.pass_context
def apply_(
    command: click.Context,
    context: Context,
    paths: tuple[str, ...],
    copy: str | None,
    with_removed: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Store the schedules of the configuration's files.

    This adds, changes and removes schedules to match schedules/*.toml. Those that a command or a
    program has stored are left alone. With FILE, in TOML or JSON Lines, add and change its
    schedules instead, and remove none. With --copy, restore what Redis has lost since "notify
    schedule export".
    """
    if paths and copy is not None:
        raise UsageError("--copy: cannot be combined with FILE")
    if with_removed and copy is None:
        raise UsageError("--with-removed: needs --copy")
    skipped: list[str] = []
    unlisted = 0
    with Schedules(context.settings) as schedules:
        if copy is not None:
            planned = _restoration(context.caller, schedules, copy, with_removed)
            names = planned.entries.names
            listed = names if as_json else names[:_MOST_LISTED]
            rows = [{"action": "bring back", "name": name} for name in listed]
            unlisted = len(names) - len(listed)
            for name, reason in planned.left_out.items():
                echo(f"{name}: is left out: {reason}", err=True)
            if yes:
                skipped = files.restore(schedules, planned)
        else:
            differences, others = _differences(context.caller, schedules, paths)
            rows = [
                {"action": each.action, **row}
                for each in differences
                for row in _changes(each.name, each.old.schedule if each.old else None, each.new)
            ]
            for name in others:
                echo(f"{name}: is left alone: it was stored by a command or a program", err=True)
            if yes:
                skipped = files.apply(schedules, differences)
                for each in differences:
                    _report_begun(each.name, _begun(schedules, each.name) if each.old else ())
    show_rows(rows, ["action", *(["key", "old", "new"] * (copy is None)), "name"], as_json=as_json)
    if unlisted:
        echo(f"and {unlisted} more; --json lists them all")
    for name in skipped:
        echo(f"{name}: was changed meanwhile; apply again", err=True)
    if rows and not yes:
        echo("nothing was changed; repeat with --yes", err=True)
    command.exit(PARTLY if skipped else 0)


def _differences(
    caller: Caller, schedules: Schedules, paths: Sequence[str]
) -> tuple[list[files.Difference], list[str]]:
    """Compares the stored schedules with these files, or else with those of the configuration."""
    if not paths:
        return files.compare(schedules)
    # Reading a schedule already opens the file or imports the function that it names.
    caller.refuse_if_restricted("schedule apply FILE")
    wanted = {
        each.name: each
        for path in map(Path, paths)
        for each in read_definitions(schedules, path, caller.read_text(path))
    }
    return [*additions_and_changes(schedules, wanted)], []


def _restoration(
    caller: Caller, schedules: Schedules, copy: str, with_removed: bool
) -> files.Restoration:
    """The schedules that Redis lacks, from the named copy or else from that of this host."""
    plan = partial(files.plan_restoration, schedules, with_removed=with_removed)
    if copy:
        planned = plan(caller.absolute(Path(copy)), caller.open(Path(copy)))
        for each in planned.for_many:
            _check_audience(caller, each.file, each.python)
        return planned
    path = files.copy_path(schedules.settings)
    if not path.exists():
        raise NotFound(f"{path}: there is no copy of the schedules on this host")
    with path.open("rb") as file:
        return plan(path, file)


@schedule.command()
@click.argument("file", required=False, type=NamedFile(read=True, write=True), metavar="[FILE]")
@click.option(
    "--force", is_flag=True, help="Overwrite a copy that has schedules which Redis has lost."
)
@by_option
@pass_context
@click.pass_context
def export(command: click.Context, context: Context, file: str | None, force: bool) -> None:
    """Back up all schedules, for "schedule apply --copy".

    notify-schedules.timer does this every 15 minutes, into the state directory. The copy has
    recipients and content, so only its owner can read it.
    """
    with Schedules(context.settings) as schedules:
        if file is None:
            path = files.copy_path(context.settings)
            path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
            output, lost = private_file(path), 0 if force else files.count_lost(schedules)
        else:
            path = context.caller.absolute(Path(file))
            output, lost = context.caller.create(Path(file)), 0
            if not force and context.caller.is_file(Path(file)):
                lost = files.count_lost_since(schedules, path, context.caller.open(Path(file)))
        if lost:
            remedy = f"notify schedule apply --copy {file} --yes" if file else HOLD_REMEDY
            raise UsageError(
                f"{path}: has {lost} schedules that Redis has lost: {remedy} brings them back;"
                " --force writes a copy without them"
            )
        count, unreadable = files.write_copy(schedules, path, output)
    for name in unreadable:
        echo(f"{name}: left out: it cannot be read", err=True)
    echo(f"{path}: {count} schedules")
    command.exit(PARTLY if unreadable else 0)


@schedule.command()
@click.argument("name")
@click.option(
    "--planned",
    metavar="INSTANT|last",
    help="Fire this planned time, or the latest one, in place of the beat.",
)
@click.option("--early", is_flag=True, help="Allow a planned time in the future.")
@click.option("--unknown", is_flag=True, help="Also send an occurrence that may have arrived.")
@click.option("--yes", is_flag=True, help="Send once more; not needed with --planned.")
@json_option
@by_option
@pass_context
@click.pass_context
def fire(
    command: click.Context,
    context: Context,
    /,
    name: str,
    planned: str | None,
    early: bool,
    unknown: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Fire a schedule now.

    Without --planned, each call with --yes sends once, in addition to the planned firings.

    With --planned, the command acts as the beat: that planned time is fired exactly once, even if
    others fire it too, and earlier ones are skipped. The exit code is 0 if it was fired now or
    earlier, and 1 if it was skipped or a later one has been fired. An occurrence that the beat
    has recorded as failed is rendered and sent now, unless it was replayed, cancelled or erased.

    A schedule with many recipients runs here as a batch; the exit code is 5 if rows were skipped.
    """
    from notify.schedules.beat.by_hand import fire_now
    from notify.schedules.publishing import OccurrenceClient

    if early and planned is None:
        raise UsageError("--early: needs --planned")
    context.use_site_clock()
    with Schedules(context.settings) as schedules, OccurrenceClient(context.settings) as client:
        if planned is None and not yes:
            schedules.get(name)
            echo(f"{name}: would fire now, as an extra occurrence; repeat with --yes")
            return
        instant = None
        if planned == "last":
            instant = _readable(schedules.get(name)).last_before(datetime.now(UTC) + TICK)
            if instant is None:
                raise UsageError(f"--planned: {name} has planned nothing until now")
        elif planned is not None:
            instant = _instant("--planned", planned)
        schedule, firing, before = fire_now(
            schedules, client, name, instant, early=early, unknown=unknown, by=context.by
        )
        if schedule.for_many:
            command.exit(_run_batch(context, schedules, schedule, firing.planned, as_json=as_json))
    report = {"id": firing.id, "planned": firing.planned, "at": firing.at, "before": before}
    show_fields(report, as_json=as_json)


def _run_batch(
    context: Context, schedules: Schedules, schedule: Schedule, planned: datetime, *, as_json: bool
) -> int:
    """Runs a firing's batch until it ends, is paused or is stopped; returns the exit code."""
    from notify.batches import Batch, open_batches
    from notify.batches.batch import RUNNING
    from notify.cli.batch import report
    from notify.cli.progress import run_watched
    from notify.schedules.audience import run_audience
    from notify.schedules.beat.firing import end_batch
    from notify.schedules.schedule import batch_name

    run = partial(run_audience, context.settings, schedule, planned)
    try:
        batch = run_watched(Batch(name=batch_name(schedule.name, planned)), run)
    except (InvalidInput, ConfigError) as error:
        end_batch(schedules, schedule.name, planned, str(error).partition("\n")[0])
        raise
    if batch.state != RUNNING:
        end_batch(schedules, schedule.name, planned)
    with open_batches(context.settings) as batches:
        return report(batches, batch, as_json=as_json)
