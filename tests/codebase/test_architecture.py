"""Who may import whom, and who owns which third-party package."""

import ast
import re
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter

import pytest

from notify.core import labels
from notify.core.placeholders import AUDIENCE_RECIPIENT, ENDPOINT_HOST, callback_host
from tests.support.source_code import (
    MODULES,
    OWN_PACKAGES,
    PACKAGE,
    ROOMS,
    imports,
    nodes,
    room,
    third_parties,
    tree,
)

# Programs beside the pipeline: they know its errors and nothing else of it.
BESIDE = ("notify.local.servers", "notify.testing.sandbox")

OWNERS = {
    "aiosmtpd": {"testing", "web"},
    "alembic": {"stores.archive"},
    "amqp": {"stores.broker"},
    "babel": {"config", "templates"},
    "botocore": {"providers"},
    "celery": {"stores.broker", "worker", "schedules"},
    "certifi": {"providers"},
    "chardet": {"formats.mail", "formats.tables"},
    "click": {"cli"},
    "cronsim": {"config", "schedules"},
    "cryptography": {"config", "providers", "testing", "web"},
    "css_inline": {"templates"},
    "fastapi": {"local", "web"},
    "greenlet": {"runtime.loop"},
    "idna": {"formats.recipients", "providers"},
    "jinja2": {"templates", "web"},
    "jwt": {"providers"},
    "kombu": {"stores.broker", "worker"},
    "markdown_it": {"web"},
    "markupsafe": {"templates", "web"},
    "opentelemetry": {"runtime.telemetry"},
    "phonenumbers": {"formats.recipients"},
    "pika": {"stores.broker", "archiver"},
    "prometheus_client": {"runtime.telemetry"},
    "publicsuffixlist": {"templates"},
    "psycopg": {"stores.archive"},
    "pycurl": {"providers"},
    "pydantic": {
        "config",
        "templates",
        "schedules",
        "maintenance.upgrade",
        "operations",
        "web",
        "cli",
    },
    "pydantic_core": {"config", "templates", "schedules"},
    "python_calamine": {"formats.tables"},
    "redbeat": {"schedules"},
    "redis": {"stores.redis", "schedules"},
    "requests": {"stores.broker"},
    "rich": {"local", "notify_drills", "cli"},
    "sqlalchemy": {"stores.archive", "batches", "maintenance.upgrade"},
    "standardwebhooks": {"providers", "notify_drills"},
    "starlette": {"web"},
    "tenacity": {"stores.archive", "stores.broker", "delivery", "runtime.loop"},
    "tomlkit": {"config"},
    "tzdata": {"config"},
    "uvicorn": {"web"},
    "webencodings": {"formats.mail"},
    "xlrd": {"formats.tables"},
}
# Values and decisions: the standard library, and each other.
PURE = ("errors", "core")


@cache
def own_imports(module: str) -> frozenset[str]:
    """The modules of ours that it imports."""
    ours = {name for name in imports(module) if name.split(".")[0] in OWN_PACKAGES}
    return frozenset(name if name in MODULES else name.rpartition(".")[0] for name in ours)


def edges() -> Iterator[tuple[str, str]]:
    for module in MODULES.keys() - {"notify"}:
        for target in own_imports(module):
            yield module, target


def test_every_room_has_its_place() -> None:
    assert {room(module) for module in MODULES if module != "notify"} == set(ROOMS)


@pytest.mark.parametrize("group", ["formats", "runtime", "stores", "maintenance"])
def test_every_part_of_a_group_has_its_place(group: str) -> None:
    parts = {f"{group}.{path.parent.name}" for path in PACKAGE.glob(f"{group}/*/__init__.py")}
    assert parts == {each for each in ROOMS if each.startswith(f"{group}.")}


def test_nobody_imports_the_public_surface() -> None:
    """It is for callers; inside, each module says where a thing is from."""
    assert not [pair for pair in edges() if pair[1] == "notify"]


def test_imports_go_upwards() -> None:
    wrong = [
        f"{module} imports {target}"
        for module, target in edges()
        if ROOMS.index(room(target)) > ROOMS.index(room(module))
    ]
    assert wrong == [], "a package imports only from those above it in notify/README.md#packages"


def test_the_programs_beside_the_pipeline_know_its_errors_only() -> None:
    wrong = [
        f"{module} imports {target}"
        for module, target in edges()
        for program in BESIDE
        if module.startswith(program) and not target.startswith((program, "notify.errors"))
    ]
    assert wrong == []


def test_no_module_imports_itself_by_a_detour() -> None:
    order = TopologicalSorter({module: own_imports(module) - {"notify"} for module in MODULES})
    assert len(list(order.static_order())) >= len(MODULES) - 1


def test_each_third_party_package_has_its_owners_and_no_others() -> None:
    found: dict[str, set[str]] = {}
    for module in MODULES.keys() - {"notify"}:
        for package in third_parties(module):
            found.setdefault(package, set()).add(room(module))
    assert found == OWNERS


def test_the_values_need_the_standard_library_only() -> None:
    pure = [m for m in MODULES if m != "notify" and room(m) in PURE]
    assert len(pure) >= 7
    assert [m for m in pure if third_parties(m)] == []


def test_the_archive_talks_to_sql_only() -> None:
    others = {f"stores.{each}" for each in ("broker", "redis", "directory", "ledger", "limits")}
    assert [
        pair for pair in edges() if room(pair[0]) == "stores.archive" and room(pair[1]) in others
    ] == []


def test_no_module_is_a_drawer_or_hides_another() -> None:
    names = {path.stem for path in MODULES.values()}
    assert not names & {"utils", "util", "common", "helpers", "misc"}
    top = {path.stem for path in PACKAGE.iterdir()} - {"__init__", "__main__", "__pycache__"}
    assert not top & sys.stdlib_module_names
    assert not top & OWNERS.keys()


def test_nothing_is_printed() -> None:
    calls = [
        f"{module}:{node.lineno}"
        for module in MODULES
        for node in nodes(module)
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Name)
        and node.func.id == "print"
    ]
    assert calls == []


def test_every_module_says_what_it_is() -> None:
    assert [module for module in MODULES if not ast.get_docstring(tree(module))] == []


def type_names(module: str) -> Iterator[str]:
    """Yields the names of its public classes and type aliases."""
    for node in tree(module).body:
        match node:
            case (
                ast.ClassDef(name=name)
                | ast.Assign(targets=[ast.Name(id=name)])
                | ast.AnnAssign(target=ast.Name(id=name))
            ) if name[0].isupper() and not name.isupper():
                yield name


def test_a_public_type_name_has_one_meaning() -> None:
    names = Counter(name for module in MODULES for name in type_names(module))
    assert [name for name, count in names.items() if count > 1] == []


def test_one_module_makes_contexts_for_tls() -> None:
    """Or each would trust others: what Python's and a library's default is, changes."""
    makers = {"create_default_context", "create_urllib3_context", "_create_unverified_context"}
    found = {
        module
        for module in MODULES
        for node in nodes(module)
        if isinstance(node, ast.Attribute | ast.Name)
        and (node.attr if isinstance(node, ast.Attribute) else node.id) in makers
    }
    assert found == {"notify.config.certificates"}


# Only these may look at an internal label or a placeholder to find out what a notification is.
MODEL = {f"notify.core.{name}" for name in ("kinds", "labels", "placeholders")}
PREFIXED = {name for name in labels.INTERNAL_LABELS if labels.has_internal_prefix(name)}
MARKS = {
    *(name for name, value in vars(labels).items() if isinstance(value, str) and value in PREFIXED),
    *("AUDIENCE_RECIPIENT", "ENDPOINT_HOST", "address_of", "callback_host"),
}
MARK_TEXTS = re.compile(
    rf"({'|'.join(map(re.escape, PREFIXED))})(?![\w.])"
    f"|{'|'.join(map(re.escape, (AUDIENCE_RECIPIENT, ENDPOINT_HOST, callback_host(''))))}"
)


def is_mark(node):
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Call(func=ast.Name(id=name)):
            return name in MARKS
        case ast.Tuple(elts=items) | ast.List(elts=items) | ast.Set(elts=items):
            return any(map(is_mark, items))
    return False


def comparisons_with_marks(walked):
    """Yields their lines. Writing a label, and searching the archive by one, are no comparisons."""
    written = {node.value for node in walked if isinstance(node, ast.Expr)}
    written |= {key for node in walked if isinstance(node, ast.Dict) for key in node.keys}
    for node in walked:
        match node:
            case ast.Compare(left=ast.Attribute(value=ast.Attribute(attr="c"))):  # an SQL column
                found = False
            case ast.Compare():
                found = any(map(is_mark, (node.left, *node.comparators)))
            case ast.Call(func=ast.Attribute(attr="get" | "pop" | "startswith" | "endswith")):
                found = any(map(is_mark, node.args[:1]))
            case ast.Subscript(ctx=ast.Load()):
                found = is_mark(node.slice)
            case ast.Constant(value=str(text)):
                found = node not in written and MARK_TEXTS.search(text)
            case _:
                found = False
        if found:
            yield node.lineno


def test_only_the_model_compares_with_internal_labels_and_placeholders():
    found = [
        f"{module}:{line}"
        for module in MODULES.keys() - MODEL
        for line in comparisons_with_marks(nodes(module))
    ]
    pages = PACKAGE.rglob("*.html")
    found += [page.name for page in pages if MARK_TEXTS.search(page.read_text(encoding="utf-8"))]
    assert found == []


@pytest.mark.parametrize(
    "code",
    [
        "RUN_LABEL in it.labels",
        "it.labels.get(BROADCAST_LABEL)",
        "it.labels[labels.DIGEST_LABEL]",
        "'notify.digest' in it.labels",
        "name in (RUN_LABEL, 'a')",
        "it.recipient == AUDIENCE_RECIPIENT",
        "it.recipient == address_of(tenant)",
        "url.startswith('https://endpoint.notify.invalid/')",
    ],
)
def test_such_a_comparison_is_recognised(code):
    assert [*comparisons_with_marks([*ast.walk(ast.parse(code))])] == [1]
