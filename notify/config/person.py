"""``channels/person.toml``: the channel of runs, whose only provider is the router."""

from collections.abc import Mapping
from typing import Any, ClassVar

from pydantic import Field

from notify.config.channels import ChannelSettings
from notify.config.providers import BuiltInProvider, ProviderField
from notify.core.workflows.runs import ROUTER


class PersonSettings(ChannelSettings):
    """The channel person. Its ``retry.give_up_after`` is the longest time that a run may take."""

    DEFAULTS: ClassVar[Mapping[str, Any]] = {
        # An evaluation mostly waits for Redis and RabbitMQ, and is safe to repeat after a crash.
        "queues": {"urgent": {"concurrency": 64}, "normal": {"concurrency": 64, "nice": 10}},
        "send": {"deadline": "5s", "unknown": "resend"},
        # Long enough for a daily digest, followed by a weekend of quiet hours.
        "retry": {"give_up_after": {"urgent": "1d", "normal": "5d"}},
    }

    providers: tuple[ProviderField, ...] = Field(
        default=(BuiltInProvider(name=ROUTER, type="built-in"),), min_length=1, max_length=1
    )
