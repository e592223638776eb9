"""The limits on each route's body. ops/guides/sending.md states the main ones."""

from typing import Final

from pydantic import BaseModel

from notify.config import Settings
from notify.intake.finished_limits import MAX_EMAIL_BYTES
from notify.web.api.alert_texts import MAX_ALERTS, AlertGroup
from notify.web.api.bodies import BodyLimits, RowLimits
from notify.web.api.broadcast_models import NewBroadcast, SubscriberChanges
from notify.web.api.email_models import NewEmail
from notify.web.api.endpoint_models import EndpointChanges, NewEndpoint, NewEvent
from notify.web.api.inbox_models import ItemsToArchive, ItemsToDelete, ItemsToRead
from notify.web.api.models import MAX_BATCH, NewBatch, NewNotification, PreviewRequest
from notify.web.api.people_models import PersonFields, PreferenceChanges, TenantFields, TextFields
from notify.web.api.schedule_models import NewSchedule
from notify.web.api.sequence_models import NewSequence, NewSequenceBatch

MAX_BODY: Final = 10_000_000
# Meta posts up to 3 MB.
RECEIPT_LIMITS: Final = BodyLimits(size=3 * 2**20, values=200_000)
_SMALL: Final = BodyLimits(size=65_536, values=100)
_SMALL_LISTS: Final = BodyLimits(size=65_536, values=2_000)
_IDS: Final = BodyLimits(size=1_048_576, values=5_000)
# Base64 adds a third, and JSON encoders may escape its "+" and "/", and its line breaks.
_EMAIL: Final = BodyLimits(size=MAX_EMAIL_BYTES * 8 // 5, values=5_000)
UNEXPECTED_BODY: Final = _IDS
_ALERT_VALUES: Final = 500_000
# Lowering ``send.max_bytes`` does not lower the limits, because a request may be larger than its
# notification: it can be indented, and hold variables that only another channel's text uses.
_MIN_BASE: Final = 1_048_576


def limits_for(model: type[BaseModel], settings: Settings) -> BodyLimits:
    """Returns the limits of the route whose body is ``model``."""
    if model in (NewNotification, NewBroadcast, NewEvent, NewSchedule, NewSequence, PreviewRequest):
        return _notification_limits(settings)
    if model in (NewBatch, NewSequenceBatch):
        (field,) = model.model_fields
        rows = RowLimits(field=field, count=MAX_BATCH, each=_notification_limits(settings))
        return BodyLimits(size=MAX_BODY, values=MAX_BODY // 2, rows=rows)
    if model is AlertGroup:
        rows = RowLimits(field="alerts", count=MAX_ALERTS, each=_notification_limits(settings))
        return BodyLimits(size=MAX_BODY, values=_ALERT_VALUES, rows=rows)
    if model is NewEmail:
        return _EMAIL
    if model in (SubscriberChanges, TextFields):
        return _IDS
    with_lists = (PreferenceChanges, ItemsToRead, ItemsToArchive, ItemsToDelete)
    with_maps = (PersonFields, TenantFields, NewEndpoint, EndpointChanges)
    return _SMALL_LISTS if issubclass(model, (*with_lists, *with_maps)) else _SMALL


def _notification_limits(settings: Settings) -> BodyLimits:
    """Returns limits that admit every notification within its channel's ``send.max_bytes``."""
    sizes = {name: channel.send.max_bytes for name, channel in settings.channels.items()}
    base = max([_MIN_BASE, *sizes.values()])
    # Base64 adds a third to an attachment, and JSON encoders may escape its "+" and "/".
    with_attachments = 2 * base + settings.attachments.max_content_bytes * 3 // 2
    return BodyLimits(
        # An encoder may write one byte as six: Go writes "<" as \u003c.
        size=min(max(6 * base, with_attachments), MAX_BODY),
        # A value in a webhook's ``data`` takes at least two bytes. The rest is for variables.
        values=max(sizes.get("webhook", 0) // 2, base // 8),
    )
