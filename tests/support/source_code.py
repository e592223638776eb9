"""Notify's modules, the order of its packages, and what each module imports."""

import ast
import sys
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "notify"
DRILLS = ROOT / "ops/drills/notify_drills"

# Each room imports only from those before it. The modules directly in ``stores`` follow its parts.
ROOMS = (
    *("errors", "core"),
    *("formats", "formats.mail", "formats.recipients", "formats.tables"),
    "config",
    *("runtime", "runtime.loop", "runtime.telemetry"),
    *("templates", "providers"),
    *("stores.broker", "stores.redis", "stores.directory", "stores.ledger", "stores.limits"),
    *("stores.archive", "stores.losses", "stores"),
    *("intake", "client", "workflows", "delivery", "worker"),
    *("archiver", "batches", "schedules", "lookup", "operations"),
    *("maintenance", "maintenance.upgrade", "maintenance.recovery"),
    *("maintenance.doctor", "maintenance.exporter"),
    *("web", "testing", "local", "notify_drills", "cli", "__main__"),
)

MODULES = {
    ".".join(path.relative_to(package.parent).with_suffix("").parts).removesuffix(".__init__"): path
    for package in (PACKAGE, DRILLS)
    for path in sorted(package.rglob("*.py"))
}
OWN_PACKAGES = {PACKAGE.name, DRILLS.name}


def room(module: str) -> str:
    """The entry of ``ROOMS`` to which a module belongs."""
    parts = module.removeprefix("notify.").split(".")
    part = ".".join(parts[:2])
    return part if part in ROOMS else parts[0]


@cache
def tree(module: str) -> ast.Module:
    return ast.parse(MODULES[module].read_text(encoding="utf-8"))


@cache
def nodes(module: str) -> tuple[ast.AST, ...]:
    """Walking all modules takes as long as parsing them, and many tests do it."""
    return tuple(ast.walk(tree(module)))


@cache
def imports(module: str) -> frozenset[str]:
    """Full names of what a module imports, inside functions too."""
    found: set[str] = set()
    for node in nodes(module):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{module}: relative import"
            found |= {f"{node.module}.{alias.name}" for alias in node.names}
    return frozenset(found)


def third_parties(module: str) -> set[str]:
    known = sys.stdlib_module_names | OWN_PACKAGES
    return {name.split(".")[0] for name in imports(module)} - known
