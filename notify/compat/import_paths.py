"""The import paths of earlier releases. Each gives the same object as today's path.

A path is kept if the manual or the map has named it, a unit runs it, or its package exported it.
"""

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Any, Final

from notify.compat import deprecated

MOVED_MODULES: Final = {
    "notify.app": "notify.worker.app",
    "notify.outcomes": "notify.core.outcomes",
    "notify.sandbox": "notify.testing.sandbox",
    "notify.ledger.consent": "notify.directory",
    "notify.operations.people.directory": "notify.operations.people.people",
    "notify.testing.drill": "notify.drills",
    "notify.testing.local": "notify.local.servers",
    "notify.testing.local.servers": "notify.local.servers.private",
    "notify.testing.viewer": "notify.local.viewer",
    "notify.delivery.app": "notify.worker.app",
    "notify.schedules.entry": "notify.schedules.storage.entry",
    "notify.schedules.entry_store": "notify.schedules.storage.entry_store",
    "notify.schedules.recipient_index": "notify.schedules.storage.recipient_index",
    "notify.schedules.stops": "notify.schedules.storage.stops",
    "notify.schedules.upcoming": "notify.schedules.storage.upcoming",
    "notify.schedules.failures": "notify.schedules.failed.failures",
    "notify.schedules.giving_up": "notify.schedules.failed.giving_up",
    "notify.schedules.recording": "notify.schedules.failed.recording",
    "notify.schedules.letters": "notify.schedules.failed.letters",
    "notify.schedules.refiring": "notify.schedules.failed.refiring",
    "notify.schedules.batch_processes": "notify.schedules.beat.batch_processes",
    "notify.schedules.by_hand": "notify.schedules.beat.by_hand",
    "notify.schedules.clock": "notify.schedules.beat.clock",
    "notify.schedules.dispatch": "notify.schedules.beat.dispatch",
    "notify.schedules.firing": "notify.schedules.beat.firing",
    "notify.schedules.housekeeping": "notify.schedules.beat.housekeeping",
    "notify.schedules.leadership": "notify.schedules.beat.leadership",
    "notify.schedules.redbeat_internals": "notify.schedules.beat.redbeat_internals",
    "notify.schedules.retiming": "notify.schedules.beat.retiming",
    "notify.schedules.rewinding": "notify.schedules.beat.rewinding",
    "notify.config.adding": "notify.config.providers_add.adding",
    "notify.config.provider_forms": "notify.config.providers_add.forms",
    "notify.config.provider_tables": "notify.config.providers_add.tables",
    "notify.config.pasted": "notify.config.providers_add.pasted",
    "notify.archiver.admission": "notify.archiver.ownership",
    "notify.limits.conditions": "notify.limits.provider_health",
    "notify.limits.results": "notify.limits.streak_lines",
    "notify.operations.resending": "notify.operations.tenants.endpoint_resending",
}
"""A package's row also covers its modules."""

MOVED_NAMES: Final = {
    "notify.archive.Filter": "notify.archive.DeadLetterFilter",
    "notify.archive.Store": "notify.archive.DeadLetterStore",
    "notify.ledger.AttemptRecord": "notify.ledger.HistoryEntry",
    "notify.ledger.Command": "notify.redis_client.connection.Command",
    "notify.ledger.Record": "notify.ledger.LedgerEntry",
    "notify.ledger.SharedRedis": "notify.redis_client.connection.SharedRedis",
    "notify.ledger.throttled.ThrottleDelay": "notify.ledger.throttled.WaitNote",
    "notify.ledger.throttled.ThrottleDelays": "notify.ledger.throttled.WaitNotes",
    "notify.schedules.beat.Scheduler": "notify.schedules.beat.scheduler.Scheduler",
    "notify.schedules.beat.beat_app": "notify.schedules.beat.scheduler.beat_app",
    "notify.schedules.beat.run_beat": "notify.schedules.beat.scheduler.run_beat",
}
"""What a package or module no longer exports under this name."""

# Importing one of these prints its replacement. The other paths work silently.
_DEPRECATED: Final = ("notify.app", "notify.outcomes", "notify.sandbox")


class MovedModuleFinder:
    """Finds the modules of ``MOVED_MODULES``. It must come first in ``sys.meta_path``, or Python
    would load a second copy of each module in a moved package."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, last = name.rpartition(".")
        if name in MOVED_MODULES:
            current = find_spec(MOVED_MODULES[name])
        elif package in MOVED_MODULES:
            current = find_spec(f"{MOVED_MODULES[package]}.{last}")
        else:
            return None
        if current is None:
            return None
        loader: Any = _AliasLoader(current)
        is_package = current.submodule_search_locations is not None
        return ModuleSpec(name, loader, origin=current.origin, is_package=is_package)


class _AliasLoader:
    def __init__(self, current: Any) -> None:
        self._current = current

    def create_module(self, spec: ModuleSpec) -> None:
        """Lets Python create the empty module that ``exec_module`` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        sys.modules[name] = import_module(self._current.name)
        if name in _DEPRECATED:
            deprecated(name, MOVED_MODULES[name])

    def get_code(self, name: str) -> CodeType:
        """For ``python -m``."""
        code: CodeType = self._current.loader.get_code(self._current.name)
        return code


def moved_names(package: str) -> Callable[[str], object]:
    """Returns the ``__getattr__`` of a package or module that has rows in ``MOVED_NAMES``."""

    def find(name: str) -> object:
        if (current := MOVED_NAMES.get(f"{package}.{name}")) is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        module, _, attribute = current.rpartition(".")
        return getattr(import_module(module), attribute)

    return find
