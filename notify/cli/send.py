"""``notify send``: one notification, now or at an instant; or a file of them."""

import sys
from collections.abc import Sequence
from dataclasses import fields, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from notify.cli.context import (
    Context,
    NamedFile,
    PipedText,
    by_option,
    echo,
    given_parameters,
    json_option,
    pairs,
    pass_context,
    print_json,
    read_data,
    show,
    takes_piped_text,
)
from notify.cli.email_options import email_options, read_email_options
from notify.cli.option_groups import GroupedCommand
from notify.cli.provider_template_options import (
    provider_template_options,
    read_provider_template_options,
)
from notify.cli.send_options import (
    ContentOptions,
    FileOptions,
    TimeOptions,
    channels_option,
    content_options,
    expiry_option,
    file_options,
    label_option,
    language_option,
    read_to_option,
    tenant_option,
    time_options,
    to_option,
)
from notify.client import SendingClient
from notify.config import AnyProvider, ProfileProvider, SmtpProvider
from notify.core.channels import CHANNELS
from notify.core.fields.attachments import Attachment
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.kinds import WORKFLOW_KINDS
from notify.core.notification import PRIORITIES, Notification
from notify.core.outcomes import DeliveryFailure
from notify.core.text.untrusted_json import read_json
from notify.core.time.clock import site_now
from notify.core.time.times import utc
from notify.errors import (
    BrokerUnavailable,
    InvalidInput,
    LedgerUnavailable,
    Unconfirmed,
    UsageError,
)
from notify.intake import SendRequest, build
from notify.intake.attachments import attach
from notify.intake.building import check_sender, configured_channel
from notify.intake.codes import urgent_if_code
from notify.intake.sms import preview_sms
from notify.providers.routing import candidates

_STDOUT: Final = "-"
_READING: Final = (
    *("default_channel", "sheet", "decimal", "date_order"),
    *("ignore_extra_columns", "column", "skip_column", "apostrophes"),
)
_OPTION_GROUPS: Final = {
    "Content": "--subject --body --link --data --collapse-key --template --var --language",
    "Delivery": "--id --priority --at --zone --expires-at --label --callback",
    "Email": "--html --attach --inline --recipient-name --sender --reply-to --cc --bcc --header"
    " --unsubscribe",
    "A provider's template": "--provider-template --provider-var --provider-language",
    "People": "--to --tenant --channels",
    "Sending a file": "--file --channel --name --rate --on-error --rejects --strict --yes",
    "Reading that file": "--encoding --sheet --column --skip-column --ignore-extra-columns"
    " --apostrophes --decimal --date-order",
}


@click.command(cls=GroupedCommand, groups=_OPTION_GROUPS)
@click.argument("channel", required=False, type=click.Choice(CHANNELS))
@click.argument("recipient", required=False)
@click.option("--id", help="Use this idempotency key (default: a new one).")
@click.option(
    "--priority",
    type=click.Choice(PRIORITIES),
    default="normal",
    show_default=True,
    help="Use the queue of this priority.",
)
@click.option("--subject", help="Set the subject, or the title of a push notification.")
@click.option("--body", type=PipedText(), help="Send this text.")
@click.option("--html", type=PipedText(), help="Send this HTML in an email.")
@click.option("--link", help="Open this URL or path from a push notification or inbox item.")
@click.option("--data", type=PipedText(), help="Post this JSON to a webhook, or give it to an app.")
@click.option("--collapse-key", help="Replace an earlier push notification with this key.")
@click.option("--unsubscribe", metavar="URL", help="Add this https unsubscribe link to an email.")
@email_options
@provider_template_options
@expiry_option
@label_option
@click.option("--callback", metavar="NAME", help="Report the result to this callback.")
@content_options
@language_option
@to_option
@tenant_option
@channels_option
@click.option(
    "--preview",
    type=NamedFile(write=True),
    is_flag=False,
    flag_value=_STDOUT,
    metavar="[FILE]",
    help="Show what would be sent instead of sending it, or write an email to FILE.",
)
@time_options
@file_options
@json_option
@by_option
@pass_context
def send(
    context: Context,
    /,
    content: ContentOptions,
    time: TimeOptions,
    file: FileOptions,
    preview: str | None,
    as_json: bool,
    **given: Any,
) -> None:
    """Send a notification, and wait until RabbitMQ has confirmed it.

    \b
    notify send sms +491701234567 --body "Hello"
    notify send email ada@example.com --subject Hello --body "How are you?"
    notify send webhook https://example.com/hook --data '{"order": 7}'
    notify send push android:TOKEN --subject Shipped --body "On its way" --link shop://orders/7
    notify send person u42 --template shipped --var order=7 --to email=ada@example.com
    echo "Your order has shipped" | notify send sms +491701234567 --body -
    echo 552104 | notify send sms +491701234567 --template code --var code=-
    notify send sms +491701234567 --body "Today!" --at 2027-03-01T09:00 --zone Europe/Berlin
    notify send --file people.csv
    notify send --file people.xlsx --sheet March --channel sms --template code --preview
    notify send --file people.jsonl.gz --template code --name spring --rate 200/s

    Every account on this host can see arguments. Give - as the value of --body, --html, --data,
    --var or --file to read it from standard input instead.

    All rows of a file are checked first, then published as a batch. Repeat an interrupted command
    to continue where it stopped. A cell may have 131,072 characters, and a row 1,048,576. With
    --at, the notification is stored and a beat sends it.
    """
    if file.strict and (file.path is None or preview is None):
        raise UsageError("--strict: applies only to --file with --preview")
    # Batches, schedules and previews are imported late: that takes longer than a plain send.
    if file.path is not None:
        _send_file(context, file.path, file, content, preview, as_json=as_json)
    elif option := _reading_option():
        raise UsageError(f"{option}: applies only to --file")
    elif time.at is not None:
        # Attached files would have to stay unchanged until then, and a preview sends nothing.
        refused = {"attach": content.attached, "inline": content.inlined, "preview": preview}
        for option, value in refused.items():
            if value:
                raise UsageError(f"--at: cannot be combined with --{option}")
        send_request(context, _read_request(context, given, content), time, as_json=as_json)
    elif preview is not None and time.zone is None:
        _show_preview(context, _build(context, _read_request(context, given, content)), preview)
    else:
        send_request(context, _read_request(context, given, content), time, as_json=as_json)


def send_request(
    context: Context, request: SendRequest, time: TimeOptions, *, as_json: bool
) -> None:
    """Publishes a request, or stores it for later, and prints its id."""
    if time.at is not None:
        _send_later(context, request, time, as_json=as_json)
    elif time.zone is not None:
        raise UsageError("--zone: is for --at")
    else:
        context.use_site_clock()
        templates = context.templates if request.needs_rendering else None
        _send_now(context, urgent_if_code(_build(context, request), templates), as_json=as_json)


def _read_request(context: Context, given: dict[str, Any], content: ContentOptions) -> SendRequest:
    """Converts the options, of which ``given`` are named like the request's fields."""
    values = read_email_options({key: value for key, value in given.items() if value is not None})
    values = read_provider_template_options(values)
    if "recipient" not in values:
        raise UsageError("give CHANNEL and RECIPIENT, or --file")
    if content.variables and content.template is None:
        raise UsageError("--var needs --template")
    values["labels"] = dict(pairs(values["labels"], "--label"))
    values["to"] = read_to_option(values["to"])
    if "data" in values:
        values["data"] = read_data(values["data"])
    values |= {"template": content.template, "variables": dict(pairs(content.variables, "--var"))}
    attachments = [_attachment(context, each, inline=False) for each in content.attached]
    attachments += [_attachment(context, each, inline=True) for each in content.inlined]
    request = SendRequest.from_dict(values, variables_as_text=True)
    return replace(request, attachments=tuple(attachments))


def _build(context: Context, request: SendRequest) -> Notification:
    return build(request, context.templates if request.needs_rendering else None, context.settings)


def _attachment(context: Context, path: str, *, inline: bool) -> Attachment:
    folder, separator, file = path.partition("/")
    if not separator:
        raise UsageError("--attach, --inline: must be FOLDER/FILE")
    if declared := context.settings.attachments.folders.get(folder):
        context.caller.check_readable(declared / file)
    return attach(context.settings, folder, file, inline=inline)


def _send_now(context: Context, notification: Notification, *, as_json: bool) -> None:
    with SendingClient(context.settings) as client:
        hint = f"to send this again, add --id {notification.id}: it is delivered once"
        try:
            id = client.send(notification)
        except (BrokerUnavailable, Unconfirmed) as error:
            raise type(error)(f"{error}; {hint}") from error
        except KeyboardInterrupt:
            echo(hint, err=True)
            raise
    show({"id": id}, id, as_json=as_json)


def _send_later(
    context: Context, request: SendRequest, time: TimeOptions, *, as_json: bool
) -> None:
    """Stores the notification as a one-off schedule."""
    from notify.schedules.once import read_timing
    from notify.schedules.store import Schedules

    request = replace(request, **read_timing(time.at, time.zone, "at"))
    context.use_site_clock()
    notification, id, now = _build(context, request), request.id, site_now()
    with Schedules(context.settings) as schedules:
        plan = partial(schedules.plan_once, request, notification)
        schedule = schedules.as_first_planned(id, plan, now)
        try:
            schedules.put_once(schedule, now)
            schedules.wait_for_disk()
        except LedgerUnavailable as error:
            hint = f"to ask again, add --id {id}: it is sent once"
            raise LedgerUnavailable(f"{error}; {hint}") from error
        at = schedules.planned_time(schedule)
    show({"id": id, "at": at, "state": "scheduled"}, id, as_json=as_json)
    if at and not as_json:
        echo(f"to be sent {utc(at)} UTC", err=True)


def _send_file(
    context: Context,
    path: str,
    file: FileOptions,
    content: ContentOptions,
    preview: str | None,
    *,
    as_json: bool,
) -> None:
    from notify.batches.default_cells import email_cells, provider_template_cells, to_cells
    from notify.batches.recipient_file import STDIN, FileFormat
    from notify.cli.send_file import preview_file, send_file
    from notify.config.languages import read_language

    command = click.get_current_context()
    if path == STDIN and takes_piped_text(command):
        raise UsageError("--file -: no other option can also read standard input")
    if preview not in (None, _STDOUT):
        raise UsageError("--preview: a file's preview is printed, and takes no FILE")
    # Options that do not apply to a file are refused, not ignored.
    allowed = {
        "template",
        "variables",
        "language",
        "to",
        "tenant",
        "channels",
        "callback",
        "preview",
        "as_json",
        "by",
    }
    allowed |= {*EMAIL_FIELDS, *PROVIDER_TEMPLATE_FIELDS, *(each.name for each in fields(file))}
    for parameter in given_parameters(command):
        if parameter.name not in allowed:
            raise UsageError(
                f"--file: the file's columns define the rows; remove {parameter.opts[0]}"
            )
    cells = {"template": content.template} if content.template else {}
    cells |= {name: command.params[name] for name in ("callback", "tenant") if command.params[name]}
    if language := command.params["language"]:
        # One spelling, because it is part of the fingerprint: pt_br must not send pt-BR again.
        try:
            cells["language"] = read_language(language)
        except ValueError as error:
            raise UsageError(f"--language: {error}") from None
    cells |= {f"var.{key}": text for key, text in pairs(content.variables, "--var").items()}
    cells |= email_cells(read_email_options(command.params))
    cells |= provider_template_cells(read_provider_template_options(command.params))
    cells |= to_cells(read_to_option(command.params["to"]))
    if channels := command.params["channels"]:
        cells["channels"] = ",".join(channels)
    if file.default_channel:
        cells["channel"] = file.default_channel
    file_format = FileFormat(
        path=path,
        encoding=file.encoding or "",
        defaults=cells,
        sheet=file.sheet or "",
        decimal=file.decimal or "",
        date_order=file.date_order or "",
        ignore_extra_columns=file.ignore_extra_columns,
        column=file.column,
        skip_column=file.skip_column,
        apostrophes=file.apostrophes or "",
    )
    run = send_file if preview is None else preview_file
    command.exit(run(context, file_format, file, as_json=as_json))


def _reading_option() -> str:
    """The first given option that says how to read a file. Ignoring ``--decimal`` for a single
    notification would misread its ``--var``."""
    given = given_parameters(click.get_current_context())
    return next((each.opts[0] for each in given if each.name in _READING), "")


def _show_preview(context: Context, notification: Notification, target: str) -> None:
    """A text's number and segments, a mail as a file (``target``), or what a webhook posts."""
    try:
        if notification.channel == "email":
            check_sender(notification.sender, context.settings)
            _show_mail(context, notification, target)
        elif target != _STDOUT:
            raise UsageError("--preview: only an email can be written to a file")
        elif notification.channel == "sms":
            print_json(preview_sms(notification, context.settings))
        elif notification.kind in WORKFLOW_KINDS:
            _show_steps(context, notification)
        else:
            _show_request(context, notification)
    except DeliveryFailure as failure:
        raise InvalidInput(f"it would be refused: {failure}") from None


def _show_steps(context: Context, run: Notification) -> None:
    """The messages that the person would get if no step reached them."""
    from notify.workflows.preview import preview_run

    print_json(preview_run(run, context.settings, context.stores))


def _providers_for(context: Context, notification: Notification) -> Sequence[AnyProvider]:
    """The channel's providers, or the accounts of the notification's tenant."""
    providers = configured_channel(notification.channel, context.settings).providers
    if not any(each.has_accounts for each in providers):
        return providers
    from notify.operations.tenants.accounts import Accounts

    return Accounts.on(context.stores, by=context.by).providers_for(notification)


def _show_request(context: Context, notification: Notification) -> None:
    """The body of the request that the first provider for this recipient would make."""
    from notify.providers.http_provider import RequestComposer

    found = candidates(_providers_for(context, notification), notification)
    provider = next((each for each in found if isinstance(each, ProfileProvider)), None)
    if provider is None:
        raise UsageError("--preview: no provider with a profile is configured for this recipient")
    body = RequestComposer(provider).compose(notification, readable=True).body
    try:
        print_json(read_json(body))
    except ValueError:
        echo(body.decode(errors="replace"))


def _show_mail(context: Context, notification: Notification, target: str) -> None:
    """Writes the mail as the first mail server or email API would get it."""
    from notify.providers.email.api_requests import EmailRequests
    from notify.providers.email.message import MailComposer

    configured = _providers_for(context, notification)
    providers = candidates(configured, notification) or configured
    provider = next((p for p in providers if isinstance(p, SmtpProvider) or p.is_email_api), None)
    if isinstance(provider, SmtpProvider):
        composer = MailComposer(provider, context.settings.attachments)
    elif isinstance(provider, ProfileProvider):
        composer = EmailRequests(provider, context.settings.attachments).composer
    else:
        raise UsageError("--preview: no provider of type smtp is configured, and no email API")
    content = composer.compose(notification, datetime.now(UTC)).content
    if target == _STDOUT and sys.stdout.isatty():
        echo(content.decode(errors="replace").replace("\r\n", "\n"), nl=False)
        return
    if target == _STDOUT:
        sys.stdout.buffer.write(content)
        return
    with context.caller.create(Path(target)) as file:
        file.write(content)
    echo(f"{target}: {len(content)} bytes")
