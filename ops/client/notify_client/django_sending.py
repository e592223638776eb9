"""Submits Django's ``EmailMessage``, either as fields or as a finished email."""

import logging
from collections.abc import Mapping, Sequence
from typing import Any, Final
from uuid import uuid4

from django.core.mail import EmailMessage

from notify_client.client import Client
from notify_client.django_envelope import Envelope, envelope_of
from notify_client.django_fields import notifications_of, with_defaults
from notify_client.django_mime import HEADER_FIELDS, mime_of
from notify_client.email_rules import exceeds_default_sizes, refused_fields, refused_headers
from notify_client.emails import MAX_TOTAL_BYTES, EmailFields, distinct
from notify_client.errors import InvalidRequest, NotifyError
from notify_client.outbox.django import DjangoOutbox
from notify_client.request import Notification
from notify_client.results import Accepted

log = logging.getLogger("notify_client.django")

_ROUTE_FIELDS: Final = frozenset(EmailFields.__annotations__)


def submit(
    message: EmailMessage,
    target: Client | DjangoOutbox,
    defaults: Mapping[str, Any],
    *,
    finished: bool,
) -> None:
    """Sets ``message.notify_ids`` to what was accepted, and raises ``NotifyError`` for the rest."""
    message.notify_ids = []
    envelope = envelope_of(message)
    fields = with_defaults(getattr(message, "notify", {}), defaults)
    fields = {name: value for name, value in fields.items() if value is not None}
    if others := sorted(fields.keys() - _ROUTE_FIELDS - HEADER_FIELDS):
        notifications = notifications_of(message, defaults)
        if names := ", ".join(refused_headers(notifications[0])):
            problem = f"{names} cannot be sent together with {others[0]}"
            raise InvalidRequest(f"headers: {problem}", type="invalid", fields={"headers": problem})
        _send_fields(message, notifications, target)
    else:
        # Both requests have the same ids, so that trying one after the other cannot send twice.
        defaults = {**defaults, "id": fields.setdefault("id", uuid4().hex)}
        _send_either(message, envelope, target, fields, defaults, finished=finished)
    if envelope.unusable:
        places = ", ".join(envelope.unusable)
        log.warning("email %s left out an unusable address: %s", message.notify_ids[0], places)


def _send_either(
    message: EmailMessage,
    envelope: Envelope,
    target: Client | DjangoOutbox,
    fields: Mapping[str, Any],
    defaults: Mapping[str, Any],
    *,
    finished: bool,
) -> None:
    try:
        notifications = notifications_of(message, defaults)
    except (InvalidRequest, ValueError, LookupError):  # also text in an unexpected charset
        notifications = []
    are_valid = bool(notifications) and not any(map(refused_fields, notifications))
    # Django cannot write a header with an address that needs SMTPUTF8.
    is_ascii = all(each.address.rpartition("@")[0].isascii() for each in envelope.visible)
    needs_mime = (finished and is_ascii) or len([*filter(None, message.to)]) > 1
    fits_fields = are_valid and not exceeds_default_sizes(notifications[0])
    if fits_fields and not needs_mime:
        _send_fields(message, notifications, target)
        return
    done = 0
    try:
        mime = mime_of(message, defaults)
        own = {name: fields[name] for name in fields.keys() & _ROUTE_FIELDS}
        most = len(envelope.addresses) if fits_fields else MAX_TOTAL_BYTES // len(mime)
        for id, addresses in _requests(envelope, own["id"], max(1, most)):
            message.notify_ids += _send_mime(mime, addresses, own | {"id": id}, target)
            done += 1
    except NotifyError as error:
        # Only the API can tell at the call whether it accepts doubtful fields.
        if not (are_valid and notifications[done:] and _is_about_mime(error)):
            raise
        _send_fields(message, notifications[done:], target)


def _requests(envelope: Envelope, id: object, most: int) -> list[tuple[object, list[str]]]:
    """Returns each request's id and recipients, in the order of ``notifications_of``.

    A large email has ``most`` recipients in each.
    """
    if envelope.visible:
        addresses = distinct(envelope.addresses)
        return [
            (f"{id}-part{at // most + 1}" if at else id, addresses[at : at + most])
            for at in range(0, len(addresses), most)
        ]
    return [(f"{id}:{each.number}", [each.address]) for each in envelope.hidden]


def _is_about_mime(error: NotifyError) -> bool:
    """Whether the refusal may concern only the finished email, or a proxy's rule for its route."""
    if error.foreign:
        return not error.retryable
    is_unwritable = error.type == "invalid" and error.fields.keys() <= {"mime", "id"}
    return is_unwritable or error.type == "too-large"


def _send_mime(
    mime: bytes, addresses: list[str], fields: Any, target: Client | DjangoOutbox
) -> list[str]:
    if isinstance(target, Client):
        return target.send_email(mime, addresses, **fields).ids
    id = target.send_email(mime, addresses, **fields)
    return [id, *(f"{id}:{number}" for number in range(2, len(addresses) + 1))]


def _send_fields(
    message: EmailMessage, notifications: Sequence[Notification], target: Client | DjangoOutbox
) -> None:
    if isinstance(target, DjangoOutbox):
        message.notify_ids += target.send_many(notifications)
        return
    results = target.send_many(notifications)
    message.notify_ids += [each.id for each in results if isinstance(each, Accepted)]
    for each in results:
        if isinstance(each, NotifyError):
            raise each
