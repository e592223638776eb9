"""``[alertmanager.NAME]`` in ``notify.toml``: who gets the alerts that Alertmanager posts."""

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from notify.config.types import Duration, SecretFile, Strict
from notify.core.channels import CHANNEL_SPECS, ChannelName

ReceiverName = Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9_-]{0,31}$")]


class AlertRecipient(Strict):
    """One person or chat."""

    channel: ChannelName
    """sms, email, or webhook for a chat."""
    recipient: str | None = Field(default=None, repr=False)
    """A phone number with its country code, an address or a URL."""
    recipient_file: SecretFile | None = None
    """A file that contains the recipient, for a URL that includes a token."""

    @model_validator(mode="after")
    def _check_recipient(self) -> Self:
        if (self.recipient is None) == (self.recipient_file is None):
            raise ValueError("needs either recipient or recipient_file")
        # Of the services only the API gets that file's content, so it is checked when it is used.
        if self.recipient is not None:
            kind = CHANNEL_SPECS[self.channel].recipient
            problem = kind.problem(kind.clean(self.recipient))
            if problem:
                raise ValueError(f"recipient: {problem}")
        return self

    @property
    def address(self) -> str:
        return (
            self.recipient_file.get_secret_value() if self.recipient_file else self.recipient or ""
        )


class AlertReceiver(Strict):
    """What is done with the alerts that are posted to /v1/alertmanager/NAME."""

    to: tuple[AlertRecipient, ...] = Field(min_length=1, max_length=100)
    """The recipients. Each gets one notification per group of alerts."""
    keys: tuple[str, ...] | None = Field(default=None, min_length=1)
    """The API keys that may post here, by name or id. By default, any key with the scope send."""
    priority: Literal["urgent", "normal"] | None = None
    """The priority. The default is urgent, if the API key is allowed to use it."""
    template: str | None = None
    """A template that replaces the built-in wording on the channels that it covers."""
    duplicate_window: Duration = Field(default=180.0, ge=1, le=86400)
    """Within this time, the same alerts count as a retry or as another Alertmanager's copy; later
    they count as a reminder. It must be shorter than Alertmanager's repeat_interval."""
