"""Notify's modules, the order of its packages, and what each module imports."""

import ast
import sys
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "notify"

# Each room imports from those above it.
ROOMS = (
    "errors",
    "core",
    "mail",
    "recipients",
    "tables",
    "config",
    "loop",
    "telemetry",
    "broker",
    "redis_client",
    "directory",
    "ledger",
    "limits",
    "templates",
    "providers",
    "archive",
    "stores",
    "intake",
    "client",
    "workflows",
    "delivery",
    "worker",
    "archiver",
    "batches",
    "schedules",
    "upgrade",
    "lookup",
    "operations",
    "recovery",
    "doctor",
    "exporter",
    "web",
    "testing",
    "local",
    "drills",
    "cli",
    "__main__",
)

MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for path in sorted(PACKAGE.rglob("*.py"))
}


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
    known = {*sys.stdlib_module_names, "notify"}
    return {name.split(".")[0] for name in imports(module)} - known
