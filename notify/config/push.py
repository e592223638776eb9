"""``channels/push.toml``: the channel for phones and browsers."""

from collections.abc import Mapping
from typing import Any, ClassVar

from notify.config.channels import ChannelSettings


class PushSettings(ChannelSettings):
    """The channel push. The address of a device names its provider, so there is no failover."""

    DEFAULTS: ClassVar[Mapping[str, Any]] = {
        # As for webhooks, because the push services of browsers share these slots.
        "queues": {"urgent": {"concurrency": 32}, "normal": {"concurrency": 32, "nice": 10}},
        "send": {"max_bytes": 16_384},
    }
