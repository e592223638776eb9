"""Follows the rotation of the secrets with which providers sign their receipts."""

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from fastapi.concurrency import run_in_threadpool

from notify.config import AnyProvider
from notify.config.secrets import credentials_of
from notify.errors import BrokerUnavailable, ForgedReceipt, Unavailable
from notify.runtime.telemetry.rotation import Rotating

_T = TypeVar("_T")


class _Followed:
    """A provider as it was configured, and with the credentials that last verified a request."""

    def __init__(self, configured: AnyProvider) -> None:
        self.configured = self.current = configured
        self.credentials: Rotating[dict[str, Any]] = Rotating(credentials_of(configured))


class ReceiptKeys:
    """For one event loop."""

    def __init__(self) -> None:
        self._providers: dict[tuple[str, str], _Followed] = {}

    async def call(
        self, channel: str, provider: AnyProvider, take: Callable[[AnyProvider], Awaitable[_T]]
    ) -> _T:
        """Calls ``take``, and once more if it cannot verify the request and a file has changed."""
        followed = self._providers.get((channel, provider.name))
        if followed is None or followed.configured is not provider:  # after a reload
            followed = self._providers[channel, provider.name] = _Followed(provider)
        used = followed.credentials.current
        try:
            return await take(followed.current)
        except BrokerUnavailable:
            raise
        except (ForgedReceipt, Unavailable):  # SNS's certificate is fetched with ca_file
            newer = await run_in_threadpool(followed.credentials.newer_than, used)
            if newer is None:
                raise
        rotated = provider.model_copy(update=newer)
        result = await take(rotated)
        followed.current = rotated
        followed.credentials.accept(newer)
        return result
