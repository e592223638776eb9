"""The provider of the channel ``inbox``, which delivers notifications to a person's in-app inbox.

The inbox is a table in the SQL database, but workers do not use SQL, and an outage of the database
must not delay them. So this provider publishes each item to the RabbitMQ queue ``notify.inbox``,
from which the archiver process stores it. An item counts as sent once RabbitMQ has confirmed it.
"""

from datetime import UTC, datetime

from notify.core.directory.person import person_key
from notify.core.labels import InternalLabels
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, Reason, TemporaryFailure, UnknownOutcome
from notify.core.workflows.inbox import InboxItem, NewItem, encode_item
from notify.errors import PublishError, Unavailable, Unconfirmed
from notify.stores.broker import Publisher
from notify.stores.broker.topology import INBOX


class InboxProvider:
    """Publishes inbox items to RabbitMQ, for the archiver to store. Thread-safe."""

    parks_on_loop = True

    def __init__(self, name: str, publisher: Publisher) -> None:
        self.name = name
        self._publisher = publisher

    def send(self, notification: Notification, *, deadline: float) -> Accepted:
        item = InboxItem(
            id=notification.id,
            at=datetime.now(UTC),
            title=notification.subject,
            body=notification.body or "",
            link=notification.link,
            data=notification.data,
            category=InternalLabels(notification.labels).category,
            run=InternalLabels(notification.labels).run,
            tenant=notification.tenant,
        )
        new = NewItem(person_key(notification.recipient), notification.created_at, item)
        try:
            self._publisher.publish(INBOX, encode_item(new), timeout=deadline)
        except Unconfirmed as error:
            raise UnknownOutcome(Reason.DEADLINE_PASSED, str(error)) from error
        except PublishError as error:
            raise TemporaryFailure(Reason.PROVIDER_ERROR, str(error)) from error
        except Unavailable as error:
            raise TemporaryFailure(Reason.CONNECTION_FAILED, str(error)) from error
        return Accepted(provider=self.name)
