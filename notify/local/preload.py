"""The code that several services need. The parent of ``forks`` imports this module for them."""

import gc
from importlib import import_module
from typing import Final

from notify.config import ChannelSettings, Settings
from notify.config.providers import build_provider_validators

_MODULES: Final = (
    *("notify.cli.programs", "notify.local.forks", "notify.worker.process", "notify.delivery.runs"),
    *("notify.workflows.router", "notify.archiver.process", "notify.schedules.beat.scheduler"),
    "notify.maintenance.exporter.process",
    # The libraries import these only when they first use them.
    *("celery.app.log", "celery.backends.base", "celery.worker.components"),
    *("celery.worker.autoscale", "kombu.transport.pyamqp", "sqlalchemy.dialects.sqlite"),
)

gc.disable()
for name in _MODULES:
    import_module(name)
build_provider_validators()
Settings.model_rebuild()
ChannelSettings.model_rebuild()
for model in ChannelSettings.__subclasses__():
    model.model_rebuild()
# Otherwise each fork's first collection would touch, and so copy, all of that memory.
gc.freeze()
gc.enable()
