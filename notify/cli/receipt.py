"""``notify receipt``: accepts the delivery receipts that do not arrive over HTTP."""

import os
import sys
from datetime import UTC, datetime
from typing import Final

import click

from notify.cli.context import Context, echo, pass_context
from notify.core.lifecycle.receipts import encode_receipt
from notify.errors import ForgedReceipt, InvalidInput, NotifyError
from notify.providers.receipts.bounces import read_bounces
from notify.stores.broker.topology import RECEIPTS

# In bytes. The report and the returned headers come before the returned content.
_MAX_READ: Final = 1_000_000


@click.group()
def receipt() -> None:
    """Receive a bounce or a complaint from a mail server."""


@receipt.command()
@pass_context
def mail(context: Context) -> None:
    """Queue the bounce or complaint on standard input as a receipt.

    The exit codes suit a Postfix or Exim pipe. The code is 75 if RabbitMQ is down or the
    configuration is invalid, so that the mail server retries. It is 0 even for an email that is not
    a bounce of a Notify email, which would otherwise be returned to a possibly forged sender.
    """
    content = sys.stdin.buffer.read(_MAX_READ)
    while sys.stdin.buffer.read(_MAX_READ):  # a broken pipe could count as a failed delivery
        pass
    try:
        receipts = read_bounces(content, context.settings, datetime.now(UTC))
        for each in receipts:
            context.stores.publisher.publish(RECEIPTS, encode_receipt(each))
    except (InvalidInput, ForgedReceipt) as error:
        echo(f"ignored: {error}")
    except NotifyError as error:
        echo(f"notify: {error}", err=True)
        sys.exit(os.EX_TEMPFAIL)
    else:
        for each in receipts:
            echo(": ".join(filter(None, (each.id, each.state, each.code, each.detail))))
