"""Sent messages and their copies, made by a real keeper without RabbitMQ."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from email.message import EmailMessage

from notify.config.content import ContentSettings
from notify.core.lifecycle.kept_content import decode_kept
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.delivery.content import ContentKeeper
from notify.runtime.telemetry.metrics import WorkerMetrics

EVERYTHING = ContentSettings(keep="1d", untemplated=True)


class CollectingPublisher:
    def __init__(self):
        self.messages = []

    def publish(self, exchange, message):
        self.messages.append(message)

    def close(self):
        pass

    @property
    def copies(self):
        return [copy for each in self.messages for copy in decode_kept(each.body)]


def sent(id, channel="sms", recipient="+4915112345678", **fields):
    """The envelope of a message that was accepted a minute ago."""
    at = datetime.now(UTC) - timedelta(minutes=1)
    fields = fields if "mime" in fields else {"body": "A secret"} | fields
    message = Notification(id=id, channel=channel, recipient=recipient, created_at=at, **fields)
    return Envelope(notification=message, first_queued=at)


def copies_of(*envelopes, settings=EVERYTHING):
    publisher = CollectingPublisher()
    with closing(ContentKeeper(publisher, WorkerMetrics())) as keeper:
        for each in envelopes:
            keeper.offer(each, settings)
    return publisher.copies


def finished(to, text="A secret", attachment=None, **headers):
    message = EmailMessage()
    for name, value in {"To": to, "Subject": "Invoice", **headers}.items():
        message[name.replace("_", "-")] = value
    message.set_content(text)
    if attachment:
        message.add_attachment(attachment, "application", "pdf", filename="a, b.pdf")
    return message


def stored_form(message):
    return message.as_string().replace("\n", "\r\n")


def dropped(metrics):
    (family,) = metrics.content_dropped.collect()
    counts = (each for each in family.samples if each.name.endswith("_total") and each.value)
    return {each.labels["reason"]: each.value for each in counts}
