"""``notify providers``: their health, switching them on and off, and test sends."""

import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from notify.cli.context import (
    FAILED,
    Context,
    NamedFile,
    PipedText,
    by_option,
    echo,
    json_option,
    pass_context,
    read_data,
    seconds,
    show,
    warn,
)
from notify.cli.provider_add import add, find_form
from notify.cli.provider_template_options import (
    provider_template_options,
    read_provider_template_options,
)
from notify.cli.provider_trial import TRIAL_BODY, report_outcome, send_directly, trial_notification
from notify.cli.tables import show_rows
from notify.config import ProfileProvider, SmtpProvider, settings_directory
from notify.config.load import load_profiles
from notify.config.profiles import RECEIPT_URL, shipped_text
from notify.config.provider_warnings import warnings_of
from notify.config.receipts import ReceiptScope
from notify.config.types import read_signing_secret
from notify.errors import ConfigError, InvalidInput, NotFound, Unavailable, UsageError
from notify.lookup.providers import find_provider, pending_changes, provider_health
from notify.stores.limits import Mode, ProviderRef

_COLUMNS: Final = (
    *("channel", "provider", "state", "per_second", "limit_per_second", "sends", "errors"),
    *("latency_ms", "in_flight", "today", "daily", "notes"),
)
# Seconds; what the libraries of Standard Webhooks accept, in either direction.
_TOLERANCE: Final = 300


@click.group(invoke_without_command=True)
@json_option
@click.pass_context
def providers(click_context: click.Context, as_json: bool) -> None:
    """Show each provider's state, and its rate, errors and latency over the last 30 seconds."""
    if click_context.invoked_subcommand is not None:
        return
    context: Context = click_context.obj
    pending = pending_changes(context.stores)
    rows = provider_health(context.settings, context.stores.limits, pending)
    show_rows(rows, _COLUMNS, as_json=as_json)


def _add_mode_command(name: str, mode: Mode, help: str) -> None:
    """Adds a command that changes whether a provider is used, permanently or for a while."""

    @providers.command(name, help=help)
    @click.argument("channel")
    @click.argument("provider")
    @click.option("--for", "span", help='Keep this mode only for this long, such as "30m".')
    @by_option
    @pass_context
    def switch(context: Context, /, channel: str, provider: str, span: str | None) -> None:
        find_provider(context.settings, provider, channel)
        account = ProviderRef(channel=channel, provider=provider)
        context.stores.limits.set_mode(
            account, mode, by=context.by, until_seconds=seconds("--for", span)
        )
        echo(f"{channel} {provider}: {mode}{f' for {span}' if span else ''}")


providers.add_command(add)
_add_mode_command("disable", "disabled", "Stop using a provider, also after restarts.")
_add_mode_command("drain", "draining", "Use a provider only to resend what it may already have.")
_add_mode_command(
    "enable", "enabled", "Use a provider again. That closes its breaker, and ends its streaks."
)


@providers.command()
@click.argument("name", required=False)
@click.option("--toml", is_flag=True, help="Print the built-in profile itself, for copying.")
@json_option
@pass_context
def profiles(context: Context, name: str | None, as_json: bool, toml: bool = False) -> None:
    """List the HTTP profiles, or print the block for one.

    The list includes the built-in profiles, and your own in the folder providers. The NAME smtp
    prints the block for a mail server. To adapt a built-in profile, copy it under a new name:

    \b
      notify providers profiles kannel --toml > config/providers/my-kannel.toml
    """
    directory = settings_directory(context.directory)
    if toml:
        if name is None or as_json:
            raise UsageError("--toml: needs a NAME, and cannot be combined with --json")
        if (text := shipped_text(name)) is None:
            raise NotFound(f"{find_form(directory, name).kind} is not a built-in profile")
        echo(text, nl=False)
        return
    if name is None:
        found = load_profiles(directory)
        rows = [
            {
                "profile": each,
                "title": profile.title,
                "channels": " ".join(profile.channels),
                "source": profile.source,
            }
            for each, profile in sorted(found.items())
        ]
        show_rows(rows, ("profile", "title", "channels", "source"), as_json=as_json)
        return
    form = find_form(directory, name)
    declared = form.profile.declared_keys if form.profile else {}
    needs = [
        {"key": each.key, "needed": declared.get(each.key, each.required), "about": each.about}
        for each in form.questions
        if each.key in declared or not form.profile
    ]
    heading = (
        f'# "notify providers add {name}" writes this for you. Or paste it into'
        f" channels/{form.channels[0]}.toml,\n# in place of the sandbox, and fill it in. A key that"
        " ends with _file names a file in the folder secrets."
    )
    show(needs, f"{heading}\n{form.example()}", as_json=as_json)


@providers.command()
@click.argument("name")
@click.option("--channel", help="Name the channel if several have a provider of this name.")
@by_option
@pass_context
def receipts(context: Context, /, name: str, channel: str | None) -> None:
    """Print the receipt URL to enter in a provider's settings.

    Keep it secret: anyone who has it can post receipts for every notification sent through this
    provider, or through another with its vendor_account.
    """
    channel, provider = find_provider(context.settings, name, channel)
    if provider.receipt_spec is None:
        raise NotFound(f"{name} sends no receipts: neither it nor its profile has the key receipts")
    if provider.receipt_spec.format == "dsn":
        raise NotFound(f'{name} has no URL: its bounces come through "notify receipt mail"')
    address = context.settings.receipts.address(ReceiptScope(channel, name))
    if address is None or address.url is None:
        raise ConfigError(["notify.toml: receipts.url: is not set"])
    echo(address.url)
    if not isinstance(provider, ProfileProvider):
        return
    if provider.tenant_secrets:
        own = 'An account with secrets has its own URL, which "notify tenant account show" prints.'
        echo(own, err=True)
    elif provider.profile.replies is not None:
        where = f"as the webhook for incoming messages at {name}"
        echo(f"Enter it {where}, or Notify gets no STOP and START.", err=True)
    elif RECEIPT_URL in provider.profile.placeholders():
        echo(f"You need not enter it: {name} gets a URL with each notification.", err=True)


@providers.command("test")
@click.argument("name")
@click.option("--channel", help="Name the channel if several have a provider of this name.")
@click.option(
    "--to", "recipient", required=True, help="Send to this phone number, address, URL or device."
)
@click.option("--tenant", metavar="ID", help="Send through this tenant's account at the provider.")
@click.option("--subject", help="Set the subject, or the title of a push notification.")
@click.option(
    "--body",
    type=PipedText(),
    default=TRIAL_BODY,
    show_default=True,
    help="Send this text.",
)
@click.option("--data", type=PipedText(), help="Post this JSON to a webhook, or give it to an app.")
@provider_template_options
@click.option("--yes", is_flag=True, help="Send it; without this the request is only shown.")
@by_option
@pass_context
@click.pass_context
def test(
    command: click.Context,
    context: Context,
    /,
    name: str,
    channel: str | None,
    recipient: str,
    tenant: str | None,
    subject: str | None,
    body: str,
    data: str | None,
    yes: bool,
    **template: Any,
) -> None:
    """Send one real message directly through a provider.

    It bypasses the queues and the ledger. The request and response are shown without secrets.
    A success closes the provider's breaker, and ends its streaks of failed attempts.
    """
    channel, settings = find_provider(context.settings, name, channel)
    if tenant is not None:
        from notify.operations.tenants.accounts import Accounts

        settings = Accounts.on(context.stores, by=context.by).bound(tenant, name)
    content: dict[str, Any] = {"subject": subject, "body": body}
    if data is not None:
        content["data"] = read_data(data)
        if channel != "push":
            del content["body"]
    if template["provider_template"] is not None:
        content.pop("body", None)  # or a provider without that template would send the body
    content |= read_provider_template_options(template)
    notification = trial_notification(context.settings, channel, settings, recipient, content)
    for line in warnings_of(settings):
        warn(line)
    if isinstance(settings, SmtpProvider):
        login = f"as {settings.username}" if settings.username else "without a login"
        how = f"security {settings.security}, {login}, from {settings.sender}"
        echo(f"SMTP to {settings.host}:{settings.port}, {how}", err=True)
    deadline = context.settings.channel(channel).send.deadline if yes else None
    outcome = send_directly(settings, notification, deadline)
    if not report_outcome(outcome, context.settings, channel, settings):
        command.exit(FAILED)
    if outcome is not None:
        account = ProviderRef(channel=channel, provider=name)
        # A provider can be tested before Redis is set up.
        with suppress(Unavailable, ConfigError):
            stores = context.stores
            stores.limits.forgive(account, receipts=False)
            if tenant and (own := stores.tenants.get(tenant).account(name)):
                stores.redis.execute(stores.accounts.success_command(tenant, own))


@providers.command("vapid-key")
@click.argument("file", type=NamedFile(read=True, write=True))
@json_option
@pass_context
def vapid_key(context: Context, file: str, as_json: bool) -> None:
    """Create a VAPID key for Web Push, and print its public key.

    The private key is written to FILE, for the provider's secrets.key_file. Browsers subscribe with
    the public key. An existing FILE is only read: a new key would end all subscriptions.
    """
    from notify.providers.push.web_push import new_key, public_key

    path = Path(file)
    if created := context.caller.is_missing(path):
        private = new_key()
        with context.caller.create_text(path) as output:
            output.write(private)
    else:
        private = context.caller.read_text(path)
    try:
        public = public_key(private)
    except ValueError as error:
        raise InvalidInput(f"{file}: {error}") from None
    show({"public_key": public, "created": created}, public, as_json=as_json)


@providers.command("verify-webhook")
@click.option(
    "--secret-file",
    type=NamedFile(read=True),
    required=True,
    help="Read the base64 secret from this file.",
)
@click.option(
    "--tolerance",
    type=click.IntRange(1),
    default=_TOLERANCE,
    show_default=True,
    help="Accept a timestamp that is off by this many seconds.",
)
@click.option("--id", required=True, help="Use this value of the header webhook-id.")
@click.option("--timestamp", required=True, help="Use this value of the header webhook-timestamp.")
@click.option("--signature", required=True, help="Use this value of the header webhook-signature.")
@pass_context
@click.pass_context
def verify_webhook(
    command: click.Context, context: Context, /, secret_file: str, tolerance: int, **headers: str
) -> None:
    """Check the signature of a webhook that you received.

    Pass its body, byte for byte, on standard input. Signatures follow
    https://www.standardwebhooks.com. The exit code is 0 if it is valid, and 1 if not.
    """
    from notify.providers.webhooks.standard_webhooks import rejection_reason

    try:
        secret = read_signing_secret(context.caller.read_secret(Path(secret_file)))
    except (InvalidInput, ValueError) as error:
        raise InvalidInput(f"--secret-file: {error}") from None
    body = sys.stdin.buffer.read()
    found = rejection_reason(
        secret.get_secret_value(), **headers, body=body, now=time.time(), tolerance=tolerance
    )
    echo(found or "valid")
    command.exit(FAILED if found else 0)
