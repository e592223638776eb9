"""Raises the priority of login codes to urgent, so that they arrive before they expire.

At normal priority, a one-time code could be held up by the recipient's quiet hours, or by rate
limits that a campaign has used up. A code is recognized by its template, so callers need not set
the priority themselves.
"""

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
    """Returns an urgent copy of a login code of normal priority, or else the same notification.

    A notification is a code if it has one recipient, and its template is marked as secret and
    expires after at most ``LONGEST_CODE``. A workflow that has a digest (a summary of several
    notifications) is never treated as a code. Call this just before publishing, because an API
    key's permissions and a stored schedule must use the priority that was requested.
    """
    if notification.priority != "normal" or not InternalLabels(notification.labels).is_secret:
        return notification
    if templates is None or notification.kind not in (Kind.PLAIN, Kind.RUN):
        return notification
    with suppress(ConfigError, InvalidNotification):  # The template may be gone or broken by now.
        template = templates.get(notification.template or "")
        has_digest = (
            notification.kind is Kind.RUN and template.workflow and template.workflow.digest
        )
        if template.lifetime and template.lifetime <= LONGEST_CODE and not has_digest:
            return notification.evolve(priority="urgent")
    return notification
