"""Puts the pipelines of a worker together."""

import os
import socket
from collections.abc import Callable

from notify.broker.publisher import open_publisher
from notify.config import AnyProvider, Settings
from notify.delivery.pipeline import Pipeline
from notify.delivery.provider_health import ProviderHealth
from notify.delivery.providers import Providers
from notify.delivery.provision import ledger, limits, shared_redis, suppressions
from notify.providers import Provider, build_provider
from notify.telemetry.metrics import WorkerMetrics


class Assembly:
    """What the pipelines of one process share: connections and counters.

    ``pause`` waits that many seconds and answers whether the worker is stopping.
    """

    def __init__(self, settings: Settings, pause: Callable[[float], bool]) -> None:
        self._settings = settings
        self._pause = pause
        self.metrics = WorkerMetrics()
        redis = shared_redis(settings)
        self.ledger = ledger(settings, redis)
        self.publisher = open_publisher(settings, self.metrics)
        self._limits = limits(settings, redis)
        self._suppression_list = suppressions(settings, redis)
        self._pipelines: list[Pipeline] = []
        self._providers: dict[
            str, tuple[ProviderHealth, dict[str, tuple[Provider, AnyProvider]]]
        ] = {}

    def pipeline(self, channel: str, threads: int = 1) -> Pipeline:
        """A pipeline for one queue of a channel, of which so many threads deliver at once.

        Those of one channel share its providers, but not their turns: normal notifications wait
        for nothing that is bulk.
        """
        settings = self._settings
        own = settings.channel(channel)
        lease = own.send.lease
        if channel not in self._providers:
            owner = f"{socket.gethostname()}/{os.getpid()}"
            health = ProviderHealth(channel, own.providers, self._limits, owner=owner, lease=lease)
            health.start()
            self._providers[channel] = (
                health,
                {p.name: (build_provider(p, settings.attachments), p) for p in own.providers},
            )
        providers = Providers(
            *self._providers[channel],
            self._limits,
            lease=lease,
            throttle=own.throttle,
            pause=self._pause,
            suppressed_key=self._suppression_list.key,
            threads=threads,
        )
        pipeline = Pipeline(
            channel,
            own,
            ledger=self.ledger,
            providers=providers,
            suppressions=self._suppression_list,
            publisher=self.publisher,
            retry_delays=settings.broker.retry_delays,
            pause=self._pause,
            metrics=self.metrics,
        )
        self._pipelines.append(pipeline)
        return pipeline

    def close(self) -> None:
        for pipeline in self._pipelines:
            pipeline.providers.close()
        self.publisher.close()
        self.ledger.close()
