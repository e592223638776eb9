"""Turns a caller's ``SendRequest`` into a validated ``Notification`` that is ready to publish.

``build`` checks the fields and renders the template. ``prepare`` then checks the result against the
configuration, so that the caller learns at once of a notification that could never be delivered.
Neither needs a server.

Most requests are *plain*: one message to one address. A request to the channel ``person`` is a
*run* (one workflow, a template for several channels, sent to one person), which a worker's router
renders later. The modules ``runs``, ``broadcasts`` and ``events`` check the special kinds.

These functions also run inside applications, whose configuration may have only part of the
server's. Some checks therefore refuse only what is certainly wrong, and leave the rest to workers.
"""

from collections.abc import Mapping
from dataclasses import fields
from datetime import UTC, datetime, tzinfo
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from notify.config import ChannelSettings, EmailSettings, Settings
from notify.config.languages import requested_language
from notify.config.senders import SenderList
from notify.config.zonenames import zone
from notify.core.directory.accounts import ACCOUNT_CHANNELS
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.kinds import Kind
from notify.core.labels import TENANT_LABEL, InternalLabels, as_secret, without_template_category
from notify.core.notification import MAX_MESSAGE_BYTES, Notification, check_size
from notify.core.time.clock import site_now
from notify.core.time.local_time import FIRST_ZONE, PERSONS_ZONE
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification
from notify.formats.recipients import read_recipient
from notify.intake.attachments import check_attached
from notify.intake.broadcasts import broadcast_fields
from notify.intake.events import build_event, is_event_request
from notify.intake.finished_limits import storable
from notify.intake.push import check_device
from notify.intake.request import FIELDS, RENDERED, SendRequest
from notify.intake.runs import check_run, is_digested, run_content, run_fields
from notify.intake.sms import prepare_sms
from notify.intake.template_category import with_template_category
from notify.providers.http.content import check_fits
from notify.providers.webhooks.chats import is_for_program

if TYPE_CHECKING:
    from notify.templates import Templates
    from notify.templates.template import Template

# The channels on which a plain message may name a tenant, the customer organization on whose behalf
# it is sent: the in-app inbox, and those on which a tenant can have its own account at a provider.
_WITH_TENANT: Final = (INBOX_CHANNEL, *ACCOUNT_CHANNELS)
_PASSED_ON: Final = tuple(each.name for each in fields(Notification) if each.name in FIELDS)
_passed_on_values: Final = attrgetter(*_PASSED_ON)


def build(
    request: SendRequest, templates: "Templates | None" = None, settings: Settings | None = None
) -> Notification:
    """Normalises the recipient, renders the template, and checks every field.

    Without ``settings``, the recipient must be normalised already. Raises ``InvalidNotification``
    (for a variable as ``variables.NAME``), and ``ConfigError`` for an invalid template.
    """
    # Start with the fields that a request and a notification have in common.
    given = zip(_PASSED_ON, _passed_on_values(request), strict=True)
    values = {name: value for name, value in given if value is not None}
    channel, recipient = request.channel, request.recipient
    if settings is not None and isinstance(channel, str) and isinstance(recipient, str):
        recipient = read_recipient(channel, recipient, settings.texts.default_region)
    values |= {"id": request.id, "channel": channel, "recipient": recipient}
    # Add the fields of the request's kind: a run, a broadcast (runs for many people), an event (a
    # webhook to a tenant's registered endpoints), or a plain message. Only a run or a broadcast can
    # have a ``local_time``, which is a time in each person's own zone.
    language = requested_language(request.language)
    if channel == PERSON:
        values |= run_fields(request, language, settings)
        if request.broadcast:
            values |= broadcast_fields(request)
    elif request.tenant is not None and is_event_request(request):
        return build_event(request, values)
    elif request.local_time is not None:
        raise InvalidNotification("zone", f"{PERSONS_ZONE} needs the channel person")
    elif request.tenant is not None:
        if channel not in _WITH_TENANT:
            raise InvalidNotification("tenant", f"is not used by channel {channel}")
        if isinstance(labels := values.get("labels", {}), Mapping):
            values["labels"] = {**labels, TENANT_LABEL: read_tenant_id(request.tenant)}
    if _is_secret(request, templates) and isinstance(labels := values.get("labels", {}), Mapping):
        values["labels"] = as_secret(labels)
    # A request that brings its own content is complete now.
    if not request.needs_rendering:
        if request.variables and request.template is None:
            raise InvalidNotification("variables", "need a template")
        # ``mime`` is a complete email that another program has built. ``storable`` re-encodes it if
        # it would not fit the queue. ``for_request`` attaches the hash by which a repeat of the
        # request is recognized.
        mime = request.mime and storable(request.mime)
        return Notification(**values, mime=mime).for_request(request.mime_hash)
    # Otherwise the template supplies the content. ``is_for_program`` says whether a webhook
    # certainly goes to a program, as opposed to a chat.
    values |= _render(request, templates, language, is_for_program(channel, recipient, settings))
    assert templates is not None
    if isinstance(labels := values.get("labels", {}), Mapping):
        # The template's category travels in a label, because it can decide which provider is used.
        values["labels"] = with_template_category(labels, channel, request.template, templates)
    notification = Notification(**values)
    template = templates.get(notification.template or "")
    if channel == PERSON:
        # Attach the workflow's files, so that workers can render this very version.
        notification.with_template_files(template.packed)
    notification = _with_lifetime(notification, request, template)
    return notification.for_request(request.hash(notification.recipient))


def _is_secret(request: SendRequest, templates: "Templates | None") -> bool:
    """Whether the request's template is marked as secret, as one with a login code is."""
    if templates is None or not isinstance(request.template, str):
        return False
    # Skip a run that needs no rendering because it was built earlier, such as a schedule's. The
    # router reads that run's template later, and sees whether it is secret.
    is_read = request.needs_rendering or request.channel != PERSON
    return is_read and templates.is_secret(request.template)


def _with_lifetime(built: Notification, request: SendRequest, template: "Template") -> Notification:
    """Sets ``expires_at`` from the template's ``expires_after``, unless the request has set it.

    Two kinds of run are left unchanged: one that will be collected into a digest (a summary of
    several runs), and one with a ``local_time``, whose due time only the router can determine.
    """
    workflow = template.workflow if built.channel == PERSON else None
    if template.lifetime is None or built.expires_at or built.local_time:
        return built
    if workflow and is_digested(workflow, built.priority):
        return built
    now = site_now()
    try:
        return built.lasting(template.lifetime, max(now, request.send_at or now))
    except OverflowError:
        raise InvalidNotification("send_at", "is too far ahead") from None


def _render(
    request: SendRequest, templates: "Templates | None", language: str | None, for_program: bool
) -> dict[str, Any]:
    """Returns the fields that come from the request's template."""
    for name in (*RENDERED, "template_version"):
        if getattr(request, name) is not None:
            raise InvalidNotification(name, "comes from the template")
    if not isinstance(request.template, str):
        raise InvalidNotification("template", "must be text")
    if templates is None:
        raise InvalidNotification("template", "cannot be used here")
    if not isinstance(request.variables, Mapping):
        raise InvalidNotification("variables", "must be an object")
    template, variables = templates.get(request.template), dict(request.variables)
    # If the variables were given as text, convert them to the types that the template declares.
    if request.variables_as_text:
        variables |= template.read({k: v for k, v in variables.items() if isinstance(v, str)})
    if request.send_at is not None:
        # A ``local_time`` is scheduled for when it arrives in the world's earliest time zone, so
        # ``send_at`` shows that time of day in ``FIRST_ZONE``.
        tz = zone(request.zone) if request.zone else FIRST_ZONE if request.local_time else UTC
        variables = template.read(occurrence_variables(template, request.send_at, tz)) | variables
    if request.channel == PERSON:
        return run_content(request, template, template.numbers_as_text(variables))
    # ``named_texts`` are the parts of a template that a tenant can replace with its own wording.
    if request.tenant is not None and template.named_texts:
        problem = f"{template.name} has tenants' texts, which only a run gets; send it to a person"
        raise InvalidNotification("template", problem)
    rendered = template.render(
        request.channel,
        template.numbers_as_text(variables),
        language=language,
        for_program=for_program,
    )
    for name in PROVIDER_TEMPLATE_FIELDS if rendered.provider_template else ():
        if getattr(request, name):
            raise InvalidNotification(name, "comes from the template")
    return rendered.fields | {"template": rendered.name, "template_version": rendered.version}


def occurrence_variables(template: "Template", planned: datetime, tz: tzinfo) -> dict[str, str]:
    """Returns the ``occurrence_*`` variables, which show a scheduled send's time to a template.

    They are in the time zone ``tz``. Only those that the template declares are returned.
    """
    local = planned.astimezone(tz)
    offered = {
        "occurrence_planned": local.isoformat(),
        "occurrence_date": local.date().isoformat(),
        "occurrence_time": f"{local:%H:%M}",
        # Templates written for release 0.1 may declare the next two variables. Their values always
        # say that the send was on time, because every scheduler process must render the same
        # content for one id.
        "occurrence_actual": local.isoformat(),
        "occurrence_lag": "0",
    }
    return {name: text for name, text in offered.items() if name in template.variables}


def prepare(notification: Notification, settings: Settings, now: datetime) -> Notification:
    """Checks the notification against the settings, and returns it as it will be published.

    Raises ``InvalidNotification`` if this configuration could never deliver it, and ``ConfigError``
    if its channel's file is invalid.
    """
    channel = configured_channel(notification.channel, settings)
    # Refuse only an expiry that the caller has set. If the template's lifetime has run out, the
    # notification is published, and a worker archives it as expired.
    if notification.expired(now) and not notification.lifetime:
        raise InvalidNotification("expires_at", "is in the past")
    if notification.callback is not None:
        check_callback(notification.callback, settings)
    if notification.tenant is not None:
        notification = _with_tenant_label(notification)
    notification = _within_size(notification, channel.send.max_bytes)
    if notification.attachments:
        check_attached(settings, notification.attachments)
        if notification.size > MAX_MESSAGE_BYTES:
            problem = f"with them, the notification has more than {MAX_MESSAGE_BYTES} bytes"
            raise InvalidNotification("attachments", problem)
    if notification.sender is not None:
        check_sender(notification.sender, settings)
    if notification.channel == "push":
        check_device(notification.recipient, settings)
    if notification.channel == PERSON:
        check_run(notification)
    elif notification.tenant is not None and not _may_have_tenant(notification):
        raise InvalidNotification("tenant", f"is not used by channel {notification.channel}")
    prepared = prepare_sms(notification, settings)
    # Check the providers' size limits, for a plain message or one that a run has produced. An
    # application's own configuration lists no providers, so in that case the worker is the first to
    # check them.
    if prepared.kind in (Kind.PLAIN, Kind.MESSAGE):
        check_fits(channel.providers, prepared)
    return prepared


def _within_size(notification: Notification, limit: int) -> Notification:
    """Returns the notification if it fits the size limit, or raises ``InvalidNotification``.

    The label with the template's category is dropped if that makes the notification fit.
    """
    try:
        check_size(notification, limit)
    except InvalidNotification:
        notification = notification.evolve(labels=without_template_category(notification.labels))
        check_size(notification, limit)
    return notification


def _may_have_tenant(message: Notification) -> bool:
    # On any channel: a run's message, an event, and an event's delivery to one endpoint.
    of_tenants = (Kind.MESSAGE, Kind.EVENT, Kind.DELIVERY)
    return message.channel in _WITH_TENANT or message.kind in of_tenants


def _with_tenant_label(message: Notification) -> Notification:
    """Adds the tenant's label to a plain message that a program has built without ``build``.

    The archived record of the message takes its tenant from that label.
    """
    if message.kind is not Kind.PLAIN or InternalLabels(message.labels).tenant == message.tenant:
        return message
    return message.evolve(labels={**message.labels, TENANT_LABEL: message.tenant})


def configured_channel(name: str, settings: Settings) -> ChannelSettings:
    """Returns a channel's settings.

    Raises ``InvalidNotification`` if the channel has no configuration file, and ``ConfigError`` if
    that file is invalid.
    """
    try:
        return settings.channel(name)
    except KeyError:
        raise InvalidNotification("channel", f"{name} is not configured") from None


def check_sender(sender: str | None, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that an email must not have this sender."""
    email = settings.channels.get("email")
    senders = email.senders if isinstance(email, EmailSettings) else SenderList()
    # An application's own configuration need not list the senders: the worker checks them too.
    is_known = senders.allowed or not settings.application.channels
    if is_known and (problem := senders.problem(sender)):
        raise InvalidNotification("sender", problem)


def may_have_senders(settings: Settings) -> bool:
    """Whether emails may name their own sender address, as far as this configuration can tell."""
    email = settings.channels.get("email")
    is_listed = isinstance(email, EmailSettings) and email.senders.allowed
    return bool(is_listed or settings.application.channels)


def check_callback(name: str, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that no callback has this name."""
    if name not in settings.callbacks and settings.knows_all_callbacks:
        raise InvalidNotification("callback", "is not a name in callbacks.toml")
