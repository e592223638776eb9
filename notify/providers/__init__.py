"""Providers: each says what to send and how to read the answer; the way there is below them.

Exchanges over HTTP are libcurl's, and those with mail servers ``smtplib``'s. Around them is what is
ours: where requests may go, what may be sent again, and what must not be kept of an answer.
"""

from typing import Any, Protocol, cast

from notify.config import AttachmentSettings
from notify.config.plugins import load_class
from notify.config.providers import AnyProvider, ProfileProvider, PythonProvider, SmtpProvider
from notify.core.notification import Notification
from notify.core.outcomes import Receipt
from notify.errors import ConfigError

__all__ = ["Provider", "build_provider"]


class Provider(Protocol):
    """One account at one provider. Used by many threads at once."""

    @property
    def name(self) -> str: ...

    def send(self, notification: Notification, *, deadline: float) -> Receipt:
        """Make one attempt that ends within ``deadline`` seconds, everything included.

        Raises ``TemporaryFailure`` if the message was surely not taken,
        ``PermanentFailure`` if it was refused for good, and ``UnknownOutcome`` if it may
        or may not have arrived.
        """
        ...


def build_provider(
    settings: AnyProvider, attachments: AttachmentSettings | None = None
) -> Provider:
    """The provider that a ``[[providers]]`` section describes. Raises ``ConfigError``.

    ``attachments`` says where the files of emails lie.
    """
    # A worker imports no more than its providers are made of: libcurl, or what mails need.
    if isinstance(settings, SmtpProvider):
        from notify.providers.smtp import MailProvider

        return MailProvider(settings, attachments)
    if isinstance(settings, ProfileProvider):
        from notify.providers.http_provider import HttpProvider

        return HttpProvider(settings)
    return _from_class(cast(PythonProvider, settings))


def _from_class(settings: PythonProvider) -> Provider:
    """An object of the class of somebody else, with its name, values and secrets."""
    place = f"provider {settings.name}: class {settings.class_name}"
    secrets = {n.removesuffix("_file"): s.get_secret_value() for n, s in settings.secrets.items()}
    try:
        made: Any = load_class(settings.class_name)(settings.name, settings.values, secrets)
    except ConfigError:
        raise
    except Exception as error:
        # Its text may quote a secret.
        raise ConfigError([f"{place} cannot be made: {type(error).__name__}"]) from None
    if getattr(made, "name", None) != settings.name:
        raise ConfigError([f"{place}: its name must be the one that it was given"])
    return cast(Provider, made)
