"""Providers hand one notification to a gateway or a mail server, and report the outcome.

``routing`` chooses the providers for a notification, by their ``capabilities``, and
``template_choice`` chooses among a vendor's templates. ``empty_values`` warns of values that such a
template refuses.

``http_provider`` sends the request that a profile describes, with ``http`` and ``signatures``. An
SMS provider is only such a profile, in ``profiles/sms/``. The other channels have profiles too, and
code of their own in ``email``, ``push`` and ``webhooks``. ``receipts`` reads what a vendor reports
later. ``accounts`` sends through tenants' own accounts.
``redaction`` removes personal data and secrets from what the other side said.

Touches gateways and webhook receivers (pycurl), mail servers (``smtplib``), attachment files, and
the endpoints, files or commands that supply tokens. It also uses certifi, cryptography, idna,
PyJWT and standardwebhooks. It never touches RabbitMQ, Redis or the archive.
"""

from typing import Any, Protocol, cast

from notify.config import AttachmentSettings
from notify.config.providers import (
    AnyProvider,
    BuiltInProvider,
    ProfileProvider,
    PythonProvider,
    SmtpProvider,
    load_class,
)
from notify.core.notification import Notification
from notify.core.outcomes import Accepted
from notify.errors import ConfigError, InvalidInput
from notify.formats.recipients.addressees import for_recipient_only

__all__ = ["Provider", "build_provider", "for_own_class"]


class Provider(Protocol):
    """One account at one provider. Used by many threads at once.

    A worker calls ``send`` in a thread, so it may block. Only a provider that follows the rules of
    ``notify.runtime.loop`` and sets ``parks_on_loop`` is called on the event loop.
    """

    @property
    def name(self) -> str: ...

    def send(self, notification: Notification, *, deadline: float) -> Accepted:
        """Makes one attempt that ends within ``deadline`` seconds, everything included.

        Raises ``TemporaryFailure`` if the message was surely not taken,
        ``PermanentFailure`` if it was refused permanently, and ``UnknownOutcome`` if it may
        or may not have arrived. If its settings have a ``receipt_spec``, it also takes
        ``receipts_to``, a ``ReceiptAddress``.
        """
        ...


def build_provider(
    settings: AnyProvider, attachments: AttachmentSettings | None = None
) -> Provider:
    """Builds the provider that a ``[[providers]]`` section describes. Raises ``ConfigError``.

    ``attachments`` names the folders from which mails take their files.
    """
    if isinstance(settings, BuiltInProvider):  # a worker makes these, with its own connections
        raise InvalidInput(f'{settings.name} is built into the workers; test it with "notify send"')
    # The imports are lazy, so that a worker loads libcurl or the mail modules only if it uses them.
    if isinstance(settings, SmtpProvider):
        from notify.providers.email.smtp import MailProvider

        return MailProvider(settings, attachments)
    if isinstance(settings, ProfileProvider) and settings.has_accounts:
        from notify.providers.accounts import AccountProvider

        return AccountProvider(settings, attachments)
    if isinstance(settings, ProfileProvider):
        from notify.providers.http_provider import HttpProvider

        return HttpProvider(settings, attachments=attachments)
    return _from_class(cast(PythonProvider, settings))


def for_own_class(finished: Notification, settings: AnyProvider) -> Notification:
    """Adapts a finished email if the provider is a user's class. Raises ``CannotSend``.

    A class never gets To and Cc, because many libraries send to everyone in them.
    """
    if not isinstance(settings, PythonProvider):
        return finished
    if "mime" in settings.carried:
        return for_recipient_only(finished)
    from notify.providers.email.conversion import Conversion

    return Conversion(finished, settings).as_fields()


def conversion_losses(finished: Notification, settings: AnyProvider) -> tuple[str, ...]:
    """Returns what a finished email loses at this provider. Raises ``CannotSend``."""
    if "mime" in settings.carried:
        return ()
    from notify.providers.email.conversion import Conversion

    return Conversion(finished, settings).losses


def _from_class(settings: PythonProvider) -> Provider:
    """Instantiates a third-party provider class with its name, values and secrets."""
    prefix = f"provider {settings.name}: class {settings.class_name}"
    secrets = {n.removesuffix("_file"): s.get_secret_value() for n, s in settings.secrets.items()}
    try:
        provider: Any = load_class(settings.class_name)(settings.name, settings.values, secrets)
    except ConfigError:
        raise
    except Exception as error:
        # The exception's message may quote a secret.
        raise ConfigError([f"{prefix} cannot be made: {type(error).__name__}"]) from None
    if getattr(provider, "name", None) != settings.name:
        raise ConfigError([f"{prefix}: its name must be the one that it was given"])
    return cast(Provider, provider)
