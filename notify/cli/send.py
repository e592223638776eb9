"""``notify send``: one notification, now or at an instant; or a file of them."""

import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import click

from notify.cli.context import (
    Context,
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
    utc,
)
from notify.client import Client, attach, from_texts, normalise_recipient, preview_sms
from notify.config import ProfileProvider, SmtpProvider, candidates
from notify.config.limits import parse_rate
from notify.core.attachments import Attachment
from notify.core.message import read_json
from notify.core.notification import (
    CHANNELS,
    PRIORITIES,
    VERSION,
    Notification,
    new_id,
    parse_instant,
)
from notify.core.outcomes import DeliveryFailure
from notify.errors import (
    BrokerUnavailable,
    InvalidInput,
    LedgerUnavailable,
    Unconfirmed,
    UsageError,
)

_FOR_FILES: Final = {
    *("path", "name", "rate", "on_error", "rejects", "encoding", "yes"),
    *("template", "variables", "as_json", "by"),
}
_STDOUT: Final = "-"


def _read_rate(_context: click.Context, _option: click.Parameter, value: str | None) -> float:
    """Rows per second, 0 where there is no limit."""
    try:
        return parse_rate(value) if value else 0.0
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.command()
@click.argument("channel", required=False, type=click.Choice(CHANNELS))
@click.argument("recipient", required=False)
@click.option("--file", "path", help="Many: CSV or JSON Lines, perhaps in gzip; - for a pipe.")
@click.option("--name", default="", help="Of the batch that a file is (default: by its content).")
@click.option("--rate", callback=_read_rate, help='Publish no more rows of a file than "200/s".')
@click.option(
    "--on-error",
    type=click.Choice(["stop", "skip"]),
    default="stop",
    show_default=True,
    help="What to do when rows of a file are wrong.",
)
@click.option("--rejects", type=click.Path(path_type=Path), help="Where to list them.")
@click.option("--encoding", help="Of a file (default: UTF-8).")
@click.option("--yes", is_flag=True, help="Publish a file without asking.")
@click.option("--id", help="Your idempotency key (default: a new one).")
@click.option("--priority", type=click.Choice(PRIORITIES), default="normal", show_default=True)
@click.option("--subject")
@click.option("--body", type=PipedText(), help="As --html, --data and --var: - for a pipe.")
@click.option("--html", type=PipedText())
@click.option("--data", type=PipedText(), help="JSON that a webhook posts.")
@click.option("--template", help="Take the content from this template.")
@click.option(
    "--var",
    "variables",
    type=PipedText(named=True),
    multiple=True,
    metavar="NAME=VALUE",
    help="For the template.",
)
@click.option("--expires-at", help="Never send after this, like 2027-03-01T09:00:00+01:00.")
@click.option("--at", help="Send it then: 2027-03-01T09:00:00+01:00, or without +01:00 in --zone.")
@click.option("--zone", help="An IANA name like Europe/Berlin, for --at.")
@click.option("--cancel", "cancelled", metavar="ID", help="What --at was to send is not sent.")
@click.option("--attach", "attached", multiple=True, metavar="FOLDER/FILE", help="For a mail.")
@click.option("--inline", "inlined", multiple=True, metavar="FOLDER/FILE", help="For its HTML.")
@click.option("--unsubscribe", help="An https URL with which a mail is unsubscribed from.")
@click.option(
    "--preview", is_flag=False, flag_value=_STDOUT, help="Only shows it; writes a mail to a file."
)
@click.option("--label", "labels", multiple=True, metavar="NAME=VALUE")
@json_option
@by_option
@pass_context
@click.pass_context
def send(
    command: click.Context,
    context: Context,
    /,
    channel: str | None,
    recipient: str | None,
    path: str | None,
    name: str,
    rate: float,
    on_error: str,
    rejects: Path | None,
    encoding: str | None,
    yes: bool,
    template: str | None,
    variables: tuple[str, ...],
    at: str | None,
    zone: str | None,
    cancelled: str | None,
    attached: tuple[str, ...],
    inlined: tuple[str, ...],
    preview: str | None,
    labels: tuple[str, ...],
    as_json: bool,
    **content: str | None,
) -> None:
    """Publishes a notification; returns when RabbitMQ has confirmed it.

    \b
    notify send sms +491701234567 --body "Hello"
    notify send email ada@example.com --subject Hello --body "How are you?"
    notify send webhook https://example.com/hook --data '{"order": 7}'
    echo "Your code is 5521" | notify send sms +491701234567 --body -
    echo 552104 | notify send sms +491701234567 --template code --var code=-
    notify send sms +491701234567 --body "Today!" --at 2027-03-01T09:00 --zone Europe/Berlin
    notify send --file people.csv
    notify send --file people.jsonl.gz --template code --name spring --rate 200/s

    Every account of this host sees arguments: let what is secret come through a pipe.

    The rows of a file are all checked, shown, and published as a batch: killed and started
    again, it goes on where it was. With --at it returns when the notification is stored
    durably; a beat sends it.
    """
    # Batches, schedules and previews are imported late: that takes longer than a plain send.
    if path is not None:
        from notify.batches.recipient_file import FileFormat
        from notify.cli.batch import send_file

        if path == "-" and takes_piped_text(command):
            raise UsageError("--file -: standard input is the file, and no other text")
        # Options that do not apply to a file are refused, not ignored: above all --preview.
        for parameter in given_parameters(command):
            if parameter.name not in _FOR_FILES:
                shown = parameter.opts[0] if isinstance(parameter, click.Option) else parameter.name
                raise UsageError(f"--file: the columns of the file say all, not {shown}")
        cells = {"template": template} if template else {}
        cells |= {f"var.{key}": text for key, text in pairs(variables, "--var").items()}
        file = FileFormat(path=path, encoding=encoding or "", defaults=cells)
        code = send_file(
            context,
            file,
            name=name,
            rate=rate,
            skip=on_error == "skip",
            rejects=rejects,
            yes=yes,
            as_json=as_json,
        )
        command.exit(code)

    if cancelled is not None:
        from notify.schedules.store import Schedules

        with Schedules(context.settings) as schedules:
            schedules.cancel(cancelled)
        echo(f"{cancelled}: cancelled")
        return

    if channel is None or recipient is None:
        raise UsageError("give CHANNEL and RECIPIENT, or --file")
    values: dict[str, Any] = {
        "channel": channel,
        "recipient": normalise_recipient(channel, recipient, context.settings),
        "labels": dict(pairs(labels, "--label")),
        **{key: value for key, value in content.items() if value is not None},
    }
    if "data" in values:
        values["data"] = read_data(values["data"])
    if "expires_at" in values:
        values["expires_at"] = parse_instant("expires_at", values["expires_at"])

    if at is not None:
        # Attached files would have to stay unchanged until then, and a preview sends nothing.
        for option, value in (("attach", attached), ("inline", inlined), ("preview", preview)):
            if value:
                raise UsageError(f"--at: cannot be combined with --{option}")
        values |= {"template": template} if template is not None else {}
        _send_later(context, values | {"at": at, "zone": zone}, variables, as_json=as_json)
        return

    if zone is not None:
        raise UsageError("--zone: is for --at")
    if template is not None:
        texts = pairs(variables, "--var")
        notification = from_texts(context.templates, template, texts, **values)
    elif variables:
        raise UsageError("--var needs --template")
    else:
        notification = Notification.from_dict({"v": VERSION} | values)
    attachments = [_attachment(context, each, inline=False) for each in attached]
    attachments += [_attachment(context, each, inline=True) for each in inlined]
    if attachments:
        notification = notification.evolve(attachments=tuple(attachments))
    if preview is not None:
        _show_preview(context, notification, preview)
    else:
        _send_now(context, notification, as_json=as_json)


def _attachment(context: Context, path: str, *, inline: bool) -> Attachment:
    folder, separator, file = path.partition("/")
    if not separator:
        raise UsageError("--attach, --inline: must be FOLDER/FILE")
    return attach(context.settings, folder, file, inline=inline)


def _send_now(context: Context, notification: Notification, *, as_json: bool) -> None:
    with Client(context.settings) as client:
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
    context: Context, values: dict[str, Any], variables: Sequence[str], *, as_json: bool
) -> None:
    """Stores the notification as a one-off schedule. A template is rendered when it fires."""
    from notify.schedules.store import Schedules

    if variables:
        values["variables"] = dict(pairs(variables, "--var"))
    expires_at, id = values.pop("expires_at", None), values.pop("id", None) or new_id()
    with Schedules(context.settings) as schedules:
        try:
            at = schedules.add_once(id, values, expires_at).at
        except LedgerUnavailable as error:
            hint = f"to ask again, add --id {id}: it is sent once"
            raise LedgerUnavailable(f"{error}; {hint}") from error
    show({"id": id, "at": at, "state": "scheduled"}, id, as_json=as_json)
    if at and not as_json:
        echo(f"to be sent {utc(at)} UTC", err=True)


def _show_preview(context: Context, notification: Notification, target: str) -> None:
    """A text's number and segments, a mail as a file (``target``), or what a webhook posts."""
    try:
        if notification.channel == "email":
            _show_mail(context, notification, target)
        elif target != _STDOUT:
            raise UsageError("--preview: only a mail is written to a file")
        elif notification.channel == "sms":
            print_json(preview_sms(notification, context.settings))
        else:
            _show_webhook(context, notification)
    except DeliveryFailure as failure:
        raise InvalidInput(f"it would be refused: {failure}") from None


def _show_webhook(context: Context, notification: Notification) -> None:
    """The body of the request that the first provider for this URL would make."""
    from notify.providers.http_provider import RequestComposer

    found = candidates(context.settings.channel("webhook").providers, notification)
    provider = next((each for each in found if isinstance(each, ProfileProvider)), None)
    if provider is None:
        raise UsageError("--preview: no provider with a profile is configured for this URL")
    body = RequestComposer(provider).compose(notification).body
    try:
        print_json(read_json(body))
    except ValueError:
        echo(body.decode(errors="replace"))


def _show_mail(context: Context, notification: Notification, target: str) -> None:
    """Writes the mail as the first SMTP provider would compose it."""
    from notify.providers.mail_message import MailComposer

    providers = context.settings.channel("email").providers
    provider = next((each for each in providers if isinstance(each, SmtpProvider)), None)
    if provider is None:
        raise UsageError("--preview: no provider of type smtp is configured")
    composer = MailComposer(provider, context.settings.attachments)
    content = composer.compose(notification, datetime.now(UTC)).content
    if target == _STDOUT and sys.stdout.isatty():
        echo(content.decode(errors="replace").replace("\r\n", "\n"), nl=False)
        return
    if target == _STDOUT:
        sys.stdout.buffer.write(content)
        return
    try:
        Path(target).write_bytes(content)
    except OSError as error:
        raise InvalidInput(f"{target}: cannot be written: {error.strerror}") from error
    echo(f"{target}: {len(content)} bytes")
