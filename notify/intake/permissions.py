"""Checks a request to send against the permissions of the API key with which it was made.

A key belongs to one application, and can be limited to certain channels, priorities, templates and
sender addresses. ``authorize`` enforces those limits, fills in the key's defaults, and prefixes the
request's id with the application's name, which gives the *full id*. Nothing here contacts a server.

Operators' commands and programs that use the Python client have no key, and are not restricted.
"""

import hashlib
from dataclasses import fields, replace
from operator import attrgetter
from typing import Final

from notify.config import EmailSettings, Settings
from notify.config.api_keys import ApiKey
from notify.config.senders import allows_sender
from notify.core.channels import RECIPIENT_CHECKS
from notify.core.directory.tenant import Tenant, unknown_tenant_text
from notify.core.fields.email_fields import COPY_FIELDS, Mailbox, read_mailbox
from notify.core.labels import REQUIRED_ALWAYS_LABEL, REQUIRED_LABEL, LabelRule, labels_with
from notify.core.message import check_id
from notify.core.notification import ID_PATTERN, ID_REMEDY, MAX_ID, Notification, check_encodable
from notify.core.placeholders import url_reserved_for
from notify.core.workflows.broadcasts import MAX_BROADCAST_ID
from notify.core.workflows.runs import MAX_RUN_ID, PERSON
from notify.errors import InvalidNotification, NotAllowed
from notify.formats.recipients import canonical, read_recipient
from notify.intake.events import is_event_request
from notify.intake.request import SendRequest
from notify.templates.links import break_links, mark

_RESERVED_LABELS: Final = labels_with(LabelRule.NOT_FROM_KEYS)
_REQUEST_FIELDS: Final = tuple(each.name for each in fields(SendRequest))
_request_values: Final = attrgetter(*_REQUEST_FIELDS)


def authorize(request: SendRequest, key: ApiKey, settings: Settings) -> SendRequest:
    """Returns the request with its full id, its normalised recipient and the key's defaults.

    Raises ``NotAllowed``, ``InvalidNotification``, and ``ConfigError`` for a broken channel.
    """
    priority = request.priority or ("normal" if "normal" in key.priorities else key.priorities[0])
    require_listed("channel", request.channel, key.channels)
    require_listed("priority", priority, key.priorities)
    require_listed("template", request.template if request.needs_rendering else None, key.templates)
    if request.callback is not None:
        own = tuple(name for name in settings.callbacks if name in (key.callback, key.name))
        require_listed("callback", request.callback, own)
    if request.sender and _is_sender_ignored(request, key, settings):
        request = replace(request, sender=None)
    _authorize_email_fields(request, key)
    # ``to`` overrides a stored person's addresses. A message can contain the link at which its
    # person changes their preferences, and without this check any application could have that link
    # mailed to itself.
    if request.to and "people" not in key.scopes:
        raise NotAllowed("to: the key needs the scope people")
    if request.provider_template is not None and key.templates is not None:
        raise NotAllowed("provider_template: a key that is limited to templates may not name one")
    # Labels that only Notify may set are refused. The exception is the label that is added below
    # for a key with ``required_email_always``: a stored schedule already has it when the schedule
    # is authorized again.
    always = {REQUIRED_ALWAYS_LABEL: "true"} if key.required_email_always else {}
    for name in _RESERVED_LABELS:
        if name in request.labels and name not in always:
            raise InvalidNotification("labels", f"{name} is set by Notify; take another name")
    # A key that is limited to templates must not add links to a message through the display name.
    if key.templates is not None:
        request = _with_harmless_name(request)
    # These settings of a key label its emails as *required*, so that an unsubscribe does not stop
    # them. With ``required_email_always``, that holds even for an email with mailing-list headers.
    if (key.required_email or always) and request.channel == "email":
        request = replace(request, labels={REQUIRED_LABEL: "true", **always, **request.labels})
    recipient = request.recipient
    # An event for a tenant's webhook endpoints has a reserved placeholder URL as its recipient.
    # ``checked_recipient`` refuses that, so only a key with the scope "endpoints" can send one.
    if not (request.tenant and is_event_request(request) and "endpoints" in key.scopes):
        recipient = checked_recipient(request.channel, recipient, settings)
    # ``dataclasses.replace`` would take twice as long for so many fields.
    values = dict(zip(_REQUEST_FIELDS, _request_values(request), strict=True))
    values["id"] = checked_id(key, request.id, _longest_id(request))
    values |= {"recipient": recipient, "priority": priority}
    values["callback"] = request.callback or key.callback
    return SendRequest(**values)


def _is_sender_ignored(request: SendRequest, key: ApiKey, settings: Settings) -> bool:
    """Whether to drop the request's sender instead of refusing the request.

    A sender is dropped if it is not allowed, but is the address that a provider sends from anyway.
    Frameworks put such a default From address on every email. An allowed sender is never dropped,
    because it is part of the stored hashes by which a repeated request is recognized.
    """
    sender = read_mailbox("sender", request.sender)
    if sender is None or request.channel not in ("email", PERSON):
        return False
    if not (key_allows := allows_sender(key.senders, sender)):
        # If the email settings are invalid, the providers' addresses are unknown. Report that, so
        # that the caller does not get a permanent refusal.
        settings.raise_if_invalid("email")
    email = settings.channels.get("email")
    if not isinstance(email, EmailSettings) or (key_allows and not email.senders.problem(sender)):
        return False
    return is_providers_own(sender, settings)


def is_providers_own(sender: str, settings: Settings) -> bool:
    """Whether this valid mailbox has the address of an email provider's ``sender``."""
    email = settings.channels.get("email")
    providers = email.providers if isinstance(email, EmailSettings) else ()
    own = (canonical("email", address) for each in providers if (address := each.own_sender))
    return canonical("email", Mailbox.parse(sender).address) in own


def _authorize_email_fields(request: SendRequest, key: ApiKey) -> None:
    if any(each.content is None for each in request.attachments):
        raise NotAllowed("attachments: an API key may not name files on the server")
    if key.templates is not None:
        for name in ("attachments", *COPY_FIELDS):
            if getattr(request, name):
                raise NotAllowed(f"{name}: a key that is limited to templates may not add any")
    authorize_sender(request.sender, key)


def authorize_sender(sender: str | None, key: ApiKey, what: str = "sender") -> None:
    """Checks that an API key may use this sender address.

    Raises ``NotAllowed``, or ``InvalidNotification`` for a malformed address.
    """
    sender = read_mailbox("sender", sender)
    if sender is not None and not allows_sender(key.senders, sender):
        names = f"only {', '.join(key.senders)}" if key.senders else "none"
        raise NotAllowed(f"{what}: the key may use {names}; an operator allows more with --sender")


def authorize_tenant(run: Notification, tenant: Tenant, key: ApiKey) -> None:
    """Checks that a notification's tenant exists, and that the key may use the tenant's sender.

    A tenant is a customer on whose behalf the application sends. Its sender address is checked only
    for a workflow sent to a person (the channel ``person``) that names no sender itself. Raises
    ``InvalidNotification`` for an unknown tenant, and ``NotAllowed`` for its sender.
    """
    if not tenant.stored:
        raise InvalidNotification("tenant", unknown_tenant_text(tenant.id))
    if run.channel == PERSON and run.sender is None:
        authorize_sender(tenant.sender, key, "the tenant's sender")


def _with_harmless_name(request: SendRequest) -> SendRequest:
    """Returns the request with any links in the recipient's display name broken up.

    A display name is usually typed at sign-up, so it is as untrusted as a template's value.
    """
    if request.recipient_name:
        check_encodable("recipient_name", request.recipient_name)
        return replace(request, recipient_name=break_links(mark(request.recipient_name)))
    return request


def require_listed(field: str, value: str | None, allowed: tuple[str, ...] | None) -> None:
    """Raises ``NotAllowed`` unless ``value`` is in ``allowed``, or ``allowed`` is None."""
    if allowed is not None and value not in allowed:
        names = f"only {', '.join(allowed)}" if allowed else "none"
        raise NotAllowed(f"{field}: the key may use {names}")


def full_id(key: ApiKey, id: str) -> str:
    """Prefixes an id with the application's name, unless the id has that prefix already.

    The prefix keeps a key from naming another application's notification. Since it is not added
    twice, the id from a response can be sent again as it is.
    """
    return f"{key.name}:{id.removeprefix(f'{key.name}:')}"


def id_from_text(key: ApiKey, text: str) -> str:
    """Returns the full id for any text, such as an Idempotency-Key, hashing the text if needed."""
    id = full_id(key, text)
    if ID_PATTERN.fullmatch(id):
        return id
    return full_id(key, f"k-{hashlib.sha256(text.encode()).hexdigest()[:32]}")


def _longest_id(request: SendRequest) -> int:
    """Returns the maximum length of a request's id.

    A request to a person, a broadcast or an event gets a lower limit, because it is expanded into
    messages whose ids extend its own.
    """
    if request.broadcast or (request.tenant and is_event_request(request)):
        return MAX_BROADCAST_ID
    return MAX_RUN_ID if request.channel == PERSON else MAX_ID


def checked_id(key: ApiKey, text: str, longest: int = MAX_ID) -> str:
    """Validates a caller's id, and returns the full id. Raises ``InvalidNotification``."""
    if not text:
        raise InvalidNotification("id", "must not be empty")
    id, prefix = full_id(key, text), f"{key.name}:"
    if not ID_PATTERN.fullmatch(id):
        raise InvalidNotification(
            "id",
            f"must be 1 to {MAX_ID - len(prefix)} letters, digits, '_', ':' or '-'"
            f" ({MAX_ID} with the prefix '{prefix}', which Notify adds); {ID_REMEDY}",
        )
    if len(id) > longest:
        raise InvalidNotification(
            "id",
            f"must be at most {longest} characters with the prefix '{prefix}', which Notify adds;"
            f" that leaves {longest - len(prefix)}",
        )
    check_id(id)
    return id


def checked_recipient(channel: str, text: str, settings: Settings) -> str:
    """Normalises a recipient that an application names. Raises ``InvalidNotification``."""
    check_encodable("recipient", text)
    recipient = read_recipient(channel, text, settings.texts.default_region)
    if problem := RECIPIENT_CHECKS[channel](recipient):
        raise InvalidNotification("recipient", problem)
    # Some URLs are reserved for Notify's own use. Otherwise, one application could make sends to
    # another's callback fail, until that callback is put on the suppression list.
    if channel == "webhook" and (use := url_reserved_for(canonical(channel, recipient))):
        raise InvalidNotification("recipient", f"is reserved for {use}")
    return recipient
