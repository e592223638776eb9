"""The reference of the light Python client, read from its source files."""

import ast
import re
from collections.abc import Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import Final

from markup import table

_PACKAGE: Final = Path(__file__).parents[2] / "client/notify_client"
_LINE_LENGTH: Final = 100

Definitions = Mapping[str, ast.stmt]


def python_client_page() -> Iterator[str]:
    defined = dict(_definitions())
    classes = {name: each for name, each in defined.items() if isinstance(each, ast.ClassDef)}
    exported = ast.literal_eval(defined["__all__"].value)
    errors = [name for name in exported if "NotifyError" in _ancestry(name, classes)]

    calls = list(_section("Client", classes["Client"]))
    for group in filter(_is_property, _methods(classes["Client"])):
        calls += _section(group.name, classes[ast.unparse(group.returns)])
    calls += ["## verify_callback", *_function(defined["verify_callback"], "verify_callback")]
    calls += _section("AsyncClient", classes["AsyncClient"], only={"sync"})
    classes["FakeClient"].body += classes["_Fake"].body
    calls += _section("FakeClient", classes["FakeClient"])
    calls += _section("FakeAsyncClient", classes["FakeAsyncClient"])
    calls += ["## EmailBackend", _docstring(classes["EmailBackend"])]
    calls += ["## ErrorMailHandler", _docstring(classes["ErrorMailHandler"])]
    calls += ["## client_from_settings"]
    calls += _function(defined["client_from_settings"], "client_from_settings")
    calls += _section("SQLAlchemyOutbox", classes["SQLAlchemyOutbox"])
    for name in ("DjangoOutbox", "OutboxWriter", "Relay", "SetAside"):
        calls += _section(name, classes[name], constructed=False)

    yield "# Python client reference"
    yield (
        "This page describes the package `notify_client`;"
        " [its guide](../guides/python.md) has examples. Import the fakes\nfrom"
        " `notify_client.testing`. The Django backend is `notify_client.django.EmailBackend`."
    )
    yield (
        "`**fields: Unpack[Fields]` means that each field of [`Fields`](#fields) is a keyword"
        " argument. The\n[HTTP reference](http.md) explains the fields, and names the scope that"
        " each request needs."
    )
    yield from calls
    yield "## Exceptions"
    rows = [
        (f"`{name}`", f"`{ast.unparse(each.bases[0])}`", " ".join(_docstring(each).split()))
        for name, each in classes.items()
        if name in errors
    ]
    yield table(("Exception", "Subclass of", "Meaning"), rows)
    yield "## Types"
    signatures = [each for each in calls if each.startswith("```")]
    yield from _types(" ".join((*exported, *signatures)), defined)


def _definitions() -> Iterator[tuple[str, ast.stmt]]:
    # The top level comes last, so that its `__all__` counts.
    for path in sorted(_PACKAGE.rglob("*.py"), key=lambda each: (-len(each.parts), each)):
        for node in ast.parse(path.read_bytes()).body:
            if isinstance(node, ast.ClassDef | ast.FunctionDef):
                yield node.name, node
            elif isinstance(node, ast.Assign) and "TypeVar" not in ast.unparse(node):
                yield ast.unparse(node.targets[0]), node


def _section(
    title: str, kind: ast.ClassDef, *, constructed: bool = True, only: set[str] | None = None
) -> Iterator[str]:
    """Describes a class and its methods. Only a class under its own name shows its constructor."""
    yield f"## {title}"
    if constructed and title == kind.name:
        (constructor,) = (each for each in kind.body if getattr(each, "name", "") == "__init__")
        yield _signature(constructor, title)
    yield _docstring(kind)
    for method in _methods(kind):
        if only is None or method.name in only:
            yield f"### {title}.{method.name}"
            yield from _function(method, method.name)


def _types(text: str, defined: Definitions) -> Iterator[str]:
    """Describes the data types that a text names, and the types of their fields."""
    found: dict[str, list[str]] = {}
    names = re.findall(r"\b[A-Z]\w+", text)
    while names:
        name = names.pop()
        if name in found or name not in defined or "NotifyError" in _ancestry(name, defined):
            continue
        node = defined[name]
        if isinstance(node, ast.Assign):
            found[name] = [f"```python\n{ast.unparse(node)}\n```"]
        elif rows := [row for each in _ancestry(name, defined) for row in _fields(defined[each])]:
            methods = [text for each in _methods(node) for text in _function(each, each.name)]
            found[name] = [_docstring(node), table(("Field", "Type", "Notes"), rows), *methods]
            names += re.findall(r"\b[A-Z]\w+", " ".join(row[1] for row in rows))
    for name in sorted(found):
        yield f"### {name}"
        yield from found[name]


def _ancestry(name: str, defined: Definitions) -> list[str]:
    """Returns the names of a class's bases in this package, and then its own name."""
    if not isinstance(kind := defined.get(name), ast.ClassDef):
        return []
    bases = [each for base in kind.bases[::-1] for each in _ancestry(ast.unparse(base), defined)]
    return [*dict.fromkeys(bases), name]


def _fields(kind: ast.ClassDef) -> Iterator[tuple[str, str, str]]:
    for node, following in pairwise([*kind.body, None]):
        if isinstance(node, ast.AnnAssign) and not node.target.id.startswith("_"):
            note = following.value.value if isinstance(following, ast.Expr) else ""
            note = " ".join(note.replace("``", "`").split())
            yield f"`{node.target.id}`", f"`{ast.unparse(node.annotation)}`", note


def _methods(kind: ast.ClassDef) -> list[ast.FunctionDef]:
    kinds = ast.FunctionDef | ast.AsyncFunctionDef
    # An implementation replaces its overloads.
    functions = {each.name: each for each in kind.body if isinstance(each, kinds)}.values()
    return [each for each in functions if not each.name.startswith(("_", "from_json"))]


def _is_property(method: ast.FunctionDef) -> bool:
    return "property" in map(ast.unparse, method.decorator_list)


def _function(function: ast.FunctionDef, name: str) -> tuple[str, str]:
    return _signature(function, name), _docstring(function)


def _signature(function: ast.FunctionDef, name: str) -> str:
    returns = ast.unparse(function.returns)
    if _is_property(function):
        return f"```python\n{name}: {returns}\n```"
    arguments = re.sub(r"^self(, |$)", "", ast.unparse(function.args)).replace("=", " = ")
    end = "" if function.name == "__init__" else f" -> {returns}"
    if len(name + arguments + end) > _LINE_LENGTH:
        arguments = "\n    " + re.sub(r", (?=\w+:|[*/])", ",\n    ", arguments) + ",\n"
    return f"```python\n{name}({arguments}){end}\n```"


def _docstring(definition: ast.ClassDef | ast.FunctionDef) -> str:
    return (ast.get_docstring(definition) or "").replace("``", "`")
