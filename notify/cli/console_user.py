"""``notify console-user``: who may log in to the console."""

import secrets
import sys
from typing import Final

import click

from notify.cli.context import Context, by_option, echo, json_option, pass_context, print_option
from notify.cli.tables import show_rows
from notify.config import settings_directory
from notify.config.editing import EntryForm, entry_text, set_table
from notify.config.users import USER_NAME, USER_NAME_RULE, USERS_FILE, hash_password, read_users
from notify.config.web import ROLES
from notify.errors import NotFound, UsageError

_MIN_PASSWORD: Final = 12


@click.group("console-user")
def console_user() -> None:
    """Manage who may log in to the console, if console.login is "users".

    They are in the configuration's console-users.toml. A change takes effect at once.
    """


@console_user.command("set")
@click.argument("name")
@click.option("--role", type=click.Choice(ROLES), help="Give this role; a new user needs one.")
@click.option(
    "--password",
    "source",
    type=click.Choice(["random", "ask"]),
    help="Print a new password, or read one from the terminal or standard input.",
)
@print_option
@by_option
@pass_context
def set_(
    context: Context, name: str, role: str | None, source: str | None, form: EntryForm | None
) -> None:
    """Add a user, or change their role or password.

    A new user gets a random password, unless you say otherwise. A new password ends the user's
    sessions.

    If the configuration is read-only, --print writes the user's entry to standard output, for
    console-users.toml or NOTIFY_CONSOLE_USERS, and a new password to standard error.
    """
    context.caller.refuse_if_restricted("console-user set")
    if not USER_NAME.fullmatch(name):
        raise UsageError(f"NAME: {USER_NAME_RULE}")
    directory = settings_directory(context.directory)
    old = read_users(directory).get(name)
    role = role or (old.role if old else None)
    if role is None:
        raise UsageError(f"--role: a new user needs one of {', '.join(ROLES)}")
    source = source or (None if old else "random")
    if source != "ask":
        password = secrets.token_urlsafe(15)
    elif sys.stdin.isatty():
        password = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True)
    else:
        password = sys.stdin.readline().rstrip("\r\n")
    if len(password) < _MIN_PASSWORD:
        raise UsageError(f"the password must have at least {_MIN_PASSWORD} characters")
    hashed = old.password_hash if old and not source else hash_password(password)
    entry = {"role": role, "password_hash": hashed}
    if form is None:
        set_table(directory, USERS_FILE, name, entry)
        echo(f"{name} has the role {role}.", err=True)
    else:
        echo(entry_text(USERS_FILE, name, entry, form))
        echo(f"{name} has the role {role} once the API has this entry.", err=True)
    if source == "random":
        echo("The password is shown only this once:", err=True)
        echo(password, err=form is not None)


@console_user.command("list")
@json_option
@pass_context
def list_(context: Context, as_json: bool) -> None:
    """List the users and their roles."""
    users = read_users(context.settings.directory)
    rows = [{"name": name, "role": users[name].role} for name in sorted(users)]
    show_rows(rows, ("name", "role"), as_json=as_json)


@console_user.command()
@click.argument("name")
@by_option
@pass_context
def remove(context: Context, name: str) -> None:
    """Remove a user, which ends their sessions."""
    context.caller.refuse_if_restricted("console-user remove")
    if not set_table(settings_directory(context.directory), USERS_FILE, name, None):
        raise NotFound(f"there is no user {name}; see notify console-user list")
    echo(f"{name} is removed.")
