"""What the fork server of ``tests.support.forking`` imports for all its forks."""

import gc
import importlib
import pkgutil

import notify
from notify.config import profiles
from notify.config.environment import set_variables
from notify.config.types import Strict

# The libraries import these only when a program first uses them.
LATE_IMPORTS = (
    "alembic.command",
    "anyio._backends._asyncio",
    "billiard.pool",
    "celery.app.control",
    "celery.app.events",
    "celery.app.log",
    "celery.apps.worker",
    "celery.backends.base",
    "celery.events.dispatcher",
    "celery.events.receiver",
    "celery.worker.autoscale",
    "celery.worker.components",
    "celery.worker.strategy",
    "kombu.transport.pyamqp",
    "phonenumbers",
    "phonenumbers.data.region_DE",
    "psycopg",
    "sqlalchemy.dialects.postgresql",
    "sqlalchemy.dialects.sqlite",
    "uvicorn.lifespan.on",
    "uvicorn.loops.auto",
)


def build_validators(base: type[Strict]) -> None:
    """Builds the settings' validators, which would otherwise take half of each fork's start."""
    for model in base.__subclasses__():
        model.model_rebuild()
        build_validators(model)


for module in pkgutil.walk_packages(notify.__path__, "notify."):
    if not module.name.endswith((".__main__", ".migrations.env")):  # these run when imported
        importlib.import_module(module.name)
for name in (*LATE_IMPORTS, "tests.support.forking"):
    importlib.import_module(name)
build_validators(Strict)
for name in profiles.shipped_names():
    profiles.shipped(name)
# A variable that sets no key is compared with dozens of patterns, which this compiles.
set_variables({"NOTIFY_CONFIG": "config"})
# Otherwise each fork's first collection would touch, and so copy, all of that memory.
gc.freeze()
