"""Puts the pipelines of a worker together."""

import os
import socket
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from notify.config import Settings
from notify.core.time.clock import site_now
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import PERSON
from notify.delivery.accounts import TenantAccounts
from notify.delivery.claiming import BasePipeline
from notify.delivery.dispatch import QueuePipelines
from notify.delivery.endpoints import DeliveryPipeline
from notify.delivery.events import EventPipeline
from notify.delivery.health import ProviderHealth
from notify.delivery.health_reports import HealthReports
from notify.delivery.inbox import InboxProvider
from notify.delivery.pipeline import Pipeline
from notify.delivery.providers import Providers
from notify.providers import Provider
from notify.providers.rotating import RotatingProvider, rotating_provider
from notify.runtime.telemetry.jobs import Jobs, repeating
from notify.runtime.telemetry.metrics import WorkerMetrics
from notify.stores import Stores
from notify.stores.broker import Publisher
from notify.stores.clock import following_clock
from notify.stores.loaded_providers import LoadedProviders, fingerprints
from notify.stores.redis.process_notes import RENEW_NOTE_EVERY
from notify.worker.restore import start_watching

if TYPE_CHECKING:
    from notify.delivery.content import ContentKeeper
    from notify.workflows.router import Router


class PipelineFactory:
    """Makes the pipelines of one process, which share its connections and metrics.

    ``pause`` waits that many seconds and returns whether the worker is stopping.
    """

    def __init__(self, settings: Settings, pause: Callable[[float], bool]) -> None:
        self._settings = settings
        self._pause = pause
        self.metrics = WorkerMetrics()
        self._stores = Stores(settings, self.metrics)
        self._worker = ""
        self.ledger = self._stores.ledger
        self.publisher = self._stores.publisher
        self._limits = self._stores.limits
        self._suppression_list = self._stores.suppressions
        self._pipelines: list[BasePipeline] = []
        self._health: dict[str, ProviderHealth] = {}
        self._providers: dict[str, dict[str, Provider]] = {}
        self._accounts: dict[str, TenantAccounts] = {}
        self._router: Router | None = None
        self._content: ContentKeeper | None = None
        self._closed = threading.Event()
        self.jobs = Jobs({}, self._closed)
        self.jobs.start("clock", following_clock(self.ledger, self._closed))
        self._reports = HealthReports(self._limits)
        self.jobs.start("providers' health", self._reports.run)
        start_watching(self._stores, self.jobs, self._closed)

    def repeat(self, name: str, step: Callable[[], None], seconds: float) -> None:
        """Starts a background job that calls ``step`` until the process stops."""
        self.jobs.start(name, repeating(step, seconds, self._closed))

    def announce_providers(self, worker: str) -> None:
        """Keeps a note in Redis of the providers of the pipelines made so far, until ``close``."""
        settings, notes = self._stores.settings, LoadedProviders(self._stores)
        loaded = fingerprints({each.name: settings.channel(each.name) for each in self._pipelines})
        self._worker = name = f"{worker} on {socket.gethostname()}"
        self.repeat("providers' note", lambda: notes.record(name, loaded), RENEW_NOTE_EVERY)

    def pipelines(
        self, name: str, concurrency: int = 1, *, is_bulk: bool = False
    ) -> QueuePipelines:
        """Like ``pipeline``, with those for the other kinds that the channel carries."""
        main = self.pipeline(name, concurrency, is_bulk=is_bulk)
        if name != "webhook":
            return QueuePipelines(main)
        return QueuePipelines(
            main,
            events=self._build(EventPipeline, name, main.providers),
            deliveries=self._build(DeliveryPipeline, name, main.providers),
        )

    def pipeline(self, name: str, concurrency: int = 1, *, is_bulk: bool = False) -> BasePipeline:
        """Makes the pipeline for one queue of a channel, for so many deliveries at once.

        The queues of a channel share its providers and their health. Each has its own
        ``Providers``, so that normal notifications never wait for a lock that bulk holds.
        """
        settings, channel = self._settings, self._settings.channel(name)
        if name not in self._providers:
            owner = f"{socket.gethostname()}/{os.getpid()}"
            self._health[name] = ProviderHealth(
                name,
                channel.providers,
                self._limits,
                owner=owner,
                lease=channel.send.lease,
                report_soon=self._reports.report_soon,
            )
            self._reports.add(self._health[name])
            self._providers[name] = self._build_providers(name)
            if any(each.has_accounts for each in channel.providers):
                self._accounts[name] = TenantAccounts(self._stores, self._health[name])
        providers = Providers(
            channel,
            self._providers[name],
            self._health[name],
            self._limits,
            concurrency=concurrency,
            is_bulk=is_bulk,
            pause=self._pause,
            suppression_key=self._suppression_list.key,
            receipts=settings.receipts if settings.receipts.secret_file else None,
            accounts=self._accounts.get(name),
        )
        pipeline = self._build(self._pipeline_type(name), name, providers)
        self._pipelines.append(pipeline)
        return pipeline

    def _build(
        self, make: Callable[..., BasePipeline], name: str, providers: Providers
    ) -> BasePipeline:
        pipeline = make(
            name,
            self._settings.channel(name),
            ledger=self.ledger,
            providers=providers,
            suppressions=self._suppression_list,
            stores=self._stores,
            publisher=self.publisher,
            retry_delays=self._settings.broker.retry_delays,
            pause=self._pause,
            metrics=self.metrics,
            now=site_now,
        )
        if pipeline.settings.content.keep and isinstance(pipeline, Pipeline):
            pipeline.content = self._content_keeper()
        return pipeline

    def _content_keeper(self) -> "ContentKeeper":
        from notify.delivery.content import ContentKeeper

        if self._content is None:
            self._content = ContentKeeper(Publisher(self._settings.broker), self.metrics)
        return self._content

    def flush_content(self) -> None:
        """Publishes the kept content that still waits. Call it after the last delivery."""
        if self._content:
            self._content.close()

    def _build_providers(self, name: str) -> dict[str, Provider]:
        providers, attachments = self._settings.channel(name).providers, self._settings.attachments
        if name == PERSON:
            return {}
        if name == INBOX_CHANNEL:
            return {each.name: InboxProvider(each.name, self.publisher) for each in providers}
        return {each.name: rotating_provider(each, attachments) for each in providers}

    def reload_credentials(self) -> None:
        """Makes the providers use what their files hold now."""
        for providers in self._providers.values():
            for provider in providers.values():
                if isinstance(provider, RotatingProvider):
                    provider.reload()

    def _pipeline_type(self, name: str) -> Callable[..., BasePipeline]:
        if name != PERSON:
            return Pipeline
        # Imported late: only a worker that evaluates runs needs the templates.
        from notify.delivery.runs import RunPipeline
        from notify.workflows.router import Router

        if self._router is None:
            self._router = Router(self._settings, self._stores, metrics=self.metrics, now=site_now)
            self._router.start_keeping_versions()
        return partial(RunPipeline, router=self._router)

    def close(self) -> None:
        self.flush_content()
        self._reports.stop()
        self.jobs.close()
        self.ledger.sign_off()
        for pipeline in self._pipelines:
            pipeline.providers.close()
        if self._worker:
            LoadedProviders(self._stores).forget(self._worker)
        self._stores.close()
