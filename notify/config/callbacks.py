"""``callbacks.toml``: the applications that are told what became of their notifications."""

import re
from typing import Annotated, Final, Literal

from pydantic import AfterValidator, BeforeValidator, Field, SecretStr

from notify.config.providers import CallbackProvider
from notify.config.types import CertificateFile, HttpUrl, ProxyUrl, Strict, read_signing_secret
from notify.core.channels import CHANNELS, ChannelName
from notify.core.lifecycle.callbacks import CALLBACK_PROVIDER_PREFIX, RESULT_EVENTS, SEQUENCE_EVENTS
from notify.core.placeholders import callback_host

CALLBACKS_FILE: Final = "callbacks.toml"
SigningSecret = Annotated[SecretStr, BeforeValidator(read_signing_secret)]
EventName = Literal[
    "sent",
    "delivered",
    "undelivered",
    "failed",
    "unknown",
    "cancelled",
    "routed",
    "skipped",
    "opted_out",
    "clicked",
    "reached",
    "missed",
    "acknowledged",
    "declined",
]


def _literal(url: str) -> str:
    """Rejects a URL with spaces, or with braces, which a profile would take for a placeholder."""
    if re.search(r"[{}\s]", url):
        raise ValueError("must not contain braces or spaces")
    return url


class CallbackSettings(Strict):
    """One table of the file. Notifications choose it by its name."""

    url: Annotated[HttpUrl, AfterValidator(_literal)] = Field(repr=False)
    """The URL to which events are posted. It may be in a private network."""
    secret_file: SigningSecret
    """The signing key (Standard Webhooks). Generate one with "openssl rand -base64 32"."""
    previous_file: SigningSecret | None = None
    """The previous signing key, during a rotation."""
    events: tuple[EventName, ...] = ("delivered", "undelivered", "failed", "unknown")
    """The statuses to report. You can also add "cancelled", "skipped", "routed" and "sent"; the
    last two cost one webhook per notification.
    "opted_out" reports that a recipient has unsubscribed, complained or replied STOP.
    "clicked" reports the first click on a link in an email whose provider has report_clicks.
    "reached" and "missed" report the result of a run, and "acknowledged" and "declined" the
    ending of a sequence, whatever channels says."""
    channels: tuple[ChannelName, ...] = CHANNELS
    """The channels whose notifications are reported."""
    proxy: ProxyUrl = Field(default=None, repr=False)
    """An HTTP proxy, optionally with a user and password. It gets the URL's host by name."""
    ca_file: CertificateFile | None = Field(default=None, repr=False)
    """CA certificates (PEM) to trust instead of the system's."""

    def reports(self, event: str, channel: str) -> bool:
        has_no_channel = event in (*RESULT_EVENTS, *SEQUENCE_EVENTS)
        return event in self.events and (channel in self.channels or has_no_channel)

    def provider(self, name: str) -> CallbackProvider:
        """The provider of channel webhook that signs this callback's events and posts them."""
        secrets = {"secret_file": self.secret_file, "previous_file": self.previous_file}
        values = {
            "name": CALLBACK_PROVIDER_PREFIX + name,
            "type": "profile",
            "profile": "standard-webhooks",
            "match": [{"host": callback_host(name)}],
            "url_file": SecretStr(self.url),
            "secrets": {key: secret for key, secret in secrets.items() if secret},
            "breaker": {"enabled": False},
            "proxy": self.proxy,
        }
        return CallbackProvider.model_validate(values).model_copy(update={"ca_file": self.ca_file})
