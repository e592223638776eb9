"""``notify endpoints``: tenants' webhook endpoints, and their events."""

from dataclasses import asdict
from typing import Any, Final

import click

from notify.cli.context import (
    Context,
    PipedText,
    by_option,
    echo,
    json_option,
    limit_option,
    options,
    pass_context,
    show,
    yes_option,
)
from notify.cli.send import send_request
from notify.cli.send_options import TimeOptions
from notify.cli.tables import show_fields, show_rows
from notify.core.directory.endpoints import CHAT_PROFILES, SUCCESS_REDIRECTS
from notify.core.text.untrusted_json import read_json
from notify.core.time.times import read_time
from notify.errors import UsageError
from notify.formats.recipients import mask
from notify.intake import SendRequest
from notify.intake.events import as_event
from notify.operations.tenants.accounts import Accounts
from notify.operations.tenants.endpoints import Endpoint, Endpoints

_COLUMNS: Final = ("id", "url", "events", "profile", "enabled", "disabled_reason")
_one: Any = options(click.argument("tenant"), click.argument("id"))
_events_option: Any = click.option(
    "--event",
    "events",
    multiple=True,
    metavar="TYPE",
    help="Want this type, or GROUP.* Repeatable.",
)
_secret_option: Any = click.option(
    "--secret", type=PipedText(), help="Import this secret; - reads it from standard input."
)
_headers_option: Any = click.option(
    "--header",
    "lines",
    multiple=True,
    type=PipedText(),
    metavar="'NAME: VALUE'",
    help="Send this header; - reads one on each line of standard input. Repeatable.",
)
_success_option: Any = click.option(
    "--success-code",
    "codes",
    multiple=True,
    type=click.Choice([*map(str, SUCCESS_REDIRECTS)]),
    help="Count this redirect as success, without following it. Repeatable.",
)


@click.group()
def endpoints() -> None:
    """Manage tenants' webhook endpoints, and send events to them."""


def _endpoints(context: Context) -> Endpoints:
    context.use_site_clock()
    return Endpoints.on(context.stores, by=context.by)


def _json_report(endpoint: Endpoint) -> dict[str, Any]:
    """A chat's URL is its password, so URLs are masked."""
    lists = {"events": [*endpoint.events], "header_names": [*endpoint.header_names]}
    codes = {"success_codes": [*endpoint.success_codes]}
    return asdict(endpoint) | {"url": mask(endpoint.url)} | lists | codes


def _headers(given: tuple[str, ...]) -> dict[str, str] | None:
    lines = [line.partition(":") for each in given for line in each.splitlines() or [""]]
    headers = {name: value.strip() for name, colon, value in lines if colon}
    if len(headers) < len(lines):
        raise UsageError("--header: must be NAME: VALUE, with each name once")
    return headers or None


@endpoints.command()
@click.argument("tenant")
@click.argument("url", type=PipedText())
@_events_option
@_secret_option
@_headers_option
@_success_option
@click.option("--profile", type=click.Choice(CHAT_PROFILES), help="Post to this chat service.")
@click.option("--id", help="Use this id (default: a new one).")
@json_option
@by_option
@pass_context
def add(context: Context, /, tenant: str, url: str, as_json: bool, **given: Any) -> None:
    """Store an endpoint, and print its secret. Without --event, it gets all events."""
    given["headers"] = _headers(given.pop("lines"))
    given["success_codes"] = [*map(int, given.pop("codes"))]
    show_fields(_json_report(_endpoints(context).create(tenant, url, **given)), as_json=as_json)


@endpoints.command("list")
@click.argument("tenant")
@json_option
@pass_context
def list_(context: Context, tenant: str, as_json: bool) -> None:
    """List a tenant's endpoints."""
    show_rows([*map(_json_report, _endpoints(context).list(tenant))], _COLUMNS, as_json=as_json)


@endpoints.command("set")
@_one
@click.option("--url", type=PipedText(), help="Send to this URL, also the retries that wait.")
@_events_option
@_headers_option
@_success_option
@click.option("--no-headers", is_flag=True, help="Remove its headers.")
@click.option("--no-success-codes", is_flag=True, help="Count every redirect as a failure again.")
@click.option("--enable/--disable", "enabled", default=None, help="Switch it on or off.")
@json_option
@by_option
@pass_context
def set_(
    context: Context, /, tenant: str, id: str, events: tuple[str, ...], as_json: bool, **given: Any
) -> None:
    """Change an endpoint. --event and --header replace its lists, and "*" is every type.

    A URL with a new scheme, host or port drops the headers and the success codes, unless they are
    given again.
    """
    otherwise: dict[str, str] | None = {} if given.pop("no_headers") else None
    given["headers"] = _headers(given.pop("lines")) or otherwise
    codes, is_cleared = [*map(int, given.pop("codes"))], given.pop("no_success_codes")
    given["success_codes"] = codes if codes or is_cleared else None
    changed = _endpoints(context).update(tenant, id, events=events or None, **given)
    show_fields(_json_report(changed), as_json=as_json)


@endpoints.command()
@_one
@_secret_option
@click.option("--end-old", is_flag=True, help="End the old secret now, instead of after a day.")
@json_option
@by_option
@pass_context
def rotate(context: Context, /, tenant: str, id: str, as_json: bool, **given: Any) -> None:
    """Give an endpoint a new secret, and print it."""
    show_fields(_json_report(_endpoints(context).rotate(tenant, id, **given)), as_json=as_json)


@endpoints.command()
@_one
@by_option
@pass_context
def secret(context: Context, tenant: str, id: str) -> None:
    """Print an endpoint's secret. This is recorded in the audit log."""
    echo(_endpoints(context).secret(tenant, id) or "A chat's endpoint has no secret.")


@endpoints.command()
@_one
@yes_option
@by_option
@pass_context
def delete(context: Context, tenant: str, id: str, yes: bool) -> None:
    """Delete an endpoint. Its deliveries that still wait are skipped."""
    stored = _endpoints(context)
    stored.stored(tenant, id)
    if yes:
        stored.delete(tenant, id)
    echo(f"{id}: deleted" if yes else f"{id}: would be deleted; repeat with --yes")


@endpoints.command()
@click.argument("tenant")
@click.argument("event_type", metavar="TYPE")
@click.option("--data", type=PipedText(), default="{}", help="Send this JSON object.")
@click.option("--id", help="Use this idempotency key (default: a new one).")
@click.option("--callback", metavar="NAME", help="Report each result to this callback.")
@json_option
@by_option
@pass_context
def send(
    context: Context, /, tenant: str, event_type: str, data: str, as_json: bool, **given: Any
) -> None:
    """Send an event to each enabled endpoint that wants its type."""
    try:
        content = read_json(data.encode(errors="surrogateescape"))
    except ValueError:
        raise UsageError("--data: must be a JSON object") from None
    values = as_event(tenant, event_type, content) | {k: v for k, v in given.items() if v}
    at_once = TimeOptions(at=None, zone=None)
    send_request(context, SendRequest(**values), at_once, as_json=as_json)


@endpoints.command()
@_one
@by_option
@pass_context
def test(context: Context, tenant: str, id: str) -> None:
    """Send an example event, and print the delivery's id.

    A disabled endpoint gets one attempt, and stays disabled.
    """
    echo(_endpoints(context).test(tenant, id))


@endpoints.command()
@_one
@limit_option
@json_option
@pass_context
def deliveries(context: Context, tenant: str, id: str, limit: int, as_json: bool) -> None:
    """List recent deliveries, with their response codes. --json has each attempt."""
    found = _endpoints(context).deliveries(tenant, id, limit=limit)
    columns = ("id", "type", "state", "code", "reason", "changed_at", "next_attempt_at")
    show_rows([*map(asdict, found)], columns, as_json=as_json)


@endpoints.command()
@_one
@click.option("--since", metavar="TIME", help="Such as 2027-03-01T09:00:00+01:00.")
@click.option("--delivery", metavar="ID", help="Send only this one, instead of --since.")
@json_option
@by_option
@pass_context
def resend(
    context: Context, tenant: str, id: str, since: str | None, delivery: str | None, as_json: bool
) -> None:
    """Send the failed, missed and waiting deliveries now."""
    if (since is None) == (delivery is None):
        raise UsageError("give either --since or --delivery")
    if (start := read_time(since)) is None and since is not None:
        raise UsageError("--since: must be a time with an offset, such as 2027-03-01T09:00:00Z")
    done = _endpoints(context).resend(tenant, id, since=start, delivery=delivery)
    text = f"{done.resent} resent{'; repeat this for more' if done.more else ''}"
    show(done._asdict(), text, as_json=as_json)


@endpoints.command("re-encrypt")
@by_option
@pass_context
def encrypt_again(context: Context) -> None:
    """Encrypt endpoints and accounts with the current key.

    Run it after a rotation of encryption.key_file.
    """
    count = _endpoints(context).encrypt_again()
    count += Accounts.on(context.stores, by=context.by).encrypt_again()
    echo(f"{count} encrypted with the current key")
