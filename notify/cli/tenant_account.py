"""``notify tenant account``: a tenant's own accounts at providers."""

import sys
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from notify.cli.context import (
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    pairs,
    pass_context,
    print_json,
    yes_option,
)
from notify.cli.tables import show_fields
from notify.config.accounts import MAX_SECRET
from notify.core.time.times import utc
from notify.errors import InvalidInput, UsageError
from notify.operations.tenants.accounts import Account, Accounts


class _SecretFile(NamedFile):
    """NAME=FILE."""

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        super().convert(value.partition("=")[2], param, ctx)
        return value


@click.group()
def account() -> None:
    """Manage the accounts through which tenants send as themselves.

    An account has a tenant's values and secrets for a provider with tenant_values or
    tenant_secrets. Changes need no restart.
    """


def _accounts(context: Context) -> Accounts:
    context.use_site_clock()
    return Accounts.on(context.stores, by=context.by)


@account.command("set")
@click.argument("id")
@click.argument("provider")
@click.option(
    "--value",
    "values",
    metavar="NAME=VALUE",
    multiple=True,
    help="Set one of the provider's tenant_values, such as sender=+15005550006. Repeatable.",
)
@click.option(
    "--secret",
    "files",
    metavar="NAME=FILE",
    type=_SecretFile(read=True),
    multiple=True,
    help="Read one of its tenant_secrets from a file, or - for standard input. Repeatable.",
)
@json_option
@by_option
@pass_context
def set_(
    context: Context,
    /,
    id: str,
    provider: str,
    values: tuple[str, ...],
    files: tuple[str, ...],
    as_json: bool,
) -> None:
    """Store the account of the tenant ID at a provider.

    --value replaces all its values, and --secret all its secrets. Without one of these
    options, that part stays as it is.
    """
    if not (values or files):
        raise UsageError("give --value or --secret")
    accounts, given = _accounts(context), pairs(values, "--value")
    secrets = _read_secrets(context, pairs(files, "--secret")) if files else None
    if not given:
        given = next((e.values for e in accounts.list(id) if e.provider == provider), {})
    _show(accounts.set(id, provider, values=given, secrets=secrets), as_json=as_json)


def _read_secrets(context: Context, files: Mapping[str, str]) -> dict[str, str]:
    """Errors quote nothing, because somebody may have given the secret in the place of its file."""
    if [*files.values()].count("-") > 1:
        raise UsageError("--secret: only one secret can come from standard input")
    secrets, longest = {}, 4 * MAX_SECRET + 4
    for name, path in files.items():
        try:
            if path == "-":
                content = sys.stdin.buffer.read(longest)
            else:
                content = context.caller.open(Path(path)).read(longest)
            secrets[name] = content.decode("utf-8-sig").strip()
        except UnicodeError:
            raise UsageError("--secret: a secret must be UTF-8 text") from None
        except InvalidInput:
            cause = "does not exist" if context.caller.is_missing(Path(path)) else "cannot be read"
            raise UsageError(f"--secret: must be NAME=FILE, but the file {cause}") from None
    return secrets


@account.command("show")
@click.argument("id")
@click.argument("provider", required=False)
@json_option
@pass_context
def show_(context: Context, /, id: str, provider: str | None, as_json: bool) -> None:
    """Show the accounts of the tenant ID, or one of them. Secrets are never shown.

    Enter the receipts URL at the vendor, and keep it to yourself: it is enough to post a STOP.
    """
    accounts = _accounts(context)
    if provider is not None:
        _show(accounts.get(id, provider), as_json=as_json)
    elif as_json:
        print_json({"accounts": [*map(_json_report, accounts.list(id))]})
    else:
        found = accounts.list(id)
        for each in found:
            _show(each, as_json=False)
            echo("")
        echo(f"{id} has {len(found) or 'no'} account{'' if len(found) == 1 else 's'}")


@account.command()
@click.argument("id")
@click.argument("provider")
@yes_option
@by_option
@pass_context
def delete(context: Context, /, id: str, provider: str, yes: bool) -> None:
    """Delete the account of the tenant ID at a provider.

    The messages that are queued for it fail, and can be replayed. Later ones use the other
    providers. Whoever has replied STOP to it still gets none of the tenant's messages.
    """
    accounts, name = _accounts(context), f"the account of {id} at {provider}"
    accounts.get(id, provider)
    if yes:
        accounts.delete(id, provider)
    echo(f"{name}: deleted" if yes else f"{name}: would be deleted; repeat with --yes")


def _json_report(found: Account) -> dict[str, Any]:
    report = asdict(found) | {"changed_at": utc(found.changed_at)}
    del report["has_secrets"]
    return report | {"secret_names": [*found.secret_names]}


def _show(found: Account, *, as_json: bool) -> None:
    report = _json_report(found)
    if not as_json:
        report["values"] = (
            ", ".join(f"{name}={text}" for name, text in found.values.items()) or None
        )
        report["secret_names"] = ", ".join(found.secret_names) or None
    show_fields(report, as_json=as_json)
