"""The configuration: typed, strict, and checked as a whole before anything starts.

``load`` reads the directory into the models of ``settings``, ``channels``, ``providers`` and
``profiles``. The docstring below a field is its entry in ``notify config reference``.
``providers_add/`` has the code of ``notify providers add``.

Touches the environment, the configuration directory, and the files that it names: secrets,
certificates, attachments. No server. Uses ``pydantic``, and ``dkim`` to read a signing key.
"""

from notify.config.channels import (
    AttachmentSettings,
    ChannelSettings,
    EmailSettings,
    EndpointSettings,
    SmsSettings,
    TextSettings,
)
from notify.config.dkim import DkimSettings
from notify.config.limits import BreakerSettings, LimitSettings, ThrottleSettings, Window
from notify.config.load import load_settings, settings_directory, state_directory
from notify.config.providers import AnyProvider, ProfileProvider, SmtpProvider
from notify.config.secrets import archive_url
from notify.config.settings import (
    PROCESSES,
    WORKERS,
    ArchiveSettings,
    BrokerSettings,
    RedisSettings,
    Settings,
)

__all__ = [
    "PROCESSES",
    "WORKERS",
    "AnyProvider",
    "ArchiveSettings",
    "AttachmentSettings",
    "BreakerSettings",
    "BrokerSettings",
    "ChannelSettings",
    "DkimSettings",
    "EmailSettings",
    "EndpointSettings",
    "LimitSettings",
    "ProfileProvider",
    "RedisSettings",
    "Settings",
    "SmsSettings",
    "SmtpProvider",
    "TextSettings",
    "ThrottleSettings",
    "Window",
    "archive_url",
    "load_settings",
    "settings_directory",
    "state_directory",
]
