"""What the fork server of ``tests.support.forking`` imports for all its forks."""

import gc
import importlib
import pkgutil

import notify

# The libraries import these only when a program first uses them.
LATE_IMPORTS = (
    "alembic.command",
    "celery.app.control",
    "celery.app.log",
    "celery.apps.worker",
    "celery.backends.base",
    "celery.worker.autoscale",
    "celery.worker.components",
    "kombu.transport.pyamqp",
    "psycopg",
    "sqlalchemy.dialects.postgresql",
    "sqlalchemy.dialects.sqlite",
)

for module in pkgutil.walk_packages(notify.__path__, "notify."):
    if not module.name.endswith((".__main__", ".migrations.env")):  # these run when imported
        importlib.import_module(module.name)
for name in (*LATE_IMPORTS, "tests.support.forking"):
    importlib.import_module(name)
# Otherwise each fork's first collection would touch, and so copy, all of that memory.
gc.freeze()
