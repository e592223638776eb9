"""``notify api-key``: the keys of the HTTP API."""

import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final, get_args

import click

from notify.cli.context import (
    Context,
    by_option,
    echo,
    json_option,
    pass_context,
    print_option,
    seconds,
    warn,
)
from notify.cli.tables import show_rows
from notify.config import settings_directory
from notify.config.api_keys import KEY_ID, KEYS_FILE, KeyScope
from notify.config.editing import EntryForm, entry_text
from notify.config.shipped import require_config
from notify.core.channels import CHANNELS
from notify.core.notification import PRIORITIES
from notify.errors import ConfigError, NotFound, StoreUnavailable, Unavailable, UsageError
from notify.operations.api_keys import check_name_is_free, create_key, new_key, revoke_key

_COLUMNS: Final = ("id", "name", "state", "scopes", "channels", "priorities", "rate", "expires")
_REVOKED_WITHIN: Final = 5
_OTHER_HOSTS: Final = f"If other hosts serve the API, copy {KEYS_FILE} to them."
_PEOPLE_UNLIMITED: Final = (
    "--channel and --rate limit only sending. The scope people reads and changes every person's"
    " addresses and inbox, at any rate"
)
_MAX_DAYS: Final = 3660


def _key_id(text: str) -> str:
    """Refuses a whole key before it could reach the system log."""
    if not KEY_ID.fullmatch(text):
        raise click.BadParameter('must be the eight characters that "notify api-key list" shows')
    return text


@click.group("api-key")
def api_key() -> None:
    """Manage the keys of the HTTP API, whose hashes are in the configuration's api-keys.toml."""


@api_key.command()
@click.argument("name")
@click.option(
    "--scope",
    "scopes",
    multiple=True,
    type=click.Choice(get_args(KeyScope)),
    help="Grant this permission.",
)
@click.option(
    "--channel",
    "channels",
    multiple=True,
    type=click.Choice(CHANNELS),
    help="Allow only this channel (default: all).",
)
@click.option(
    "--priority",
    "priorities",
    multiple=True,
    type=click.Choice(PRIORITIES),
    help="Allow only this priority (default: normal).",
)
@click.option(
    "--template",
    "templates",
    multiple=True,
    help="Allow only this template, and no free-form content.",
)
@click.option(
    "--sender",
    "senders",
    multiple=True,
    metavar="ADDRESS",
    help="Allow this sender of emails, or *@DOMAIN (default: none).",
)
@click.option(
    "--required-email",
    is_flag=True,
    help="Send its emails to people who have unsubscribed too, except for newsletters: those"
    " with an optional category, the priority bulk, List-Unsubscribe, List-Id, or the Precedence"
    " bulk, list or junk. SMTP always does.",
)
@click.option(
    "--required-email-always",
    is_flag=True,
    help="Like --required-email, for a program that puts List-Id or List-Unsubscribe on all email.",
)
@click.option("--rate", help="Limit notifications to this rate, such as 600/m.")
@click.option("--callback", metavar="NAME", help="Report its notifications to this callback.")
@click.option("--expires", metavar="TIME", help="Let the key expire after this long, such as 90d.")
@click.option("--test", is_flag=True, help="Make a key that sends nothing and sees no live data.")
@click.option("--like", type=_key_id, metavar="ID", help="Start from the permissions of this key.")
@print_option
@by_option
@pass_context
def create(
    context: Context, /, name: str, like: str | None, form: EntryForm | None, **options: Any
) -> None:
    """Make a key for an application, and print it once.

    \b
    notify api-key create shop --scope send --scope read
    notify api-key create login --scope send --template code --priority urgent
    notify api-key create shop --like Ab12Cd34

    --scope, --channel, --priority, --template and --sender may be repeated. To rotate a key, make a
    second one with --like, give it to the application, and then revoke the first.

    If the configuration is read-only, --print writes the key's entry to standard output, for
    api-keys.toml or NOTIFY_API_KEYS, and the key itself to standard error.
    """
    context.caller.refuse_if_restricted("api-key create")
    directory = settings_directory(context.directory)
    if form is None:
        require_config(directory)
    values = {field: value for field, value in options.items() if value} | {"name": name}
    if like is not None:
        if like not in context.settings.api_keys:
            raise NotFound("--like: there is no key with this id; see notify api-key list")
        values = context.settings.api_keys[like].model_dump(exclude={"expires"}) | values
    if values.get("test"):
        values["isolated"] = True
    if "scopes" not in values:
        raise UsageError("give at least one --scope, such as: --scope send --scope read")
    if (lifetime := seconds("--expires", options["expires"])) is not None:
        if not 0 < lifetime <= _MAX_DAYS * 86400:
            raise UsageError(f"--expires: must be longer than 0 and at most {_MAX_DAYS}d")
        values["expires"] = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=lifetime)
    if options["callback"] and options["callback"] not in context.settings.callbacks:
        raise UsageError("--callback: there is none of this name in callbacks.toml")
    for template in options["templates"]:
        context.templates.get(template)
    try:
        check_name_is_free(context.settings, name)
    except (ConfigError, StoreUnavailable) as error:
        # Keys can be created before the archive is set up, and while it is down.
        if form is None or directory.exists():
            warn(f'cannot check whether a batch is named "{name}": {error}')
    if "people" in values["scopes"] and (values.get("channels") or values.get("rate")):
        warn(_PEOPLE_UNLIMITED)
    if form is not None:
        id, token, entry = new_key(**values)
        echo(entry_text(KEYS_FILE, id, entry, form))
        echo(f"Key {id} of {name} works once the API has this entry.", err=True)
        echo(f"It is shown only this once:\n{token}", err=True)
        return
    id, token = create_key(directory, **values)
    echo(token)
    shown = f"Key {id} of {name} is shown only this once. It works within 5 seconds."
    echo(f"{shown} {_OTHER_HOSTS}", err=True)


@api_key.command("list")
@json_option
@pass_context
def list_(context: Context, as_json: bool) -> None:
    """List the keys and what they may do."""
    now, rows = datetime.now(UTC), []
    for id, key in context.settings.api_keys.items():
        state = "expired" if key.expired(now) else "test" if key.test else "live"
        rows.append({"id": id, "state": state} | key.model_dump(exclude={"sha256"}))
    show_rows(rows, _COLUMNS, as_json=as_json)


@api_key.command()
@click.argument("id", type=_key_id)
@click.option(
    "--cancel", is_flag=True, help="Also cancel what waits from its application, with any key."
)
@by_option
@pass_context
def revoke(context: Context, id: str, cancel: bool) -> None:
    """Remove a key. Without --cancel, what it has sent is still delivered."""
    context.caller.refuse_if_restricted("api-key revoke")
    name = revoke_key(settings_directory(context.directory), id)
    echo(f"Key {id} is revoked, and stops working within {_REVOKED_WITHIN} seconds. {_OTHER_HOSTS}")
    command = f"notify cancel --application {name or 'NAME'} --yes --revoked"
    if not cancel:
        echo(f"What it has sent is still delivered. To stop that: {command}")
        return
    if not name:
        raise UsageError(f"--cancel: the key had no name, so nothing is cancelled; run: {command}")
    try:
        _cancel_application(context, name)
    except (ConfigError, Unavailable):
        warn(f"its notifications may not be cancelled; when this is fixed, run: {command}")
        raise


def _cancel_application(context: Context, name: str) -> None:
    # The other commands need no server, and should not load their libraries.
    from notify.cli.cancel import report_lines
    from notify.operations.cancelling.by_selector import application_request, cancel
    from notify.schedules.store import Schedules

    context.use_site_clock()
    request = application_request(name, context.stores.ledger, by=context.by)
    request = replace(request, revoked=True)
    with Schedules(context.settings) as schedules:
        # The key works for a moment longer. The second pass ends what it has scheduled meanwhile.
        early = replace(request, ahead=max(request.ahead, _REVOKED_WITHIN))
        first = cancel(context.stores, schedules, early, dry_run=False, search=False)
        time.sleep(_REVOKED_WITHIN)
        report = cancel(context.stores, schedules, request, dry_run=False)
    report.earlier = first.earlier
    report.notes.append(f"This also covers what the other keys of {name} have sent.")
    echo("\n".join(report_lines(report)))
