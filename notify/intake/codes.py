"""Makes login codes urgent, so that neither quiet hours nor a campaign's limits hold them up."""

from contextlib import suppress
from typing import TYPE_CHECKING

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.login_codes import LONGEST_CODE
from notify.core.notification import Notification
from notify.errors import ConfigError, InvalidNotification

if TYPE_CHECKING:
    from notify.templates import Templates


def urgent_if_code(notification: Notification, templates: "Templates | None") -> Notification:
    """Returns a normal notification as urgent if it is a code for one recipient.

    That is so if its template is secret, and expires after at most ``LONGEST_CODE``. Call this when
    it is published: a key's permissions and a stored schedule concern the requested priority.
    """
    if notification.priority != "normal" or not InternalLabels(notification.labels).is_secret:
        return notification
    if templates is None or notification.kind not in (Kind.PLAIN, Kind.RUN):
        return notification
    with suppress(ConfigError, InvalidNotification):  # It was removed after the rendering.
        template = templates.get(notification.template or "")
        has_digest = (
            notification.kind is Kind.RUN and template.workflow and template.workflow.digest
        )
        if template.lifetime and template.lifetime <= LONGEST_CODE and not has_digest:
            return notification.evolve(priority="urgent")
    return notification
